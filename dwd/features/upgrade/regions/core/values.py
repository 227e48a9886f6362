"""Defines the stored state of a regional rollout, in the region that runs it and in each one that it upgrades.

Hazard: these are records (`dwd.meta.records`), which daemons of two releases read. They may only gain fields.
"""

from __future__ import annotations

from dataclasses import replace
from enum import StrEnum

from dwd.base.frozen import frozen
from dwd.features.upgrade.core.values import Phase

REGIONS = "upgrade.regions"
"""The kind of the job."""
CONSENTS = "upgrade.consent"
FULL = 100
RAMP_WEIGHTS = (5, 10, 25, 50, 75, FULL)
"""The weights by which a region gets its clients back, in percent of its usual one."""
UPGRADED = frozenset({Phase.UPGRADED, Phase.FINALIZING, Phase.FINALIZED})
"""In these phases every node of a region runs the new release."""


class RegionStage(StrEnum):
    WAITING = "waiting"
    LEAVING = "leaving"
    """Its clients are sent to the other regions."""
    UPGRADING = "upgrading"
    RETURNING = "returning"
    """Its traffic is ramping back up."""
    DONE = "done"
    FAILED = "failed"


@frozen
class Approval:
    percent: int
    by: str
    unix_ms: int


@frozen
class RegionStep:
    """One region's part of the upgrade."""

    region: str
    in_place: bool = False
    """Its weight is left alone: it has no clients, or no other region can take them."""
    stage: RegionStage = RegionStage.WAITING
    percent: int = FULL
    """The weight that it is to have. The job writes it here first, and tells the region then."""
    awaits: int = 0
    """The weight that needs an approval now; 0 for none."""
    approvals: tuple[Approval, ...] = ()
    """Those since it last missed an SLO."""
    reason: str = ""
    """Why it failed, or which SLO it missed."""


@frozen
class RegionalRollout:
    """One upgrade of several regions. `legs` has a step for each region, in upgrade order."""

    job: int
    target: str
    legs: tuple[RegionStep, ...]

    def leg(self, region: str) -> RegionStep:
        return next(one for one in self.legs if one.region == region)

    def with_leg(self, leg: RegionStep) -> RegionalRollout:
        return replace(self, legs=tuple(leg if one.region == leg.region else one for one in self.legs))


@frozen
class Warrant:
    """Names the job that asks a region, and its lease. A region refuses a runner once it has heard a later one."""

    target: str
    job: int
    epoch: int


@frozen
class Claim:
    """Which job steers this region, and what it has ordered."""

    region: str
    """The one that runs the job."""
    warrant: Warrant
    after_upgrade: int
    """The number of the last upgrade here that is none of the job's business."""
    percent: int = FULL
    shifted_unix_ms: int = 0
    judged_since: int = 0
    """The SLOs are judged from this minute on, in Unix seconds."""
    ended: bool = False
    """It is kept, so that a late request of the same job is refused."""


@frozen
class Consent:
    """What this region's operators let other regions do, and what is being done."""

    target: str = ""
    """The release that other regions may upgrade this one to; empty for none."""
    by: str = ""
    waivable: tuple[str, ...] = ()
    """The pre-flight checks that other regions may waive here."""
    claim: Claim | None = None

    @property
    def live_claim(self) -> Claim | None:
        return None if self.claim is None or self.claim.ended else self.claim


@frozen
class RegionProgress:
    """How a claimed region stands."""

    percent: int = FULL
    held_ms: int = 0
    """For how long it has had that weight, by its own clock."""
    phase: str = ""
    """That of its upgrade (`dwd.features.upgrade.core.values.Phase`). It is empty before there is one."""
    reason: str = ""
    """Why that stopped or went back."""
    misses: str = ""
    """Which SLOs it misses at this weight."""
    rolls: bool = False
    """A job works on its upgrade."""
