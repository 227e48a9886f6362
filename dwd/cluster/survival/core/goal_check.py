"""Checks that a bucket's new survival goal is achievable, using only this node's copy of the topology.

A survival goal names the kind of failure domain, such as a zone, whose loss the bucket must survive.

The check assumes that every node is up, and that every Raft group has its desired voters. So neither a failed node nor
a membership change in progress affects whether a goal is accepted.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace

from dwd.base.errors import SafetyRefused
from dwd.base.ids import CONTROL_GROUP, GroupId
from dwd.blocks.placement.core.layout import Layout
from dwd.blocks.placement.topology import DeviceView
from dwd.cluster.survival.core.forecast import build_desired_group
from dwd.cluster.survival.core.goals import BucketGoal, GoalChecker
from dwd.cluster.survival.core.snapshot import BlockCounts, SurvivalSnapshot
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import Liveness
from dwd.meta.core.membership import find_pinned_members

_UNPINNED = GroupId(-1)
"""A placeholder group id. It stands for every Raft group whose members an operator has not pinned to nodes."""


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
