"""Restarts nodes, as into another release, stage by stage (`dwd.features.upgrade.core.values.Stage`).

One node, called the runner, holds the upgrade job's lease and runs the job. Another node takes over if it fails.

Invariant: before a stage begins, the runner records it in the control Raft group, under that lease. A new runner can
therefore find every node that may be out of service. It finishes those nodes before it starts another.

Hazard: a runner that has lost its lease must not switch a node to another release. The lease is therefore confirmed
just before a switch request is sent, and the request expires soon afterwards. The receiver may ignore that expiry: the
supervisor process of release 1.1 does, and an operator's hook program may. Then only the runner checks the expiry.

Before a node restarts, two restart notices about it are stored in the control group. Every release honors them:

* The failover notice makes the node report that it is not ready, and give up its Raft leaderships. The node closes each
  connection after the next response, but refuses no client.
* The maintenance notice keeps the node's data from being rebuilt elsewhere, and mutes its alerts.

Invariants:

* The notices expire automatically, so an abandoned upgrade leaves none behind.
* A notice that an operator published is neither replaced nor withdrawn.
"""

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from dwd.base.errors import Conflict, DwError
from dwd.base.ids import GroupId, NodeId, job_name
from dwd.base.installation import Installation
from dwd.base.releases import Release
from dwd.base.units import format_duration, join_first_few
from dwd.features.upgrade.context import UpgradeContext
from dwd.features.upgrade.core.snapshot import (
    ClusterSnapshot,
    NodeSnapshot,
    explain_not_caught_up,
    explain_pending_repair,
)
from dwd.features.upgrade.core.values import Method, NodeUpgrade, Stage, Upgrade
from dwd.meta.core.absences import AbsenceKind, Notice, absence_command, list_absences
from dwd.meta.core.control.queries import GetTopology
from dwd.meta.core.fencing import FENCED
from dwd.meta.jobs.kinds import LeaseLost, RunningJob
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience

NOTICE_SECONDS = 900
BY = "the upgrade"
_KINDS = (AbsenceKind.MAINTENANCE, AbsenceKind.FAILOVER)
PATIENCE_SECONDS = 420.0
"""A stage fails after this long without progress.

The time is enough for a daemon to finish its requests and stop, plus the supervisor's timeout for starting the new one.
"""
CRASHES_MAX = 3
HOOK_TRIES_MAX = 10
"""The most times that the operator's hook program is started for one node.

A faulty hook may kill the daemon that runs the job without switching anything. The next runner then calls the hook
again, and counts PATIENCE_SECONDS from zero. Without this limit, that loop would never end.
"""
NODES_A_SECOND = 50
"""The most nodes to query per second. Each poll queries every node, so a large cluster is polled less often."""
POLL_SECONDS, POLL_SECONDS_MAX = 0.5, 10.0

Holdup = Callable[[ClusterSnapshot, Sequence[NodeSnapshot], Collection[str]], Awaitable[str]]

_STAGE_SECONDS = metrics.histogram(
    "dwd.upgrade.stage.duration",
    "Time that a node spent in one stage of an upgrade or rollback",
    "s",
    (1.0, 2.0, 5.0, 10.0, 30.0, 60.0, 300.0, 1_800.0),
    labels=("stage",),
    needed_by=Audience.PLANNERS,
)
_NODES = metrics.counter(
    "dwd.upgrade.nodes",
    "Node upgrades and rollbacks finished by jobs running on this node, by outcome: done, failed",
    "{node}",
    labels=("outcome",),
    needed_by=Audience.ON_CALL,
)


def poll_seconds(snapshot: ClusterSnapshot, waited_seconds: float) -> float:
    """Returns the time until the next poll.

    The interval grows to a tenth of `waited_seconds`, so backing off lengthens a wait by at most a tenth.
    """
    return max(POLL_SECONDS, len(snapshot.nodes) / NODES_A_SECOND, min(waited_seconds / 10, POLL_SECONDS_MAX))


@dataclass(slots=True, kw_only=True)
class Waiting:
    """The in-memory wait state of a node in its current stage. It is lost when another runner takes over the job."""

    since: float
    counted: bool = False
    ordered: bool = False
    marks: dict[GroupId, int] = field(default_factory=dict)
    least_left: int | None = None


class StagedRestart(ABC):
    """Takes nodes through the stages of a restart. Each runner of the job creates its own instance.

    A subclass says how a node is restarted, and where its progress is stored. If `heals` is set, a node counts as done
    only once the redundancy of the data is restored.
    """

    def __init__(
        self, context: UpgradeContext, job: RunningJob, *, by: str, reason: str, leave_seconds: int, heals: bool
    ) -> None:
        self._context, self._job, self._clock = context, job, context.clock
        self._by, self._reason, self._leave_seconds, self._heals = by, reason, leave_seconds, heals
        self._wave: set[str] = set()
        self._waiting: dict[tuple[str, Stage], Waiting] = {}

    @abstractmethod
    async def _request_switch(
        self, passage: NodeUpgrade, snapshot: ClusterSnapshot, installation: Installation | None, waiting: Waiting
    ) -> tuple[str, bool]:
        """Requests the node's restart, once that is safe. Returns why it is not back, and whether that is permanent."""

    @abstractmethod
    async def _read_installation(self, node: NodeSnapshot) -> Installation | None:
        """Returns what the node's supervisor reports, or None."""

    @abstractmethod
    async def _save_progress(self, passage: NodeUpgrade) -> NodeUpgrade: ...

    async def complete_node_upgrades(self, passages: Sequence[NodeUpgrade]) -> None:
        """Moves each node through its stages until it is done, has failed or was removed from the cluster."""
        self._waiting, self._wave = {}, {progress.node for progress in passages}
        while passages:
            snapshot = await self._context.cluster.snapshot()
            passages = [
                progress for progress in passages if progress.is_in_progress and progress.node in snapshot.nodes
            ]
            if any(progress.stage is Stage.LEAVING for progress in passages):
                passages = await self._hand_off_leaders_and_clients(passages, snapshot)
                continue
            moved = [await self._advance(progress, snapshot) for progress in passages]
            passages = [passage for passage, _ in moved]
            if blockers := [blocker for _, blocker in moved if blocker]:
                await self._job.report(blocker="; ".join(blockers))
                in_stage_ms = self._clock.unix_ms() - max(progress.stage_unix_ms for progress in passages)
                await self._job.wait(poll_seconds(snapshot, in_stage_ms / 1000))

    async def fail(self, passage: NodeUpgrade, reason: str) -> NodeUpgrade:
        return await self._enter_stage(passage, Stage.FAILED, reason)

    async def _hand_off_leaders_and_clients(
        self, passages: Sequence[NodeUpgrade], snapshot: ClusterSnapshot
    ) -> list[NodeUpgrade]:
        names = [passage.node for passage in passages if passage.stage is Stage.LEAVING]
        going = [snapshot.nodes[name].row.node for name in names]
        await publish_restart_notices(self._context, self._job, going, by=self._by, reason=self._reason)
        if len(snapshot.nodes) > 1:
            leave_deadline = self._clock.monotonic() + self._leave_seconds
            await self._job.report(blocker=f"leaders and clients to move off {join_first_few(names)}")
            await self._context.cluster.hand_over(self._job, going)
            await self._job.wait(max(0.0, leave_deadline - self._clock.monotonic()))
        return [
            await self._enter_stage(passage, Stage.SWITCHING) if passage.node in names else passage
            for passage in passages
        ]

    async def _advance(self, passage: NodeUpgrade, snapshot: ClusterSnapshot) -> tuple[NodeUpgrade, str]:
        """Moves a node to its next stage if possible. Returns its progress, and what it is waiting for, if anything."""
        node, now = snapshot.nodes[passage.node], self._clock.monotonic()
        waiting = self._waiting.setdefault((node.name, passage.stage), Waiting(since=now))
        installation = await self._read_installation(node)
        if fault := _find_fault(passage, installation):
            return await self.fail(passage, fault), ""
        if passage.stage is Stage.SWITCHING:
            blocker, is_permanent = await self._request_switch(passage, snapshot, installation, waiting)
            if is_permanent:
                return await self.fail(passage, blocker), ""
        else:
            blocker = self._find_blocker(passage, snapshot, waiting)
        if not blocker:
            return await self._enter_next_stage(passage, snapshot), ""
        if now - waiting.since > PATIENCE_SECONDS:
            return await self.fail(passage, f"timed out after {format_duration(PATIENCE_SECONDS)}: {blocker}"), ""
        return passage, blocker

    async def _confirm_lease(self) -> None:
        """Raises LeaseLost unless the control group confirms this runner's lease.

        A stalled runner may not know yet that its job was canceled or taken over.
        """
        row = await self._context.live_job(self._job.id)
        if row is None or row.epoch != self._job.fence.epoch:
            raise LeaseLost(FENCED, f"job {job_name(self._job.id)} no longer runs on this node")

    def _find_blocker(self, passage: NodeUpgrade, snapshot: ClusterSnapshot, waiting: Waiting) -> str:
        if passage.stage is Stage.HEALING:
            self._reset_timeout_on_progress(waiting, snapshot.short)
            return explain_pending_repair(snapshot, passage.short_before) if self._heals else ""
        node = snapshot.nodes[passage.node]
        waiting.marks = snapshot.commit_indexes() | waiting.marks
        self._reset_timeout_on_progress(waiting, _count_unapplied_entries(node, waiting.marks))
        return explain_not_caught_up(snapshot, node, waiting.marks)

    async def _enter_next_stage(self, passage: NodeUpgrade, snapshot: ClusterSnapshot) -> NodeUpgrade:
        node = snapshot.nodes[passage.node]
        if passage.stage is Stage.SWITCHING:
            # Under load a follower is always behind the current commit indexes, so the next poll compares with these.
            self._waiting[node.name, Stage.CATCHING_UP] = Waiting(
                since=self._clock.monotonic(), marks=snapshot.commit_indexes()
            )
            return await self._enter_stage(passage, Stage.CATCHING_UP)
        if passage.stage is Stage.CATCHING_UP:
            await withdraw_restart_notices(self._context, self._job, node=node.row.node, by=self._by)
            return await self._enter_stage(passage, Stage.HEALING)
        return await self._enter_stage(passage, Stage.DONE)

    def _reset_timeout_on_progress(self, waiting: Waiting, left: int | None) -> None:
        if left is not None and (waiting.least_left is None or left < waiting.least_left):
            waiting.least_left, waiting.since = left, self._clock.monotonic()

    async def _enter_stage(self, passage: NodeUpgrade, stage: Stage, reason: str = "") -> NodeUpgrade:
        entered = await self._save_progress(passage.with_stage(stage, self._clock.unix_ms(), reason))
        if passage.is_in_progress:
            _STAGE_SECONDS.record(entered.took_ms[passage.stage] / 1000, stage=passage.stage.name.lower())
        if not entered.is_in_progress:
            _NODES.add(outcome=stage.value)
        return entered


class NodeUpgrader(StagedRestart):
    """Upgrades nodes, or rolls them back if `back` is set.

    `holdup` returns the reason why the nodes that restart together must not be stopped now, or an empty string. It is
    called just before each switch, because another node may have failed since these nodes were chosen.
    """

    def __init__(
        self, context: UpgradeContext, job: RunningJob, upgrade: Upgrade, *, back: bool, heals: bool, holdup: Holdup
    ) -> None:
        self.release = upgrade.source if back else upgrade.order.target
        reason, leave_seconds = f"switching to {self.release}", upgrade.order.leave_seconds
        super().__init__(context, job, by=BY, reason=reason, leave_seconds=leave_seconds, heals=heals)
        self._upgrade, self._back, self._holdup = upgrade, back, holdup
        self._switcher = context.switcher(upgrade.order.method)

    async def read_node_upgrades(self) -> dict[str, NodeUpgrade]:
        """Returns each node's progress in the upgrade, or in the rollback if `back` is set, keyed by node name."""
        return {
            progress.node: progress
            for progress in await self._context.store.list_node_upgrades(self._upgrade.number)
            if progress.back == self._back
        }

    async def begin(self, wave: Sequence[NodeSnapshot], *, short: int) -> None:
        """Starts switching a set of nodes. `short` is the number of blocks that already lack fragments.

        A node that is down, or already runs the release, skips the handover of its leaderships and clients.
        """
        now_ms = self._clock.unix_ms()
        for node in wave:
            installation = await self._read_installation(node)
            is_again = installation is not None and str(installation.active) == self.release
            passage = NodeUpgrade(
                node=node.name,
                release=self.release,
                back=self._back,
                stage=Stage.LEAVING if node.is_responding and node.release != self.release else Stage.SWITCHING,
                began_unix_ms=now_ms,
                stage_unix_ms=now_ms,
                switched_unix_ms=installation.switched_unix_ms if installation else None,
                crashes_before=installation.crashes if installation and is_again else None,
                short_before=short,
            )
            await self._save_progress(passage)

    async def describe_later_crash(self, passage: NodeUpgrade, node: NodeSnapshot) -> str:
        """Describes how an upgraded node has crashed on its new release, or returns an empty string."""
        now_ms = self._clock.unix_ms()
        if node.child_failure and node.child_failure_age_seconds * 1000 <= now_ms - passage.began_unix_ms:
            return f"its {node.child_failure}"
        has_restarted = node.uptime_seconds * 1000 < now_ms - passage.stage_unix_ms
        return _find_fault(passage, await self._read_installation(node)) if has_restarted else ""

    async def _request_switch(
        self, passage: NodeUpgrade, snapshot: ClusterSnapshot, installation: Installation | None, waiting: Waiting
    ) -> tuple[str, bool]:
        """Requests the node's switch to the release, once that is safe.

        Returns why the node does not run the release yet, and whether that reason is permanent.
        """
        node = snapshot.nodes[passage.node]
        chosen = node.release if installation is None else str(installation.active)
        if chosen == self.release == node.release and (installation is None or installation.running):
            return "", False
        if chosen != self.release and not waiting.ordered:
            if self._upgrade.order.method is Method.HOOK and not waiting.counted:
                return await self._record_hook_attempt(passage, waiting)
            wave = [member for name, member in snapshot.nodes.items() if name in self._wave]
            gone = [member.name for member in wave if member.release in {"", self.release}]
            if not node.is_down and (holdup := await self._holdup(snapshot, wave, gone)):
                return holdup, False
            try:
                await self._switcher.switch(node.row, Release.parse(self.release), self._confirm_lease)
            except LeaseLost:
                raise
            except DwError as error:
                return f"cannot switch {node.name}: {error.message}", not error.retryable
            waiting.ordered = True
        return f"{node.name} is not running {self.release} yet", False

    async def _record_hook_attempt(self, passage: NodeUpgrade, waiting: Waiting) -> tuple[str, bool]:
        """Records one hook attempt, and returns the same pair as `_request_switch`.

        The hook is not started until the next poll. Another node may fail during this write, so the safety check needs
        a new snapshot of the cluster.
        """
        if passage.tries >= HOOK_TRIES_MAX:
            return (
                f"the job was interrupted {passage.tries} times before the switch; check whether the hook stops "
                "its caller"
            ), True
        await self._save_progress(replace(passage, tries=passage.tries + 1))
        waiting.counted = True
        return f"the hook has not switched {passage.node} yet", False

    async def _read_installation(self, node: NodeSnapshot) -> Installation | None:
        """Returns the node's installed and active releases, or None if its supervisor is unreachable.

        The caller can then use the release that the daemon reports.
        """
        with suppress(DwError):
            return await self._switcher.look(node.row)
        return None

    async def _save_progress(self, passage: NodeUpgrade) -> NodeUpgrade:
        passage = replace(passage, job=self._job.id)
        await self._context.store.note(self._job, self._upgrade.number, passage)
        return passage


def _find_fault(passage: NodeUpgrade, installation: Installation | None) -> str:
    """Returns why the node's switch has failed, or an empty string.

    It uses the crashes and release changes that the node's supervisor has seen since the switch.
    """
    if installation is None or passage.switched_unix_ms is None:
        return ""
    if passage.switched_unix_ms == installation.switched_unix_ms:
        further = 0 if passage.crashes_before is None else installation.crashes - passage.crashes_before
        return f"it has crashed {further} more times" if further >= CRASHES_MAX else ""
    if str(installation.active) != passage.release:
        return installation.went_back or f"it was switched to {installation.active} outside this upgrade"
    return f"it has crashed {installation.crashes} times" if installation.crashes >= CRASHES_MAX else ""


def _count_unapplied_entries(node: NodeSnapshot, marks: Mapping[GroupId, int]) -> int | None:
    return (
        sum(max(0, marks.get(group, 0) - index) for group, index in node.applied.items())
        if node.is_responding
        else None
    )


async def publish_restart_notices(
    context: UpgradeContext, job: RunningJob, nodes: Collection[NodeId], *, by: str, reason: str
) -> None:
    """Publishes the restart notices for the nodes.

    A single-node cluster gets no failover notice, because there is no node to fail over to.
    """
    topology, now_ms = await context.meta.read(GetTopology(), deadline=context.deadline()), context.clock.unix_ms()
    notice = Notice(seconds=NOTICE_SECONDS, job=job.id, by=by, reason=reason, asked_ms=now_ms)
    for kind in _KINDS if len(topology.nodes) > 1 else (AbsenceKind.MAINTENANCE,):
        others = {
            node
            for node, absence in list_absences(topology, kind).items()
            if absence.notice.by != by and absence.is_active(now_ms)
        }
        for node in nodes:
            if node not in others:
                await job.control(absence_command(kind, node, notice))


async def withdraw_restart_notices(
    context: UpgradeContext, job: RunningJob, *, node: NodeId | None = None, own: bool = False, by: str = BY
) -> None:
    """Withdraws the restart notices of one node, or of all nodes. With `own`, withdraws only this job's notices."""
    topology = await context.meta.read(GetTopology(), deadline=context.deadline())
    for kind in reversed(_KINDS):
        for absence in list_absences(topology, kind).values():
            if absence.notice.by == by and node in {None, absence.node} and (absence.notice.job == job.id or not own):
                try:
                    await job.control(absence.removal_command())
                except Conflict as error:
                    if error.code != "meta.setting_changed":  # it has run out, or somebody has replaced it
                        raise
