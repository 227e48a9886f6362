"""Defines a development cluster's directory layout, and the plan that `dwctl dev up` saves before starting anything.

DIR/dev.json          the plan: nodes, ports, profile; written first, so that an interrupted start can be repeated
DIR/cluster.json      what clients and dwctl read; rewritten whenever a process starts or stops
DIR/operator/         authority.pem, operator.pem, operator.key, s3.json (first access key)
DIR/tls/              s3.pem, s3.key: only after `up --tls`
DIR/n1/ ... nK/       dwd.toml, identity/, data/, dwd.log, dwd.pid
"""

import itertools
import json
import os
import socket
import tomllib
from contextlib import ExitStack
from dataclasses import asdict, replace
from pathlib import Path

from dwctl.files import write_atomically
from dwd.base.errors import Busy, InvalidArgument, NotFound
from dwd.base.escaping import quote_for_shell
from dwd.base.frozen import frozen
from dwd.base.installation import SUPERVISOR_PORT_OFFSET
from dwd.base.user_files import read_text

NODES_MAX = 64
ENV_PORTS = "DWCTL_DEV_PORTS"
PORTS = range(20_000, 32_000)
"""The default range of listen ports.

It lies below the ephemeral port range, so outgoing connections do not take the ports of a stopped node.
"""
_places = itertools.count(os.getpid() * 97)
"""A counter that gives the next position to try in the port range.

Its start depends on the PID, and it only advances. Concurrent processes and successive calls therefore try different
ports.
"""


@frozen
class DevNode:
    """The name, zone and addresses of one node in the plan."""

    name: str
    zone: str
    grpc: str
    s3: str
    admin: str
    advertise: str = ""
    """The advertised gRPC address, if it differs from `grpc`."""
    regions: str = ""
    """The listen address for other regions. It is empty outside a federation."""
    sql: str = ""
    """The listen address for PostgreSQL clients. It is empty until `up --sql`."""

    @property
    def dial_address(self) -> str:
        """The gRPC address that clients and peers dial."""
        return self.advertise or self.grpc


@frozen
class Supervision:
    """The settings for running each node under a supervisor, a parent process that can switch it to another release.

    `slots` is the directory of installed releases, with one subdirectory for each release.
    """

    slots: str
    release: str
    """The release that creates the cluster. Each node runs this release until the node is upgraded."""


@frozen
class Plan:
    """The options that `up` created the cluster with. Later runs in the same directory reuse them.

    Listen addresses are read from each node's dwd.toml, where they can be edited.
    """

    cluster: str
    profile: str
    nodes: tuple[DevNode, ...]
    shards: int = 1
    devices: int = 1
    """The number of devices per node."""
    region: str = ""
    """The cluster's region name. It is empty outside a federation."""
    proxies: tuple[str, ...] = ()
    """The relay addresses through which this cluster's nodes reach other regions, as REGION=HOST:PORT."""
    supervision: Supervision | None = None


@frozen
class DevFolder:
    """The paths within a development cluster's directory."""

    root: Path

    @property
    def plan(self) -> Path:
        return self.root / "dev.json"

    @property
    def federation(self) -> Path:
        return self.root / "federation.json"

    def region(self, name: str) -> DevFolder:
        return DevFolder(root=self.root / name)

    @property
    def cluster(self) -> Path:
        return self.root / "cluster.json"

    @property
    def operator(self) -> Path:
        return self.root / "operator"

    @property
    def s3_certificate(self) -> Path:
        return self.root / "tls" / "s3.pem"

    @property
    def s3_key(self) -> Path:
        return self.root / "tls" / "s3.key"

    def node(self, name: str) -> Path:
        return self.root / name

    def config(self, name: str) -> Path:
        return self.node(name) / "dwd.toml"

    def identity_dir(self, name: str) -> Path:
        return self.node(name) / "identity"

    def data(self, name: str) -> Path:
        return self.node(name) / "data"

    def log(self, name: str) -> Path:
        return self.node(name) / "dwd.log"

    def pid_file(self, name: str) -> Path:
        return self.node(name) / "dwd.pid"


def load_plan(folder: DevFolder) -> Plan:
    """Loads the cluster's plan. Raises NotFound if there is none, and InvalidArgument if it is damaged."""
    try:
        document = json.loads(folder.plan.read_text())
        nodes = tuple(_apply_configured_addresses(folder, DevNode(**n)) for n in document["nodes"])
        return Plan(
            cluster=document["cluster"],
            profile=document["profile"],
            nodes=nodes,
            shards=int(document.get("shards", 1)),
            devices=int(document.get("devices", 1)),
            region=document.get("region", ""),
            proxies=tuple(document.get("proxies", ())),
            supervision=Supervision(**text) if (text := document.get("supervision")) else None,
        )
    except OSError as error:
        raise NotFound(
            "dev.no_cluster",
            f"no development cluster in {folder.root}",
            hint="create one with `dwctl dev up --dir DIR`; for other clusters, use `dwctl cluster status`",
        ) from error
    except (ValueError, KeyError, TypeError) as error:
        raise InvalidArgument(
            "dev.plan_damaged",
            f"cannot read {folder.plan}: {type(error).__name__} {error}",
            hint=(
                f"stop its daemons with `dwctl dev down --dir {quote_for_shell(folder.root)}`, "
                "then use another directory"
            ),
        ) from error


def _apply_configured_addresses(folder: DevFolder, node: DevNode) -> DevNode:
    """Returns `node` with the listen addresses from its dwd.toml, which the user may have edited.

    An unreadable file is ignored, because the daemon reports that problem.
    """
    try:
        listen = tomllib.loads(read_text(folder.config(node.name))).get("listen", {})
        fields = {key: str(listen[key]) for key in ("grpc", "s3", "admin", "advertise") if listen.get(key)}
    except OSError, ValueError, TypeError, AttributeError:
        return node
    return replace(node, **{"advertise": "", **fields})


def daemon_names(folder: DevFolder) -> list[str]:
    """Returns the nodes that are in the plan or have a PID file. It works even if the plan is damaged."""
    try:
        planned = [node.name for node in load_plan(folder).nodes]
    except NotFound, InvalidArgument:
        planned = []
    strays = sorted(path.parent.name for path in folder.root.glob("*/dwd.pid"))
    return [*planned, *(name for name in strays if name not in planned)]


def make_plan(
    folder: DevFolder,
    *,
    nodes: int,
    profile: str,
    shards: int = 1,
    devices: int = 1,
    zones: int = 0,
    supervision: Supervision | None = None,
) -> Plan:
    """Chooses ports, assigns zones round-robin and saves the plan. If `zones` is 0, each node has its own zone."""
    addresses = [f"127.0.0.1:{port}" for port in free_ports(3 * nodes, supervised=supervision is not None)]
    planned = tuple(
        DevNode(
            name=f"n{i + 1}",
            zone=f"z{i % (zones or nodes) + 1}",
            grpc=addresses[3 * i],
            s3=addresses[3 * i + 1],
            admin=addresses[3 * i + 2],
        )
        for i in range(nodes)
    )
    plan = Plan(
        cluster=folder.root.resolve().name,
        profile=profile,
        nodes=planned,
        shards=shards,
        devices=devices,
        supervision=supervision,
    )
    write_plan(folder, plan)
    return plan


def assign_sql_ports(folder: DevFolder, plan: Plan) -> Plan:
    """Assigns a PostgreSQL listener port to each node that has none, and saves the plan."""
    ports = zip(plan.nodes, free_ports(len(plan.nodes)), strict=True)
    plan = replace(plan, nodes=tuple(replace(node, sql=node.sql or f"127.0.0.1:{port}") for node, port in ports))
    write_plan(folder, plan)
    return plan


def write_plan(folder: DevFolder, plan: Plan) -> None:
    """Writes the plan. Empty node fields are omitted, so that an older dwctl can read it."""
    nodes = [{key: value for key, value in asdict(node).items() if value} for node in plan.nodes]
    write_atomically(folder.plan, json.dumps({**asdict(plan), "nodes": nodes}, indent=2) + "\n")


def free_ports(count: int, *, supervised: bool = False) -> list[int]:
    """Finds `count` unused loopback ports. Raises Busy or InvalidArgument.

    If `supervised` is set, the port that lies SUPERVISOR_PORT_OFFSET above each returned port is unused too. The node's
    supervisor needs that port.
    """
    ports, offsets = _read_port_range(), (0, SUPERVISOR_PORT_OFFSET) if supervised else (0,)
    chosen: list[int] = []
    with ExitStack() as held:
        for position in itertools.islice(_places, len(ports)):
            if len(chosen) == count:
                break
            port = ports[position % len(ports)]
            if all(port + offset in ports and _try_bind(port + offset, held) for offset in offsets):
                chosen.append(port)
    for _ in range(offsets[-1]):  # the next call must not hand out what is left free here
        next(_places)
    if len(chosen) < count:
        raise Busy(
            "dev.no_ports",
            f"fewer than {count} free ports between {ports[0]} and {ports[-1]}",
            hint="free some ports, or create a smaller cluster",
        )
    return chosen


def _try_bind(port: int, held: ExitStack) -> bool:
    candidate = socket.socket()
    try:
        candidate.bind(("127.0.0.1", port))
    except OSError:
        candidate.close()
        return False
    held.enter_context(candidate)
    return True


def _read_port_range() -> range:
    wanted = os.environ.get(ENV_PORTS)
    if not wanted:
        return PORTS
    first, _, last = wanted.partition("-")
    if not (first.isdecimal() and last.isdecimal() and 0 < int(first) <= int(last) < 1 << 16):
        raise InvalidArgument(
            "dev.bad_ports", f"{ENV_PORTS} is not a valid port range", hint="use a range like 20000-20999"
        )
    return range(int(first), int(last) + 1)


def write_config(folder: DevFolder, plan: Plan, node: DevNode) -> None:
    """Writes the node's dwd.toml.

    The file allows SSE-C over plain HTTP, which is safe only on loopback. Other production restrictions are relaxed
    only if the user asked for that.
    """
    lines = [
        "# Overwritten by every dwctl dev up; dev stop and dev start keep edits. deploy/dwd.toml explains every key.",
        "[node]",
        f"name = {json.dumps(node.name)}",
        f"data_dir = {json.dumps(str(folder.data(node.name).resolve()))}",
        f"identity_dir = {json.dumps(str(folder.identity_dir(node.name).resolve()))}",
        f"zone = {json.dumps(node.zone)}",
        *([f"region = {json.dumps(plan.region)}"] if plan.region else []),
        "",
        "[listen]",
        f"grpc = {json.dumps(node.grpc)}",
        f"s3 = {json.dumps(node.s3)}",
        f"admin = {json.dumps(node.admin)}",
        *([f"advertise = {json.dumps(node.advertise)}"] if node.advertise else []),
        *([f"regions = {json.dumps(node.regions)}"] if node.regions else []),
        "",
        "[cluster]",
        f"seeds = {json.dumps([peer.dial_address for peer in plan.nodes if peer.name != node.name])}",
        *([f"region_proxies = {json.dumps(plan.proxies)}"] if plan.proxies else []),
        "",
        "[s3]",
        f"default_profile = {json.dumps(plan.profile)}",
        "customer_keys_over_http = true  # safe only on loopback",
        "",
        *(["[postgres]", "enabled = true", f"listen = {json.dumps(node.sql)}", ""] if node.sql else []),
        *_format_tls(folder, node),
        "[gateway]",
        "workers = 0  # the nodes share this machine's cores",
        "",
        "[blocks]",
        "layout_settle_seconds = 0.5",
        "layout_retire_seconds = 5.0",
        "",
        "[telemetry]",
        'log_format = "json"',
        "",
        *_format_devices(folder.data(node.name).resolve(), plan.devices),
    ]
    write_atomically(folder.config(node.name), "\n".join(lines))


def _format_tls(folder: DevFolder, node: DevNode) -> list[str]:
    """Returns the TLS section of dwd.toml.

    Plain HTTP stays enabled, so that users can test a bucket that rejects unencrypted requests.
    """
    if not folder.s3_certificate.exists():
        return []
    certificate, key = (json.dumps(str(path.resolve())) for path in (folder.s3_certificate, folder.s3_key))
    sql = [f"postgres_certificate = {certificate}", f"postgres_key = {key}"] if node.sql else []
    return ["[tls]", f"s3_certificate = {certificate}", f"s3_key = {key}", "s3_plain_too = true", *sql, ""]


def _format_devices(data: Path, devices: int) -> list[str]:
    """Returns the device sections of dwd.toml. A node with one device needs none, because that is the default."""
    if devices == 1:
        return []
    paths = [data / "devices" / f"d{number}" for number in range(devices)]
    return [line for path in paths for line in ("[[device]]", f"path = {json.dumps(str(path))}", "")]
