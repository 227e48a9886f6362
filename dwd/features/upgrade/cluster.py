"""Reads the cluster's state for an upgrade from the daemons, the metric history and the SLOs."""

from collections.abc import Collection
from functools import partial

from dwd.base.ids import NodeId
from dwd.base.policy import Goal
from dwd.cluster.failover.core.preflight import Preflight, run_preflight_checks
from dwd.cluster.failover.leader_handover import LeaderHandover
from dwd.cluster.survival.assessor import Assessor
from dwd.cluster.survival.core.snapshot import SurvivalSnapshot
from dwd.features.slo.core.burns import Burn
from dwd.features.slo.reader import SloReader
from dwd.features.upgrade.core.canary import QUANTILE, Served
from dwd.features.upgrade.core.missing_fragments import explain_missing_fragments
from dwd.features.upgrade.core.snapshot import ClusterSnapshot
from dwd.features.upgrade.rpc.snapshot import restart_daemon, take_snapshot
from dwd.meta.jobs.kinds import RunningJob
from dwd.net.rpc.channels import Channels
from dwd.runtime.observability.query import NODE, NOW, Match, Matcher, MetricHistory, Query, Read

METRICS_SECONDS = 5.0
_REQUESTS, _OPERATION = "dwd.gateway.requests", "operation"
_WORK = "dwd.gateway.work.duration"
"""The latency metric that excludes time spent waiting for clients."""
_OUR_FAULT = "50[0234]"
"""Matches the HTTP statuses that count as server errors.

501 is excluded, because it means only that a client requested an unimplemented feature.
"""


class LiveCluster:
    """Lets an upgrade inspect the running cluster and move Raft leaderships. It implements `ports.Cluster`."""

    def __init__(
        self, *, assessor: Assessor, handing: LeaderHandover, channels: Channels, history: MetricHistory
    ) -> None:
        self._assessor, self._handing, self._channels, self._history = assessor, handing, channels, history
        self._survey = assessor.survey
        self._meta, self._clock = self._survey.meta, self._survey.clock

    async def snapshot(self) -> ClusterSnapshot:
        return await take_snapshot(self._channels, self._meta.view.topology(), self._meta.groups())

    def weakest_goal(self) -> Goal:
        return min((policy.goal for policy in self._survey.policies()), key=list(Goal).index, default=Goal.NONE)

    async def objections(self, going: Collection[NodeId], *, forced: bool) -> tuple[str, ...]:
        """Returns the reasons why it is unsafe to stop the nodes in `going`.

        With `forced`, it omits the reasons that an operator may override.
        """
        verdict = await self._check(await self._assessor.picture_with_retry(going), going)
        return verdict.blockers if forced else (*verdict.blockers, *verdict.refusals)

    async def list_interruptions(self, nodes: Collection[NodeId]) -> dict[NodeId, tuple[str, ...]]:
        picture = await self._assessor.picture_with_retry()
        verdicts, caveats = {node: await self._check(picture, [node]) for node in nodes}, picture.stock.list_caveats()
        return {
            node: (*verdict.blockers, *(text for text in verdict.refusals if text not in caveats))
            for node, verdict in verdicts.items()
        }

    async def _check(self, picture: SurvivalSnapshot, going: Collection[NodeId]) -> Preflight:
        return await self._survey.aside(
            partial(run_preflight_checks, picture, frozenset(going), self._survey.policies())
        )

    async def explain_missing_fragments(self, going: Collection[NodeId]) -> str:
        return await self._survey.aside(
            partial(explain_missing_fragments, await self._assessor.picture_with_retry(going), going)
        )

    async def hand_over(self, job: RunningJob, going: Collection[NodeId]) -> None:
        """Tries to transfer Raft leaderships, and the votes of an only voter, away from the nodes in `going`."""
        await self._handing.try_transfers(job, partial(self._handing.plan_moves_away, going=going))

    async def restart(self, node: NodeId, run: int) -> int:
        return await restart_daemon(self._channels, node, run)

    async def served(self, seconds: int) -> tuple[Served, ...]:
        """Returns the request count, error count and latency per node and operation over the last `seconds`."""
        query = partial(Query, window_seconds=seconds, by=(NODE, _OPERATION))
        queries = (
            query(metric=_REQUESTS, read=Read.INCREASE),
            query(metric=_REQUESTS, read=Read.INCREASE, where=(Matcher("status", _OUR_FAULT, Match.PATTERN),)),
            query(metric=_WORK, read=Read.QUANTILE, quantile=QUANTILE),
        )
        answer = await self._history.ask(queries, NOW, self._clock.monotonic() + METRICS_SECONDS)
        requests, errors, latency = (
            {(series.labels[NODE], series.labels.get(_OPERATION, "")): series.last for series in result}
            for result in answer.results
        )
        return tuple(
            Served(node=key[0], operation=key[1], requests=count, errors=errors.get(key) or 0, seconds=latency.get(key))
            for key, count in requests.items()
            if count
        )

    async def burns(self, since: int) -> tuple[Burn, ...]:
        """Returns how fast the SLOs have used up their error budgets since `since`, in Unix seconds."""
        return await SloReader(self._meta, self._clock).read_burns(since)
