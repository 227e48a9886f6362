"""The sections of dwd.toml. Every field says what it is for: `deploy/dwd.toml` is written from these descriptions."""

from __future__ import annotations

import socket
from enum import Enum
from pathlib import Path
from typing import Annotated

from pydantic import BaseModel, BeforeValidator, ConfigDict, Field, field_validator

from dwd.base import limits
from dwd.base.balance import Strategy
from dwd.base.units import GIB, KIB, MIB
from dwd.runtime.config.values import Address, Label, Name, RegionProxy, Size, typed_value


class Section(BaseModel):
    model_config = ConfigDict(frozen=True, extra="forbid", validate_default=True, defer_build=True)
    _typed = field_validator("*", mode="before")(typed_value)


def _host_name() -> str:
    name = "".join(c if c.isalnum() or c in "._-" else "-" for c in socket.gethostname().lower().partition(".")[0])
    return name.strip("._-")[:63] or "node"


def _addresses(value: object) -> object:
    return [part for part in value.replace(",", " ").split() if part] if isinstance(value, str) else value


class Node(Section):
    """Who this node is and where it keeps its data."""

    name: Name = Field(
        default_factory=_host_name,
        description="What people call this node, unique in the cluster. Default: this machine's host name.",
    )
    data_dir: Path = Field(
        default=Path("/var/lib/dwd/data"), description="Raft log, metadata databases and, by default, the one device."
    )
    identity_dir: Path = Field(
        default=Path("/var/lib/dwd/identity"),
        description="Certificate and keys of this node. Outside data_dir, so that a node whose data was wiped or whose "
        "disk was replaced is still the same node.",
    )
    region: Name = Field(
        default="local",
        description="Region: a whole cluster with its own consensus. All nodes of a cluster say the same.",
    )
    zone: Name = Field(
        default="default",
        description="Failure domain that data is spread over first: a room, a power feed, an availability zone.",
    )
    rack: Label = Field(default="", description="Failure domain inside the zone; empty: the node itself.")


class Listen(Section):
    """Addresses as host:port; IPv6 in brackets. Port 0 takes a free one (development only)."""

    grpc: Address = Field(
        default=Address(host="127.0.0.1", port=7400),
        description="Other nodes and dwctl; always mutual TLS with the cluster's own certificates.",
    )
    s3: Address = Field(default=Address(host="127.0.0.1", port=7480), description="S3 clients.")
    admin: Address = Field(
        default=Address(host="127.0.0.1", port=7490),
        description="The REST API (/api/v1), /metrics, and the probes below /health.",
    )
    advertise: Address | None = Field(
        default=None,
        description="The gRPC address that other nodes are told to call. Default: listen.grpc; "
        "needed when that is a wildcard such as 0.0.0.0.",
    )
    regions: Address | None = Field(
        default=None,
        description="Nodes of other regions, usually on port 7410; always mutual TLS. Default: nothing listens. A few "
        "nodes of each region are enough.",
    )
    tokens: Address | None = Field(
        default=None,
        description="dwctl and other gRPC clients that show a token instead of a certificate, usually on port 7401; "
        "always TLS. Default: nothing listens.",
    )


class Cluster(Section):
    """How this node finds the others when none of them is where it was last."""

    seeds: Annotated[tuple[Address, ...], BeforeValidator(_addresses)] = Field(
        default=(),
        max_length=64,
        description="gRPC addresses where some node of the cluster can be found: a few fixed ones, or host names that "
        "are kept up to date. They are asked while no leader is heard of, and names are resolved each time. Needed "
        "only where all nodes may change their addresses at once. In the environment: separated by commas.",
    )
    region_proxies: Annotated[tuple[RegionProxy, ...], BeforeValidator(_addresses)] = Field(
        default=(),
        max_length=512,
        description="Where this node dials other regions instead of at their endpoints, each as REGION=HOST:PORT. For "
        "tunnels and TCP proxies; a region may be named several times.",
    )

    @property
    def proxies_by_region(self) -> dict[str, list[str]]:
        """The addresses of `region_proxies`, by region."""
        found: dict[str, list[str]] = {}
        for region, _, address in (one.partition("=") for one in self.region_proxies):
            found.setdefault(region, []).append(address)
        return found


class Tls(Section):
    """Certificates of the listeners for clients (PEM files, re-read when they change); without one there is no TLS.

    gRPC is not concerned: its certificates come from the cluster's own authority.
    """

    s3_certificate: Path | None = Field(default=None, description="Certificate chain for the S3 listener.")
    s3_key: Path | None = Field(default=None, description="Its private key; readable by dwd only.")
    s3_plain_too: bool = Field(
        default=False,
        description="The S3 listener takes plain HTTP as well, on the same port: for the time in which clients move to "
        "TLS. Buckets under a framework of compliance refuse it all the same.",
    )
    admin_certificate: Path | None = Field(default=None, description="Certificate chain for the admin listener.")
    admin_key: Path | None = Field(default=None, description="Its private key; readable by dwd only.")
    postgres_certificate: Path | None = Field(default=None, description="Certificate chain for [postgres] listen.")
    postgres_key: Path | None = Field(default=None, description="Its private key; readable by dwd only.")


class Crypto(Section):
    """The cryptography of this process; `dwctl compliance crypto` shows how it stands."""

    fips: bool = Field(
        default=False,
        description="Refuse to start unless OpenSSL's FIPS provider serves Python's OpenSSL and passes its self-test. "
        "The environment variable OPENSSL_CONF brings the provider in.",
    )


class Identity(Section):
    """The certificates by which nodes know each other; every node renews its own."""

    certificate_minutes: int = Field(
        default=90 * 24 * 60,
        ge=1,
        le=3 * 366 * 24 * 60,
        description="How long a certificate of this node lasts, in minutes: 129600 are 90 days. It is renewed by "
        "itself when a third of that is left.",
    )
    operator_certificate_minutes: int = Field(
        default=30 * 24 * 60,
        ge=1,
        le=3 * 366 * 24 * 60,
        description="How long a certificate lasts that this node makes for an operator, in minutes: 43200 are 30 days. "
        "dwctl renews it by itself when a third of that is left.",
    )


class Device(Section):
    """One directory on one disk, repeated for each disk. Without any: one device at data_dir/devices/d0."""

    path: Path = Field(description="Directory, the whole disk's best.")
    weight: float = Field(
        default=1.0, ge=0, le=1_000_000, description="Share of the data relative to other devices; 0 drains it."
    )
    zone: Label = Field(default="", description="Failure domain, where it is not the node's (a disk shelf elsewhere).")
    rack: Label = Field(default="", description="Failure domain inside the zone, where not the node's.")


class Raft(Section):
    """Consensus. The defaults suit one site; raise the times where round trips take tens of milliseconds."""

    tick_ms: int = Field(default=100, ge=20, le=1_000, description="The unit of Raft's timing, in milliseconds.")
    election_ticks: int = Field(
        default=10,
        ge=5,
        le=100,
        description="Silence of the leader, in ticks, before a follower stands (up to twice that).",
    )
    heartbeat_ticks: int = Field(default=2, ge=1, le=50, description="Ticks between a leader's heartbeats.")
    lease_reads: bool = Field(
        default=False,
        description="Leaders answer reads without asking a majority while their lease lasts. Saves a round of messages"
        " and trusts clocks: if one runs 10 % faster than the leader's, or the leader's virtual machine is paused, a"
        " read may be stale. A dead leader is then replaced only after its timeout. Set it alike on all nodes.",
    )
    thrifty: bool = Field(
        default=True,
        description="A busy leader speaks at once only to the quickest majority, and to the other voters once a tick."
        " That saves messages and syncs. When one of the quickest stalls, requests wait for up to a tick.",
    )
    relay_above: int = Field(
        default=50,
        ge=2,
        le=1_000,
        description="With more nodes than this, most copies of control are fed by other copies and not by the leader."
        " The value on the leader of control counts.",
    )
    relay_fan_out: int = Field(
        default=16, ge=2, le=64, description="How many copies of control the leader and each relay feed then."
    )
    hibernate_seconds: float = Field(
        default=15.0,
        ge=0.0,
        le=86_400.0,
        description="A shard that nobody used for so long rests: no heartbeats, its database closed, until somebody "
        "wants something of it. 0: none ever rests.",
    )
    hand_over_seconds: float = Field(
        default=2.0,
        ge=0.0,
        le=30.0,
        description="How long a node that stops may take to hand what it leads to others, so that nobody waits for an "
        "election; 0: it does not.",
    )
    slow_sync_ms: int = Field(
        default=500,
        ge=0,
        le=60_000,
        description="A leader whose log writes take longer than this until they are durable (99th percentile), or five "
        "times longer than its peers', hands over to a faster node. 0: never for its disk.",
    )
    open_databases: int = Field(
        default=64,
        ge=4,
        le=10_000,
        description="Metadata databases open at a time; past it the least recently used closes.",
    )
    snapshot_entries: int = Field(
        default=10_000, ge=100, le=10_000_000, description="Entries applied before the log is compacted."
    )
    trailing_entries: int = Field(
        default=5_000, ge=0, le=10_000_000, description="Entries kept after compaction for followers that lag."
    )
    snapshot_bytes_per_second: Size = Field(
        default=64 * MIB,
        ge=1 * MIB,
        description="What a node sends of snapshots a second, to all followers that need one together.",
    )
    log_bytes_max: Size = Field(
        default=1 * GIB, ge=256 * MIB, description="Budget of the log on disk; groups that pin old parts are compacted."
    )


class Blocks(Section):
    """Object data on the devices."""

    reserve_percent: float = Field(
        default=5.0, ge=0.0, le=50.0, description="Share of each disk kept free: past it writes go elsewhere."
    )
    dead_after_seconds: float = Field(
        default=600.0, ge=1.0, le=604_800.0, description="A device out of reach this long is dead: its data is rebuilt."
    )
    layout_settle_seconds: float = Field(
        default=5.0,
        ge=0.0,
        le=3_600.0,
        description="Devices that come or go within this time of each other make one layout, and move data once.",
    )
    layout_retire_seconds: float = Field(
        default=60.0,
        ge=1.0,
        le=86_400.0,
        description="How long a layout stays after the next one, for writes under way; it goes with its last block.",
    )
    small_block_bytes: Size = Field(
        default=limits.SMALL_BLOCK_BYTES,
        ge=0,
        le=limits.BLOCK_BYTES,
        description="Blocks below this are stored as copies even under a Reed-Solomon profile: one message to read.",
    )
    read_balance: Strategy = Field(
        default=Strategy.ADAPTIVE,
        description="Which of several replicas or fragments elsewhere is read: round-robin, least-connections, "
        "weighted-random (by the devices' weights), latency-based, or adaptive (fast and free). Those on this node go "
        "first, those on devices that answer slowly last, whatever it is.",
    )
    volume_bytes: Size = Field(
        default=1 * GIB,
        ge=64 * MIB,
        le=64 * GIB,
        description="Size of a volume file, into which fragments are appended.",
    )


class Repair(Section):
    """Making data fully redundant again after a loss."""

    bytes_per_second: Size = Field(
        default=2_048 * MIB,
        ge=64 * KIB,
        description="Most that repair reads and writes on each device a second while clients are idle; beside them it "
        "goes slower by itself.",
    )
    concurrent_blocks: int = Field(
        default=8,
        ge=1,
        le=64,
        description="Blocks of full size that this node rebuilds at once; of small ones up to 16 times as many.",
    )


class Gc(Section):
    """Reclaiming what deleted objects and broken-off uploads leave behind."""

    deletes_per_second: int = Field(default=2_000, ge=1, le=1_000_000, description="Blocks deleted a second at most.")
    orphan_grace_seconds: int = Field(
        default=limits.ORPHAN_GRACE_SECONDS,
        ge=limits.ORPHAN_GRACE_SECONDS,
        le=30 * 86_400,
        description="A block without an owner is deleted only after nobody claimed it twice, this long apart. Less "
        "than a day could take the blocks of an upload that is still under way.",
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
    """Logs go to standard error; metrics are at /metrics of the admin listener."""

    log_level: LogLevel = Field(default=LogLevel.INFO, description="debug, info, warning or error.")
    log_format: LogFormat = Field(
        default=LogFormat.AUTO, description="json, console, or auto: console on a terminal, else json."
    )
    otlp_endpoint: str = Field(
        default="",
        pattern=r"^(https?://\S+)?$",
        description="OpenTelemetry collector (gRPC), like http://localhost:4317, that traces are sent to; empty: none.",
        json_schema_extra={"secret": True},
    )
    trace_slow_seconds: float = Field(
        default=0.5,
        ge=0,
        le=3_600,
        description="Keep the traces of requests that take this long, and 0.1 s more a MiB.",
    )
    trace_share: float = Field(
        default=0.001, ge=0, le=1, description="The share of traces to keep of requests that neither fail nor are slow."
    )
    otlp_metrics_seconds: int = Field(
        default=0, ge=0, le=3_600, description="Send the metrics to that collector too, this often; 0: never."
    )


class Limits(Section):
    """Bounds on what peers and clients may ask of this node at once; over them something is refused and may be tried
    again. Connections are fewer where the process may not have descriptors for so many (`dwd check-config` says).
    """

    calls_max: int = Field(default=2_000, ge=100, le=100_000, description="gRPC calls in progress.")
    calls_per_peer_max: int = Field(default=1_000, ge=50, le=100_000, description="Of these, calls of one peer.")
    s3_connections_max: int = Field(
        default=4_096,
        ge=16,
        le=100_000,
        description="Connections of S3 clients. At the limit a new one takes the place of one that waits: first those "
        "that never finished a request's head, of whoever has most connections.",
    )
    connections_per_address_max: int = Field(
        default=1_024,
        ge=8,
        le=100_000,
        description="Of these, connections of one address (IPv6: one /64). Raise it where all clients come through one "
        "proxy.",
    )
    admin_connections_max: int = Field(
        default=128, ge=8, le=10_000, description="Connections to the admin listener; half of them from one address."
    )
    grpc_connections_max: int = Field(
        default=2_048, ge=16, le=100_000, description="Connections of other nodes and of dwctl."
    )
    head_seconds: float = Field(
        default=15.0, ge=1.0, le=600.0, description="How long a client may take for the head of a request."
    )
    head_bytes_total: Size = Field(
        default=16 * MIB,
        ge=1 * MIB,
        le=1 * GIB,
        description="What the unfinished heads of all S3 connections may take together; past it the oldest is cut.",
    )
