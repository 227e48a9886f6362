"""Defines the sections of dwd.toml. Every field needs a description, from which `deploy/dwd.toml` is generated."""

import socket
from enum import Enum
from pathlib import Path
from typing import Annotated

from pydantic import BaseModel, BeforeValidator, ConfigDict, Field, field_validator

from dwd.base import limits
from dwd.base.balance import Strategy
from dwd.base.store_names import DEFAULT_REGION
from dwd.base.units import GIB, KIB, MIB
from dwd.runtime.config.values import Address, Auto, Label, Name, RegionProxy, Size, parse_by_field_type
from dwd.runtime.resources import can_fit_device_processes


class Section(BaseModel):
    model_config = ConfigDict(frozen=True, extra="forbid", validate_default=True, defer_build=True)
    _typed = field_validator("*", mode="before")(parse_by_field_type)


def _derive_node_name() -> str:
    name = "".join(c if c.isalnum() or c in "._-" else "-" for c in socket.gethostname().lower().partition(".")[0])
    return name.strip("._-")[:63] or "node"


def split_list(value: object) -> object:
    return [part for part in value.replace(",", " ").split() if part] if isinstance(value, str) else value


class Node(Section):
    """Name, location and directories of this node."""

    name: Name = Field(
        default_factory=_derive_node_name,
        description="Node name, unique in the cluster. Default: this machine's host name.",
    )
    data_dir: Path = Field(
        default=Path("/var/lib/dwd/data"),
        description="Directory for the Raft log, the metadata databases and, by default, the only device.",
    )
    identity_dir: Path = Field(
        default=Path("/var/lib/dwd/identity"),
        description=(
            "Directory for the certificate and keys of this node. Keep it outside data_dir, so that the node "
            "keeps its identity when its data is wiped or its disk is replaced."
        ),
    )
    region: Name = Field(
        default=DEFAULT_REGION,
        description="Region name. A region is a whole cluster with its own consensus. Use one value on all its nodes.",
    )
    zone: Name = Field(
        default="default",
        description="Top-level failure domain for data placement, such as a room, power feed or availability zone.",
    )
    rack: Label = Field(
        default="", description="Failure domain inside the zone. If empty, the node is its own failure domain."
    )


class Listen(Section):
    """Listen addresses as host:port, with IPv6 in brackets. Port 0 picks a free port (development only)."""

    grpc: Address = Field(
        default=Address(host="127.0.0.1", port=7400),
        description="Address for other nodes and dwctl. Always uses mutual TLS with the cluster's own certificates.",
    )
    s3: Address = Field(default=Address(host="127.0.0.1", port=7480), description="S3 clients.")
    admin: Address = Field(
        default=Address(host="127.0.0.1", port=7490),
        description="Address for the REST API (/api/v1), /metrics, and the probes under /health.",
    )
    advertise: Address | None = Field(
        default=None,
        description=(
            "The gRPC address that other nodes connect to. Default: listen.grpc. Required if that is a wildcard "
            "address such as 0.0.0.0."
        ),
    )
    regions: Address | None = Field(
        default=None,
        description=(
            "Address for nodes of other regions, usually on port 7410. Always uses mutual TLS. Default: disabled. "
            "Enabling it on a few nodes per region is enough."
        ),
    )
    tokens: Address | None = Field(
        default=None,
        description=(
            "Address for dwctl and other gRPC clients that use a token instead of a certificate, usually on port "
            "7401. Always uses TLS. Default: disabled."
        ),
    )


class Cluster(Section):
    """How this node finds the other nodes after all their addresses have changed."""

    seeds: Annotated[tuple[Address, ...], BeforeValidator(split_list)] = Field(
        default=(),
        max_length=64,
        description=(
            "gRPC addresses of some nodes of the cluster: fixed addresses, or host names that are kept up to "
            "date. The node contacts them while it has no leader, and resolves the names each time. Needed only "
            "if all nodes can change their addresses at once. Comma-separated in an environment variable."
        ),
    )
    region_proxies: Annotated[tuple[RegionProxy, ...], BeforeValidator(split_list)] = Field(
        default=(),
        max_length=512,
        description=(
            "Addresses to use instead of the endpoints of other regions, each as REGION=HOST:PORT. Use this for "
            "tunnels and TCP proxies. A region can be listed more than once."
        ),
    )
    verify_moves: bool = Field(
        default=True,
        description=(
            "Whether a node that starts on another machine and at another address votes only after the other voters "
            "have confirmed its log. Turn it off before that start only if the old machine cannot run."
        ),
    )

    @property
    def proxies_by_region(self) -> dict[str, list[str]]:
        """The addresses of `region_proxies`, by region."""
        proxies: dict[str, list[str]] = {}
        for region, _, address in (entry.partition("=") for entry in self.region_proxies):
            proxies.setdefault(region, []).append(address)
        return proxies


class Tls(Section):
    """Certificates of the client listeners (PEM files, reloaded when they change). No certificate means no TLS.

    This does not apply to gRPC, which uses certificates from the cluster's own CA.
    """

    s3_certificate: Path | None = Field(default=None, description="Certificate chain for the S3 listener.")
    s3_key: Path | None = Field(
        default=None, description="Private key for s3_certificate. Make it readable only by dwd."
    )
    s3_certificate_id: str = Field(
        default="",
        pattern=r"^([0-9a-f]{16})?$",
        description=(
            "ID of the certificate that S3 serves, from those that `dwctl certificate set` has stored in the cluster. "
            "A node with s3_certificate serves that file instead."
        ),
    )
    s3_plain_too: bool = Field(
        default=False,
        description=(
            "Also accept plain HTTP on the S3 port, while clients migrate to TLS. Buckets under a compliance "
            "framework still reject plain HTTP."
        ),
    )
    admin_certificate: Path | None = Field(default=None, description="Certificate chain for the admin listener.")
    admin_key: Path | None = Field(
        default=None, description="Private key for admin_certificate. Make it readable only by dwd."
    )
    postgres_certificate: Path | None = Field(default=None, description="Certificate chain for [postgres] listen.")
    postgres_key: Path | None = Field(
        default=None, description="Private key for postgres_certificate. Make it readable only by dwd."
    )

    @property
    def s3_has_certificate(self) -> bool:
        return bool(self.s3_certificate or self.s3_certificate_id)

    @property
    def s3_schemes(self) -> tuple[str, ...]:
        """The schemes that S3 serves, the preferred one first."""
        if not self.s3_has_certificate:
            return ("http",)
        return ("https", "http") if self.s3_plain_too else ("https",)


class Crypto(Section):
    """Cryptography of this process. `dwctl compliance crypto` shows the current status."""

    fips: bool = Field(
        default=False,
        description=(
            "Refuse to start unless Python's OpenSSL uses the FIPS provider and the provider passes its "
            "self-test. Load the provider with the environment variable OPENSSL_CONF."
        ),
    )


class Identity(Section):
    """Certificates that nodes use to authenticate each other. Each node renews its own."""

    certificate_minutes: int = Field(
        default=90 * 24 * 60,
        ge=1,
        le=3 * 366 * 24 * 60,
        description=(
            "Lifetime of this node's certificate, in minutes (129600 is 90 days). The node renews it "
            "automatically when a third of the lifetime is left."
        ),
    )
    operator_certificate_minutes: int = Field(
        default=30 * 24 * 60,
        ge=1,
        le=3 * 366 * 24 * 60,
        description=(
            "Lifetime of the operator certificates that this node issues, in minutes (43200 is 30 days). dwctl "
            "renews them automatically when a third of the lifetime is left."
        ),
    )


class Device(Section):
    """A directory on one disk. Repeat this section for each disk. Default: one device at data_dir/devices/d0."""

    path: Path = Field(description="Data directory. Use a dedicated disk.")
    weight: float = Field(
        default=1.0, ge=0, le=1_000_000, description="Multiplies the capacity to give its share of data; 0 drains it."
    )
    zone: Label = Field(
        default="", description="Zone of the device, if it differs from the node's (such as a remote disk shelf)."
    )
    rack: Label = Field(default="", description="Rack of the device, if it differs from the node's.")
    rotating: bool | None = Field(
        default=None,
        description=(
            "Whether the device is on hard disks, which are scrubbed within a yearly budget, and whose large writes "
            "bypass the page cache. Default: what Linux reports, which is wrong for hard disks behind a virtual "
            "machine or FUSE."
        ),
    )


class Raft(Section):
    """Raft consensus. The defaults suit a single site. Raise the times if round trips take tens of milliseconds."""

    tick_ms: int = Field(default=100, ge=20, le=1_000, description="Length of a Raft tick, in milliseconds.")
    election_ticks: int = Field(
        default=10,
        ge=5,
        le=100,
        description="Ticks without contact from the leader before a follower starts an election (up to twice this).",
    )
    heartbeat_ticks: int = Field(default=2, ge=1, le=50, description="Ticks between leader heartbeats.")
    lease_reads: bool = Field(
        default=False,
        description=(
            "Let leaders serve reads without contacting a majority while their lease is valid. This saves a round "
            "trip, but relies on clocks: a read may be stale if a clock runs 10 % faster than the leader's, or if "
            "the leader's virtual machine is paused. A failed leader is then replaced only after its timeout. Set "
            "the same value on all nodes."
        ),
    )
    thrifty: bool = Field(
        default=True,
        description=(
            "Let a busy leader replicate immediately only to the fastest majority, and to the other voters once "
            "per tick. This saves messages and syncs. If one of the fastest voters stalls, requests wait for up "
            "to one tick."
        ),
    )
    relay_above: int = Field(
        default=50,
        ge=2,
        le=1_000,
        description=(
            "Above this number of nodes, most replicas of the control group get entries from relays instead of "
            "the leader. The value on the control group's leader applies."
        ),
    )
    relay_fan_out: int = Field(
        default=16,
        ge=2,
        le=64,
        description="Number of control group replicas that the leader and each relay then send entries to.",
    )
    hibernate_seconds: float = Field(
        default=15.0,
        ge=0.0,
        le=86_400.0,
        description=(
            "Idle time after which a shard hibernates: it stops heartbeats and closes its database until the next "
            "request. 0 disables hibernation and keeps an idle cluster ticking."
        ),
    )
    hand_over_seconds: float = Field(
        default=2.0,
        ge=0.0,
        le=30.0,
        description=(
            "Time that a stopping node may take to transfer its leaderships, so that clients need not wait for an "
            "election. The voter of two nodes hands over its votes too, and waits up to 10 s for a "
            "running mirror to catch up. 0 disables both."
        ),
    )
    slow_sync_ms: int = Field(
        default=500,
        ge=0,
        le=60_000,
        description=(
            "A leader transfers leadership to a faster node if its log syncs take longer than this (99th "
            "percentile), or five times as long as those of its peers. 0 disables this check."
        ),
    )
    open_databases: int = Field(
        default=64,
        ge=4,
        le=10_000,
        description="Maximum number of open metadata databases. The least recently used is closed first.",
    )
    shard_processes_max: int = Field(
        default=8,
        ge=0,
        le=8,
        description=(
            "Maximum number of processes that apply the log entries of shards. A node starts one for every two "
            "gateway workers, if memory allows. A gateway worker's memory limit applies. "
            "One that does not respond for 4 s is restarted."
        ),
    )
    snapshot_entries: int = Field(
        default=10_000, ge=100, le=10_000_000, description="Number of applied entries after which the log is compacted."
    )
    trailing_entries: int = Field(
        default=5_000, ge=0, le=10_000_000, description="Number of entries kept after compaction for lagging followers."
    )
    snapshot_bytes_per_second: Size = Field(
        default=64 * MIB,
        ge=1 * MIB,
        description="Bandwidth limit for sending snapshots, shared by all followers.",
    )
    log_bytes_max: Size = Field(
        default=1 * GIB,
        ge=256 * MIB,
        description="Size limit of the log on disk. It may be exceeded while a follower catches up.",
    )


class MetadataCopyMode(Enum):
    AUTO = "auto"
    ALWAYS = "always"
    NEVER = "never"


class Blocks(Section):
    """Object data on the devices."""

    device_processes: Annotated[bool, Auto(lambda: can_fit_device_processes(1))] = Field(
        default=False,
        description=(
            "Run each device in a process of its own, for machines with many cores. auto: on machines where "
            "[gateway] workers = auto starts any, if memory allows. If workers is a number, the default is false. "
            "The limits of [gateway] on a worker's memory and silence apply to these processes too."
        ),
    )
    metadata_copy: MetadataCopyMode = Field(
        default=MetadataCopyMode.AUTO,
        description=(
            "Copy the metadata that no other node has to two or more devices, and split its key among the devices. "
            "auto: only to devices on another file system than data_dir."
        ),
    )
    reserve_percent: float = Field(
        default=5.0,
        ge=0.0,
        le=50.0,
        description="Percentage of each disk to keep free. Once only this is left, writes go to other devices.",
    )
    dead_after_seconds: float = Field(
        default=600.0,
        ge=1.0,
        le=604_800.0,
        description="Time after which an unreachable device is considered dead and its data is rebuilt.",
    )
    layout_settle_seconds: float = Field(
        default=5.0,
        ge=0.0,
        le=3_600.0,
        description=(
            "Device changes within this time of each other are combined into one layout, so that data moves only once."
        ),
    )
    layout_retire_seconds: float = Field(
        default=60.0,
        ge=1.0,
        le=86_400.0,
        description="Minimum time to keep an old layout for writes in progress. It is retired once no block uses it.",
    )
    small_block_bytes: Size = Field(
        default=limits.SMALL_BLOCK_BYTES,
        ge=0,
        le=limits.BLOCK_BYTES,
        description="Blocks below this size are replicated even with a Reed-Solomon profile, for one-message reads.",
    )
    read_balance: Strategy = Field(
        default=Strategy.ADAPTIVE,
        description=(
            "How to choose among remote replicas or fragments for a read: round-robin, least-connections, "
            "weighted-random (by device weight), latency-based, or adaptive (fast and idle). Local devices always "
            "come first, and slow devices last."
        ),
    )
    volume_bytes: Size = Field(
        default=1 * GIB,
        ge=64 * MIB,
        le=64 * GIB,
        description="Size of each volume file that fragments are appended to.",
    )


class Repair(Section):
    """Restoring full redundancy after a failure."""

    bytes_per_second: Size = Field(
        default=2_048 * MIB,
        ge=64 * KIB,
        description=(
            "Maximum repair throughput (reads and writes) per device while clients are idle. Repair slows down "
            "automatically under client load."
        ),
    )
    concurrent_blocks: int = Field(
        default=8,
        ge=1,
        le=64,
        description="Full-size blocks rebuilt at once per node or device process; up to 64 times as many small ones.",
    )


class Gc(Section):
    """Garbage collection of the blocks of deleted objects and aborted uploads."""

    deletes_per_second: int = Field(
        default=2_000, ge=1, le=1_000_000, description="Maximum number of blocks deleted per second."
    )
    orphan_grace_seconds: int = Field(
        default=limits.ORPHAN_GRACE_SECONDS,
        ge=limits.ORPHAN_GRACE_SECONDS,
        le=30 * 86_400,
        description=(
            "An orphaned block is deleted only after two checks, this far apart, find no owner. Less than a day "
            "could delete the blocks of an upload that is still in progress."
        ),
    )


class LogLevel(Enum):
    DEBUG = "debug"
    INFO = "info"
    WARNING = "warning"
    ERROR = "error"


class LogFormat(Enum):
    AUTO = "auto"
    JSON = "json"
    CONSOLE = "console"


class Telemetry(Section):
    """Logs, metrics and traces. Logs go to standard error. Metrics are at /metrics on the admin listener."""

    log_level: LogLevel = Field(default=LogLevel.INFO, description="debug, info, warning or error.")
    log_format: LogFormat = Field(
        default=LogFormat.AUTO, description="json, console, or auto (console on a terminal, otherwise json)."
    )
    otlp_endpoint: str = Field(
        default="",
        pattern=r"^(https?://\S+)?$",
        description="OpenTelemetry collector (gRPC) to send traces to, like http://localhost:4317. Empty disables it.",
        json_schema_extra={"secret": True},
    )
    trace_slow_seconds: float = Field(
        default=0.5,
        ge=0,
        le=3_600,
        description="Keep the traces of requests that take at least this long, plus 0.1 s per MiB.",
    )
    trace_share: float = Field(
        default=0.001,
        ge=0,
        le=1,
        description="Fraction of traces to keep for requests that are neither failed nor slow.",
    )
    otlp_metrics_seconds: int = Field(
        default=0, ge=0, le=3_600, description="Interval for also sending metrics to the collector. 0 disables it."
    )


class Limits(Section):
    """Concurrency limits for peers and clients. Requests over a limit are rejected and can be retried. Connection
    limits are lowered if the process has too few file descriptors; see `dwd check-config`.
    """

    calls_max: int = Field(
        default=2_000,
        ge=100,
        le=100_000,
        description=(
            "Maximum number of gRPC calls in progress. Unless it is set, the streams that other nodes keep open come "
            "on top."
        ),
    )
    calls_per_peer_max: int = Field(
        default=1_000, ge=50, le=100_000, description="Maximum number of gRPC calls in progress per peer."
    )
    s3_connections_max: int = Field(
        default=0,
        ge=0,
        le=100_000,
        description=(
            "Maximum number of S3 client connections. At the limit, a new connection replaces a stalled or waiting "
            "one. 0: two per MiB of memory, from 1,024 to 8,192 per process."
        ),
    )
    connections_per_address_max: int = Field(
        default=0,
        ge=0,
        le=100_000,
        description="Maximum number of S3 connections per address (IPv6: per /64). 0: seven eighths of all.",
    )
    admin_connections_max: int = Field(
        default=0,
        ge=0,
        le=10_000,
        description=(
            "Maximum number of connections to the admin listener. One address can use seven eighths of them. 0: one "
            "per 2 MiB of memory, from 128 to 4,096."
        ),
    )
    transfers_max: int = Field(
        default=0,
        ge=0,
        le=100_000,
        description=(
            "Maximum number of copies, and of uploads and downloads over 256 KiB, per listener. They never get more "
            "than three quarters of its connections. 0: one per MiB of memory."
        ),
    )
    slow_upload_bytes_total: Size = Field(
        default=0,
        ge=0,
        le=64 * GIB,
        description=(
            "Memory per process for the partial blocks of slow uploads. Above it, they store shorter blocks. 0: 1/64 "
            "of memory, at most 256 MiB."
        ),
    )
    fast_upload_bytes_total: Size = Field(
        default=128 * MIB,
        ge=16 * MIB,
        le=64 * GIB,
        description="Memory per process for receiving whole blocks from fast S3 clients. REST gets another half of it.",
    )
    document_bytes_total: Size = Field(
        default=64 * MIB,
        ge=16 * MIB,
        le=64 * GIB,
        description="Memory per process for XML and JSON bodies over 256 KiB. Above it, the slowest get 503.",
    )
    queue_seconds: float = Field(
        default=5.0, ge=0.0, le=60.0, description="How long a request over requests_max waits before it gets 503."
    )
    client_idle_seconds: float = Field(
        default=60.0, ge=1.0, le=3_600.0, description="How long a client may be silent during an upload or download."
    )
    stalled_bytes_per_second: int = Field(
        default=1_024,
        ge=1,
        le=1_000_000_000,
        description=(
            "At the limit of transfers or connections, clients that are 20 seconds behind this rate are "
            "disconnected, the slowest first."
        ),
    )
    grpc_connections_max: int = Field(
        default=2_048,
        ge=16,
        le=100_000,
        description=(
            "Maximum number of connections from other nodes and dwctl. Unless it is set, it grows to fit 1,000 nodes "
            "like this one, as far as memory and file descriptors allow."
        ),
    )
    head_seconds: float = Field(
        default=15.0, ge=1.0, le=600.0, description="Time that a client may take to send the request headers."
    )
    head_bytes_total: Size = Field(
        default=16 * MIB,
        ge=1 * MIB,
        le=1 * GIB,
        description=(
            "Total memory for incomplete request headers of all S3 connections. Above it, the oldest connection "
            "is closed."
        ),
    )
