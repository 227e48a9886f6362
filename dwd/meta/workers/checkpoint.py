"""Compares the replica states of each Raft group that this node leads, and quarantines diverged replicas.

A checkpoint is a command that makes every replica record a hash of its state at the same log index. The leader proposes
a checkpoint after enough changes, or when a replica is suspected of corruption. It then collects the hashes, and
`dwd.meta.core.divergence` decides which replicas are wrong.

A node that finds corruption in its own replica keeps reporting that to the leader, until the replica is quarantined.
"""

import math
from collections.abc import Callable
from dataclasses import dataclass

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError, NotFound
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
"""The longest interval between comparisons of a group's replicas, if the group has changed."""
ASK_SECONDS = 2.0
TRANSFER_SECONDS = 3.0
DISPUTE_SECONDS = 60.0
"""The minimum interval between comparisons while replicas differ and no majority agrees on a state."""
PATIENCE_SECONDS = 120.0
"""How long to keep polling members that have not reached the checkpoint or do not respond."""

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
    """The checkpoint state of one group during one term of this leader."""

    term: int
    at: float
    """When the last checkpoint was proposed, or the term was first seen."""
    index: int
    """The log index of the last checkpoint."""
    open: bool = False
    """Whether the replicas' hashes for the last checkpoint are still being collected and compared."""
    due: bool = False
    """Whether proposing the next checkpoint failed and must be retried."""


class CheckpointWorker:
    """Proposes checkpoints and acts on their results. `rescan` schedules a scan of the local replicas."""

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
        """How long the worker may sleep in an idle cluster: until the next checkpoint, or 0 if work is pending."""
        host, due_at = self._host, math.inf
        if self._checker.to_rescan or any(map(self._checker.get_corruption, host.groups())):
            return 0.0
        for group, watch in self._watched.items():
            if host.serves(group) and (watch.open or not host.leads(group)):
                return 0.0
            if host.applied(group) > watch.index:
                due_at = min(due_at, watch.at + CHECKPOINT_SECONDS)
        return due_at - self._clock.monotonic()

    async def work(self) -> Progress:
        """Checks every group. An error is raised only after the other groups have been checked."""
        errors = list[DwError]()
        for group in filter(self._needs_check, self._host.groups()):
            try:
                status = self._host.status(group)
                self._rescan_after_quarantine(status)
                await self._report_corruption(status)
                if status.failed is None and status.role is Role.LEADER:
                    await self._check_as_leader(status)
                else:
                    await self._stop_watching(status)
            except NotFound:
                continue
            except DwError as error:
                errors.append(error)
        if errors:
            raise errors[0]
        return Progress.IDLE

    def _needs_check(self, group: GroupId) -> bool:
        """Returns whether the group may need work.

        Healthy followers are skipped, because building their status is costly.
        """
        if self._host.leads(group) or group in self._watched or group in self._checker.to_rescan:
            return True
        return not self._host.serves(group) or self._checker.get_corruption(group) is not None

    def _rescan_after_quarantine(self, status: GroupStatus) -> None:
        """Triggers a full scan once a quarantined replica's state has been replaced."""
        if status.quarantined is not None:
            self._checker.to_rescan.add(status.group)
        elif status.group in self._checker.to_rescan:
            self._checker.to_rescan.discard(status.group)
            self._rescan()

    async def _report_corruption(self, status: GroupStatus) -> None:
        rot = self._checker.get_corruption(status.group)
        if rot is None or status.quarantined is not None or not status.leader_node:
            return
        if status.leader_node == self._node:
            self._checker.suspect(status.group, status.replica, rot)
            return
        await self._peers.suspect(status.leader_node, status.group, status.replica, rot, seconds=ASK_SECONDS)

    async def _stop_watching(self, status: GroupStatus) -> None:
        """Stops tracking a group that this node does not lead.

        Only a leader can resolve a divergence alarm. A former leader therefore asks the new leader to compare the
        replicas, and clears its own alarm.
        """
        if status.alarm is not None and status.failed is None:
            if status.leader_node in {0, self._node}:
                return
            leader, alarm = status.leader_node, status.alarm
            await self._peers.suspect(leader, status.group, status.replica, alarm, seconds=ASK_SECONDS)
            self._host.set_alarm(status.group, None)
        self._watched.pop(status.group, None)

    async def _check_as_leader(self, status: GroupStatus) -> None:
        group, now = status.group, self._clock.monotonic()
        watch = self._watched.get(group)
        if watch is None or watch.term != status.term:
            newest = status.state_hash.index if status.state_hash is not None else 0
            watch = self._watched[group] = _Watch(term=status.term, at=now, index=newest)
        if not watch.open and (watch.due or self._is_checkpoint_due(watch, status, now)):
            watch.due = True
            receipt = await self._client.checkpoint(group, deadline=now + CALL_SECONDS)
            CHECKPOINTS.add(1, group=group)
            watch.index, watch.at, watch.open, watch.due = receipt.index, now, True, False
        if watch.open:
            reports = await self._collect_reports(status, LogIndex(watch.index))
            verdict = compare_states(reports, watch.index)
            watch.open = not verdict.complete and now < watch.at + PATIENCE_SECONDS
            if not (verdict.disputed and watch.open and any(report.votes and report.is_behind for report in reports)):
                await self._apply_verdict(status, verdict)

    def _is_checkpoint_due(self, watch: _Watch, status: GroupStatus, now: float) -> bool:
        if self._checker.pop_suspicion(status.group) and (status.alarm is None or now >= watch.at + DISPUTE_SECONDS):
            return True
        new_entries = status.applied - watch.index
        return new_entries >= CHECKPOINT_ENTRIES or (new_entries > 0 and now >= watch.at + CHECKPOINT_SECONDS)

    async def _collect_reports(self, status: GroupStatus, index: LogIndex) -> list[MemberReport]:
        members = [m for m in status.configuration.members if m.role is not MemberRole.WITNESS]
        voters = {m.replica for m in status.configuration.voters()}
        reports = await fan_out(members, lambda member: self._fetch_report(status.group, member, index))
        return [
            MemberReport(node=m.node, replica=m.replica, votes=m.replica in voters, said=reports.get(m))
            for m in members
        ]

    async def _fetch_report(self, group: GroupId, member: Member, index: LogIndex) -> StateReport:
        """Fetches a member's state report for the checkpoint at `index`."""
        if member.node == self._node:
            return await self._checker.report_state(group, member.replica, index)
        return await self._peers.report_state(member.node, group, member.replica, index, seconds=ASK_SECONDS)

    async def _apply_verdict(self, status: GroupStatus, verdict: StateComparison) -> None:
        """Quarantines the diverged replicas, or sets an alarm if no majority agrees on the state.

        If the leader itself has diverged, it quarantines only its own replica. The next leader handles the other
        replicas.
        """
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
                await self._step_down_and_quarantine(status, verdict, wrong)
            else:
                await self._peers.quarantine(wrong.node, group, wrong.replica, wrong.reason, seconds=ASK_SECONDS)

    async def _step_down_and_quarantine(
        self, status: GroupStatus, verdict: StateComparison, wrong: DivergedReplica
    ) -> None:
        """Briefly tries to transfer leadership to a correct replica, then quarantines the local replica.

        Quarantine ends the leadership even if the transfer fails.
        """
        for node in verdict.right:
            deadline = self._clock.monotonic() + TRANSFER_SECONDS
            try:
                await self._host.transfer(status.group, node, deadline=deadline)
                break
            except DwError as error:
                _log.info("leadership transfer failed", group=status.group, to=hex_id(node), error=str(error))
        await self._checker.quarantine(status.group, wrong.replica, wrong.reason)
