"""Types that record a failover, which moves clients from one region to another, and classify network partitions.

The records are stored in the configuration that all regions share (`dwd.base.regions.FederationConfig`).
"""

from enum import StrEnum

from dwd.base.frozen import frozen
from dwd.base.ids import RegionId


class FailoverKind(StrEnum):
    """The kind of failover that moves clients away from a region."""

    PLANNED = "planned"
    BACK = "back"
    """A failback: clients return to the region that they came from.

    It works like PLANNED, except that the source region continues to serve its original clients.
    """
    DRAIN = "drain"
    """Works like PLANNED, but the source region stays closed to clients."""
    UNPLANNED = "unplanned"
    AUTOMATIC = "automatic"


class Outcome(StrEnum):
    """How far a failover got."""

    RUNNING = "running"
    DONE = "done"
    CANCELLED = "cancelled"


@frozen
class Risk:
    """The writes that a region had acknowledged but not replicated at the time of a failover."""

    operations: int = 0
    bytes: int = 0
    rpo_ms: int = 0
    """The time span of the unreplicated writes.

    If it is exact, it runs from the oldest write to the newest. Otherwise it may run until the region was lost.
    """
    is_measured: bool = False
    """Whether the region counted these writes after it recovered.

    If not, the figures are an estimate from the region's last report, and may be too high or too low.
    """
    is_exact: bool = False
    """Whether the count is complete, and was checked against what the target had received."""
    is_upper_bound: bool = False
    """Whether the count is complete, but may be too high. Release 1.4 sets neither flag: its count may be too low."""
    oldest_unix_ms: int = 0
    """When the oldest of the writes was made, if the source has compared them with the target's."""

    @property
    def basis(self) -> LossBasis:
        if self.is_exact:
            return LossBasis.EXACT
        return LossBasis.UPPER_BOUND if self.is_upper_bound else LossBasis.ESTIMATE


class LossBasis(StrEnum):
    """How far the figures of a `Risk` can be trusted."""

    UNKNOWN = "unknown"
    ESTIMATE = "estimate"
    UPPER_BOUND = "upper bound"
    EXACT = "exact"


@frozen
class Failover:
    """One move of clients from `source` to `target`. Times are by the clock of the region that ran it."""

    name: str
    """The failover's name, which identifies the region that ran it and that region's job."""
    manner: FailoverKind
    source: RegionId
    target: RegionId
    by: str
    reason: str
    began_unix_ms: int
    silent_ms: int = 0
    """How long the source had been unresponsive when the failover began."""
    outcome: Outcome = Outcome.RUNNING
    rto_ms: int | None = None
    """The recovery time: from when the source accepted its last write until the failover took effect."""
    risk: Risk | None = None
    """The unreplicated writes, or None if unknown."""
    returned_unix_ms: int = 0
    """When the source region recovered from a forced failover, by its own clock, or 0 if it has not.

    The region counts as recovered once it has delivered its unreplicated writes.
    """

    @property
    def is_risk_known(self) -> bool:
        """Whether `risk` was counted, and will not be corrected any more."""
        planned = self.manner not in {FailoverKind.UNPLANNED, FailoverKind.AUTOMATIC}
        return self.risk is not None and (planned or self.risk.is_measured)

    @property
    def loss_basis(self) -> LossBasis:
        if self.risk is None:
            return LossBasis.UNKNOWN
        is_forced = self.manner in {FailoverKind.UNPLANNED, FailoverKind.AUTOMATIC}
        return self.risk.basis if is_forced else LossBasis.EXACT


class Partition(StrEnum):
    """The kind of network partition, as seen from one region. A failed region looks like an isolated one."""

    NONE = "none"
    ONE_WAY = "one-way"
    SINGLE_LINK = "single-link"
    """Some links are cut, but every region is reached through others."""
    ISOLATED_MINORITY = "isolated-minority"
    """Fewer than half of the regions are unreachable, so this side has a majority."""
    SPLIT = "split"
    ISOLATED_MAJORITY = "isolated-majority"
    """More than half of the regions are unreachable."""
    UNKNOWN = "unknown"

    @property
    def description(self) -> str:
        """The kind in plain words, for prose. JSON and metric labels use the value."""
        return _DESCRIPTIONS[self]


_DESCRIPTIONS = {
    Partition.NONE: "all regions can reach each other",
    Partition.ONE_WAY: "a link between regions works in only one direction",
    Partition.SINGLE_LINK: "some links are down, but every region is reachable through others",
    Partition.ISOLATED_MINORITY: "a minority of the regions is unreachable from this region",
    Partition.SPLIT: "half of the regions are unreachable from this region, so neither side has a majority",
    Partition.ISOLATED_MAJORITY: "this region cannot reach most other regions",
    Partition.UNKNOWN: "no recent reachability report is available",
}


def describe_partition(value: str) -> str:
    """Describes a kind of partition. An unknown kind, from a newer release, is returned unchanged."""
    return f"{Partition(value).description} ({value})" if value in _DESCRIPTIONS else value
