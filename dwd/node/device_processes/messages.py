"""The messages between the daemon and a device process."""

from pathlib import Path

from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId
from dwd.blocks.devices.bad_fragments import BadFragment
from dwd.blocks.devices.core.scrub_schedule import ScrubLimits, ScrubState
from dwd.blocks.devices.device_facts import DeviceState
from dwd.blocks.devices.marker import Marker
from dwd.net.pki.credentials import Credential
from dwd.node.interpreter import ProcessOptions
from dwd.runtime.observability.increments import Increments
from dwd.runtime.observability.recent_lines import NewLines

STREAM_BYTES_MAX = 65_536
"""The maximum size of a `NewStream` as JSON."""


@frozen
class ProcessConfig:
    """The startup configuration, which is the first message that a device process reads.

    `calls` and `streams` are inherited file descriptors. `calls` carries the process's calls to the daemon, and
    `streams` passes connected sockets in both directions.
    """

    options: ProcessOptions
    path: Path
    marker: Marker
    scratch: Path | None
    volume_bytes: int
    reserve_share: float
    calls: int = -1
    streams: int = -1
    build: str = ""
    rotating: bool | None = None


@frozen
class NewStream:
    """The message sent with a connected socket. `caller` is the peer's certificate, or empty for a local socket."""

    caller: bytes = b""
    credential: Credential | None = None


@frozen
class Pace:
    """The repair and scrub settings that a heartbeat carries. `lag` is the lag of the daemon's event loop."""

    repair_ceiling: float
    repair_fixed: float | None
    lag: float
    scrub_days: float
    scrub_limits: ScrubLimits = ScrubLimits()
    repair_floors: tuple[tuple[DeviceId, float], ...] = ()


@frozen
class Status:
    """The state of the `Device` in the process, with its scrub progress and rate, and its repair rate limit."""

    state: DeviceState = DeviceState.CLOSED
    reason: str = ""
    lost_places: int = 0
    poisoned: bool = False
    scrub: tuple[ScrubState, float] | None = None
    repair_rate: float = 0.0


@frozen
class Report:
    """The reply to a heartbeat, with everything that the process has collected since the last one."""

    status: Status
    metrics: Increments
    log: NewLines
    findings: list[BadFragment]
    has_new_purge: bool
    leaving: bool
