"""The status of gateway workers, the additional processes that serve S3 on a node."""

from enum import Enum

from dwd.base.frozen import frozen


class GatewayWorkerState(Enum):
    """A gateway worker's state. Unless it is SERVING, the daemon handles the worker's new connections."""

    STARTING = "starting"
    SERVING = "serving"
    SILENT = "silent"
    DRAINING = "draining"
    BACKING_OFF = "backing_off"


@frozen
class GatewayWorker:
    """The status of one gateway worker. `pid` is 0 during a restart. `last_end` is why the previous process ended."""

    number: int
    state: GatewayWorkerState
    pid: int
    resident_bytes: int
    requests: int
    replaced: int
    last_end: str


@frozen
class ChildProcesses:
    """The combined resource use and last failure of a daemon's gateway workers, device and shard processes."""

    memory_bytes: int = 0
    largest_bytes: int = 0
    cpu_seconds: float = 0.0
    last_failure: str = ""
    failed_at: float = 0.0
    """When the last failure happened, on the monotonic clock."""
