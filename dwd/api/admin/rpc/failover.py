"""The Failovers service, which shows the health of regions, lists past failovers and configures automatic failover.

It converts gRPC messages, and delegates the work to `dwd.regions.failover`.
"""

from heapq import merge

from dwd.api.admin.rpc.base import Context, Servicer
from dwd.base.errors import InvariantViolation
from dwd.base.failovers import Failover, LossBasis
from dwd.base.ids import JobId, job_name
from dwd.base.regions import FederationConfig, Region, RegionState
from dwd.cluster.failover.history import Entry
from dwd.cluster.survival.core.verdict import rank_outcome
from dwd.meta.core.control.replication.commands import GetCharter
from dwd.meta.core.control.replication.federation_config import decode_federation
from dwd.pb.admin.v1 import failover_pb2 as pb
from dwd.pb.admin.v1 import failover_pb2_grpc
from dwd.regions.failover.core import transitions
from dwd.regions.failover.core.health_matrix import Matrix
from dwd.regions.failover.core.region_loss import LossReport
from dwd.regions.failover.core.trial_results import describe_age
from dwd.regions.failover.readiness import HURRIED_ASK_SECONDS, Readiness, ReadinessMonitor
from dwd.regions.failover.waivers import override_catch_up, waive_refused_changes

BUCKETS_LISTED_MAX = 3_000
"""The number of bucket outcomes in one readiness reply, for all pairs of regions together."""


class FailoversServicer(Servicer, failover_pb2_grpc.FailoversServicer):
    async def ShowRegionHealth(self, request: pb.ShowRegionHealthRequest, context: Context) -> pb.ShowRegionHealthReply:
        matrix = await self._context.regions.failover.read_health_matrix()
        return pb.ShowRegionHealthReply(
            seen_from=matrix.federation.own.name,
            partition=matrix.classify_partition().value,
            out_of_reach=matrix.list_unreachable(),
            regions=[_describe_health(matrix, region) for region in matrix.federation.charter.members()],
        )

    async def ShowReadiness(self, request: pb.ShowReadinessRequest, context: Context) -> pb.ShowReadinessReply:
        """Lists what each data region would lack after a failover."""
        return _describe_readiness(await self._require_monitor().check(request.source, request.target))

    async def ShowRecentReadiness(self, request: pb.ShowReadinessRequest, context: Context) -> pb.ShowReadinessReply:
        monitor, source, target = self._require_monitor(), request.source, request.target
        return _describe_readiness(await monitor.check_recent(source, target, seconds=HURRIED_ASK_SECONDS))

    def _require_monitor(self) -> ReadinessMonitor:
        if (monitor := self._context.regions.failover.readiness) is None:
            raise InvariantViolation("the node has no readiness monitor")
        return monitor

    async def ListFailovers(self, request: pb.ListFailoversRequest, context: Context) -> pb.ListFailoversReply:
        local = [
            _describe_local_failover(entry)
            for entry in reversed(await self._context.survival.failovers.list_failovers())
        ]
        if decode_federation(await self._context.meta.read(GetCharter(), deadline=self._context.deadline())) is None:
            return pb.ListFailoversReply(failovers=local)
        config = await self._context.regions.failover.read_config()
        cross_region = [_describe_failover(config, record) for record in reversed(config.failovers)]
        return pb.ListFailoversReply(
            failovers=merge(cross_region, local, key=lambda failover: -failover.began_unix_ms),
            automatic=await self._describe_auto_failover(config),
        )

    async def SetAutoFailover(self, request: pb.AutoFailover, context: Context) -> pb.AutoFailover:
        def amend(config: FederationConfig) -> FederationConfig:
            if request.HasField("max_lag_seconds"):
                config = transitions.set_lag_limit(config, request.max_lag_seconds)
            return transitions.set_auto_failover(config, request.after_seconds)

        return await self._describe_auto_failover(await self._context.regions.failover.change_config(amend))

    async def UndrainRegion(self, request: pb.UndrainRegionRequest, context: Context) -> pb.RegionHealth:
        """Lets a draining region accept writes again.

        With `force`, a fenced region (one that a failover closed to writes) is allowed to reopen even though other
        regions have rejected some of its changes. A region that is catching up after an outage takes clients at once.
        """
        failover = self._context.regions.failover
        if request.force and (region := await override_catch_up(failover, request.name)) is not None:
            await self._context.meta.refresh_view(deadline=self._context.deadline())
            if region.takes_writes:
                return _describe_health(await failover.read_health_matrix(), region)
        if (
            request.force
            and (region := (await failover.read_config()).region_by_name(request.name)).state is RegionState.FENCED
        ):
            await waive_refused_changes(failover, region)
            return _describe_health(await failover.read_health_matrix(), region)
        config = await failover.change_config(lambda config: transitions.reopen(config, request.name))
        return _describe_health(await failover.read_health_matrix(), config.region_by_name(request.name))

    async def _describe_auto_failover(self, config: FederationConfig) -> pb.AutoFailover:
        hold_ms = transitions.compute_cooldown_ms(config, self._context.clock.unix_ms())
        matrix = await self._context.regions.failover.read_health_matrix()
        return pb.AutoFailover(
            after_seconds=config.auto_failover_seconds,
            held_seconds=hold_ms / 1000 or None,
            max_lag_seconds=config.auto_failover_lag_seconds_max or None,
            held_by_lag=filter(None, map(matrix.find_lag_hold, config.members())),
        )


def _describe_readiness(report: Readiness) -> pb.ShowReadinessReply:
    reply = pb.ShowReadinessReply(ready=report.is_ready, not_compared=report.not_compared)
    for finding in report.findings:
        reply.findings.add(
            check=finding.check,
            severity="warning" if finding.is_warning else "advice",
            source=finding.source,
            target=finding.target,
            problem=finding.problem,
            command=finding.command,
            run_in=finding.run_in,
        )
    reply.losses.extend(_describe_loss(loss, BUCKETS_LISTED_MAX // len(report.losses)) for loss in report.losses)
    return reply


def _describe_loss(loss: LossReport, buckets_max: int) -> pb.RegionLoss:
    buckets = sorted(loss.buckets, key=lambda bucket: -rank_outcome(bucket.verdict.outcome))
    reply = pb.RegionLoss(
        source=loss.lost[0],
        target=loss.target,
        failover=loss.failover.reason,
        commands=loss.failover.commands,
        buckets_omitted=max(0, len(buckets) - buckets_max),
    )
    if loss.has_target_reported:
        reply.trials = describe_age(loss.target, loss.trials)
    if (trials := loss.trials) and trials.newest_ms is not None and trials.oldest_ms is not None:
        reply.trial_age_seconds, reply.oldest_trial_age_seconds = trials.newest_ms / 1000, trials.oldest_ms / 1000
    for bucket in buckets[:buckets_max]:
        verdict = bucket.verdict
        reply.buckets.add(
            bucket=bucket.bucket,
            outcome=verdict.outcome,
            served_by=bucket.served_by,
            reasons=[*(finding.text for finding in verdict.findings), *verdict.notes],
            commands=verdict.commands,
        )
    return reply


def _describe_health(matrix: Matrix, region: Region) -> pb.RegionHealth:
    health, evidence = matrix.health(region)
    return pb.RegionHealth(
        name=region.name,
        health=health.value,
        state=region.state.name.lower(),
        witness=region.witness,
        takes_writes=region.takes_writes,
        clients_go_to=matrix.federation.charter.region_by_number(region.successor).name if region.successor else "",
        seeding=region.seeding,
        catching_up=matrix.is_catching_up(region),
        evidence=evidence,
        observations=[
            pb.RegionObservation(
                by=matrix.names[observer],
                hears=observation.is_reachable,
                phi=observation.phi,
                round_trip_seconds=None if observation.trouble else observation.round_trip_ms / 1000,
                lag_seconds=None if observation.arrears is None else observation.arrears.age_ms / 1000,
                age_seconds=matrix.age_ms(matrix.reports[observer]) / 1000,
            )
            for observer, observation in sorted(matrix.observations(region).items())
        ],
    )


def _describe_failover(config: FederationConfig, record: Failover) -> pb.FailoverInfo:
    risk = record.risk
    return pb.FailoverInfo(
        name=record.name,
        manner=record.manner.value,
        source=config.region_by_number(record.source).name,
        target=config.region_by_number(record.target).name,
        outcome=record.outcome.value,
        by=record.by,
        reason=record.reason,
        began_unix_ms=record.began_unix_ms,
        rto_seconds=None if record.rto_ms is None else record.rto_ms / 1000,
        rpo_seconds=None if risk is None else risk.rpo_ms / 1000,
        changes_at_risk=0 if risk is None else risk.operations,
        bytes_at_risk=0 if risk is None else risk.bytes,
        at_least=record.loss_basis is LossBasis.ESTIMATE,
        loss_basis=record.loss_basis.value,
        oldest_at_risk_unix_ms=0 if risk is None else risk.oldest_unix_ms,
        returned_unix_ms=record.returned_unix_ms,
    )


def _describe_local_failover(entry: Entry) -> pb.FailoverInfo:
    """Describes a failover within a region. No data is at risk, because a quorum acknowledged every write."""
    return pb.FailoverInfo(
        name=job_name(JobId(entry.job)),
        manner=entry.manner,
        loss_basis="exact",
        source=entry.subject,
        target=", ".join(entry.targets),
        outcome=entry.outcome,
        by=entry.by,
        reason=entry.reason,
        began_unix_ms=entry.began_unix_ms,
        rto_seconds=entry.longest_ms / 1000 if entry.groups else None,
        groups=entry.groups,
    )
