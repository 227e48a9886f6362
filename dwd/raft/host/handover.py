"""Tracks the callers that wait for a leadership transfer or a joint configuration to end.

The caller of a transfer learns the new leader, or that the transfer timed out and this node still leads. The Raft core
runs the transfer, and aborts it if necessary.

A transfer needs a target that has responded recently. After a process pause, the leader has none until the next
heartbeat. The request is therefore retried for PATIENCE_TICKS before it is refused.

Source: Ongaro's thesis, 3.10.
"""

import asyncio
from dataclasses import dataclass

from dwd.base.errors import DeadlineExceeded, DwError, NotFound, OutcomeUnknown, SafetyRefused
from dwd.base.ids import GroupId, NodeId, ReplicaId
from dwd.base.units import counted
from dwd.raft.core.node import Node
from dwd.raft.core.status import NodeStatus
from dwd.raft.core.types import NO_REPLICA, Configuration, Role

PATIENCE_TICKS = 10
NOT_YET = frozenset({"raft.not_caught_up", "raft.no_heir"})
"""The error codes after which the start of a transfer is retried. The next heartbeat reply may remove the cause."""


@dataclass(slots=True, kw_only=True)
class _PendingTransfer:
    """A transfer that has not begun yet."""

    to: NodeId | None
    deadline: float
    future: asyncio.Future[NodeId]
    with_vote: bool = False
    ticks_left: int = PATIENCE_TICKS


class Handover:
    """Tracks the callers that wait for one replica's leadership transfer."""

    def __init__(self, group: GroupId) -> None:
        self._group = group
        self._waiting: list[tuple[float, asyncio.Future[NodeId]]] = []
        self._pending: list[_PendingTransfer] = []
        self._target = NO_REPLICA

    def begin(
        self, core: Node, to: NodeId | None, deadline: float, future: asyncio.Future[NodeId], *, with_vote: bool = False
    ) -> None:
        """Starts a transfer. With `with_vote`, it hands the only vote to a learner.

        If no target is ready yet, it retries for PATIENCE_TICKS and then fails `future` with SafetyRefused. Raises
        whatever `Node.transfer_leadership` or `Node.hand_over_vote` raises.
        """
        try:
            self._start_transfer(core, to, with_vote=with_vote)
        except SafetyRefused as refusal:
            if refusal.code not in NOT_YET:
                raise
            self._pending.append(_PendingTransfer(to=to, deadline=deadline, future=future, with_vote=with_vote))
        else:
            self._waiting.append((deadline, future))

    def _start_transfer(self, core: Node, to: NodeId | None, *, with_vote: bool) -> None:
        status = core.status()
        if to is None or status.role is not Role.LEADER:
            core.transfer_leadership(None)
        elif with_vote:
            core.hand_over_vote(_require_replica_on(status, to))
        else:
            core.transfer_leadership(_require_replica_on(status, to))
        self._target = core.transfer_target

    def report_new_leader(self, node: NodeId) -> None:
        """Resolves all waiting callers with the new leader's node."""
        for future in self._pop_all_waiters():
            if not future.done():
                future.set_result(node)

    def _pop_all_waiters(self) -> list[asyncio.Future[NodeId]]:
        waiting, self._waiting = self._waiting, []
        pending, self._pending = self._pending, []
        return [*(future for _, future in waiting), *(request.future for request in pending)]

    def _retry_pending(self, now: float, core: Node) -> None:
        pending, self._pending = self._pending, []
        for request in pending:
            request.ticks_left -= 1
            if request.future.done():
                continue
            try:
                self._start_transfer(core, request.to, with_vote=request.with_vote)
            except DwError as error:
                if error.code in NOT_YET and request.ticks_left > 0 and now < request.deadline:
                    self._pending.append(request)
                else:
                    request.future.set_exception(error)
            else:
                self._waiting.append((request.deadline, request.future))

    def tick(self, now: float, core: Node) -> None:
        """Retries pending transfers, and fails those that timed out or that the core aborted."""
        self._retry_pending(now, core)
        if not self._waiting:
            return
        status = core.status()
        aborted = status.role is Role.LEADER and status.transferring == NO_REPLICA
        for deadline, future in self._waiting:
            if (aborted or deadline <= now) and not future.done():
                future.set_exception(_make_timeout_error(self._group, status, self._target))
        self._waiting = [waiting for waiting in self._waiting if not waiting[1].done()]
        if not self._waiting and status.role is Role.LEADER:
            core.transfer_leadership(status.replica)

    def close(self, error: DwError) -> None:
        for future in self._pop_all_waiters():
            if not future.done():
                future.set_exception(error)


def _require_replica_on(status: NodeStatus, node: NodeId) -> ReplicaId:
    member = status.configuration.find_on_node(node)
    if member is None:
        raise NotFound("raft.no_member", "this node has no replica of the group")
    return member.replica


def _make_timeout_error(group: GroupId, status: NodeStatus, target: ReplicaId) -> DeadlineExceeded:
    peer = next((other_peer for other_peer in status.peers if other_peer.replica == target), None)
    if peer is None:
        why = "this node is no longer the leader, and no new leader is known"
    elif peer.reluctant:
        why = "the target declined: its log disk is slow or full, its network or clock is faulty, or it is failed over"
    elif not peer.answers:
        why = "the target stopped responding"
    elif peer.match < status.last:
        why = f"the target has not stored the last {counted(status.last - peer.match, 'command')} yet"
    else:
        why = "the target has the full log but did not start an election; its node may be overloaded"
    message, hint = f"leadership transfer timed out: {why}", "run `dwctl why node/NAME`, or try another node"
    return DeadlineExceeded("raft.transfer_late", message, hint=hint, group=group)


class JointWaits:
    """Waits for one replica to leave a joint configuration. Only then is a change of several voters complete.

    The current leader ends the joint phase itself (thesis 4.3). Each replica notices when it applies the entry.
    """

    def __init__(self) -> None:
        self._waiting: list[tuple[float, asyncio.Future[Configuration]]] = []

    def add(self, deadline: float, future: asyncio.Future[Configuration]) -> None:
        self._waiting.append((deadline, future))

    def applied(self, configuration: Configuration) -> None:
        """Reports that `configuration` was applied. Unless it is joint, all waiting callers receive it."""
        if configuration.is_joint or not self._waiting:
            return
        waiting, self._waiting = self._waiting, []
        for _, future in waiting:
            if not future.done():
                future.set_result(configuration)

    def fail_overdue(self, now: float) -> None:
        for deadline, future in self._waiting:
            if deadline <= now and not future.done():
                future.set_exception(
                    OutcomeUnknown(
                        "raft.outcome_unknown",
                        "the configuration change is still in progress and will complete automatically",
                        hint="check the group's status",
                    )
                )
        self._waiting = [waiting for waiting in self._waiting if not waiting[1].done()]

    def close(self) -> None:
        """Fails all waiters with OutcomeUnknown, since the change may complete without this replica."""
        self.fail_overdue(float("inf"))
