"""Has the replicas of every group led here compare their states, and those that are wrong replaced.

A checkpoint is a command: it fixes the index at which every replica records its state hash. The leader proposes one
when enough has changed, or when somebody is suspected, asks every member for what it recorded, and carries out what
`dwd.meta.core.divergence` says. Whoever holds a suspect replica tells the leader until that has dealt with it.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError, NotFound
from dwd.base.former_paths import offer_moved_names
from dwd.base.ids import GroupId, LogIndex, NodeId, hex_id
from dwd.base.limits import CALL_SECONDS
from dwd.meta.client import MetaClient
from dwd.meta.core.divergence import DivergedReplica, MemberReport, StateComparison, StateReport, compare_states
from dwd.meta.state_check import StateChecker, StateCheckPeers
from dwd.raft.core.types import Member, MemberRole, Role
from dwd.raft.host.host import Host
from dwd.raft.status import GroupStatus
from dwd.runtime.concurrency import fan_out
from dwd.runtime.observability.metrics import Audience, counter
from dwd.runtime.worker import Progress

CHECKPOINT_ENTRIES = 10_000
CHECKPOINT_SECONDS = 600.0
"""A group in which anything happened is compared so often at least."""
ASK_SECONDS = 2.0
TRANSFER_SECONDS = 3.0
DISPUTE_SECONDS = 60.0
"""Between two looks at what nobody can tell."""
PATIENCE_SECONDS = 120.0
"""How long members are asked that have not come to the checkpoint, or do not answer."""

CHECKPOINTS = counter(
    "dwd.meta.checkpoints", "Checkpoints proposed", "{checkpoint}", labels=("group",), needed_by=Audience.DEVELOPERS
)
DISPUTES = counter(
    "dwd.meta.disputes",
    "Checkpoints at which replica states differed and no majority agreed",
    "{dispute}",
    labels=("group",),
    needed_by=Audience.ON_CALL,
)

_log = structlog.get_logger("dwd.meta")


@dataclass(slots=True)
class _Watch:
    """One group in one term of this leader."""

    term: int
    at: float
    """When the last checkpoint was proposed, or the term was first seen."""
    index: int
    """Of the last checkpoint."""
    open: bool = False
    """It is not judged yet."""
    due: bool = False
    """Proposing the next one has failed, and is to be repeated."""


class CheckpointWorker:
    """`rescan` has the local replicas scanned soon."""

    name = "meta.checkpoint"
    idle_seconds = 1.0

    def __init__(
        self,
        *,
        node: NodeId,
        host: Host,
        client: MetaClient,
        audit: StateChecker,
        audits: StateCheckPeers,
        clock: Clock,
        rescan: Callable[[], None],
    ) -> None:
        self._node = node
        self._host = host
        self._client = client
        self._checker = audit
        self._peers = audits
        self._clock = clock
        self._rescan = rescan
        self._watched: dict[GroupId, _Watch] = {}

    @property
    def quiet_seconds(self) -> float:
        host, due_at = self._host, math.inf
        if self._checker.to_rescan or any(map(self._checker.rot_of, host.groups())):
            return 0.0
        for group, watch in self._watched.items():
            if host.serves(group) and (watch.open or not host.leads(group)):
                return 0.0
            if host.applied(group) > watch.index:
                due_at = min(due_at, watch.at + CHECKPOINT_SECONDS)
        return due_at - self._clock.monotonic()

    async def work(self) -> Progress:
        """One group's trouble keeps no other waiting."""
        trouble = list[DwError]()
        for group in filter(self._needs_a_look, self._host.groups()):
            try:
                status = self._host.status(group)
                self._mind_quarantine(status)
                await self._report_rot(status)
                if status.failed is None and status.role is Role.LEADER:
                    await self._attend(status)
                else:
                    await self._stop_watching(status)
            except NotFound:
                continue
            except DwError as error:
                trouble.append(error)
        if trouble:
            raise trouble[0]
        return Progress.IDLE

    def _needs_a_look(self, group: GroupId) -> bool:
        """A healthy follower has nothing to do, and a group's status is costly to build."""
        if self._host.leads(group) or group in self._watched or group in self._checker.to_rescan:
            return True
        return not self._host.serves(group) or self._checker.rot_of(group) is not None

    def _mind_quarantine(self, status: GroupStatus) -> None:
        """A state that has just been replaced is read at once, whole."""
        if status.quarantined is not None:
            self._checker.to_rescan.add(status.group)
        elif status.group in self._checker.to_rescan:
            self._checker.to_rescan.discard(status.group)
            self._rescan()

    async def _report_rot(self, status: GroupStatus) -> None:
        rot = self._checker.rot_of(status.group)
        if rot is None or status.quarantined is not None or not status.leader_node:
            return
        if status.leader_node == self._node:
            self._checker.suspect(status.group, status.replica, rot)
            return
        await self._peers.suspect(status.leader_node, status.group, status.replica, rot, seconds=ASK_SECONDS)

    async def _stop_watching(self, status: GroupStatus) -> None:
        """Only a leader ends an alarm. So a former leader asks its successor to compare, and drops its own."""
        if status.alarm is not None and status.failed is None:
            if status.leader_node in {0, self._node}:
                return
            leader, alarm = status.leader_node, status.alarm
            await self._peers.suspect(leader, status.group, status.replica, alarm, seconds=ASK_SECONDS)
            self._host.set_alarm(status.group, None)
        self._watched.pop(status.group, None)

    async def _attend(self, status: GroupStatus) -> None:
        group, now = status.group, self._clock.monotonic()
        watch = self._watched.get(group)
        if watch is None or watch.term != status.term:
            newest = status.state_hash.index if status.state_hash is not None else 0
            watch = self._watched[group] = _Watch(term=status.term, at=now, index=newest)
        if not watch.open and (watch.due or self._due(watch, status, now)):
            watch.due = True
            receipt = await self._client.checkpoint(group, deadline=now + CALL_SECONDS)
            CHECKPOINTS.add(1, group=group)
            watch.index, watch.at, watch.open, watch.due = receipt.index, now, True, False
        if watch.open:
            reports = await self._ask_all(status, LogIndex(watch.index))
            verdict = compare_states(reports, watch.index)
            watch.open = not verdict.complete and now < watch.at + PATIENCE_SECONDS
            if not (verdict.disputed and watch.open and any(one.votes and one.is_behind for one in reports)):
                await self._carry_out(status, verdict)

    def _due(self, watch: _Watch, status: GroupStatus, now: float) -> bool:
        if self._checker.take_suspicion(status.group) and (status.alarm is None or now >= watch.at + DISPUTE_SECONDS):
            return True
        news = status.applied - watch.index
        return news >= CHECKPOINT_ENTRIES or (news > 0 and now >= watch.at + CHECKPOINT_SECONDS)

    async def _ask_all(self, status: GroupStatus, index: LogIndex) -> list[MemberReport]:
        members = [m for m in status.configuration.members if m.role is not MemberRole.WITNESS]
        voters = {m.replica for m in status.configuration.voters()}
        said = await fan_out(members, lambda member: self._ask(status.group, member, index))
        return [
            MemberReport(node=m.node, replica=m.replica, votes=m.replica in voters, said=said.get(m)) for m in members
        ]

    async def _ask(self, group: GroupId, member: Member, index: LogIndex) -> StateReport:
        if member.node == self._node:
            return await self._checker.report_state(group, member.replica, index)
        return await self._peers.report_state(member.node, group, member.replica, index, seconds=ASK_SECONDS)

    async def _carry_out(self, status: GroupStatus, verdict: StateComparison) -> None:
        """A wrong leader deals with nobody but itself: who replaces it finds the others."""
        group = status.group
        if verdict.disputed:
            if status.alarm != verdict.disputed:
                DISPUTES.add(1, group=group)
                _log.critical(
                    "replicas have diverged and no majority agrees on the correct state",
                    group=group,
                    why=verdict.disputed,
                )
            self._host.set_alarm(group, verdict.disputed)
            return
        if verdict.right:
            self._host.set_alarm(group, None)
        own = [wrong for wrong in verdict.wrong if wrong.node == self._node]
        for wrong in own or verdict.wrong:
            _log.error("replica has diverged", group=group, wrong=hex_id(wrong.replica), reason=wrong.reason)
            if wrong.node == self._node:
                await self._step_down(status, verdict, wrong)
            else:
                await self._peers.quarantine(wrong.node, group, wrong.replica, wrong.reason, seconds=ASK_SECONDS)

    async def _step_down(self, status: GroupStatus, verdict: StateComparison, wrong: DivergedReplica) -> None:
        """To one whose state is right, if it can be done quickly; quarantine ends the leadership anyway."""
        for node in verdict.right:
            deadline = self._clock.monotonic() + TRANSFER_SECONDS
            try:
                await self._host.transfer(status.group, node, deadline=deadline)
                break
            except DwError as error:
                _log.info("leadership transfer failed", group=status.group, to=hex_id(node), error=str(error))
        await self._checker.quarantine(status.group, wrong.replica, wrong.reason)


offer_moved_names(__name__)
