"""Stores the multi-region upgrades (rollouts) that this region has coordinated.

Each rollout is a record in the control Raft group, keyed by the ID of its job.
"""

from collections.abc import Callable
from typing import assert_never

from dwd.base import subjects
from dwd.base.clock import Clock
from dwd.base.errors import NotFound
from dwd.features.upgrade.regions.core.traffic_ramp import apply_approval
from dwd.features.upgrade.regions.core.values import Approval, RegionalRollout, RegionStage, RegionStep
from dwd.meta.core.control.events.commands import RecordEvent, Severity
from dwd.meta.core.control.records.commands import ABSENT
from dwd.meta.core.fencing import Fence
from dwd.meta.jobs.kinds import RunningJob
from dwd.meta.records import Kept, RecordBackend, Records, retry_on_conflict, zero_padded_name

KIND = "upgrade.itinerary"
KEPT_MAX = 20


class RolloutStore:
    """A stateless store. Its async methods are linearizable, and pass on errors from Raft reads and writes."""

    def __init__(self, meta: RecordBackend, clock: Clock) -> None:
        self._clock = clock
        self._records = Records(KIND, RegionalRollout, meta=meta, clock=clock)

    async def newest(self) -> RegionalRollout | None:
        return next(reversed([record.value async for record in self._records.each()]), None)

    async def find_by_job(self, job: int) -> RegionalRollout | None:
        record = await self._records.find(zero_padded_name(job))
        return record.value if record else None

    async def open(self, job: RunningJob, rollout: RegionalRollout) -> None:
        """Adds the rollout, unless the job has already done so."""
        if await self.find_by_job(job.id) is None:
            await self._records.put(zero_padded_name(job.id), rollout, expected=ABSENT, fence=job.fence)
        await self._records.trim(KEPT_MAX, fence=job.fence)

    async def change_step(self, job: RunningJob, region: str, change: Callable[[RegionStep], RegionStep]) -> RegionStep:
        """Applies `change` to one region's progress, and stores the result with an event that describes the change."""
        rollout = await self._change(job.id, region, lambda old: old.with_step(change(old.get_step(region))), job.fence)
        return rollout.get_step(region)

    async def approve(self, region: str, percent: int, *, by: str) -> RegionalRollout:
        """Approves raising a region's traffic to `percent` of its usual level, in the newest rollout.

        Raises NotFound if there is no rollout, and Conflict if the region is not waiting for this approval.
        """
        newest, approval = await self.newest(), Approval(percent=percent, by=by, unix_ms=self._clock.unix_ms())
        return await self._change(
            newest.job if newest else 0, region, lambda old: apply_approval(old, region, approval), None
        )

    async def _change(
        self, job: int, region: str, change: Callable[[RegionalRollout], RegionalRollout], fence: Fence | None
    ) -> RegionalRollout:
        async def attempt() -> RegionalRollout:
            if (record := await self._records.find(zero_padded_name(job))) is None:
                hint = "run the command in the region where the upgrade was started"
                raise NotFound("upgrade.no_itinerary", "no multi-region upgrade was started in this region", hint=hint)
            if (new := change(record.value)) != record.value:
                event = _build_event(record, new.get_step(region))
                await self._records.put(record.name, new, expected=record.revision, event=event, fence=fence)
            return new

        return await retry_on_conflict(KIND, attempt)


def _build_event(before: Kept[RegionalRollout], leg: RegionStep) -> RecordEvent:
    old, by = before.value.get_step(leg.region), ""
    if leg.awaits:
        kind, text = "held", f"is waiting for approval of {leg.awaits} %{leg.reason and ': '}{leg.reason}"
    elif len(leg.approvals) > len(old.approvals):
        kind, text, by = (
            "approved",
            f"is approved to receive {leg.approvals[-1].percent} % of its traffic",
            leg.approvals[-1].by,
        )
    else:
        kind, text = _describe_stage(leg, before.value.target)
    return RecordEvent(
        kind=f"upgrade.region_{kind}",
        text=f"Region {leg.region} {text}",
        about=(subjects.job(before.value.job),),
        severity=Severity.WARNING if leg.reason and not by else Severity.INFO,
        by=by,
        key=f"{KIND}/{before.value.job}/{before.revision}",
    )


def _describe_stage(leg: RegionStep, target: str) -> tuple[str, str]:
    """Returns the event kind and text for the stage, without the prefixes "upgrade.region_" and "Region NAME"."""
    match leg.stage:
        case RegionStage.WAITING | RegionStage.LEAVING | RegionStage.RETURNING:
            return "shifted", f"receives {leg.percent} % of its traffic"
        case RegionStage.UPGRADING:
            return "rolling", f"is being upgraded to {target}"
        case RegionStage.DONE:
            return "done", f"runs {target}"
        case RegionStage.FAILED:
            return "failed", f"dropped out of the upgrade to {target}: {leg.reason}"
        case _:
            assert_never(leg.stage)
