"""Predicts what a cluster will survive once a planned change is complete, and all its nodes are up.

A survival goal names the kind of failure domain, such as a zone, whose loss the bucket must survive.

The check that a bucket's new goal is achievable assumes that every node is up, and that every Raft group has its
desired voters. So neither a failed node nor a membership change in progress affects whether a goal is accepted.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from dwd.base.errors import SafetyRefused
from dwd.base.ids import CONTROL_GROUP, GroupId, NodeId, ReplicaId
from dwd.blocks.placement.core.layout import Layout
from dwd.blocks.placement.topology import DeviceHealth, DeviceView
from dwd.cluster.decommission.core.facts import Facts, GroupFacts, Space
from dwd.cluster.survival.core.goals import BucketGoal, GoalChecker
from dwd.cluster.survival.core.loss import Loss
from dwd.cluster.survival.core.snapshot import BlockCounts, SurvivalSnapshot
from dwd.cluster.survival.core.verdict import Outcome, rank_outcome
from dwd.cluster.survival.core.what_if import WhatIf
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import Liveness
from dwd.meta.core.membership import compute_target_members, find_pinned_members
from dwd.raft.core.types import Configuration, Member

_UNLIMITED = Space(free=1, total=1)
"""The space of a device in a forecast. Plans report shortages of space separately."""
_UNPINNED = GroupId(-1)
"""A placeholder group id. It stands for every Raft group whose members an operator has not pinned to nodes."""


def describe_node_loss_after(facts: Facts, leaving: NodeId, layout: Layout) -> str:
    """Returns a sentence about the worst loss of one node, once `leaving` is gone and the blocks follow `layout`."""
    model = WhatIf(_build_snapshot(facts, leaving, layout))
    verdicts = ((node, model.judge(Loss(nodes=frozenset({node})))) for node in sorted(model.running))
    worst = max(verdicts, key=lambda pair: (rank_outcome(pair[1].outcome), not pair[1].reads_continue), default=None)
    if worst is None or worst[1].outcome is Outcome.SERVES:
        return "afterwards, with all nodes up and enough space, the cluster keeps serving if any one node is lost"
    return f"afterwards, if {facts.name_of(worst[0])} is lost: {worst[1].reason}"


def _build_snapshot(facts: Facts, leaving: NodeId, layout: Layout) -> SurvivalSnapshot:
    nodes = tuple(replace(row, liveness=Liveness.UP) for row in facts.topology.nodes if row.node != leaving)
    topology, placed = replace(facts.topology, nodes=nodes), {device.device for device in layout.devices}
    return SurvivalSnapshot(
        topology=topology,
        devices=tuple(replace(view, health=DeviceHealth.UP) for view in facts.devices if view.device in placed),
        layout=layout,
        in_use=(layout,),
        groups=tuple(build_desired_group(topology, group.group, group.configuration.members) for group in facts.groups),
        spaces=dict.fromkeys(placed, _UNLIMITED),
        stock=BlockCounts(blocks={load.converted or load.profile: 1 for load in facts.loads}),
        now_ms=0,
        policies={policy: [bucket] for policy, bucket in facts.policies.items()},
    )


def build_desired_group(topology: Topology, group: GroupId, present: Iterable[Member] = ()) -> GroupFacts:
    """Returns a group with the members that it should have, all working and caught up."""
    roles = compute_target_members(topology, group, Configuration(members=tuple(present))).roles()
    members = (Member(node=node, replica=ReplicaId(place), role=roles[node]) for place, node in enumerate(roles, 1))
    configuration = Configuration(members=tuple(members))
    leader = next((member.node for member in configuration.voters()), NodeId(0))
    return GroupFacts(group=group, leader=leader, configuration=configuration, working=frozenset(roles))


def require_achievable(
    aims: Sequence[BucketGoal], topology: Topology, devices: Iterable[DeviceView], layout: Layout | None
) -> None:
    """Raises SafetyRefused unless every bucket could keep its goal for new objects."""
    all_up = replace(topology, nodes=tuple(replace(row, liveness=Liveness.UP) for row in topology.nodes))
    usual = build_desired_group(all_up, _UNPINNED)
    groups = (
        replace(usual, group=group)
        if find_pinned_members(all_up, group) is None
        else build_desired_group(all_up, group)
        for group in {CONTROL_GROUP, *(group for aim in aims for group in aim.shards)}
    )
    checker = GoalChecker(
        SurvivalSnapshot(
            topology=all_up,
            devices=tuple(devices),
            layout=layout,
            in_use=(),
            groups=tuple(groups),
            spaces={},
            stock=BlockCounts(),
            now_ms=0,
        )
    )
    for aim in aims:
        if obstacle := checker.find_obstacle(aim):
            whose = f"bucket {aim.bucket}" if aim.bucket else "new buckets"
            message = f"{whose} could not survive the loss of a {aim.policy.goal}: {obstacle.reason}"
            raise SafetyRefused("survival.cannot_be_kept", message, hint=obstacle.remedy)
