"""Defines `AdminContext`, which gives admin operations access to a node's components.

It also defines the status reports that those components return.
"""

from collections.abc import Awaitable, Callable, Iterable, Mapping
from datetime import timedelta
from typing import TYPE_CHECKING, Protocol

from dwd.api.admin.gateway_workers import ChildProcesses
from dwd.base.frozen import frozen
from dwd.objects.values import Caller

if TYPE_CHECKING:
    from dwd.api.admin.gateway_workers import GatewayWorker
    from dwd.base.clock import Clock
    from dwd.base.formats.audit.events import AuditEvent
    from dwd.base.ids import ClusterId, DeviceId, GroupId, NodeId
    from dwd.blocks.devices.ports import Scrubbing
    from dwd.blocks.healing.context import HealContext
    from dwd.blocks.latency import Latencies
    from dwd.blocks.placement.topology import Topology
    from dwd.cluster.failover.history import History
    from dwd.cluster.failover.listener_state import ListenerState
    from dwd.cluster.sharding.context import ShardContext
    from dwd.cluster.survival.assessor import Assessor
    from dwd.cluster.survival.autopilot import Autopilot
    from dwd.cluster.survival.maintenance import Maintenance
    from dwd.meta.client import MetaClient
    from dwd.meta.core.control.rows import Role
    from dwd.meta.jobs.store import JobStore
    from dwd.net.discovery.finder import Finder
    from dwd.net.keys.keyring import Keyring
    from dwd.net.pki.peers import Peer
    from dwd.net.pki.renewal import Life
    from dwd.net.rpc.channels import Channels
    from dwd.net.rpc.routes.table import Routes
    from dwd.objects.context import Context
    from dwd.objects.ports import Objects
    from dwd.objects.tiering.remote_tiers import RemoteTiers
    from dwd.objects.transfer.remotes import Remotes
    from dwd.raft.host.host import Host
    from dwd.raft.quorum_loss.execution import Execution
    from dwd.regions.accounts.sender import AccountSender
    from dwd.regions.conflicts.hook import Webhooks
    from dwd.regions.failover.context import FailoverContext
    from dwd.regions.membership.config_gossip import ConfigGossip
    from dwd.regions.membership.config_paxos import ConfigPaxos
    from dwd.regions.membership.enrolment import Enrolment
    from dwd.regions.membership.ports import Links
    from dwd.regions.replication.anti_entropy import AntiEntropy
    from dwd.regions.replication.drop_copies import DropCopiesKind
    from dwd.regions.replication.lag_watch import LagWatch
    from dwd.regions.replication.sender import Sender
    from dwd.regions.replication.throttle import Throttle
    from dwd.regions.strong.switch import Switch
    from dwd.runtime.workers import WorkerRunner

PEER_SECONDS = 2.0
"""The timeout for a status request to another node."""
OPERATION_SECONDS = 25.0
"""How long the cluster works on an operator's request before it times out. dwctl waits a little longer."""
LEADERLESS_SECONDS = 4.0
TRANSFER_SECONDS = 3_600.0


@frozen
class DeviceReport:
    """The current state of a local device. Sizes are in bytes."""

    device: DeviceId
    path: str
    weight: int
    failed: str
    """Why the device is out of service, or empty if it is in service."""
    used: int
    free: int
    total: int
    fragments: int
    read_only: str = ""
    """Why the device accepts no writes, or empty if it accepts them."""
    rebuilding: bool = False
    """Whether the device is out of service because its index is being rebuilt."""
    reserve: int = 0
    errors: int = 0
    full_seconds: float | None = None
    """How long the device has been too full for client writes, or None if it has space."""
    hung: bool = False
    """Whether the disk is not responding. The figures are then the last known ones."""
    missing: bool = False
    """Whether the device is out of service because it is not found in its directory."""
    file_system_id: int = 0
    suspect: bool = False
    """Whether the device may lack fragments, and the cluster has not been told yet."""
    trash: int = 0
    """The estimated part of `used` that only the trash keeps."""
    dead: int = 0
    """The deleted data that awaits compaction. It is in neither `used` nor `free`."""
    released: int = 0
    """A counter of the bytes that were deleted."""


@frozen
class Exposure:
    """Counts of degraded and at-risk blocks in the shards that this node leads.

    Devices that are down are taken into account. The shards in `uncounted` have not been scanned yet, and are left out.
    """

    degraded: int
    at_risk: int
    uncounted: tuple[GroupId, ...] = ()


@frozen
class CertificateStatus:
    """The status of this node's certificate. Authorities are named as in `dwd.net.pki.trust`."""

    life: Life
    issuer: str
    authorities: Mapping[str, Life]
    """The validity period of each certificate authority that the node trusts."""
    failing: str
    """Why a due renewal of the certificate has not happened, or empty if nothing is wrong."""


@frozen
class S3Listener:
    """This node's S3 endpoint and signing region. The port is not here, because the control Raft group stores it."""

    schemes: tuple[str, ...]
    host: str
    domains: tuple[str, ...]
    region: str
    any_region: bool
    public_url: str = ""
    """The configured URL at which clients reach S3, if there is one."""
    stored_chain: bytes = b""
    """The certificate chain in PEM, if the node serves one that the cluster stores."""

    @property
    def scheme(self) -> str:
        return self.schemes[0]


@frozen
class NodeSetting:
    """One of this node's settings, formatted for display. For a secret, `value` only shows whether it is set."""

    section: str
    key: str
    value: str
    is_default: bool
    cluster_text: str = ""
    """The value as `dwctl settings` writes it. It is empty if the setting belongs to the machine."""
    is_noticed: bool = False
    """Whether a client that works with one value can fail with another."""
    is_regional: bool = False
    """Whether clients depend on it, but each region has its own value."""
    is_own: bool = True
    """False if the node takes the cluster's value."""
    is_drift: bool = False
    """Whether the node's file or environment makes it differ from the cluster."""
    is_pending: bool = False
    """Whether the cluster has another value, which the node applies when it restarts."""

    @property
    def name(self) -> str:
        return f"{self.section}.{self.key}"


class BlockReports(Protocol):
    """What the block store of this node can tell operators."""

    async def devices(self, *, recount: bool = True) -> tuple[DeviceReport, ...]:
        """Reports on each local device. If `recount` is false, writes nothing and returns the last counted usage."""
        ...

    def list_unused_directories(self) -> dict[str, str]:
        """Returns the configured directories that hold none of the local devices, each with the reason."""
        ...

    def exposure(self) -> Exposure:
        """Returns the cached counts of degraded and at-risk blocks in the shards that this node leads."""
        ...


@frozen
class RegionContext:
    """A node's components for multi-region operation."""

    address: Callable[[], str] = str
    """Returns the address for other regions to call. It is empty without a listener, or with a wildcard address."""
    knock: Callable[[str], Awaitable[str]] | None = None
    """Checks whether an address reaches this cluster's region listener, and returns the problem or "".

    See `GrpcLinks.probe_listener`. The field is None if the links between regions use no addresses.
    """
    links: Links
    objects: Context
    paxos: ConfigPaxos
    gossip: ConfigGossip
    webhooks: Webhooks
    enrolment: Enrolment
    failover: FailoverContext
    accounts: AccountSender
    sender: Sender
    strong: Switch
    lag: LagWatch
    throttle: Throttle
    anti_entropy: AntiEntropy
    leaving: DropCopiesKind
    warnings: Callable[[], Iterable[str]]
    """Returns lines for `dwctl status`."""


@frozen
class SurvivalContext:
    """A node's components for surviving failures inside its region."""

    assessor: Assessor
    autopilot: Autopilot
    maintenance: Maintenance
    failovers: History
    door: ListenerState


@frozen
class AdminContext:
    """The node's components that admin operations use. `loop_lag` is in seconds."""

    node: NodeId
    cluster: ClusterId
    version: str
    clock: Clock
    started: float
    host: Host
    meta: MetaClient
    objects: Objects
    blocks: BlockReports
    healing: HealContext
    topology: Topology
    scrub: Scrubbing
    latencies: Latencies
    """The device latencies that this node has observed."""
    depots: RemoteTiers
    remotes: Remotes
    regions: RegionContext
    shards: ShardContext
    survival: SurvivalContext
    jobs: JobStore
    channels: Channels
    routes: Routes
    workers: WorkerRunner
    gateway_workers: Callable[[], Iterable[GatewayWorker]]
    keyring: Callable[[], Keyring]
    loop_lag: Callable[[], float]
    s3: Callable[[], S3Listener]
    settings: Callable[[], Iterable[NodeSetting]]
    recovery: Execution
    certificate: Callable[[], CertificateStatus]
    role_of: Callable[[Peer], Role]
    """Returns the peer's role. Raises PermissionDenied unless the peer is an active operator."""
    operator_life: timedelta
    """The lifetime of the operator certificates that this node issues."""
    finder: Finder
    known_nodes: Callable[[], Iterable[NodeId]]
    """Returns the cluster's known nodes. It works even if this node has no replica of the control Raft group."""
    note_event: Callable[[AuditEvent], None]
    """Adds an event to the audit log without waiting."""
    child_processes: Callable[[], ChildProcesses] = ChildProcesses

    def deadline(self, seconds: float = OPERATION_SECONDS) -> float:
        """Returns the time on the monotonic clock that lies `seconds` from now.

        While a local Raft group has no leader, the timeout is capped at LEADERLESS_SECONDS. An election finishes within
        that time, and without a quorum a longer wait is useless. Timeouts above OPERATION_SECONDS, such as those of
        transfers, are not capped.
        """
        host = self.host
        if seconds <= OPERATION_SECONDS and any(
            host.serves(group) and not host.leader_node(group) for group in host.groups()
        ):
            seconds = min(seconds, LEADERLESS_SECONDS)
        return self.clock.monotonic() + seconds


OPERATOR = Caller(user="", access_key="", admin=True)
"""The identity under which operators' requests access objects.

It may access every bucket, and must name an owner when it creates a bucket.
"""
