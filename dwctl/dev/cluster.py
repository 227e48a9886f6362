"""Starts a development cluster. Every step is idempotent, so an interrupted `up` can be rerun."""

import json
import shutil
import signal
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from typing import Any
lazy import http.client
lazy import ssl

from dwctl.context import read_cluster, save_current_context
from dwctl.dev import processes
from dwctl.dev.layout import DevFolder, DevNode, Plan, Supervision, assign_sql_ports, load_plan, make_plan, write_config
from dwctl.files import write_atomically
from dwctl.session import connected
from dwd.base.errors import DwError, InvalidArgument, NotFound, Unavailable
from dwd.base.frozen import frozen
from dwd.base.units import counted
lazy from dwd.net.http.tls import new_client_context
lazy from dwd.pb.admin.v1 import admin_pb2, layout_pb2

READY_SECONDS = 60.0
SETTLE_SECONDS = 120.0
SHARD_SECONDS = 1.0
"""The time added to startup timeouts for each metadata shard after the first, to create its Raft replicas."""
POLL_SECONDS = 0.15
SETTLE_POLL_SECONDS = 0.25
JOINS_AT_ONCE = 5
"""The maximum number of parallel `dwd join` processes. They mostly import modules, so the CPU is the limit."""
TOKEN_MINUTES = 10
VOTERS_MAX = 5
Report = Callable[[str], None]


@frozen
class NodeView:
    """A node as `dev status` shows it."""

    node: DevNode
    id: str
    pid: int | None
    state: processes.ProcessState
    ready: bool


def start_cluster(
    folder: DevFolder,
    *,
    nodes: int,
    profile: str,
    report: Report,
    shards: int = 1,
    devices: int = 1,
    zones: int = 0,
    sql: bool = False,
    command: Sequence[str] = (),
    founding: Sequence[str] = (),
    supervision: Supervision | None = None,
) -> dict[str, Any]:
    """Starts the cluster, and waits until every node serves S3 and can store data. Returns the content of cluster.json.

    `command` replaces the command line that starts each daemon, which lets tests inject faults. `founding` holds extra
    options for `dwd init`.
    """
    folder.root.mkdir(parents=True, exist_ok=True)
    if folder.plan.exists():
        plan = load_plan(folder)
        if len(plan.nodes) != nodes:
            report(f"using the existing cluster of {counted(len(plan.nodes), 'node')} in {folder.root}")
    else:
        plan = make_plan(
            folder, nodes=nodes, profile=profile, shards=shards, devices=devices, zones=zones, supervision=supervision
        )
    if sql and not all(node.sql for node in plan.nodes):
        processes.require_down(folder, "without the PostgreSQL listener")
        plan = assign_sql_ports(folder, plan)
    start_planned_nodes(folder, plan, report, command, founding)
    save_current_context(folder.root.resolve().name, folder.cluster)
    return write_cluster_file(folder, plan)


def start_planned_nodes(
    folder: DevFolder, plan: Plan, report: Report, command: Sequence[str] = (), founding: Sequence[str] = ()
) -> None:
    """Creates and starts any missing nodes of the plan, and waits until the cluster is stable."""
    for node in plan.nodes:
        folder.node(node.name).mkdir(parents=True, exist_ok=True)
        write_config(folder, plan, node)
    first, *others = plan.nodes
    initialize_first_node(folder, plan, first, report, founding)
    newcomers = [n for n in others if not node_id(folder, n.name)]
    for node in plan.nodes:
        if node not in newcomers:
            start_or_resume(folder, node, command)
    write_cluster_file(folder, plan)
    if newcomers:
        wait_ready(folder, [first], report, shards=plan.shards)
        join_all(folder, newcomers, report, command)
    write_cluster_file(folder, plan)
    wait_ready(folder, list(plan.nodes), report, shards=plan.shards)
    wait_settled(folder, plan, report)


def start_or_resume(folder: DevFolder, node: DevNode, command: Sequence[str] = ()) -> None:
    """Starts the daemon, or resumes it if it is paused."""
    processes.start(folder, node.name, command)
    if processes.process_state(folder, node.name) is processes.ProcessState.PAUSED:
        processes.signal_node(folder, node.name, signal.SIGCONT)


def initialize_first_node(
    folder: DevFolder, plan: Plan, first: DevNode, report: Report, founding: Sequence[str] = ()
) -> None:
    """Creates the cluster by running `dwd init` on the first node.

    The files of an earlier, incomplete attempt are deleted. This is safe because no node can have joined that cluster.
    """
    if (folder.operator / "s3.json").exists():
        return
    report(f"creating cluster {plan.cluster}")
    for left_over in (folder.identity_dir(first.name), folder.data(first.name), folder.operator):
        shutil.rmtree(left_over, ignore_errors=True)
    processes.run_daemon_command(
        "init",
        "--config",
        str(folder.config(first.name).resolve()),
        "--cluster-name",
        plan.cluster,
        "--operator-dir",
        str(folder.operator.resolve()),
        "--shards",
        str(plan.shards),
        *founding,
        supervision=plan.supervision,
    )


def join_all(folder: DevFolder, newcomers: list[DevNode], report: Report, command: Sequence[str] = ()) -> None:
    """Joins the new nodes in parallel and starts each one. An interrupted join is safe to repeat.

    Raises the first error after all joins have finished.
    """
    with connected(read_cluster(folder.cluster)) as client:
        request = client.pb.CreateJoinTokenRequest(minutes=TOKEN_MINUTES)
        tokens = [client.change(client.stub.CreateJoinToken, request).token for _ in newcomers]

    def join(node: DevNode, token: str) -> str:
        config, supervision = str(folder.config(node.name).resolve()), processes.load_supervision(folder)
        processes.run_daemon_command("join", "-", "--config", config, stdin=token, supervision=supervision)
        processes.start(folder, node.name, command)
        return node.name

    with ThreadPoolExecutor(max_workers=JOINS_AT_ONCE) as pool:
        joining = [pool.submit(join, node, token) for node, token in zip(newcomers, tokens, strict=True)]
        report(f"joining {counted(len(joining), 'node')}")
        for done, future in enumerate(as_completed(joining), 1):
            if future.exception() is None:
                report(f"{future.result()} joined ({done} of {len(joining)})")
    for future in joining:
        future.result()


def scaled_timeout(seconds: float, shards: int) -> float:
    """Extends `seconds`, the timeout for a cluster with one shard, to suit a cluster with `shards` shards."""
    return seconds + (shards - 1) * SHARD_SECONDS


def wait_ready(folder: DevFolder, nodes: list[DevNode], report: Report, *, shards: int = 1) -> None:
    """Waits until each node is ready. Raises Unavailable on timeout, or with the log tail if a daemon exits."""
    limit = scaled_timeout(READY_SECONDS, shards)
    deadline = time.monotonic() + limit
    waiting = list(nodes)
    while True:
        report("waiting for " + ", ".join(n.name for n in waiting))
        before = len(waiting)
        while waiting and len(waiting) == before:
            waiting = [n for n in waiting if not is_ready(n)]
            _check_running(folder, waiting)
            if waiting and time.monotonic() > deadline:
                names = ", ".join(n.name for n in waiting)
                raise Unavailable(
                    "dev.not_ready",
                    f"not ready after {limit:.0f} s: {names}",
                    hint=f"see `dwctl cluster status` and {folder.log(waiting[0].name)}, or run the same command again",
                )
            if len(waiting) == before:
                time.sleep(POLL_SECONDS)
        if not waiting:
            return


def _check_running(folder: DevFolder, nodes: list[DevNode]) -> None:
    """Raises Unavailable if the daemon of any of these nodes has exited."""
    for node in nodes:
        if processes.live_pid(folder, node.name) is None:
            text = processes.log_tail(folder, node.name)
            raise Unavailable(
                "dev.daemon_ended", f"{node.name} exited during startup:\n{text}", hint=f"see {folder.log(node.name)}"
            )


def is_ready(node: DevNode) -> bool:
    """Returns whether the node has started and its S3 listener responds.

    A 503 counts as a response if the readiness probe also returns 503, as it does on a failed-over node.
    """
    if not has_started(node.admin):
        return False
    status = fetch_http_status(node.s3, "/")
    return status in {200, 403} or (status == 503 and fetch_http_status(node.admin, "/health/ready") == 503)


def has_started(admin: str) -> bool:
    """Returns whether the startup probe passes."""
    return fetch_http_status(admin, "/health/started") == 200


def fetch_http_status(address: str, path: str) -> int:
    """Returns the status of a GET request over HTTP or else HTTPS, or 0 if there is no response."""
    host, _, port = address.rpartition(":")
    for connect in (http.client.HTTPConnection, _connect_without_verification):
        connection = connect(host, int(port), timeout=2)
        try:
            connection.request("GET", path)
            return connection.getresponse().status
        except ConnectionResetError, http.client.HTTPException:  # a listener with a certificate hangs up
            continue
        except OSError:
            break
        finally:
            connection.close()
    return 0


def _connect_without_verification(host: str, port: int, timeout: float) -> http.client.HTTPConnection:
    tls = new_client_context()
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE  # nosemgrep: tls-off - a local probe without secrets
    return http.client.HTTPSConnection(host, port, timeout=timeout, context=tls)


def wait_settled(folder: DevFolder, plan: Plan, report: Report) -> None:
    """Waits until every Raft group has its expected voters and the data placement layout includes every device."""
    deadline = time.monotonic() + scaled_timeout(SETTLE_SECONDS, plan.shards)
    last_note = missing = "the first status"
    report(f"waiting for {missing}")
    while time.monotonic() < deadline:
        try:
            with connected(read_cluster(folder.cluster)) as client:
                while missing and time.monotonic() < deadline:
                    status = client.ask(client.stub.ClusterStatus, client.pb.ClusterStatusRequest())
                    missing = describe_instability(
                        status, len(plan.nodes), groups=1 + plan.shards, devices=plan.devices
                    )
                    missing = missing or describe_unplaced_devices(
                        client.ask(client.layouts.ShowLayout, client.layout_pb.ShowLayoutRequest())
                    )
                    if missing not in {"", last_note}:
                        last_note = missing
                        report(f"waiting for {missing}")
                    time.sleep(SETTLE_POLL_SECONDS if missing else 0)
        except DwError as error:
            missing = str(error)
            time.sleep(SETTLE_POLL_SECONDS)
        if not missing:
            return
    raise Unavailable(
        "dev.not_settled", f"the cluster is running but not stable yet: {missing}", hint="see `dwctl cluster status`"
    )


def describe_instability(found: admin_pb2.ClusterStatusReply, nodes: int, *, groups: int = 2, devices: int = 1) -> str:
    """Describes what the cluster still lacks, or returns an empty string if it is stable.

    `nodes`, `devices` (per node) and `groups` are the expected counts. There is one Raft group per shard, and one for
    cluster-wide state.
    """
    voters = min(VOTERS_MAX, nodes - (nodes + 1) % 2)
    active = sum(d.state == "active" for d in found.devices)
    counts = [sum(m.role != "learner" for m in g.members) for g in found.groups]
    if active < nodes * devices:
        return f"devices: {active} of {nodes * devices} active"
    if len(counts) < groups or min(counts) < voters:
        groups = max(groups, len(counts))  # the audit log adds a group, if the daemons support it
        short = groups - sum(count >= voters for count in counts)
        return f"voters: {short} of {groups} groups have fewer than {voters}"
    if found.reasons and all(reason.startswith("restore: ") for reason in found.reasons):
        return ""  # a restore may take hours, and has a wait of its own
    return "" if found.health == "healthy" else f"health: {', '.join(found.reasons) or found.health}"


def describe_unplaced_devices(layout: layout_pb2.LayoutView) -> str:
    """Describes how many devices the placement layout does not include yet.

    Returns an empty string if no device is waiting, or if automatic layouts are off.
    """
    waiting = sum(device.state == "waiting" for device in layout.devices)
    return (
        f"the layout: {waiting} of {len(layout.devices)} devices are not included yet"
        if waiting and layout.automatic
        else ""
    )


def inspect_nodes(folder: DevFolder, plan: Plan, *, probe: bool = True) -> list[NodeView]:
    """Returns each node's process state and readiness."""
    node_views = []
    for node in plan.nodes:
        state = processes.process_state(folder, node.name)
        ready = probe and state is processes.ProcessState.RUNNING and is_ready(node)
        pid = processes.live_pid(folder, node.name)
        node_views.append(NodeView(node=node, id=node_id(folder, node.name), pid=pid, state=state, ready=ready))
    return node_views


def node_status_document(view: NodeView) -> dict[str, Any]:
    """Converts a node's status to a JSON document."""
    return {
        "id": view.id,
        "name": view.node.name,
        "pid": view.pid,
        "state": view.state.value,
        "ready": view.ready,
        "s3": view.node.s3,
        "grpc": view.node.grpc,
        "admin": view.node.admin,
    }


def node_id(folder: DevFolder, name: str) -> str:
    """Returns the node's ID, or an empty string before it is initialized or has joined."""
    try:
        return str(json.loads((folder.identity_dir(name) / "identity.json").read_text())["node_id"])
    except OSError, ValueError, KeyError:
        return ""


def write_cluster_file(folder: DevFolder, plan: Plan) -> dict[str, Any]:
    """Writes the current endpoints, keys and PIDs to cluster.json, and returns the content.

    The file holds a secret key, so only its owner can read it.
    """
    key = read_key(folder)
    trust = {"ca_bundle": str(folder.s3_certificate.resolve())} if folder.s3_certificate.exists() else {}
    endpoints = [f"{'https' if trust else 'http'}://{node.s3}" for node in plan.nodes]
    document: dict[str, Any] = {
        "cluster": plan.cluster,
        "s3": {"endpoint": endpoints[0], "endpoints": endpoints, **key, **trust},
        "operator": {
            "authority": "operator/authority.pem",
            "certificate": "operator/operator.pem",
            "key": "operator/operator.key",
        },
        "nodes": [
            {
                "id": view.id,
                "name": view.node.name,
                "region": plan.region or "local",
                "zone": view.node.zone,
                "pid": view.pid,
                "grpc": view.node.dial_address,
                "s3": view.node.s3,
                "admin": view.node.admin,
                **({"sql": view.node.sql} if view.node.sql else {}),
                "data_dir": str(folder.data(view.node.name).resolve()),
            }
            for view in inspect_nodes(folder, plan, probe=False)
        ],
    }
    epoch = read_recovery_epoch(folder)
    if epoch:
        document["recovery_epoch"] = epoch
    write_atomically(folder.cluster, json.dumps(document, indent=2) + "\n", mode=0o600)
    return document


def read_recovery_epoch(folder: DevFolder) -> int:
    """Returns the recovery epoch in cluster.json, or 0. The epoch rises with each recovery from a lost quorum."""
    try:
        return int(json.loads(folder.cluster.read_text()).get("recovery_epoch", 0))
    except OSError, ValueError, TypeError, AttributeError:
        return 0


def read_key(folder: DevFolder) -> dict[str, str]:
    """Reads the S3 access key that `dwd init` saved. Raises NotFound if missing, or InvalidArgument if damaged."""
    path = folder.operator / "s3.json"
    try:
        document = json.loads(path.read_text())
        return {name: str(document[name]) for name in ("access_key", "secret_key", "region")}
    except OSError as error:
        raise NotFound("dev.no_credentials", f"no access key in {path}", hint="run `dwctl dev up` again") from error
    except (ValueError, KeyError, TypeError) as error:
        raise InvalidArgument("dev.credentials_damaged", f"cannot read {path}", hint="restore the file") from error


def select_node(folder: DevFolder, plan: Plan, wanted: str) -> DevNode:
    """Finds a node by a name ("n2"), an id, or a number ("2"). Raises NotFound."""
    for position, node in enumerate(plan.nodes, 1):
        if wanted and wanted in {node.name, str(position), node_id(folder, node.name)}:
            return node
    raise NotFound(
        "dev.no_such_node", f"node {wanted!r} not found", hint="use one of " + ", ".join(n.name for n in plan.nodes)
    )
