"""The `dwd` command. More subcommands are in `commands`.

Modules that are slow to import are imported inside the command that needs them.
"""

from dwd.base.requirements import exit_if_unsupported, print_dependency_warnings

exit_if_unsupported()  # before the imports that would fail less clearly

import asyncio
import json
import os
import resource
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from dwd.base.errors import DwError, InvalidArgument
from dwd.base.escaping import escape_unencodable, quote_for_shell
from dwd.base.exits import Exit, exit_code, report
from dwd.base.help_pages import HELP, asks_for_help, build_help_page, is_runnable
from dwd.base.help_text import help_text
from dwd.base.terminal import has_colours, terminal_width
from dwd.base.user_files import STANDARD_INPUT, read_secret
from dwd.base.version import VERSION
from dwd.node.commands import set_aside, slot
from dwd.node.commands.common import ConfigOption, JsonFlag, print_line, translate_argument_errors
from dwd.node.commands.formats import about, examine, migrate, trial
from dwd.node.commands.minio_options import MinioCommand
from dwd.node.commands.pod import pod
from dwd.node.commands.quickstart import quickstart
from dwd.node.commands.rejoin import rejoin
from dwd.node.commands.restore_metadata import restore_metadata
from dwd.node.commands.server import server
from dwd.runtime.importing import speed_up_imports

if TYPE_CHECKING:
    from dwd.node.setup.initialise import Initialised
    from dwd.runtime.config.sections import Node

HEADINGS = {
    "Start a store on this machine": ("quickstart", "server"),
    "Set up a cluster": ("config", "check-config", "init", "join", "run"),
    "Recover": ("operator-issue", "recover-identity", "restore-metadata", "rejoin", "set-aside"),
    "Upgrade and deploy": ("about", "slot", "examine", "trial", "migrate", "pod"),
}
"""The sections of `dwd --help`, in the order in which an operator first needs them."""

app = typer.Typer(
    name="dwd",
    help="Run a node of a dwd storage cluster. Use dwctl to manage the cluster.",
    no_args_is_help=True,
    add_completion=False,
    pretty_exceptions_enable=False,
    rich_markup_mode=None,
    context_settings={"help_option_names": ["-h", "--help"], "obj": HEADINGS},
)
app.command()(quickstart)
app.command(cls=MinioCommand)(server)
app.command()(about)
app.command()(trial)
app.command()(examine)
app.command()(migrate)
app.command()(restore_metadata)
app.command()(rejoin)
app.add_typer(set_aside.app)
app.add_typer(slot.app)
app.add_typer(pod)


@app.callback()
def options(
    _version: Annotated[
        bool,
        typer.Option(
            "--version", is_eager=True, callback=lambda asked: print_version(asked=asked), help="Print the version."
        ),
    ] = False,
) -> None:
    """Run a node of a dwd storage cluster. Use dwctl to manage the cluster."""


@app.command()
def init(
    *,
    config: ConfigOption = None,
    cluster_name: Annotated[str, typer.Option(help="Cluster name.")] = "dwd",
    operator_dir: Annotated[
        Path | None, typer.Option(help="Directory for the first operator's certificate; default: next to identity_dir.")
    ] = None,
    shards: Annotated[
        int,
        typer.Option(min=1, max=1024, help="Initial number of metadata shards, by bucket name. Set only at creation."),
    ] = 1,
    from_backup: Annotated[str, typer.Option(help="Repository to restore: a directory, or s3://bucket/prefix.")] = "",
    identity: Annotated[Path | None, typer.Option(help="Identity file that decrypts the repository.")] = None,
    at: Annotated[str, typer.Option(help="Point in time to restore, like 2026-11-30T21:40:05Z; default: latest.")] = "",
    backup: Annotated[str, typer.Option(help="Backup to restore, like b17, instead of a point in time.")] = "",
    policy: Annotated[str, typer.Option(help="Use only backups of this policy.")] = "",
    wait_for_nodes: Annotated[int, typer.Option(min=1, help="Start the restore once this many nodes store data.")] = 1,
    instant: Annotated[bool, typer.Option("--instant", help="Serve requests during the restore.")] = False,
    drill: Annotated[bool, typer.Option("--drill", help="Do not restore keys, access rules or frameworks.")] = False,
    sample: Annotated[str, typer.Option(help="With --drill: restore only a sample, such as 50GiB or 1%.")] = "",
    seed: Annotated[str, typer.Option(help="Determines the keys of the sample.")] = "",
    first: Annotated[
        list[str] | None, typer.Option(metavar="BUCKET", help="Restore this bucket before the others; repeat for more.")
    ] = None,
    bandwidth: Annotated[str, typer.Option(help="Bytes per second of the restore, such as 50MiB.")] = "",
    as_json: JsonFlag = False,
) -> None:
    """Create a cluster with its ID, CA, first operator and first access key. Does not start the daemon."""
    with speed_up_imports():
        from dwd.node.config.load import load
        from dwd.node.setup.initialise import initialise
        from dwd.runtime.clock import SystemClock, SystemRng

    settings = load(config, os.environ)
    folder = operator_dir or settings.node.identity_dir.parent / "operator"
    order = b""
    options = {"at": at, "backup": backup, "policy": policy, "instant": "true" * instant, "drill": "true" * drill}
    options |= {"sample": sample, "seed": seed, "first": ",".join(first or ()), "bandwidth": bandwidth}
    if from_backup or identity or any(options.values()):
        from dwd.base.instants import explain_parsed_time, normalize_restore_time
        from dwd.node.setup.from_backup import build_restore_request

        options["at"] = normalize_restore_time(at, SystemClock().unix_ms())
        if note := explain_parsed_time("--at", at, options["at"]):
            sys.stderr.write(note + "\n")
        settings.egress.apply()
        order = build_restore_request(from_backup, identity, options, nodes=wait_for_nodes)
    created = initialise(
        settings,
        cluster_name=cluster_name,
        operator_dir=folder,
        clock=SystemClock(),
        rng=SystemRng(),
        shards=shards,
        restore=order,
    )
    _print_cluster(created, cluster_name, settings.node, config, as_json=as_json)
    if order and not as_json:
        print_line(f"the restore starts once the layout includes {wait_for_nodes} of the nodes; see `dwctl job list`")


def _print_cluster(created: Initialised, cluster_name: str, node: Node, config: Path | None, *, as_json: bool) -> None:
    from dwd.base.ids import hex_id
    from dwd.net.pki.identity import SEALING_FILE

    folder, key_file = created.operator_dir, node.identity_dir / SEALING_FILE
    facts = {
        "cluster_id": created.cluster,
        "node_id": hex_id(created.node),
        "operator_dir": str(folder),
        "access_key": created.access_key.id,
        "key_file": str(key_file),
    }
    option = f" --config {quote_for_shell(config)}" if config else ""
    print_line(
        json.dumps(facts)
        if as_json
        else f"cluster {created.cluster} ({cluster_name}) is ready to start\n"
        f"  this node       {hex_id(created.node)} ({node.name})\n"
        f"  operator files  {folder}  (cluster.json, certificate and key for dwctl)\n"
        f"  access key      {created.access_key.id}  (secret in {folder / 's3.json'})\n"
        f"next: dwd run{option} (or start the service); dwctl context use {quote_for_shell(folder)}; "
        "dwctl node join-token"
    )


@app.command()
def join(
    token: Annotated[
        str, typer.Argument(help="Token from `dwctl node join-token`, or - to read it from standard input.")
    ],
    config: ConfigOption = None,
    s3: Annotated[str, typer.Option(help="Address for S3 clients, to be written to the settings file.")] = "",
    as_json: JsonFlag = False,
) -> None:
    """Join this machine to the cluster that issued the token. Does not start the daemon. Safe to repeat.

    If the settings name no listen.grpc, the file gets the address from which this machine reaches the cluster.
    """
    with speed_up_imports():
        from dwd.base.ids import hex_id
        from dwd.node.config.load import load
        from dwd.node.setup.join import join as join_cluster
        from dwd.node.setup.join import prepare_machine
        from dwd.runtime.clock import SystemClock, SystemRng

    settings = load(config, os.environ)
    try:
        text = read_secret(token) if token == STANDARD_INPUT else token
    except OSError as error:
        message = f"cannot read a token from standard input: {error.strerror}"
        raise InvalidArgument("token.malformed", message, hint="create one with `dwctl node join-token`") from None
    settings = prepare_machine(settings, config, os.environ, text, s3=s3, clock=SystemClock())
    identity = asyncio.run(join_cluster(settings, text, clock=SystemClock(), rng=SystemRng()))
    facts = {"cluster_id": identity.cluster_id, "node_id": hex_id(identity.node_id), "name": identity.node_name}
    option = f" --config {quote_for_shell(config)}" if config else ""
    print_line(
        json.dumps(facts)
        if as_json
        else f"this is now node {facts['node_id']} ({identity.node_name}) of cluster {identity.cluster_id}\n"
        f"next: dwd run{option} (or start the dwd service)"
    )


@app.command()
def run(config: ConfigOption = None, standby: Annotated[bool, typer.Option("--standby", hidden=True)] = False) -> None:
    """Run the daemon in the foreground until SIGTERM or SIGINT."""
    with speed_up_imports():
        from dwd.node.config.load import load_with_former_names
        from dwd.node.main import run_daemon
        from dwd.node.standby import stand_by
        from dwd.runtime.pinned_package import pin_package

    settings, former = load_with_former_names(config, os.environ)
    if standby:
        pin_package()  # while the daemon before this one still serves
        stand_by()
    sys.exit(run_daemon(settings, config=config, former=former))


@app.command("recover-identity")
def recover(
    config: ConfigOption = None,
    clock_is_right: Annotated[
        bool,
        typer.Option(
            "--clock-is-right",
            help="Confirm that the clock is correct although the machine was off for more than a year.",
        ),
    ] = False,
    as_json: JsonFlag = False,
) -> None:
    """Issue a one-day certificate for this node after the cluster's certificates expired while it was off.

    Run it as root or as the daemon's user, with the daemon stopped, on enough nodes to form a quorum.

    Then start the daemons. They renew their certificates automatically.

    The recovery is recorded in identity_dir and in the daemon's log.
    """
    from datetime import UTC, datetime

    from dwd.base.ids import hex_id
    from dwd.node.config.load import load
    from dwd.node.data_dir.ownership import become_owner
    from dwd.node.identity.recover_identity import recover_identity
    from dwd.runtime.clock import SystemClock
    from dwd.runtime.os_files import OsFiles

    settings = load(config, os.environ)
    become_owner(settings.node.identity_dir, code="recover.not_owner")
    result = recover_identity(settings, clock=SystemClock(), files=OsFiles(), clock_is_right=clock_is_right)
    until = datetime.fromtimestamp(result.recovery.until_unix_ms / 1000, UTC)
    facts = {
        "node_id": hex_id(result.identity.node_id),
        "until_unix_ms": result.recovery.until_unix_ms,
        "authority": result.recovery.authority,
        "checked": list(result.checked),
    }
    option = f" --config {quote_for_shell(config)}" if config else ""
    lines = [f"node {facts['node_id']} has a certificate valid until {until:%Y-%m-%d %H:%M} UTC", *result.checked]
    print_line(
        json.dumps(facts)
        if as_json
        else "\n  ".join(lines)
        + f"\nnext: repeat this on enough nodes for a quorum, then dwd run{option} on each; they renew automatically"
    )


@app.command("operator-issue")
def operator_issue(
    name: Annotated[str, typer.Argument(help="Name of a new or existing operator.")],
    out: Annotated[Path, typer.Option("--out", "-o", help="Operator directory; an existing key in it is kept.")],
    role: Annotated[str, typer.Option(help="admin, operator, auditor or backup; default: the current role.")] = "",
    config: ConfigOption = None,
    as_json: JsonFlag = False,
) -> None:
    """Replace an operator's expired or lost certificate, using the local daemon.

    Run it on a node as root or as the daemon's user. It authenticates with the node's key. It needs no quorum, so
    the certificate can be used for `dwctl cluster recover`.
    """
    from dwd.base.units import format_time
    from dwd.node.config.load import load
    from dwd.node.identity.operator_issue import issue_operator_certificate
    from dwd.runtime.clock import SystemClock

    settings = load(config, os.environ)
    issued = asyncio.run(issue_operator_certificate(settings, name, role.lower(), out, clock=SystemClock())).admitted
    facts = {
        "operator": issued.name,
        "role": issued.role,
        "ends_unix_ms": issued.expires_unix_ms,
        "directory": str(out),
        "local_until_unix_ms": issued.local_until_unix_ms,
    }
    lines = [f"issued a certificate for operator {issued.name} with role {issued.role}"]
    if issued.local_until_unix_ms:
        lines += (
            f"the cluster has no quorum, so only this node accepts it, until {format_time(issued.local_until_unix_ms)}",
            "once the quorum is back, it becomes an ordinary operator; the audit log records both",
        )
    lines.append(f"next: dwctl context use {quote_for_shell(out)}")
    if issued.local_until_unix_ms:
        lines.append("then, if the other nodes are permanently lost: dwctl cluster recover plan")
    print_line(json.dumps(facts) if as_json else "\n".join(lines))


@app.command("check-config")
def check_config(config: ConfigOption = None, as_json: JsonFlag = False) -> None:
    """Check the settings and the files and addresses in them. Lists all errors, and exits 2 if there are any."""
    from dwd.node.config.descriptors import compute_fd_budget, describe_fd_budget
    from dwd.node.config.faults import build_config_error
    from dwd.node.config.load import load_with_faults
    from dwd.node.data_dir.paths import count_peers, paths_of
    from dwd.node.setup.check import find_config_faults
    from dwd.runtime.clock import SystemClock
    from dwd.runtime.os_files import OsFiles

    settings, former, refused = load_with_faults(config, os.environ)
    if refused and not as_json:
        raise build_config_error(config, refused)
    faults = refused or find_config_faults(settings, OsFiles(), clock=SystemClock())
    warnings = [name.fault for name in former if name.fault not in faults]
    if as_json:
        print_line(
            json.dumps(
                {"faults": [item.json_fields for item in faults], "warnings": [item.json_fields for item in warnings]}
            )
        )
    else:
        for warning in warnings:
            print_line(f"warning: {warning}")
        for fault in faults:
            print_line(str(fault))
        about = config or "defaults and DWD_ variables (no file specified)"
        count = "1 error" if len(faults) == 1 else f"{len(faults)} errors"
        limit, peers = resource.getrlimit(resource.RLIMIT_NOFILE)[1], count_peers(OsFiles(), paths_of(settings))
        print_line(describe_fd_budget(compute_fd_budget(settings, limit, peers)))
        print_line(f"{about}: {count}" if faults else f"{about}: the settings are valid")
    if faults:
        raise typer.Exit(Exit.USAGE)


@app.command("config")
def show_config() -> None:
    """Print a settings file with the description and default of every key."""
    from dwd.node.config.document import render_sample_config

    print_line(render_sample_config().rstrip("\n"))


def print_version(*, asked: bool) -> None:
    if asked:
        print_line(f"dwd {VERSION}")
        raise typer.Exit


def main(command: typer.Typer = app) -> None:
    """Runs `command` with this process's arguments. On an error, prints a hint and exits with the matching code."""
    os.environ.setdefault("GRPC_VERBOSITY", "NONE")  # read when grpc is imported; it else prints outside the log
    os.environ.setdefault("PYDANTIC_DISABLE_PLUGINS", "__all__")  # the search reads every installed package's metadata
    escape_unencodable(sys.stdout)
    print_dependency_warnings()
    try:
        with translate_argument_errors():
            _show_help_and_exit_if_needed(command, sys.argv[1:])
            command()
    except DwError as error:
        sys.stderr.write(report(error))
        sys.exit(exit_code(error))


def _show_help_and_exit_if_needed(root: typer.Typer, words: list[str]) -> None:
    """Prints help in dwctl's layout and exits, if the arguments ask for help or name no subcommand."""
    if words[1:] and set(HELP).isdisjoint(words):
        return
    command: Any = typer.main.get_command(root)
    name = "dwd"
    while words and words[0] in getattr(command, "commands", {}):
        command, name, words = command.commands[words[0]], f"{name} {words[0]}", words[1:]
    is_unknown = bool(words) and not is_runnable(command) and not words[0].startswith("-")
    if not is_unknown and (asks_for_help(command, words) or not (words or is_runnable(command))):
        text = help_text(build_help_page(name, command), terminal_width(sys.stdout), colours=has_colours(sys.stdout))
        sys.stdout.write(text + "\n")
        sys.exit(Exit.DONE if words else Exit.USAGE)


if __name__ == "__main__":
    main()
