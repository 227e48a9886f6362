"""Defines the stored state of a multi-region upgrade, both in the coordinating region and in each upgraded one.

Hazard: during an upgrade, both the old and the new release read these stored classes (`dwd.meta.records`). Fields may
be added, but never removed or changed.
"""

from dataclasses import replace
from enum import StrEnum

from dwd.base.frozen import frozen
from dwd.features.upgrade.core.values import Phase

REGIONS = "upgrade.regions"
"""The name of the job that runs a multi-region upgrade."""
CONSENTS = "upgrade.consent"
FULL = 100
RAMP_WEIGHTS = (5, 10, 25, 50, 75, FULL)
"""The weights through which an upgraded region gets its traffic back.

A weight is the percentage of its usual traffic that a region receives.
"""
UPGRADED = frozenset({Phase.UPGRADED, Phase.FINALIZING, Phase.FINALIZED})
"""The upgrade phases in which every node of a region runs the new release."""


class RegionStage(StrEnum):
    WAITING = "waiting"
    LEAVING = "leaving"
    """The region's clients are being sent to the other regions."""
    UPGRADING = "upgrading"
    RETURNING = "returning"
    """The region's traffic is ramping back up."""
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
    """Whether the region keeps its traffic weight, because it has no clients or no other region can take them."""
    stage: RegionStage = RegionStage.WAITING
    percent: int = FULL
    """The desired weight. The job stores it here before sending it to the region."""
    awaits: int = 0
    """The weight that needs an approval now; 0 for none."""
    approvals: tuple[Approval, ...] = ()
    """The approvals given since the region last missed an SLO."""
    reason: str = ""
    """Why the region's upgrade failed, or which SLO the region missed."""


@frozen
class RegionalRollout:
    """One upgrade of several regions. `legs` has a step for each region, in upgrade order."""

    job: int
    target: str
    legs: tuple[RegionStep, ...]

    def get_step(self, region: str) -> RegionStep:
        return next(step for step in self.legs if step.region == region)

    def with_step(self, leg: RegionStep) -> RegionalRollout:
        return replace(self, legs=tuple(leg if step.region == leg.region else step for step in self.legs))


@frozen
class Warrant:
    """A fencing token that identifies the requesting job and its lease epoch.

    A region rejects a token that is older than the latest one that it has accepted from the same region.
    """

    target: str
    job: int
    epoch: int


@frozen
class Claim:
    """The job that controls this region's upgrade, and the weight that it has set."""

    region: str
    """The region that runs the job."""
    warrant: Warrant
    after_upgrade: int
    """The sequence number of this region's last upgrade before the one that the job controls.

    Only an upgrade with a higher number can belong to the job.
    """
    percent: int = FULL
    shifted_unix_ms: int = 0
    judged_since: int = 0
    """The start of the period in which the job monitors the SLOs: a whole minute, in Unix seconds."""
    ended: bool = False
    """Whether the claim has ended. The record is kept so that a late request from the same job is rejected."""


@frozen
class Consent:
    """This region's permission for other regions to upgrade it. It also records the job that controls the upgrade."""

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
    """The upgrade status and traffic weight that a region reports to the job that controls its upgrade."""

    percent: int = FULL
    held_ms: int = 0
    """How long the region has had this weight, by its own clock."""
    phase: str = ""
    """The upgrade's `dwd.features.upgrade.core.values.Phase`, or empty if none has started."""
    reason: str = ""
    """Why the upgrade stopped or was rolled back."""
    misses: str = ""
    """The SLOs that the region misses at this weight."""
    rolls: bool = False
    """Whether an upgrade, rollback or finalize job is running in the region."""
