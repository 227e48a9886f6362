"""Asks the nodes about their shards, and puts the answers together."""

from collections.abc import Collection, Iterable, Sequence
from typing import Protocol

from dwd.base.ids import GroupId, NodeId
from dwd.cluster.sharding.core.facts import Report, ShardFacts, combine_shard_reports
from dwd.cluster.sharding.core.keys import KeyLoad, sum_key_loads
from dwd.meta.core.control.rows import Liveness
from dwd.meta.jobs.ports import JobView
from dwd.runtime.concurrency import fan_out

ASKED_AT_ONCE = 32


class Reporters(Protocol):
    """Fetches reports from any node's `Gauges`. Calls time out within seconds and raise RPC errors."""

    async def tell(self, node: NodeId, groups: Collection[GroupId], *, keys: bool) -> Sequence[Report]:
        """Fetches a node's reports on these shards, with the load by key if `keys` is set."""
        ...


class ShardSurvey:
    """Collects shard reports from the nodes that respond.

    Methods raise Unavailable if this node has no copy of the cluster topology.
    """

    def __init__(self, view: JobView, reporters: Reporters) -> None:
        self._view, self._reporters = view, reporters

    async def fetch_shards(self) -> tuple[ShardFacts, ...]:
        """Fetches the state of all shards, in key order."""
        reports = await self._fetch_reports(None, (), keys=False)
        return combine_shard_reports(self._view.topology().shard_map.ranges, reports)

    async def shard(self, group: int, *, among: Collection[NodeId] | None = None) -> ShardFacts:
        """Fetches one shard's state from the nodes in `among`, or from all nodes by default. Raises NotFound."""
        reports = await self._fetch_reports(among, (GroupId(group),), keys=False)
        shard_map = self._view.topology().shard_map
        shard_map.require(GroupId(group))
        return next(shard for shard in combine_shard_reports(shard_map.ranges, reports) if shard.group == group)

    async def read_key_load(self, shard: ShardFacts) -> KeyLoad:
        """Returns the shard's load by key, querying only its members."""
        members = [member.node for member in shard.members.members]
        reports = await self._fetch_reports(members or None, (shard.group,), keys=True)
        return sum_key_loads([report.keys for report in reports if report.keys])

    async def _fetch_reports(
        self, among: Iterable[NodeId] | None, groups: Collection[GroupId], *, keys: bool
    ) -> list[Report]:
        up = {row.node for row in self._view.topology().nodes if row.liveness is Liveness.UP}
        nodes = sorted(up if among is None else up.intersection(among))
        answers = await fan_out(
            nodes, lambda node: self._reporters.tell(node, groups, keys=keys), at_once=ASKED_AT_ONCE
        )
        return [report for reports in answers.values() for report in reports]
