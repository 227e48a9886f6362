"""The unplanned failover job, which moves a region's clients to another region without contacting the old one.

The job fences the old region: the federation config marks it as closed to writes until it has caught up again.

Hazard: a partitioned region accepts writes until it learns that it is fenced, unless it is set to refuse them
(`dwd.regions.failover.isolation`). Those writes are merged when it returns.
"""

from collections.abc import Mapping
from dataclasses import replace

from dwd.base.failovers import FailoverKind, Risk
from dwd.base.regions import Region, RegionState
from dwd.base.units import format_duration
from dwd.meta.jobs.kinds import JobPlan, RunningJob
from dwd.regions.failover import isolation, job_spec
from dwd.regions.failover.context import FailoverContext
from dwd.regions.failover.core import transitions
from dwd.regions.failover.core.health_matrix import Matrix
from dwd.regions.failover.core.reports import Arrears
from dwd.regions.failover.job_spec import REASON, TO, FailoverSpec
from dwd.regions.replication.shard_config import find_buckets_only_in
from dwd.regions.settings import WHEN_CUT_OFF


class FenceKind:
    """The `JobKind` that fences a region and sends its clients to another region."""

    name = "region.fence"

    def __init__(self, parts: FailoverContext) -> None:
        self._parts = parts

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        matrix = await self._parts.read_health_matrix()
        charter = matrix.federation.charter
        source = job_spec.parse_region_argument(charter, arguments, TO, REASON)
        target = job_spec.choose_target(matrix, source, arguments)
        is_resumed = force and target.state is RegionState.PAUSED  # without a majority, nothing else can resume it
        spec = FailoverSpec(
            source=source.number, target=target.number, forced=target.seeding or not target.takes_writes or is_resumed
        )
        transitions.fence(charter, spec.build_record(FailoverKind.UNPLANNED), opening=spec.forced)
        target_warnings = []
        if spec.forced:
            danger = f"{target.name} is not ready, and would be opened although it may lack changes from {source.name}"
            target_warnings.append(
                job_spec.require_force("failover.target_closed", danger, "specify an open region", force=force)
            )
        await self._parts.gate.fetch_status(charter, target)
        quorum_warnings = await job_spec.check_majority(self._parts, source, force=force)
        silent_ms, stranded_buckets = (
            matrix.silent_ms(source),
            await find_buckets_only_in(self._parts.meta.view, source, but_not=[target]),
        )
        return JobPlan(
            steps=("fence and switch traffic",),
            lines=(
                f"{source.name} is fenced, and its clients are sent to {target.name}",
                _describe_partition_behavior(matrix, source),
                (
                    f"when {source.name} returns, it rejects writes until its unreplicated writes are merged and "
                    "it has caught up"
                ),
                job_spec.STAYS_BEHIND,
            ),
            estimates=(
                f"{source.name} last responded {format_duration(silent_ms / 1000)} ago"
                if silent_ms
                else f"{source.name} is not known to be down: a planned failover would not risk any data",
                _describe_risk(matrix.estimate_data_loss(source, target), matrix.find_backlog(source, target)),
                *await self._parts.describe_readiness(source, target, is_lost=True),
            ),
            warnings=(
                *target_warnings,
                *quorum_warnings,
                *job_spec.warn_of_unserved_buckets(charter, source, target, stranded_buckets),
            ),
            details=replace(spec, without=source.number if quorum_warnings else 0).encode(),
        )

    async def run(self, job: RunningJob) -> None:
        spec, matrix = job_spec.spec_of(job), await self._parts.read_health_matrix()
        source, target = map(matrix.federation.charter.region_by_number, (spec.source, spec.target))
        record = await job_spec.new_record(self._parts, job, FailoverKind.UNPLANNED)
        record = replace(record, silent_ms=matrix.silent_ms(source), risk=matrix.estimate_data_loss(source, target))
        await self._parts.change_config(
            lambda charter: transitions.fence(charter, record, opening=spec.forced), without=spec.without
        )

    async def verify(self, job: RunningJob) -> None:
        """Completes the failover, waits for any write lease of the source to expire, and records the summary."""
        name = (await job_spec.new_record(self._parts, job, FailoverKind.UNPLANNED)).name
        record = await self._parts.finish_failover(name, without=job_spec.spec_of(job).without)
        matrix = await self._parts.read_health_matrix()
        source = matrix.federation.charter.region_by_number(record.source)
        if lease_ms := matrix.lease_ms(source):
            await job.report(blocker=f"the lease of {source.name} to expire", flush=True)
            await self._parts.wait_for_lease_expiry(source, lease_ms)
        writes = "rejects writes, as configured" if lease_ms else "may accept writes until it learns of the failover"
        rto = format_duration((record.rto_ms or 0) / 1000)
        target = matrix.federation.charter.region_by_number(record.target)
        risk = _describe_risk(record.risk, matrix.find_backlog(source, target))
        summary = f"{job.plan.lines[0]}; {source.name} {writes}; RTO {rto}; {risk}"
        job.conclude("; ".join((summary, *await self._parts.describe_stopped_buckets(source, target))))

    async def cancelled(self, job: RunningJob) -> None:
        """Records the cancellation. A region that is already fenced stays fenced until it has caught up."""
        record = await job_spec.new_record(self._parts, job, FailoverKind.UNPLANNED)
        await self._parts.change_config(
            lambda charter: transitions.cancel(charter, record), without=job_spec.spec_of(job).without
        )


def _describe_partition_behavior(matrix: Matrix, source: Region) -> str:
    if len(matrix.names) < isolation.MEMBERS_MIN:
        return (
            f"with only two regions, it is unknown whether {source.name} is down or cut off: if it is "
            "running, it still accepts writes and its /health/region passes, so remove it from the load "
            "balancer manually"
        )
    if lease_ms := matrix.lease_ms(source):
        return (
            f"if {source.name} is still running, it rejects writes after {lease_ms // 1000} s, and the job waits "
            "for that"
        )
    return (
        f"if {source.name} is still running, it accepts the writes that reach it; its /health/region fails "
        f"after {isolation.LEASE_MS // 1000} s, unless {WHEN_CUT_OFF.name} is set to serve there"
    )


def _describe_risk(risk: Risk | None, reported: Arrears | None = None) -> str:
    if risk is None:
        return "at risk: not known yet, because the region has not reported its lag"
    amount, rpo = job_spec.format_changes(risk.operations, risk.bytes), format_duration(risk.rpo_ms / 1000)
    if risk.is_measured:
        return f"at risk: {job_spec.describe_loss(risk)}"
    if not risk.operations:
        return "at risk: not known yet; the region's last report showed no unreplicated changes, but there may be some"
    if reported is not None and reported.is_estimate:
        return f"at risk: at most {amount} of the last {rpo} as last reported, and any later writes"
    return (
        f"at risk: an estimated {amount}; RPO about {rpo} (from its last report; `dwctl failover history` has the "
        "exact figures once it is back)"
    )
