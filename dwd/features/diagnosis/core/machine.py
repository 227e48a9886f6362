"""Defines a node's report about its machine and configuration. Sizes are in bytes.

Hazard: these values travel between nodes as JSON. A type may only gain fields, and those need defaults.
"""

from collections.abc import Mapping
from dataclasses import field

from dwd.base.frozen import frozen
from dwd.base.machine import Listener

FULL_CRITICAL = 0.95


@frozen
class Disk:
    """The disk that holds a directory. Fields that the kernel does not report are empty or None."""

    path: str
    holds_log: bool = False
    """True for the node's data directory, which holds the Raft log. False for a device that stores object data."""
    name: str = ""
    """The name of the whole disk, such as "sda", or of the pool or server. See also `disk_sets.is_identified`."""
    file_system: str = ""
    rotational: bool | None = None
    scheduler: str = ""
    free: int = 0
    total: int = 0
    sync_seconds: float | None = None
    """The median latency of a few small synced writes."""
    error: str = ""
    """Why the disk could not be examined."""
    fallbacks: tuple[str, ...] = ()


@frozen
class Process:
    """The daemon's resource limits and usage."""

    descriptors_limit: int
    descriptors_open: int
    memory_limit: int
    """The machine's memory, or the limit of a cgroup where that is lower."""
    resident: int
    swapped: int
    cores: float
    """The number of cores that the daemon may run on, or its cgroup's CPU quota if that is lower."""
    boot: str = ""
    """The boot ID, which is equal for processes that share a kernel."""
    system: str = ""


@frozen
class BulkFallback:
    """Streams of object data to `peer` that lack a bulk socket. `cause` is a `dwd.net.rpc.bulk.fallbacks.Cause`."""

    peer: str
    cause: str
    streams: int


@frozen
class Machine:
    """One node's report about itself."""

    node: str
    process: Process
    descriptors_needed: int
    gateway_workers: int = 0
    device_processes: int = 0
    loopback: bool = False
    """Whether other nodes reach this node on a loopback address, as in a development cluster."""
    disks: tuple[Disk, ...] = ()
    listeners: tuple[Listener, ...] = ()
    settings: Mapping[str, str] = field(default_factory=dict)
    """The log level, and the node's values of the settings that belong to the cluster, by `section.key`."""
    drift: tuple[str, ...] = ()
    """The settings for which the node overrides a value that the cluster stores."""
    unreached: Mapping[str, str] = field(default_factory=dict)
    """The error for each peer that this node could not reach."""
    detours: Mapping[str, str] = field(default_factory=dict)
    """The peers that this node cannot reach normally.

    The value is the name of the node that relays the traffic, or "" if only small packets get through.
    """
    fallbacks: tuple[str, ...] = ()
    missing_sql_protections: tuple[str, ...] = ()
    """The sandbox protections that the node's last SQL worker lacked. This is empty until the first query."""
    bulk_fallbacks: tuple[BulkFallback, ...] = ()
    bulk_sockets_max: int = 0
    """The most bulk sockets that the node serves. It is 0 if they are off."""
    grpc_connections_max: int = 0
    """The most gRPC connections that the node accepts."""
    metadata_bytes: int = 0
    """The size of the databases of the node's shards, or 0 if it is unknown."""
