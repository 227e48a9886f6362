"""Defines the measurements of `dwctl debug perf` and their normal limits.

The limits are rules of thumb for modest servers in one site. They are deliberately loose, so that a result outside them
deserves attention on any hardware.
"""

from enum import StrEnum

from dwd.base.frozen import frozen
from dwd.base.units import MIB

SECONDS = "s"
RATE = "B/s"


class Part(StrEnum):
    DISK = "disk"
    NETWORK = "network"
    CODEC = "codec"
    COMMIT = "commit"


@frozen
class Measure:
    """A measured quantity. `bound` is the highest normal time or the lowest normal rate.

    `advice` is shown to the operator when a result is worse than `bound`.
    """

    name: str
    unit: str
    bound: float
    advice: str

    def is_normal(self, value: float) -> bool:
        return value <= self.bound if self.unit == SECONDS else value >= self.bound


@frozen
class Figure:
    """A benchmark result. `target` names the directory, peer or erasure-coding profile that was measured.

    For times, `value` is the median and `worst` is the maximum.
    """

    measure: Measure
    target: str
    value: float
    worst: float | None = None


_BUSY_DISK = "Check for other disk activity (iostat -x 1) and for disk errors (smartctl -a)."
_BUSY_CORES = "The daemon is not getting enough CPU time. Check for competing processes and a CPU quota."
_SLOW_LINK = "Test the network link (ping, iperf3). If it is fine, the nodes are not getting enough CPU time."

SYNC = Measure(name="sync 4 KiB", unit=SECONDS, bound=0.010, advice=f"Every write waits for a sync. {_BUSY_DISK}")
WRITE = Measure(name="write", unit=RATE, bound=80 * MIB, advice=_BUSY_DISK)
READ = Measure(name="read", unit=RATE, bound=80 * MIB, advice=_BUSY_DISK)
ROUND_TRIP = Measure(name="round trip", unit=SECONDS, bound=0.005, advice=_SLOW_LINK)
SEND = Measure(name="send", unit=RATE, bound=80 * MIB, advice=_SLOW_LINK)
ENCODE = Measure(name="encode", unit=RATE, bound=1_024 * MIB, advice=_BUSY_CORES)
REBUILD = Measure(name="rebuild", unit=RATE, bound=512 * MIB, advice=_BUSY_CORES)
CHECKSUM = Measure(name="checksum", unit=RATE, bound=1_024 * MIB, advice=_BUSY_CORES)
COMMIT = Measure(
    name="commit",
    unit=SECONDS,
    bound=0.025,
    advice="A commit needs a sync on a majority of voters and up to two round trips. Check which of these is slow.",
)
QUORUM_READ = Measure(
    name="quorum read",
    unit=SECONDS,
    bound=0.015,
    advice="A read needs up to two round trips and no disk I/O. Check the network, and the loop lag in `dwctl top`.",
)
