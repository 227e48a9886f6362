"""Runs one node's part of a recovery from quorum loss.

The node reports its replicas, stores the recovery instructions (`RecoveryOrder`), and then executes them.

Every surviving node stores the instructions before any node executes them. A node can therefore finish without further
commands. It does so after an interruption, or when a peer's message shows that the peer has already recovered. Each
step is idempotent.
"""

import asyncio
from collections.abc import Collection
from typing import Protocol

import structlog

from dwd.base.errors import Conflict
from dwd.base.ids import GroupId, LogIndex, NodeId, ReplicaId, Term, stamp_ms
from dwd.raft.core.types import Configuration, Member, MemberRole, Role
from dwd.raft.quorum_loss.epochs import Epochs, epoch_name
from dwd.raft.quorum_loss.plan import (
    BROKEN,
    GroupMember,
    GroupPlan,
    Installation,
    LastEntry,
    NodeReport,
    RecoveryOrder,
    ReplicaReport,
)
from dwd.raft.quorum_loss.sole_voter import make_sole_voter
from dwd.raft.status import GroupStatus

HEARD_SECONDS = 3.0
"""A node heard from within this time counts as alive."""
_log = structlog.get_logger("dwd.raft")


class RecoveryHost(Protocol):
    """The methods of `dwd.raft.host.host.Host` that a recovery needs."""

    def groups(self) -> tuple[GroupId, ...]: ...

    def heard_within(self, seconds: float) -> tuple[NodeId, ...]:
        """Returns the other nodes heard from within the last `seconds`."""
        ...

    def status(self, group: GroupId) -> GroupStatus: ...

    def give_up(self, group: GroupId) -> None:
        """Allows the local replica to be replaced, because the group continues without it."""
        ...

    async def force_sole_voter(self, group: GroupId, *, last: LogIndex, voter: Member, term: Term) -> None: ...


class SetAside(Protocol):
    """The replicas that this node stopped using when it rejoined after a recovery (`dwd.node.set_aside`)."""

    def list_replicas(self) -> list[tuple[ReplicaReport, LastEntry]]: ...

    async def take_back(self, group: GroupId, *, last: LogIndex, voter: Member, term: Term) -> None:
        """Starts the group's replica as its only voter."""
        ...


class Execution:
    """Executes recovery orders on one node."""

    def __init__(self, node: NodeId, host: RecoveryHost, epochs: Epochs, set_aside: SetAside | None = None) -> None:
        self._set_aside = set_aside
        self._node = node
        self._host = host
        self._epochs = epochs
        self._lock = asyncio.Lock()

    @property
    def epoch(self) -> int:
        return self._epochs.current

    def orders(self) -> tuple[RecoveryOrder, ...]:
        """Returns the last executed recovery instructions and the pending ones, omitting whichever do not exist."""
        return tuple(
            order for order in (self._epochs.last_executed_order, self._epochs.pending_order) if order is not None
        )

    def report(self) -> NodeReport:
        statuses = [self._host.status(group) for group in self._host.groups()]
        last_entries = [LastEntry(group=s.group, replica=s.replica, unix_ms=stamp_ms(s.last_stamp)) for s in statuses]
        # Taking a replica back deletes the one in use, so that one must be empty. A failed one may not be.
        occupied = {status.group for status in statuses if status.last or status.failed is not None}
        available = self._set_aside.list_replicas() if self._set_aside is not None else []
        set_aside = [(replica, last_entry) for replica, last_entry in available if replica.group not in occupied]
        return NodeReport(
            node=self._node,
            epoch=self._epochs.current,
            replicas=tuple(map(_build_report, statuses)),
            heard=self._host.heard_within(HEARD_SECONDS),
            set_aside=tuple(replica for replica, _ in set_aside),
            last_entries=(*last_entries, *(last_entry for _, last_entry in set_aside)),
        )

    async def prepare(self, order: RecoveryOrder) -> None:
        """Stores the recovery instructions. Raises Conflict if the local replicas changed since the plan was made."""
        async with self._lock:
            if self._epochs.current != order.epoch:
                self._check_replicas_unchanged(order)
            await self._epochs.store_order(order)

    async def obey(self) -> None:
        """Executes the stored recovery instructions, if any. Raises DwError, after which the call can be retried."""
        async with self._lock:
            order = self._epochs.pending_order
            if order is None:
                return
            installations = {item.group: item for item in order.get_installations(self._node)}
            set_aside = {(replica.group, replica.replica) for replica in self.report().set_aside}
            for plan in order.plan.groups:
                installation = installations.get(plan.group)
                if installation is not None:
                    await self._install(plan, installation, set_aside)
                elif plan.chosen:
                    self._host.give_up(plan.group)
            await self._epochs.commit(order)
            _log.warning(
                "cluster recovered from quorum loss",
                epoch=epoch_name(order.epoch),
                plan=order.plan.hash,
                ordered_by=order.ordered_by,
                hint="run `dwctl cluster verify`",
            )

    async def _install(
        self, plan: GroupPlan, installation: Installation, set_aside: Collection[tuple[GroupId, ReplicaId]]
    ) -> None:
        """Restarts the group with this node as its only voter."""
        restart = self._host.force_sole_voter
        is_set_aside = any((plan.group, s.replica) in set_aside for s in plan.survivors if s.node == self._node)
        if is_set_aside and self._set_aside is not None:
            restart = self._set_aside.take_back
        voter = make_sole_voter(self._node, installation.replica)
        await restart(plan.group, last=plan.kept, voter=voter, term=installation.term)
        _log.warning(
            "group restarted with this node as its only voter",
            group=plan.group,
            kept=plan.kept,
            hint="see `dwctl raft status`",
        )

    def _check_replicas_unchanged(self, order: RecoveryOrder) -> None:
        report = self.report()
        planned_ids = {(plan.group, s.replica) for plan in order.plan.groups for s in plan.survivors}
        taken_back = [replica for replica in report.set_aside if (replica.group, replica.replica) in planned_ids]
        local = {replica.group: replica for replica in (*report.replicas, *taken_back)}
        new_ids = {item.group: item.replica for item in order.get_installations(self._node)}
        for plan in order.plan.groups:
            survivor = next((s for s in plan.survivors if s.node == self._node), None)
            current = local.get(plan.group)
            if current is not None and current.replica == new_ids.get(plan.group):
                continue
            planned = None if survivor is None else (survivor.replica, survivor.last_term, survivor.last_index)
            actual = None if current is None else (current.replica, current.last_term, current.last_index)
            half_done = survivor is not None and current is not None and _has_recovered_voter(current, order)
            if planned != actual and not half_done:
                raise Conflict(
                    "recover.stale",
                    f"group {plan.group} has changed on this node since the plan was created",
                    hint="run `dwctl cluster recover plan` to create a new plan",
                )


def _has_recovered_voter(report: ReplicaReport, order: RecoveryOrder) -> bool:
    """Returns whether the replica's configuration already contains a voter that this recovery creates.

    That happens in two cases. The recovery was interrupted on this node after it updated the state machine, but before
    it reset the log. Or another node recovered the group and replaced this replica.
    """
    new_ids = {installation.replica for installation in order.installations}
    return any(member.replica in new_ids for member in report.members)


def _build_report(status: GroupStatus) -> ReplicaReport:
    configuration = status.configuration
    return ReplicaReport(
        group=status.group,
        replica=status.replica,
        term=status.term,
        last_term=status.last_term,
        last_index=status.last,
        commit=status.commit,
        leads=status.role is Role.LEADER and not status.hibernating and status.failed is None,
        doubtful=status.tail_doubt,
        unfit=_explain_unfit(status),
        members=list_group_members(configuration),
        outgoing=configuration.outgoing,
    )


def list_group_members(configuration: Configuration) -> tuple[GroupMember, ...]:
    return tuple(
        GroupMember(
            node=member.node,
            replica=member.replica,
            votes=member.role is not MemberRole.LEARNER and member.replica not in configuration.leaving,
        )
        for member in configuration.members
    )


def _explain_unfit(status: GroupStatus) -> str:
    if status.failed is not None:
        return f"{BROKEN}: {status.failed.message}"
    if status.quarantined is not None:
        return f"quarantined: {status.quarantined}"
    return "witness, stores no data" if status.witness else ""
