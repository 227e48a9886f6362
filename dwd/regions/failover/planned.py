"""Jobs that move clients from a region that answers, and lose nothing: failover, failback and drain."""

from __future__ import annotations

from collections.abc import Mapping

from dwd.base.errors import Conflict, DwError, SafetyRefused, Unavailable
from dwd.base.failovers import Failover, FailoverKind, Outcome
from dwd.base.regions import FederationConfig, Region
from dwd.base.units import format_duration
from dwd.meta.jobs.kinds import JobPlan, RunningJob
from dwd.regions.failover import job_spec
from dwd.regions.failover.context import FailoverContext
from dwd.regions.failover.core import transitions
from dwd.regions.failover.core.health_matrix import Matrix
from dwd.regions.failover.job_spec import REASON, TO, FailoverSpec
from dwd.regions.failover.messages import RegionStanding

CATCH_UP, STOP, DELIVER, SWITCH = STEPS = ("catch up", "stop writes", "lag to zero", "switch traffic")
CLOSE_BEHIND_MS = 2_000
"""Writes are stopped only once the target is at most so far behind."""
CLOSED_MS_MAX = 60_000
"""After this the source opens again, and the job fails."""
CATCH_UP_SECONDS, DELIVER_SECONDS = 1.0, 0.1
NAMES = {
    FailoverKind.PLANNED: "region.failover",
    FailoverKind.BACK: "region.failback",
    FailoverKind.DRAIN: "region.drain",
}
_AFTERWARDS = {
    FailoverKind.PLANNED: "clients of {source} are sent to {target}, and {source} stays open as a secondary",
    FailoverKind.BACK: "clients of {target} return to it, and {source} keeps its own clients",
    FailoverKind.DRAIN: "clients of {source} are sent to {target}, and {source} rejects writes",
}


class PlannedKind:
    """Implements `JobKind`, for one of the manners in NAMES. It runs in any region."""

    def __init__(self, parts: FailoverContext, manner: FailoverKind) -> None:
        self._parts = parts
        self._manner = manner
        self.name = NAMES[manner]

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        matrix = await self._parts.matrix()
        charter, (source, target) = matrix.federation.charter, self._ends(matrix, arguments)
        order = FailoverSpec(source=source.number, target=target.number)
        record = order.record(self._manner)
        transitions.begin(charter, record)
        try:
            found = await self._standing(charter, record)
            behind = await self._why_behind(charter, record)
        except Unavailable as error:
            hint = "both regions must be reachable; if one is lost, run `dwctl failover region NAME --unplanned`"
            raise SafetyRefused("failover.unreachable", error.message, hint=hint) from error
        if behind:
            raise SafetyRefused("failover.old_disks", behind, hint=job_spec.await_catching_up(target))
        _refuse_clashes(found)
        if found.arrears.parked:
            message = f"{source.name} cannot replicate {job_spec.lacking(found)}"
            raise SafetyRefused(
                "failover.dead_letters", message, hint="resolve the dead letters first; see `dwctl geo status`"
            )
        warnings = [] if self._manner is FailoverKind.BACK else [*job_spec.unserved(charter, source, target)]
        if found.stranded:
            danger = f"{target.name} does not store these buckets of {source.name}: {', '.join(found.stranded)}"
            warnings.append(job_spec.overridden("failover.only_region", danger, "replicate them there", force=force))
        closed, seconds = "rejects" if self._manner is FailoverKind.DRAIN else "pauses", CLOSED_MS_MAX // 1000
        return JobPlan(
            steps=STEPS,
            lines=(
                (
                    f"{source.name} {closed} new writes until {target.name} has caught up; the job aborts after "
                    f"{seconds} s"
                ),
                f"then {self._afterwards(charter, record)}",
                job_spec.STAYS_BEHIND,
            ),
            estimates=(
                f"left to replicate: {job_spec.lacking(found)}",
                *await self._parts.describe_readiness(source, target),
            ),
            warnings=tuple(warnings),
            details=order.encoded(),
        )

    async def run(self, job: RunningJob) -> None:
        record = await job_spec.new_record(self._parts, job, self._manner)
        if job.step_name == CATCH_UP:
            await self._catch_up(job, record)
        elif job.step_name == STOP:
            await self._parts.change(lambda charter: transitions.begin(charter, record))
        elif job.step_name == DELIVER:
            await self._deliver(job, record.name)
        else:
            await self._parts.change(lambda charter: transitions.switch(charter, record.name))

    async def verify(self, job: RunningJob) -> None:
        record = await self._parts.finish((await job_spec.new_record(self._parts, job, self._manner)).name)
        afterwards = self._afterwards(await self._parts.charter(), record)
        job.conclude(f"{afterwards}; RTO {format_duration((record.rto_ms or 0) / 1000)}, RPO 0")

    async def cancelled(self, job: RunningJob) -> None:
        record = await job_spec.new_record(self._parts, job, self._manner)
        await self._parts.change(lambda charter: transitions.cancel(charter, record))

    def _ends(self, matrix: Matrix, arguments: Mapping[str, str]) -> tuple[Region, Region]:
        charter = matrix.federation.charter
        if self._manner is not FailoverKind.BACK:
            source = job_spec.region_in(charter, arguments, TO, REASON)
            return source, job_spec.target_for(matrix, source, arguments)
        target = job_spec.region_in(charter, arguments, REASON)
        if not target.successor:
            message = f"the clients of {target.name} have not been failed over"
            raise Conflict("failover.not_secondary", message, hint="see `dwctl failover history`")
        return charter.numbered(target.successor), target

    async def _catch_up(self, job: RunningJob, record: Failover) -> None:
        """Ends when little is left, or when all has arrived that was there at first: writes may never slacken."""
        mark = 0
        while True:
            charter = await self._parts.charter()
            found = await self._standing(charter, record, mark)
            _refuse_clashes(found)
            behind = await self._why_behind(charter, record)
            if found.arrears.age_ms <= CLOSE_BEHIND_MS and not found.accounts_differ and not behind:
                return
            mark = found.mark
            await job.report(blocker=behind or f"replication of {job_spec.lacking(found)}")
            await job.wait(CATCH_UP_SECONDS)

    async def _deliver(self, job: RunningJob, name: str) -> None:
        """No error of the source ends the job while that is closed: only the time limit does, which opens it."""
        mark = 0
        while True:
            charter = await self._parts.charter()
            record = transitions.require_wanted(charter, name)
            if record.outcome is Outcome.DONE:
                return
            try:
                found = await self._standing(charter, record, mark)
                behind = await self._why_behind(charter, record) if found.is_settled else ""
            except DwError as error:
                blocker = error.message
            else:
                if found.is_settled and not behind:
                    return
                mark, blocker = found.mark, behind or f"replication of {job_spec.lacking(found)}"
            await job.report(blocker=blocker)
            if self._parts.clock.unix_ms() - record.began_unix_ms > CLOSED_MS_MAX:
                await self.cancelled(job)
                message = f"lag did not reach zero in time, so writes have resumed (waiting for {blocker})"
                raise Conflict("failover.too_slow", message, hint="see `dwctl geo status`, then try again")
            await job.wait(DELIVER_SECONDS)

    async def _standing(self, charter: FederationConfig, record: Failover, mark: int = 0) -> RegionStanding:
        source, target = charter.numbered(record.source), charter.numbered(record.target)
        towards = {target, *job_spec.successors_of(charter, source)} if self._manner is FailoverKind.DRAIN else {target}
        return await self._parts.gate.standing(charter, source, *towards, mark=mark)

    async def _why_behind(self, charter: FederationConfig, record: Failover) -> str:
        source, target = charter.numbered(record.source), charter.numbered(record.target)
        return await self._parts.gate.why_behind(charter, target, source)

    def _afterwards(self, charter: FederationConfig, record: Failover) -> str:
        source, target = charter.numbered(record.source), charter.numbered(record.target)
        return _AFTERWARDS[self._manner].format(source=source.name, target=target.name)


def _refuse_clashes(found: RegionStanding) -> None:
    """Raises SafetyRefused. Such buckets never replicate, so lag would never reach zero."""
    if found.clashing:
        raise SafetyRefused(
            "failover.bucket_names_clash",
            f"two regions have each created a different bucket named {', '.join(found.clashing)}",
            hint="run `dwctl region merge-bucket NAME` in the region whose bucket owner and settings you want to keep",
        )
