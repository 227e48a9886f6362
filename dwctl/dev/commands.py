"""dwctl dev: starts and stops development clusters, and injects faults into their daemons."""

import fcntl
import os
import signal
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Annotated, Any

import typer

from dwctl.commands.features.backup.restore import (
    KIND,
    AtOption,
    BackupOption,
    BandwidthOption,
    FirstOption,
    SampleOption,
    SeedOption,
    fetch_restore_record,
)
from dwctl.context import describe_context_override, read_cluster, remove_contexts_of
from dwctl.dev import cluster, environment, federation, link_commands, processes
from dwctl.dev.cluster import SETTLE_POLL_SECONDS, SETTLE_SECONDS, Report
from dwctl.dev.federation_plan import RELAY, FederationSpec, find_cluster_folders, parse_region_names
from dwctl.dev.layout import NODES_MAX, DevFolder, Supervision, daemon_names, load_plan
from dwctl.dev.live import watch
from dwctl.dev.selection import Chosen, DirOption, find_dev_folder, select_daemons
from dwctl.dev.tls import ensure_s3_certificate
from dwctl.interrupts import interrupt_on_termination
from dwctl.jobs import prepare_job_arguments, require_done, watch_job_states
from dwctl.output import Output
from dwctl.session import Client, ContextOption, connected
from dwctl.tables import Column, table
from dwd.base.errors import AlreadyExists, Busy, Conflict, DwError, InvalidArgument, NotFound, Unavailable
from dwd.base.escaping import quote_for_shell
from dwd.base.releases import Release, parse_releases
from dwd.base.units import counted

app = typer.Typer(no_args_is_help=True)
app.add_typer(link_commands.app)
NodeArgument = Annotated[
    str, typer.Argument(help="Node name (n2), ID or number. In a federation: a region (us), or us/n2.")
]
NodesOption = Annotated[int, typer.Option(min=1, max=NODES_MAX, help="Number of daemons.")]
UpNodesOption = Annotated[
    int | None, typer.Option(min=1, max=NODES_MAX, help="Number of daemons; default: 6, or 3 per region.")
]
ProfileOption = Annotated[str, typer.Option(help="Default bucket profile: auto, rs-4-2, replica-3 ...")]
ShardsOption = Annotated[int, typer.Option(min=1, max=1024, help="Initial number of metadata shards of a new cluster.")]
DEFAULT_DIR = Path("data")


@contextmanager
def lock_folder(folder: DevFolder) -> Iterator[None]:
    """Locks the directory against other dev commands, or raises Busy. Process exit always releases the lock."""
    folder.root.mkdir(parents=True, exist_ok=True)
    descriptor = os.open(folder.root, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        yield
    except BlockingIOError as error:
        raise Busy(
            "dev.locked",
            f"another dwctl dev command is using {folder.root}",
            hint="wait for it to finish; to stop `dwctl dev run`, run `dwctl dev down`",
        ) from error
    finally:
        os.close(descriptor)


@app.command(epilog="Example: dwctl dev up --nodes 6 --profile rs-4-2 --dir data")
def up(
    sink: Output,
    *,
    nodes: UpNodesOption = None,
    regions: Annotated[str, typer.Option(help="Regions of a federation: names (eu,us,ap), or a number.")] = "1",
    witness: Annotated[str, typer.Option(help="Witness region, which votes but stores no objects.")] = "",
    profile: ProfileOption = "auto",
    shards: ShardsOption = 1,
    devices: Annotated[int, typer.Option(min=1, max=16, help="Number of devices per node.")] = 1,
    zones: Annotated[int, typer.Option(min=0, help="Number of zones of a new cluster; default: one per node.")] = 0,
    directory: Annotated[Path, typer.Option("--dir", help="Cluster directory.")] = DEFAULT_DIR,
    tls: Annotated[bool, typer.Option("--tls", help="Also serve S3 over TLS on the same ports from now on.")] = False,
    sql: Annotated[bool, typer.Option("--sql", help="Accept PostgreSQL clients from now on.")] = False,
    slots: Annotated[Path | None, typer.Option(help="Run a new cluster under supervisors from these slots.")] = None,
    release: Annotated[str, typer.Option(help="Release that creates the cluster; default: the oldest slot.")] = "",
    from_backup: Annotated[str, typer.Option(help="Restore this repository and wait for verification.")] = "",
    identity: Annotated[str, typer.Option(help="Identity file that decrypts the repository.")] = "",
    at: AtOption = "",
    backup: BackupOption = "",
    policy: Annotated[str, typer.Option(help="Use only backups of this policy.")] = "",
    drill: Annotated[bool, typer.Option("--drill", help="Do not restore keys, access rules or frameworks.")] = False,
    sample: SampleOption = "",
    seed: SeedOption = "",
    first: FirstOption = None,
    bandwidth: BandwidthOption = "",
) -> None:
    """Start a new or stopped development cluster or federation. Waits until every node serves S3."""
    names = parse_region_names(regions, witness)
    _check_zones(zones, nodes or 6, federation=bool(names))
    folder = DevFolder(root=directory)
    at = prepare_job_arguments("backup.restore", {"at": at}, sink)["at"]
    fields = {"from-backup": from_backup, "identity": identity, "at": at, "backup": backup, "policy": policy}
    fields |= {"sample": sample, "seed": seed, "first": ",".join(first or ()), "bandwidth": bandwidth}
    founding = build_restore_options(folder, fields, nodes=nodes or 6, federation=bool(names), drill=drill)
    supervision = parse_supervision(folder, slots, release)
    with lock_folder(folder), sink.report_steps() as report:
        if names or folder.federation.exists():
            _check_federation_options(tls=tls, sql=sql)
            spec = FederationSpec(
                regions=names, witness=witness, nodes=nodes or 3, profile=profile, shards=shards, devices=devices
            )
            document = federation.start_federation(folder, replace(spec, supervision=supervision), report)
        else:
            if tls:
                ensure_s3_certificate(folder)
            document = cluster.start_cluster(
                folder,
                nodes=nodes or 6,
                profile=profile,
                report=report,
                shards=shards,
                devices=devices,
                zones=zones,
                sql=sql,
                founding=founding,
                supervision=supervision,
            )
        if founding:
            document["restore"] = wait_restored(folder, report)
    _print_cluster(sink, folder, document)


def _print_cluster(sink: Output, folder: DevFolder, document: dict[str, Any]) -> None:
    sink.print_result(document, _describe_cluster(folder, document))
    if warning := describe_context_override():
        sink.note(warning)


def _describe_cluster(folder: DevFolder, document: dict[str, Any]) -> str:
    s3 = document["s3"]
    trust = f"  trust       {s3['ca_bundle']}\n" if "ca_bundle" in s3 else ""
    members = "".join(
        f"  {name:<11} {'witness' if member['witness'] else member['s3']['endpoint']:<23} "
        f"--context {quote_for_shell(folder.root / name)}\n"
        for name, member in document.get("regions", {}).items()
    )
    return (
        f"{counted(len(document['nodes']), 'node')} running\n"
        f"  endpoint    {s3['endpoint']}\n  access key  {s3['access_key']}\n  secret key  {s3['secret_key']}\n"
        f"  region      {s3['region']}\n  directory   {folder.root}\n"
        "  SSE-C       works over HTTP here; real clusters need TLS\n"
        f"{trust}{_format_psql_line(document)}{format_restore_summary(document)}"
        f"{members}next: dwctl {'region list' if members else 'cluster status'}; for S3 clients: dwctl dev env; "
        f"to stop: dwctl dev down --dir {quote_for_shell(folder.root)}"
    )


def _format_psql_line(document: dict[str, Any]) -> str:
    s3, address = document["s3"], document["nodes"][0].get("sql")
    if not address:
        return ""
    trust = f"?sslmode=verify-full&sslrootcert={s3['ca_bundle']}" if "ca_bundle" in s3 else ""
    return f"  sql         psql 'postgresql://{s3['access_key']}@{address}/dwd{trust}'  # password: the secret key\n"


def _check_federation_options(*, tls: bool, sql: bool) -> None:
    if tls:
        raise InvalidArgument("dev.bad_tls", "a development federation does not support S3 over TLS", hint="omit --tls")
    if sql:
        raise InvalidArgument("dev.bad_sql", "--sql works only with a single cluster", hint="use `dwctl sql` instead")


def _check_zones(zones: int, nodes: int, *, federation: bool) -> None:
    if zones > nodes or (zones and federation):
        why = (
            "in a federation, each node has its own zone"
            if federation
            else f"{counted(nodes, 'node is', 'nodes are')} too few for {zones} zones"
        )
        raise InvalidArgument("dev.bad_zones", why, hint="omit --zones, or use a single cluster with more --nodes")


@app.command(epilog="Example: dwctl dev run --dir data")
def run(
    nodes: NodesOption = 6,
    profile: ProfileOption = "auto",
    directory: Annotated[Path, typer.Option("--dir", help="Cluster directory.")] = DEFAULT_DIR,
) -> None:
    """Run a cluster in the foreground with a live view; Ctrl-C stops it and keeps the data."""
    folder, sink = DevFolder(root=directory), Output()
    if folder.federation.exists():
        raise InvalidArgument(
            "dev.is_federation",
            f"{folder.root} contains a federation",
            hint=f"start it with `dwctl dev up --dir {quote_for_shell(folder.root)}`",
        )
    with lock_folder(folder), interrupt_on_termination():
        try:
            with sink.report_steps() as report:
                document = cluster.start_cluster(folder, nodes=nodes, profile=profile, report=report)
            watch(folder, document)
        except KeyboardInterrupt:
            sink.note("stopping")
        finally:
            stop_all(folder)
    sink.note(f"stopped; the data is kept in {folder.root}")


def stop_all(folder: DevFolder) -> tuple[list[str], list[str]]:
    """Stops all daemons and removes their dwctl context. Returns (all node names, names that needed SIGKILL)."""
    if folder.federation.exists():
        return federation.stop_federation(folder)
    names = daemon_names(folder)
    killed = processes.stop(folder, names)
    if folder.plan.exists() and (folder.operator / "s3.json").exists():
        with suppress(DwError):  # a damaged directory is stopped all the same
            cluster.write_cluster_file(folder, load_plan(folder))
    remove_contexts_of(folder.cluster)
    return names, killed


@app.command(epilog="Example: dwctl dev status --dir data")
def status(sink: Output, directory: DirOption = None, context: ContextOption = None) -> None:
    """Show the PID, state and readiness of each daemon."""
    folder = find_dev_folder(directory, context)
    nodes = [
        (f"{region}/{view.node.name}" if region else view.node.name, view)
        for region, region_folder in find_cluster_folders(folder).items()
        for view in cluster.inspect_nodes(region_folder, load_plan(region_folder))
    ]
    columns = (
        "node",
        Column(name="state", is_state=True),
        "ready",
        Column(name="pid", is_number=True),
        "s3",
        Column(name="grpc", rank=1),
        Column(name="admin", rank=2),
        Column(name="id", rank=3, is_id=True),
    )
    rows = (
        (
            name,
            v.state.value,
            "yes" if v.ready else "no",
            str(v.pid or "-"),
            v.node.s3,
            v.node.grpc,
            v.node.admin,
            v.id or "-",
        )
        for name, v in nodes
    )
    sink.table(
        table("nodes", columns, rows), {"nodes": [{**cluster.node_status_document(v), "name": n} for n, v in nodes]}
    )
    if folder.federation.exists() and processes.live_pid(folder, RELAY) is None:
        sink.note(
            f"the relay between the regions is not running; run: dwctl dev up --dir {quote_for_shell(folder.root)}"
        )


app.command(epilog=environment.EXAMPLES)(environment.env)


@app.command(epilog="Example: dwctl dev down --dir data")
def down(sink: Output, directory: DirOption = None, context: ContextOption = None) -> None:
    """Stop all daemons and keep the data. Does nothing if none is running."""
    folder = find_dev_folder(directory, context)
    names, killed = stop_all(folder)
    remark = f" ({', '.join(killed)} had to be killed)" if killed else ""
    text = f"stopped {counted(len(names), 'node')}{remark}; the data is kept" if names else "nothing to stop"
    sink.print_result({"stopped": names, "killed": killed}, f"{folder.root}: {text}")


@app.command(epilog="Example: dwctl dev kill n2")
def kill(sink: Output, node: NodeArgument, directory: DirOption = None, context: ContextOption = None) -> None:
    """Kill a daemon with SIGKILL to simulate a crash."""
    chosen = select_daemons(find_dev_folder(directory, context), node)
    _signal_daemons(chosen, signal.SIGKILL)
    processes.wait_for_exit(chosen.folder, chosen.names, processes.STOP_SECONDS)
    _update_cluster_file_and_report(sink, chosen, "killed")


@app.command(epilog="Example: dwctl dev stop n2")
def stop(sink: Output, node: NodeArgument, directory: DirOption = None, context: ContextOption = None) -> None:
    """Stop a daemon gracefully."""
    chosen = select_daemons(find_dev_folder(directory, context), node)
    processes.stop(chosen.folder, chosen.names)
    _update_cluster_file_and_report(sink, chosen, "stopped")


@app.command(epilog="Example: dwctl dev start n2")
def start(sink: Output, node: NodeArgument, directory: DirOption = None, context: ContextOption = None) -> None:
    """Start a daemon and wait until it is ready."""
    chosen = select_daemons(find_dev_folder(directory, context), node)
    for name in chosen.names:
        processes.start(chosen.folder, name)
    cluster.write_cluster_file(chosen.folder, chosen.plan)
    cluster.wait_ready(chosen.folder, [n for n in chosen.plan.nodes if n.name in chosen.names], sink.note)
    _update_cluster_file_and_report(sink, chosen, "started")


@app.command(epilog="Example: dwctl dev pause n2")
def pause(sink: Output, node: NodeArgument, directory: DirOption = None, context: ContextOption = None) -> None:
    """Pause a daemon with SIGSTOP. Its connections stay open, but it does not respond."""
    chosen = select_daemons(find_dev_folder(directory, context), node)
    _signal_daemons(chosen, signal.SIGSTOP)
    _update_cluster_file_and_report(sink, chosen, "paused")


@app.command(epilog="Example: dwctl dev resume n2")
def resume(sink: Output, node: NodeArgument, directory: DirOption = None, context: ContextOption = None) -> None:
    """Resume a paused daemon."""
    chosen = select_daemons(find_dev_folder(directory, context), node)
    _signal_daemons(chosen, signal.SIGCONT)
    _update_cluster_file_and_report(sink, chosen, "resumed")


def parse_supervision(folder: DevFolder, slots: Path | None, release: str) -> Supervision | None:
    """Builds the supervisor settings from --slots and --release. Raises InvalidArgument, NotFound or Conflict."""
    if slots is None:
        if release:
            raise InvalidArgument("dev.bad_release", "--release requires --slots", hint="pass --slots too")
        return None
    directory, installed = slots.resolve(), parse_releases(folder.parent.name for folder in slots.glob("*/bin"))
    if not installed or (release and Release.parse(release) not in installed):
        hint = f"install it: dwd slot install ARTEFACT --slots {quote_for_shell(slots)}"
        raise NotFound("dev.no_slot", f"{slots} contains no slot {release}".rstrip(), hint=hint)
    for region_folder in find_cluster_folders(folder).values():
        if region_folder.plan.exists() and (
            (known := load_plan(region_folder).supervision) is None or known.slots != str(directory)
        ):
            hint = "omit --slots, or pass another --dir"
            raise Conflict("dev.other_slots", f"the cluster in {folder.root} does not run from {slots}", hint=hint)
    return Supervision(slots=str(directory), release=release or str(installed[0]))


def build_restore_options(
    folder: DevFolder, fields: Mapping[str, str], *, nodes: int, federation: bool, drill: bool = False
) -> list[str]:
    """Returns the `dwd init` options that restore a backup, or an empty list if no restore was requested.

    Raises InvalidArgument for a federation.
    """
    options = [f"--{name}={value}" for name, value in fields.items() if value] + ["--drill"] * drill
    if not options:
        return []
    if federation or folder.federation.exists():
        raise InvalidArgument(
            "dev.is_federation", "a backup can only be restored into a single cluster", hint="omit --regions"
        )
    return [*options, f"--wait-for-nodes={len(load_plan(folder).nodes) if folder.plan.exists() else nodes}"]


def format_restore_summary(document: Mapping[str, Any]) -> str:
    """Returns the lines that `dev up` prints about a restore, if there was one."""
    if (restore := document.get("restore")) is None:
        return ""
    notes = "".join(f"  note        {note}\n" for note in restore["notes"])
    notes += f"  sample      only a sample of {restore['sample']} was restored\n" if restore.get("sample") else ""
    notes += "".join(f"  to do       {task}\n" for task in restore.get("remaining", ()))
    return f"  restored    state as of {restore['recovered']}; versions verified: {restore['proof']['proven']}\n{notes}"


def wait_restored(folder: DevFolder, report: Report) -> dict[str, Any]:
    """Waits until the backup is restored and verified, and returns the restore's record.

    Raises DwError if the restore failed or did not start.
    """
    with connected(read_cluster(folder.cluster)) as client:
        report("waiting for the restore to start")
        job, stage = _wait_for_restore_job(client, folder), ""
        for state in watch_job_states(client, job, lambda _: None):
            if state.over:
                require_done(state)
            elif stage != (stage := state.blocker or state.step_name):
                report(f"{job}: {stage}")
        return fetch_restore_record(client, job)


def _signal_daemons(chosen: Chosen, number: signal.Signals) -> None:
    """Signals the selected daemons that are running. Raises Unavailable if none is."""
    running = [name for name in chosen.names if processes.live_pid(chosen.folder, name) is not None]
    for name in running or chosen.names:
        processes.signal_node(chosen.folder, name, number)


def _update_cluster_file_and_report(sink: Output, chosen: Chosen, action: str) -> None:
    cluster.write_cluster_file(chosen.folder, chosen.plan)
    if chosen.plan.region:
        federation.refresh_federation_file(DevFolder(root=chosen.folder.root.resolve().parent))
    state = processes.process_state(chosen.folder, chosen.names[0]).value
    sink.print_result({"node": chosen.label, "action": action, "state": state}, f"{chosen.label} {action}")


def _wait_for_restore_job(client: Client, folder: DevFolder) -> str:
    deadline = time.monotonic() + SETTLE_SECONDS
    order = folder.identity_dir(load_plan(folder).nodes[0].name) / "restore.sealed"
    while time.monotonic() < deadline:
        ordered = order.exists()
        for job in client.ask(
            client.jobs.ListJobs, client.jobs_pb.ListJobsRequest(over=True, limit=100, kind=KIND)
        ).jobs:
            if job.asked_by == "init":
                return str(job.job)
        if not ordered:
            message = f"the cluster in {folder.root} was not created from a backup"
            raise AlreadyExists("dev.not_new", message, hint="choose another --dir, or use `dwctl restore`")
        time.sleep(SETTLE_POLL_SECONDS)
    raise Unavailable("dev.restore_waits", "the restore has not started", hint="see dr.founding in `dwctl worker list`")
