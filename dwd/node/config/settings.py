"""Defines all settings of a daemon, and the constraints between them."""

from collections.abc import Iterator
from pathlib import Path

from pydantic import Field

from dwd.api.config import S3, Console, Gateway, Rest
from dwd.base.installation import SUPERVISOR_PORT_OFFSET
from dwd.base.units import MIB, format_bytes
from dwd.features.sql.config import Postgres
from dwd.features.upgrade.config import Upgrade
from dwd.features.upgrade.kubernetes.config import Kubernetes
from dwd.features.vulnerabilities.config import Advisories
from dwd.net.rpc.bulk.tickets import BulkMode
from dwd.node.config.egress import Egress
from dwd.node.config.faults import Fault
from dwd.runtime.config.sections import (
    Blocks,
    Cluster,
    Crypto,
    Device,
    Gc,
    Identity,
    Limits,
    Listen,
    Node,
    Raft,
    Repair,
    Section,
    Telemetry,
    Tls,
)
from dwd.runtime.config.values import Address

DEVICES_MAX = 64


class Stop(Section):
    """Graceful shutdown after SIGTERM. Set the supervisor's stop timeout to the sum of both times plus 15 s."""

    notice_seconds: float = Field(
        default=0.0,
        ge=0,
        le=300,
        description=(
            "How long the node still accepts new connections after /health/ready starts to fail. Behind a load "
            "balancer, set this to the time that its health checks need to notice."
        ),
    )
    drain_seconds: float = Field(
        default=30.0,
        ge=1,
        le=3_600,
        description="How long requests in progress may take after that before they are aborted.",
    )


class Rpc(Section):
    """Transport for fragments between nodes. All other traffic always uses gRPC with mutual TLS."""

    bulk: BulkMode = Field(
        default=BulkMode.TLS,
        description=(
            "tls: use separate sockets with mutual TLS. off: use gRPC, which takes more CPU time. clear: use separate "
            "sockets without TLS; anyone with access to the network can then read, change and delete stored data. "
            "Nodes with different values use gRPC."
        ),
    )
    bulk_port: int = Field(
        default=0,
        ge=0,
        le=65_535,
        description=(
            "Port of those sockets, on the host of listen.grpc. 0 picks a free port; behind a firewall, set a "
            "fixed one, usually 7403. Nodes that cannot reach it use gRPC."
        ),
    )
    bulk_sockets_max: int = Field(
        default=0,
        ge=0,
        le=1_000_000,
        description=(
            "Maximum number of those sockets that this node serves. Further data passes through its daemon. 0: 1,536, "
            "and as many again for each device process, if there are enough file descriptors."
        ),
    )


class Arbiter(Section):
    """A node without devices. It is the third vote for two nodes that store data, so that either of them can fail."""

    enabled: bool = Field(
        default=False,
        description=(
            "Use no device, not even the one in data_dir. The node still has all metadata, which includes objects of "
            "up to 16 KiB, and the cluster's keys."
        ),
    )


class Settings(Section):
    """Field names are the names of the sections in dwd.toml."""

    node: Node = Field(default_factory=Node)
    listen: Listen = Field(default_factory=Listen)
    rpc: Rpc = Field(default_factory=Rpc)
    cluster: Cluster = Field(default_factory=Cluster)
    tls: Tls = Field(default_factory=Tls)
    egress: Egress = Field(default_factory=Egress)
    crypto: Crypto = Field(default_factory=Crypto)
    identity: Identity = Field(default_factory=Identity)
    device: tuple[Device, ...] = Field(default=(), max_length=DEVICES_MAX)
    arbiter: Arbiter = Field(default_factory=Arbiter)
    s3: S3 = Field(default_factory=S3)
    gateway: Gateway = Field(default_factory=Gateway)
    rest: Rest = Field(default_factory=Rest)
    console: Console = Field(default_factory=Console)
    postgres: Postgres = Field(default_factory=Postgres)
    raft: Raft = Field(default_factory=Raft)
    blocks: Blocks = Field(default_factory=Blocks)
    repair: Repair = Field(default_factory=Repair)
    gc: Gc = Field(default_factory=Gc)
    telemetry: Telemetry = Field(default_factory=Telemetry)
    advisories: Advisories = Field(default_factory=Advisories)
    kubernetes: Kubernetes = Field(default_factory=Kubernetes)
    limits: Limits = Field(default_factory=Limits)
    stop: Stop = Field(default_factory=Stop)
    upgrade: Upgrade = Field(default_factory=Upgrade)

    @property
    def devices(self) -> tuple[Device, ...]:
        """The devices to use: those of the file, or the one inside data_dir. An arbiter has none."""
        if self.arbiter.enabled:
            return ()
        return self.device or (Device(path=self.default_device_path),)

    @property
    def default_device_path(self) -> Path:
        return self.node.data_dir / "devices" / "d0"

    @property
    def advertise(self) -> Address:
        """The address at which other nodes reach this one. Port 0 stands for the port that was actually bound."""
        return self.listen.advertise or self.listen.grpc

    @property
    def listen_addresses(self) -> dict[str, Address]:
        """The addresses that the daemon listens on, by the paths of their settings."""
        named = {f"listen.{name}": address for name, address in self.listen if address and name != "advertise"}
        if self.postgres.enabled:
            named["postgres.listen"] = self.postgres.listen
        if self.rpc.bulk is not BulkMode.OFF and self.rpc.bulk_port:
            named["rpc.bulk_port"] = Address(host=self.listen.grpc.host, port=self.rpc.bulk_port)
        return named


def find_setting_conflicts(settings: Settings) -> Iterator[tuple[Fault, tuple[str, ...]]]:
    """Yields each conflict between settings, with the paths of all settings involved."""
    yield from _check_addresses(settings)
    yield from _check_directories(settings)
    yield from _check_arbiter(settings)
    yield from _check_certificates(settings)
    yield from _check_numeric_limits(settings)
    yield from _check_advisories(settings.advisories)
    yield from _check_s3(settings)


def find_supervisor_conflicts(settings: Settings) -> Iterator[Fault]:
    """Yields a fault for each listener whose address is reserved for the supervisor, the process that runs the daemon.

    A daemon that runs without a supervisor may use that address.
    """
    grpc = settings.listen.grpc
    reserved = Address(host=grpc.host, port=grpc.port + SUPERVISOR_PORT_OFFSET)
    for name, address in settings.listen_addresses.items():
        if address.collides_with(reserved):
            yield Fault(
                path=name,
                message=f"{address} is reserved for the supervisor, {SUPERVISOR_PORT_OFFSET} ports above listen.grpc",
                hint=f"use another port for {name}, and open it in the firewall",
            )


def _check_s3(settings: Settings) -> Iterator[tuple[Fault, tuple[str, ...]]]:
    s3 = settings.s3
    for section in ("s3", "rest", "postgres"):
        if getattr(settings, section).proxy_protocol and not s3.trusted_proxies:
            yield _build_fault((f"{section}.proxy_protocol", "s3.trusted_proxies"), "requires trusted_proxies")
    if s3.website_domain and any(
        f".{name}".endswith(f".{s3.website_domain}") for name in (s3.domain, *s3.other_domains)
    ):
        yield _build_fault(("s3.website_domain", "s3.domain"), "must not be the S3 domain, or a parent of it")


def _check_advisories(advisories: Advisories) -> Iterator[tuple[Fault, tuple[str, ...]]]:
    if advisories.database and advisories.pip_audit:
        yield _build_fault(("advisories.pip_audit", "advisories.database"), "cannot be set together with database")
    if advisories.database and not advisories.public_key:
        yield _build_fault(("advisories.public_key", "advisories.database"), "is required to verify the database")


def _check_addresses(settings: Settings) -> Iterator[tuple[Fault, tuple[str, ...]]]:
    listen = settings.listen
    if listen.grpc.is_wildcard and listen.advertise is None:
        yield _build_fault(
            ("listen.advertise", "listen.grpc"),
            f"is required because listen.grpc is the wildcard address {listen.grpc}",
            hint='set the address at which other nodes reach this node, like "10.0.0.5:7400"',
        )
    if listen.advertise is not None and listen.advertise.is_wildcard:
        yield _build_fault(
            ("listen.advertise",), f"{listen.advertise} is a wildcard address, which other nodes cannot connect to"
        )
    if listen.advertise is not None and listen.advertise.port == 0 and listen.grpc.port != 0:
        yield _build_fault(("listen.advertise",), "must include a port")
    for index, seed in enumerate(settings.cluster.seeds):
        if seed.is_wildcard or seed.port == 0:
            yield _build_fault((f"cluster.seeds[{index}]",), f"{seed} is not an address that nodes can connect to")
    taken: dict[int, list[tuple[str, Address]]] = {}
    for name, address in settings.listen_addresses.items():
        for other, theirs in taken.get(address.port, []):
            if address.collides_with(theirs):
                yield _build_fault((name, other), f"{address} is already used by {other}")
        taken.setdefault(address.port, []).append((name, address))


def _check_directories(settings: Settings) -> Iterator[tuple[Fault, tuple[str, ...]]]:
    node = settings.node
    for name in ("data_dir", "identity_dir"):
        path: Path = getattr(node, name)
        if not path.is_absolute():
            yield _build_fault((f"node.{name}",), f"{path} must be an absolute path")
    if _is_inside(node.identity_dir, node.data_dir):
        yield _build_fault(
            ("node.identity_dir", "node.data_dir"),
            f"{node.identity_dir} is inside data_dir, so wiping the data would delete the node's identity",
        )
    seen: dict[Path, int] = {}
    for index, device in enumerate(settings.device):
        place = f"device[{index}].path"
        if not device.path.is_absolute():
            yield _build_fault((place,), f"{device.path} must be an absolute path")
        if _is_inside(device.path, node.identity_dir) or device.path == node.data_dir:
            yield _build_fault((place, "node.data_dir"), f"{device.path} must be a dedicated directory")
        for other, number in seen.items():
            if _is_inside(device.path, other) or _is_inside(other, device.path):
                yield _build_fault(
                    (place, f"device[{number}].path"),
                    f"{device.path} overlaps with device[{number}] at {other}",
                    hint="use a separate directory for each device, ideally on its own disk",
                )
        seen.setdefault(device.path, index)
    if settings.device and not any(device.weight > 0 for device in settings.device):
        yield _build_fault(("device[0].weight",), "at least one device must have a weight above 0")


def _check_arbiter(settings: Settings) -> Iterator[tuple[Fault, tuple[str, ...]]]:
    if settings.arbiter.enabled and settings.device:
        yield _build_fault(
            ("arbiter.enabled", "device[0].path"), "an arbiter has no devices", hint="remove one of the two settings"
        )


def _check_certificates(settings: Settings) -> Iterator[tuple[Fault, tuple[str, ...]]]:
    postgres = settings.postgres
    if postgres.enabled and not (
        postgres.listen.is_loopback or postgres.tls_proxy or settings.tls.postgres_certificate
    ):
        yield _build_fault(
            ("tls.postgres_certificate", "postgres.listen", "postgres.enabled"),
            f"is required because other machines can reach {postgres.listen}",
            hint="if a proxy in front of dwd terminates TLS, set [postgres] tls_proxy",
        )
    for listener in ("s3", "admin", "postgres"):
        names = (f"{listener}_certificate", f"{listener}_key")
        given = [getattr(settings.tls, name) is not None for name in names]
        if given[0] != given[1]:
            missing, present = (names[1], names[0]) if given[0] else names
            yield _build_fault((f"tls.{missing}", f"tls.{present}"), f"is required when {present} is set")


def _check_numeric_limits(settings: Settings) -> Iterator[tuple[Fault, tuple[str, ...]]]:
    raft, limits = settings.raft, settings.limits
    if raft.election_ticks < 3 * raft.heartbeat_ticks:
        yield _build_fault(
            ("raft.election_ticks", "raft.heartbeat_ticks"),
            f"{raft.election_ticks} must be at least three times heartbeat_ticks ({raft.heartbeat_ticks})",
            hint="a single lost heartbeat must not trigger an election",
        )
    if raft.trailing_entries >= raft.snapshot_entries:
        yield _build_fault(
            ("raft.trailing_entries", "raft.snapshot_entries"),
            f"{raft.trailing_entries} must be less than snapshot_entries ({raft.snapshot_entries})",
        )
    if settings.blocks.volume_bytes % MIB:
        yield _build_fault(
            ("blocks.volume_bytes",), f"{format_bytes(settings.blocks.volume_bytes)} must be a whole number of MiB"
        )
    if limits.calls_per_peer_max > limits.calls_max:
        yield _build_fault(
            ("limits.calls_per_peer_max", "limits.calls_max"),
            f"{limits.calls_per_peer_max} must not exceed calls_max ({limits.calls_max})",
        )
    if limits.connections_per_address_max > limits.s3_connections_max > 0:
        yield _build_fault(
            ("limits.connections_per_address_max", "limits.s3_connections_max"),
            f"{limits.connections_per_address_max} must not exceed s3_connections_max ({limits.s3_connections_max})",
        )


def _is_inside(path: Path, other: Path) -> bool:
    return path == other or other in path.parents


def _build_fault(paths: tuple[str, ...], message: str, *, hint: str = "") -> tuple[Fault, tuple[str, ...]]:
    return Fault(path=paths[0], message=message, hint=hint), paths
