"""Samples the SLO indicators that are measured in time, using only this node's memory.

They are replication lag and exposure, which is the time during which data has reduced redundancy.
"""

from collections.abc import Callable, Iterable

from dwd.base.clock import Clock
from dwd.base.ids import CONTROL_GROUP, GroupId, stamp_ms
from dwd.base.slo.objectives import Indicator, Objective
from dwd.blocks.healing.counts import WalkCounts
from dwd.features.slo.core.batch import CAUSES_SENT, Sample
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import Liveness
from dwd.meta.local import Consensus
from dwd.regions.replication.lag_watch import LagWatch

LEADERLESS_SECONDS = 10.0
"""How long the control Raft group must be without a leader before its quorum counts as lost.

No election takes this long while a majority of the voters is up.
"""
LAG_AGE_SECONDS_MAX = 60.0
LATE_SECONDS_MAX = 900
_TICK_SECONDS = 1.0
"""The time within which the collector samples all objectives once."""


class Samplers:
    """The `Sampler` for reduced redundancy and replication lag.

    `blocks` returns the block counts of the shards that this node leads.

    `uncounted` returns the shards whose blocks have not been counted since this node became their leader. Degraded
    blocks found by such a first count are backdated to the election.
    """

    def __init__(
        self,
        *,
        meta: MetaClient,
        host: Consensus,
        clock: Clock,
        blocks: Callable[[], WalkCounts],
        lag: LagWatch,
        uncounted: Callable[[], Iterable[GroupId]],
    ) -> None:
        self._meta, self._host, self._clock, self._blocks, self._lag = meta, host, clock, blocks, lag
        self._led_at = self._counted_at = clock.monotonic()
        self._uncounted, self._count_seconds, self._degraded = uncounted, 0, 0
        self._uncounted_since: dict[GroupId, float] = {}

    def __call__(self, objective: Objective, /) -> Sample | None:
        return (
            self._sample_redundancy(objective.bucket)
            if objective.indicator is Indicator.EXPOSURE
            else self._sample_lag(objective)
        )

    def _sample_redundancy(self, bucket: str) -> Sample:
        """Samples whether data or metadata currently has reduced redundancy.

        Metadata is included, because it holds small objects and the locations of all blocks.
        """
        host, now = self._host, self._clock.monotonic()
        if host.leader_node(CONTROL_GROUP):
            self._led_at = now
        down = {row.node: row.name for row in self._meta.view.topology().nodes if row.liveness is Liveness.DOWN}
        groups = ((CONTROL_GROUP, *self._meta.holders(bucket)) if bucket else host.groups()) if down else ()
        voters = (
            voter.node for group in groups if host.leads(group) for voter in host.status(group).configuration.voters()
        )
        blocks = self._blocks()
        late = self._track_backdate_seconds(now, blocks.degraded)
        degraded = blocks.degraded > 0 and (not bucket or bucket in blocks.degraded_buckets)
        conditions = {
            "meta.no_quorum": now - self._led_at >= LEADERLESS_SECONDS,
            "meta.voter_down": any(node in down for node in voters),
            "blocks.degraded": degraded,
        }
        return Sample(
            codes=tuple(code for code, holds in conditions.items() if holds),
            late_seconds=late if degraded else 0,
            nodes=tuple(down.values())[:CAUSES_SENT],
            buckets=()
            if not degraded
            else (bucket,)
            if bucket
            else tuple(sorted(blocks.degraded_buckets)[:CAUSES_SENT]),
        )

    def _track_backdate_seconds(self, now: float, degraded: int) -> int:
        """Returns by how many seconds to backdate newly found degraded blocks.

        A new shard leader learns of degraded blocks only when it has counted the shard's blocks. If such a first count
        has just added degraded blocks, the result is how long that count took. Otherwise it is 0.
        """
        before = self._uncounted_since
        self._uncounted_since = {group: before.get(group, now) for group in self._uncounted()}
        began = [before[group] for group in before.keys() - self._uncounted_since if self._host.leads(group)]
        has_grown, self._degraded = degraded > self._degraded, degraded
        if began and has_grown:
            self._counted_at, self._count_seconds = now, min(int(now - min(began)), LATE_SECONDS_MAX)
        return self._count_seconds if now - self._counted_at < _TICK_SECONDS else 0

    def _sample_lag(self, objective: Objective) -> Sample | None:
        federation, age = self._meta.view.federation(), self._lag.age_seconds
        if federation is None or not federation.peers() or age > LAG_AGE_SECONDS_MAX:
            return None
        limit_ms = self._clock.unix_ms() - (age + objective.bound_seconds) * 1000
        backlogs = self._lag.of_bucket(objective.bucket) if objective.bucket else self._lag.backlogs
        late = [backlog for backlog in backlogs if backlog.operations and stamp_ms(backlog.oldest) < limit_ms]
        regions = {backlog.region for backlog in late}
        return Sample(
            codes=tuple(f"region {peer.name}" for peer in federation.peers() if peer.number in regions),
            buckets=tuple(dict.fromkeys(backlog.bucket for backlog in late))[:CAUSES_SENT],
        )
