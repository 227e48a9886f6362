"""The jobs that move clients away from a reachable region without data loss: failover, failback and drain."""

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
"""The replication lag that the target must get down to before the source stops accepting writes."""
CLOSED_MS_MAX = 60_000
"""The longest time that the source may stay closed to writes. After that, it reopens and the job fails."""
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
    """The job for a planned failover, failback or drain. It implements `JobKind`, and can run in any region."""

    def __init__(self, parts: FailoverContext, manner: FailoverKind) -> None:
        self._parts = parts
        self._manner = manner
        self.name = NAMES[manner]

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        matrix = await self._parts.read_health_matrix()
        config, (source, target) = matrix.federation.charter, self._choose_regions(matrix, arguments)
        spec = FailoverSpec(source=source.number, target=target.number)
        record = spec.build_record(self._manner)
        transitions.begin(config, record)
        try:
            status = await self._fetch_status(config, record)
            behind = await self._explain_staleness(config, record)
        except Unavailable as error:
            hint = "both regions must be reachable; if one is lost, run `dwctl failover region NAME --unplanned`"
            raise SafetyRefused("failover.unreachable", error.message, hint=hint) from error
        if behind:
            raise SafetyRefused("failover.old_disks", behind, hint=job_spec.build_catch_up_hint(target))
        _require_no_bucket_name_clashes(status)
        if status.arrears.parked:
            message = f"{source.name} cannot replicate {job_spec.describe_unreplicated(status)}"
            raise SafetyRefused(
                "failover.dead_letters", message, hint="resolve the dead letters first; see `dwctl geo status`"
            )
        warnings = (
            [] if self._manner is FailoverKind.BACK else [*job_spec.warn_of_unserved_buckets(config, source, target)]
        )
        if status.stranded:
            danger = f"{target.name} does not store these buckets of {source.name}: {', '.join(status.stranded)}"
            warnings.append(job_spec.require_force("failover.only_region", danger, "replicate them there", force=force))
        closed, seconds = "rejects" if self._manner is FailoverKind.DRAIN else "pauses", CLOSED_MS_MAX // 1000
        return JobPlan(
            steps=STEPS,
            lines=(
                (
                    f"{source.name} {closed} new writes until {target.name} has caught up; the job aborts after "
                    f"{seconds} s"
                ),
                f"then {self._describe_outcome(config, record)}",
                job_spec.STAYS_BEHIND,
            ),
            estimates=(
                f"left to replicate: {job_spec.describe_unreplicated(status)}",
                *await self._parts.describe_readiness(source, target),
            ),
            warnings=tuple(warnings),
            details=spec.encode(),
        )

    async def run(self, job: RunningJob) -> None:
        record = await job_spec.new_record(self._parts, job, self._manner)
        if job.step_name == CATCH_UP:
            await self._wait_for_low_lag(job, record)
        elif job.step_name == STOP:
            await self._parts.change_config(lambda config: transitions.begin(config, record))
        elif job.step_name == DELIVER:
            await self._wait_for_zero_lag(job, record.name)
        else:
            await self._parts.change_config(lambda config: transitions.switch_clients(config, record.name))

    async def verify(self, job: RunningJob) -> None:
        """Completes the failover, and records its outcome and RTO as the job's summary."""
        record = await self._parts.finish_failover((await job_spec.new_record(self._parts, job, self._manner)).name)
        afterwards = self._describe_outcome(await self._parts.read_config(), record)
        summary = f"{afterwards}; RTO {format_duration((record.rto_ms or 0) / 1000)}, RPO 0"
        job.conclude("; ".join((summary, *job.plan.warnings)))

    async def cancelled(self, job: RunningJob) -> None:
        """Cancels the failover and reopens the source, unless the clients have already been switched."""
        record = await job_spec.new_record(self._parts, job, self._manner)
        await self._parts.change_config(lambda config: transitions.cancel(config, record))

    def _choose_regions(self, matrix: Matrix, arguments: Mapping[str, str]) -> tuple[Region, Region]:
        config = matrix.federation.charter
        if self._manner is not FailoverKind.BACK:
            source = job_spec.parse_region_argument(config, arguments, TO, REASON)
            return source, job_spec.choose_target(matrix, source, arguments)
        target = job_spec.parse_region_argument(config, arguments, REASON)
        if not target.successor:
            message = f"the clients of {target.name} have not been failed over"
            raise Conflict("failover.not_secondary", message, hint="see `dwctl failover history`")
        return config.region_by_number(target.successor), target

    async def _wait_for_low_lag(self, job: RunningJob, record: Failover) -> None:
        """Waits until the target's lag is small, or the backlog that existed at the start has been replicated.

        The second condition is needed because clients may never slow their writes.
        """
        mark = 0
        while True:
            config = await self._parts.read_config()
            status = await self._fetch_status(config, record, mark)
            _require_no_bucket_name_clashes(status)
            behind = await self._explain_staleness(config, record)
            if status.arrears.age_ms <= CLOSE_BEHIND_MS and not status.accounts_differ and not behind:
                return
            mark = status.mark
            await job.report(blocker=behind or f"replication of {job_spec.describe_unreplicated(status)}")
            await job.wait(CATCH_UP_SECONDS)

    async def _wait_for_zero_lag(self, job: RunningJob, name: str) -> None:
        """Waits until the target has all changes of the source, which is closed to writes.

        Failed status requests are retried, so that an error never leaves the source closed. After CLOSED_MS_MAX, it
        reopens the source and raises Conflict.
        """
        mark = 0
        while True:
            config = await self._parts.read_config()
            record = transitions.require_not_canceled(config, name)
            if record.outcome is Outcome.DONE:
                return
            try:
                status = await self._fetch_status(config, record, mark)
                behind = await self._explain_staleness(config, record) if status.is_caught_up else ""
            except DwError as error:
                blocker = error.message
            else:
                if status.is_caught_up and not behind:
                    return
                mark, blocker = status.mark, behind or f"replication of {job_spec.describe_unreplicated(status)}"
            await job.report(blocker=blocker)
            if self._parts.clock.unix_ms() - record.began_unix_ms > CLOSED_MS_MAX:
                await self.cancelled(job)
                message = f"lag did not reach zero in time, so writes have resumed (waiting for {blocker})"
                raise Conflict("failover.too_slow", message, hint="see `dwctl geo status`, then try again")
            await job.wait(DELIVER_SECONDS)

    async def _fetch_status(self, config: FederationConfig, record: Failover, mark: int = 0) -> RegionStanding:
        source, target = config.region_by_number(record.source), config.region_by_number(record.target)
        towards = {target, *job_spec.successors_of(config, source)} if self._manner is FailoverKind.DRAIN else {target}
        return await self._parts.gate.fetch_status(config, source, *towards, mark=mark)

    async def _explain_staleness(self, config: FederationConfig, record: Failover) -> str:
        source, target = config.region_by_number(record.source), config.region_by_number(record.target)
        return await self._parts.gate.why_behind(config, target, source)

    def _describe_outcome(self, config: FederationConfig, record: Failover) -> str:
        source, target = config.region_by_number(record.source), config.region_by_number(record.target)
        return _AFTERWARDS[self._manner].format(source=source.name, target=target.name)


def _require_no_bucket_name_clashes(status: RegionStanding) -> None:
    """Raises SafetyRefused if two regions have different buckets of the same name.

    Such buckets do not replicate, so the replication lag would never reach zero.
    """
    if status.clashing:
        raise SafetyRefused(
            "failover.bucket_names_clash",
            f"two regions have each created a different bucket named {', '.join(status.clashing)}",
            hint="run `dwctl region merge-bucket NAME` in the region whose bucket owner and settings you want to keep",
        )
