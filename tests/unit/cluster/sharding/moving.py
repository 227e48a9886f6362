"""Shards whose leaders change their members by the real rules, beside the jobs of a `JobCluster`."""

from collections.abc import Collection, Sequence
from dataclasses import replace

from dwd.base.ids import CONTROL_GROUP, GroupId, NodeId, ReplicaId, ShardEpoch
from dwd.cluster.sharding.core.facts import Leadership, Load, Report
from dwd.cluster.sharding.move import MoveKind
from dwd.cluster.sharding.survey import ShardSurvey
from dwd.meta.core import pins
from dwd.meta.core.control.commands import SetShardMap
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import ShardRange
from dwd.meta.core.membership import LeaderView, compute_target_members, next_step
from dwd.raft.core.configure import apply_member_changes
from dwd.raft.core.types import ConfigurationChange, Member, MemberRole
from tests.support.fakes.job_cluster import JobCluster, JobNode
from tests.unit.cluster.sharding.world import EVEN, voters

SHARD, OTHER = GroupId(1), GroupId(2)
STEP_SECONDS = 2.0


class Groups:
    """Implements `Reporters`. Both shards begin on the same nodes; each takes one step of membership at a time."""

    def __init__(self, cluster: JobCluster, on: Sequence[int] = (1, 2, 3)) -> None:
        self.cluster = cluster
        self.members = {group: voters(on) for group in (SHARD, OTHER)}
        self.leaders = dict.fromkeys(self.members, NodeId(on[0]))
        self.catches_up, self.load = True, Load()
        self.fewest_voters = len(on)
        self._stepped = cluster.clock.monotonic()
        ranges = (ShardRange(start=b"", group=SHARD), ShardRange(start=b"m", group=OTHER))
        cluster.apply(NodeId(0), CONTROL_GROUP, SetShardMap(epoch=ShardEpoch(1), ranges=ranges), None)

    @property
    def topology(self) -> Topology:
        return self.cluster.machines[CONTROL_GROUP].topology()

    @property
    def pin(self) -> str:
        return self.topology.setting(pins.pin_setting_name(SHARD))

    def nodes(self) -> list[int]:
        """Returns the members of the first shard, once its leader has had its time."""
        self._advance()
        return sorted(member.node for member in self.members[SHARD].members)

    async def tell(self, node: NodeId, groups: Collection[GroupId], *, keys: bool) -> Sequence[Report]:
        self._advance()
        return [
            Report(
                group=group,
                node=node,
                load=self.load if group == SHARD else Load(),
                leads=Leadership(term=1, members=members, objects=30, bytes=0),
                keys=EVEN if keys else None,
            )
            for group, members in self.members.items()
            if node == self._reporter(group) and (not groups or group in groups)
        ]

    def _reporter(self, group: GroupId) -> NodeId:
        """Returns the leader, or another voter once that is dead."""
        living = [m.node for m in self.members[group].voters() if not self.cluster.nodes[m.node].life.over]
        if self.leaders[group] not in living:
            self.leaders[group] = living[0]
        return self.leaders[group]

    def _advance(self) -> None:
        while self.cluster.clock.monotonic() - self._stepped >= STEP_SECONDS:
            self._stepped += STEP_SECONDS
            for group in self.members:
                self._step(group)

    def _step(self, group: GroupId) -> None:
        present, leader = self.members[group], self._reporter(group)
        up = {node for node, one in self.cluster.nodes.items() if not one.life.over}
        caught_up = up if self.catches_up else ()
        seen = LeaderView(
            leader=leader, configuration=present, caught_up=caught_up, missing=(), reachable=up, admissible=up
        )
        step = next_step(compute_target_members(self.topology, group, present), seen)
        if step is not None and step.hand_over:
            self.leaders[group] = step.hand_over
        elif step is not None:
            new = Member(node=NodeId(0), replica=ReplicaId(0), role=MemberRole.LEARNER)
            changes = [
                ConfigurationChange(
                    kind=one.kind,
                    member=present.find_on_node(one.node) or replace(new, node=one.node, replica=ReplicaId(one.node)),
                )
                for one in step.changes
            ]
            self.members[group] = apply_member_changes(
                present, changes, leader=ReplicaId(leader), caught_up=lambda _: True
            )
            self.fewest_voters = min(self.fewest_voters, len(self.members[group].voters()))


class LateGroups:
    """Implements `Reporters` for kinds that are made before their cluster is."""

    groups: Groups

    def prepare(self, cluster: JobCluster, on: Sequence[int] = (1, 2, 3)) -> None:
        self.groups = Groups(cluster, on)

    async def tell(self, node: NodeId, groups: Collection[GroupId], *, keys: bool) -> Sequence[Report]:
        return await self.groups.tell(node, groups, keys=keys)

    def kinds(self, node: JobNode) -> tuple[MoveKind]:
        return (MoveKind(meta=node, survey=ShardSurvey(node, self), clock=node.clock),)
