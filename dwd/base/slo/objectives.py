"""Defines service level objectives, and the default objectives of each customer tier."""

from collections.abc import Iterable
from enum import StrEnum
from typing import NamedTuple, assert_never

from dwd.base.frozen import frozen
from dwd.base.policy import Tier, tier_name
from dwd.base.units import format_duration

APPLIED = "applied"
APPLIED_MAX = 40
LATENCY_TARGET = 0.95
LIST_FACTOR = 5
"""The latency bound of a listing, as a multiple of a small request's bound. A listing returns up to 1,000 keys."""
LAG_TARGET = 0.99
DRILL_TARGET = 0.9


class Unit(StrEnum):
    """What a service level indicator counts: requests, seconds or disaster recovery drills."""

    REQUESTS = "requests"
    SECONDS = "seconds"
    DRILLS = "drills"


class Indicator(StrEnum):
    AVAILABILITY = "availability"
    LATENCY = "latency"
    EXPOSURE = "exposure"
    REPLICATION_LAG = "replication-lag"
    DRILL_RTO = "drill-rto"
    DRILL_RPO = "drill-rpo"

    @property
    def unit(self) -> Unit:
        if self in {Indicator.AVAILABILITY, Indicator.LATENCY}:
            return Unit.REQUESTS
        return Unit.SECONDS if self in {Indicator.EXPOSURE, Indicator.REPLICATION_LAG} else Unit.DRILLS


class RequestClass(StrEnum):
    SMALL = "small"
    """A request that reads, writes or deletes one object, and transfers at most 1 MiB."""
    LARGE = "large"
    """A request that transfers more than 1 MiB. Its latency bound applies per MiB."""
    LIST = "list"


@frozen
class Objective:
    """A service level objective for one bucket or the whole cluster.

    At least the fraction `target` of the measurements must be good. If an objective for recovery drills has no
    `bound_seconds`, each drill is compared with its own RTO or RPO.
    """

    name: str
    indicator: Indicator
    target: float
    bucket: str = ""
    request_class: RequestClass | None = None
    bound_seconds: float = 0.0
    source: str = APPLIED

    @property
    def unit(self) -> Unit:
        return self.indicator.unit

    @property
    def error_budget(self) -> float:
        """The fraction of the measurements that may be bad."""
        return round(1 - self.target, 12)

    @property
    def series(self) -> str:
        """The key under which the control Raft group stores the objective's counts.

        Changing the target or the bound keeps the key, and so the counts. Changing what is measured gives a new key.
        """
        return f"{self.name}:{self.indicator}:{self.request_class or ''}:{self.bucket}"

    @property
    def description(self) -> str:
        """The objective as a sentence."""
        return f"{self.target * 100:.8g} % {_describe_condition(self)}" + (
            f", in bucket {self.bucket}." if self.bucket else "."
        )


class _Level(NamedTuple):
    availability: float
    latency_seconds: float
    exposure: float
    lag_seconds: float


_LEVELS = {
    Tier.INDIVIDUAL: _Level(0.99, 0.5, 0.95, 900),
    Tier.SMB: _Level(0.995, 0.2, 0.98, 300),
    Tier.ENTERPRISE: _Level(0.999, 0.1, 0.99, 60),
    Tier.HIGH_STAKES: _Level(0.9995, 0.05, 0.995, 30),
    Tier.HYPERSCALE: _Level(0.9999, 0.02, 0.995, 15),
}


def default_objectives(tier: Tier) -> tuple[Objective, ...]:
    """Returns the tier's default objectives."""
    level, source = _LEVELS[tier], f"tier {tier_name(tier)}"

    def build_objective(indicator: Indicator, target: float, bound: float = 0.0) -> Objective:
        return Objective(name=indicator.value, indicator=indicator, target=target, bound_seconds=bound, source=source)

    latencies = (
        Objective(
            name=f"latency-{kind}",
            indicator=Indicator.LATENCY,
            target=LATENCY_TARGET,
            request_class=kind,
            bound_seconds=level.latency_seconds * (LIST_FACTOR if kind is RequestClass.LIST else 1),
            source=source,
        )
        for kind in RequestClass
    )
    return (
        build_objective(Indicator.AVAILABILITY, level.availability),
        *latencies,
        build_objective(Indicator.EXPOSURE, level.exposure),
        build_objective(Indicator.REPLICATION_LAG, LAG_TARGET, level.lag_seconds),
        build_objective(Indicator.DRILL_RTO, DRILL_TARGET),
        build_objective(Indicator.DRILL_RPO, DRILL_TARGET),
    )


def effective_objectives(tier: Tier, applied: Iterable[Objective]) -> tuple[Objective, ...]:
    """Merges the tier's defaults with the operator's objectives, `applied`, which replace those of the same name."""
    return tuple({objective.name: objective for objective in (*default_objectives(tier), *applied)}.values())


def _describe_condition(objective: Objective) -> str:
    bound = format_duration(objective.bound_seconds)
    match objective.indicator:
        case Indicator.AVAILABILITY:
            return "of valid requests succeed"
        case Indicator.LATENCY:
            each = " per MiB" if objective.request_class is RequestClass.LARGE else ""
            return f"of {objective.request_class} requests take at most {bound}{each}"
        case Indicator.EXPOSURE:
            return "of the time, all data is fully redundant"
        case Indicator.REPLICATION_LAG:
            return f"of the time, other regions are at most {bound} behind"
        case Indicator.DRILL_RTO | Indicator.DRILL_RPO:
            figure = "RTO" if objective.indicator is Indicator.DRILL_RTO else "RPO"
            return (
                f"of drills meet an {figure} of {bound}"
                if objective.bound_seconds
                else f"of drills meet their {figure}"
            )
        case _:
            assert_never(objective.indicator)
