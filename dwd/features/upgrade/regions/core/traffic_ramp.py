"""Decides when an upgraded region gets more of its traffic back.

The region's weight, in percent of its usual traffic, rises in these steps:

    0 -> 5 -> 10 -> 25 -> 50 -> 75 -> 100 % -> done

The region stays at each weight for a set time, and some weights need an operator's approval. If the region misses an
SLO, its weight drops to 0 at once and all approvals are canceled. The weight then stays at 0 until an operator restarts
the ramp.
"""

from collections.abc import Collection
from dataclasses import replace

from dwd.base.errors import Conflict
from dwd.features.upgrade.regions.core.values import (
    FULL,
    RAMP_WEIGHTS,
    Approval,
    RegionalRollout,
    RegionProgress,
    RegionStage,
    RegionStep,
)


def advance_ramp(
    leg: RegionStep, progress: RegionProgress, *, hold_ms: int, gates: Collection[int], in_step: bool
) -> RegionStep:
    """Returns `leg` with its desired traffic weight updated from `progress`, the region's latest report.

    `gates` are the weights that need approval. `in_step` means that the region has replicated the other regions'
    writes. The weight rises only then.
    """
    if progress.percent != leg.percent:
        return leg
    if leg.percent and progress.misses:
        reason = f"at {leg.percent} % {progress.misses}"
        return replace(leg, percent=0, awaits=RAMP_WEIGHTS[0], approvals=(), reason=reason)
    if leg.percent and progress.held_ms < hold_ms:
        return leg
    if leg.percent == FULL:
        return replace(leg, stage=RegionStage.DONE)
    next_weight = next(weight for weight in RAMP_WEIGHTS if weight > leg.percent)
    if (next_weight in gates or leg.reason) and next_weight not in {approval.percent for approval in leg.approvals}:
        return replace(leg, awaits=next_weight)
    return replace(leg, percent=next_weight, reason="") if in_step else leg


def apply_approval(rollout: RegionalRollout, region: str, approval: Approval) -> RegionalRollout:
    """Approves the weight that awaits approval. It is idempotent, and raises Conflict for any other weight."""
    region_step = next((step for step in rollout.legs if step.region == region), None)
    if region_step is not None and approval.percent in {given.percent for given in region_step.approvals}:
        return rollout
    if region_step is None or not region_step.awaits or region_step.awaits != approval.percent:
        raise Conflict(
            "upgrade.not_awaited",
            f"no approval of {approval.percent} % is pending for region {region[:64]}",
            hint="run `dwctl upgrade regions status` to see pending approvals",
        )
    return rollout.with_step(replace(region_step, awaits=0, approvals=(*region_step.approvals, approval)))
