"""Checks whether a bucket meets its survival goal, which is to survive the loss of one failure domain, such as a zone.

A goal is in one of three states:

    not kept   the bucket would not survive the loss of some failure domain, even with everything up
    at risk    it would survive that loss once everything is up and repaired, but not now
    kept       it would survive the loss of any one failure domain now

Both data and metadata must survive. An object can be used only while two Raft groups have a quorum: its metadata shard,
and the control group, which stores the cluster-wide state.
"""

from collections.abc import Hashable, Mapping
from dataclasses import field, replace
from enum import StrEnum
from functools import cached_property

from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, DeviceId, GroupId
from dwd.base.policy import AUTO, Goal, Policy
from dwd.base.units import counted
from dwd.blocks.placement.core.profiles import Profile
from dwd.blocks.placement.policies import choose_for_layout
from dwd.cluster.decommission.core.facts import group_name
from dwd.cluster.survival.core.fragment_check import FragmentCheck
from dwd.cluster.survival.core.loss import Doubt, Loss
from dwd.cluster.survival.core.loss_analysis import LossAnalysis
from dwd.cluster.survival.core.snapshot import BlockCounts, SurvivalSnapshot
from dwd.cluster.survival.core.verdict import Outcome
from dwd.cluster.survival.core.what_if import WhatIf


class GoalState(StrEnum):
    KEPT = "kept"
    AT_RISK = "at risk"
    NOT_KEPT = "not kept"


@frozen
class BucketGoal:
    """A bucket whose policy has a survival goal. `shards` are the shards that store its objects' metadata."""

    bucket: str
    policy: Policy
    shards: tuple[GroupId, ...]
    stock: BlockCounts = field(default_factory=BlockCounts)


@frozen
class GoalStatus:
    state: GoalState
    reason: str
    remedy: str = ""


class GoalChecker:
    """Checks any number of buckets against one snapshot."""

    def __init__(self, picture: SurvivalSnapshot) -> None:
        self._snapshot = picture
        self._now, self._mended = LossAnalysis(picture), LossAnalysis(picture, mended=True)
        self._fatal: dict[tuple[LossAnalysis, Goal], Mapping[GroupId, Hashable]] = {}
        self._written: dict[Policy, Profile] = {}

    def check_goal(self, aim: BucketGoal) -> GoalStatus:
        kept = GoalStatus(state=GoalState.KEPT, reason=f"any one {aim.policy.goal} can be lost")
        return self.find_obstacle(aim) or self._check_stored_blocks(aim) or self._find_current_risk(aim) or kept

    def find_obstacle(self, aim: BucketGoal) -> GoalStatus | None:
        """Returns a status that explains why this cluster cannot meet the goal for new objects, or None if it can."""
        layout, goal = self._snapshot.layout, aim.policy.goal
        if layout is None:
            return _build_unmet_status("the cluster has no devices yet", "add a device")
        more = f"add {goal}s" if goal in {Goal.DEVICE, Goal.NODE} else f"add nodes in more {goal}s"
        if reason := self._describe_quorum_risk(self._mended, aim):
            return _build_unmet_status(reason, f"{more}: a quorum needs three")
        if aim.policy not in self._written:
            choice = choose_for_layout(aim.policy, layout, self._snapshot.topology)
            self._written[aim.policy] = choice.meanwhile or choice.profile
        written = self._written[aim.policy]
        domain = self._mended.find_fatal_domain(goal, written, (layout,))
        if domain is None:
            return None
        alternative = (
            ""
            if aim.policy.profile in {"", AUTO} or not aim.bucket
            else f", or run `dwctl bucket set-profile {aim.bucket} auto`"
        )
        return _build_unmet_status(
            f"profile {written.scheme} does not survive the loss of {self._now.format_domain(goal, domain)}",
            more + alternative,
        )

    def _check_stored_blocks(self, aim: BucketGoal) -> GoalStatus | None:
        goal, layouts = aim.policy.goal, (self._snapshot.layout,) if self._snapshot.layout else ()
        for scheme, blocks in aim.stock.blocks.items():
            if (domain := self._mended.find_fatal_domain(goal, scheme, layouts)) is not None:
                return _build_unmet_status(
                    f"{counted(blocks, 'block')} of {scheme.scheme} would not survive the loss of "
                    f"{self._now.format_domain(goal, domain)}",
                    f"rewrite them: `dwctl bucket set-profile {aim.bucket} {aim.policy.profile or AUTO}`",
                )
        return None

    def _find_current_risk(self, aim: BucketGoal) -> GoalStatus | None:
        goal, now = aim.policy.goal, self._now.compute_current_margin()
        down = "bring the failed nodes or devices back online; see `dwctl topology tree`"
        if not {CONTROL_GROUP, *aim.shards}.isdisjoint(now.stopped):
            return _build_risk_status("its metadata has no quorum", down)
        if reason := self._describe_quorum_risk(self._now, aim):
            return _build_risk_status(reason, down)
        for scheme in aim.stock.blocks:
            if (domain := self._now.find_fatal_domain(goal, scheme, self._snapshot.list_layouts(scheme))) is not None:
                lost = self._now.format_domain(goal, domain)
                reason = f"blocks with profile {scheme.scheme} would be unreadable without {lost}"
                moving = len(self._now.devices) == len(self._mended.devices)
                return _build_risk_status(
                    reason, "wait until blocks have moved: `dwctl heal status`" if moving else down
                )
        if goal is Goal.DEVICE and (reason := self._describe_shared_disk_risk(aim)):
            return _build_risk_status(reason, "give each device a disk of its own; see `dwctl doctor`")
        doubts = aim.stock.list_caveats()
        return _build_risk_status("; ".join(doubts), "see `dwctl heal status`") if doubts else None

    def _describe_shared_disk_risk(self, aim: BucketGoal) -> str:
        """Returns why the bucket's blocks would not survive the loss of a disk that has several devices, or ""."""
        if not self._shared_disks and not self._doubts:
            return ""
        fragments = FragmentCheck(replace(self._snapshot, stock=aim.stock), self._model.readable)
        for devices in self._shared_disks:
            if any(finding.outcome is Outcome.LOST for finding in fragments.check(devices)):
                disk = self._model.hardware.format_disks(devices, ())
                return f"{len(devices)} devices share {disk}, without which blocks would be unreadable"
        for doubt in self._doubts:
            if any(finding.outcome is Outcome.LOST for finding in fragments.check(doubt.worst.devices)):
                return f"the disk under {doubt.file_systems} cannot be identified, so devices may share it"
        return ""

    @cached_property
    def _model(self) -> WhatIf:
        return WhatIf(self._snapshot)

    @cached_property
    def _shared_disks(self) -> list[frozenset[DeviceId]]:
        """The sets of several devices that are lost together."""
        together = (self._model.hardware.select_disks([device]).devices for device in sorted(self._model.readable))
        return [devices for devices in dict.fromkeys(together) if len(devices) > 1]

    @cached_property
    def _doubts(self) -> list[Doubt]:
        """The losses of one device that can take other devices with them, because a disk is not identified."""
        losses = (Loss(devices=frozenset({device})) for device in sorted(self._model.readable))
        doubts = dict.fromkeys(map(self._model.hardware.find_doubt, losses))
        return [doubt for doubt in doubts if doubt is not None and len(doubt.worst.devices) > 1]

    def _describe_quorum_risk(self, analysis: LossAnalysis, aim: BucketGoal) -> str:
        goal = aim.policy.goal
        if (analysis, goal) not in self._fatal:
            self._fatal[analysis, goal] = analysis.find_quorum_risks(goal)
        fatal = self._fatal[analysis, goal]
        for group in (CONTROL_GROUP, *aim.shards):
            if group in fatal:
                return f"{group_name(group)} would have no quorum without {analysis.format_domain(goal, fatal[group])}"
        return ""


def _build_unmet_status(reason: str, remedy: str) -> GoalStatus:
    return GoalStatus(state=GoalState.NOT_KEPT, reason=reason, remedy=remedy)


def _build_risk_status(reason: str, remedy: str) -> GoalStatus:
    return GoalStatus(state=GoalState.AT_RISK, reason=reason, remedy=remedy)
