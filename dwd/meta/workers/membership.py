"""Reconciles the Raft membership of each group that this node leads, one safe step at a time.

Only this worker adds and removes members. Operators only set which nodes should have a group's replicas
(`dwd.meta.core.pins`).
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Protocol

import structlog

from dwd.base import backoff
from dwd.base.clock import Clock, Rng
from dwd.base.errors import Busy, Conflict, DeadlineExceeded, DwError, NotLeader, SafetyRefused
from dwd.base.ids import AUDIT_GROUP, CONTROL_GROUP, ID_BITS, GroupId, NodeId, ReplicaId, hex_id
from dwd.meta.core.audit.commands import FOUNDED_KIND
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import Liveness, NodeRow
from dwd.meta.core.membership import LeaderView, Step, StepChange, compute_target_members, next_step
from dwd.meta.view import ControlView
from dwd.raft.core.types import ChangeKind, Configuration, ConfigurationChange, JointChange, Member, MemberRole
from dwd.raft.status import GroupStatus
from dwd.raft.transport import Absence
from dwd.runtime.worker import UNTIL_CHANGE, Progress

STEP_SECONDS = 10.0
REACHABLE_SECONDS = 3.0
REFUSED_SECONDS_MIN = 0.5
REFUSED_SECONDS_MAX = 10.0
"""The longest backoff for a node that failed to create or drop a replica."""
STARTING_SECONDS = 10.0
"""How long a failing node is retried at the shortest interval before its backoff starts to double.

A newly admitted node may still be starting.
"""
GROUPS_AT_ONCE = 8
LEAVING_MAX = 256
"""The most queued requests to delete removed replicas.

Above this limit, the oldest request is discarded. That replica stays on its node until the node is needed again.
"""

AskReplica = Callable[[NodeId, GroupId, ReplicaId], Awaitable[None]]


class AskForReplica(Protocol):
    """Asks a node to create a replica.

    `witness` selects a replica that votes but stores no data. It must be known at creation, because a witness gets no
    database.
    """

    async def __call__(self, node: NodeId, group: GroupId, replica: ReplicaId, *, witness: bool) -> None: ...


_log = structlog.get_logger("dwd.meta")


class Membership(Protocol):
    """The methods of `dwd.raft.host.host.Host` that the worker uses."""

    def groups(self) -> tuple[GroupId, ...]: ...

    def status(self, group: GroupId) -> GroupStatus: ...

    def leads(self, group: GroupId) -> bool: ...

    def hibernates(self, group: GroupId) -> bool:
        """Returns whether the group is idle and hibernating on this node."""
        ...

    def missing(self, group: GroupId) -> Mapping[NodeId, Absence]:
        """Returns the member nodes whose replica of the group is missing."""
        ...

    async def change(
        self, group: GroupId, change: ConfigurationChange | JointChange, *, deadline: float
    ) -> Configuration:
        """Changes the group's membership, and returns once any joint phase is over."""
        ...

    async def transfer(self, group: GroupId, to: NodeId | None, *, deadline: float) -> NodeId:
        """Transfers leadership to `to`, or to the best voter if None, and returns the new leader's node."""
        ...


class MembershipWorker:
    """Changes the members of groups. A failure in one group does not block the others.

    `create_replica` asks a node to create an empty replica, and `drop_replica` to delete a removed one
    (`dwd.raft.rpc`).
    """

    name = "meta.membership"
    idle_seconds = 0.5

    def __init__(
        self,
        *,
        node: NodeId,
        host: Membership,
        view: ControlView,
        create_replica: AskForReplica,
        drop_replica: AskReplica,
        clock: Clock,
        rng: Rng,
    ) -> None:
        self._node = node
        self._host = host
        self._view = view
        self._create_replica = create_replica
        self._drop_replica = drop_replica
        self._clock = clock
        self._rng = rng
        self._refusals = Refusals(clock)
        self._idle_groups: dict[GroupId, Topology] = {}
        """For each group, the topology at the last check that found no membership change to make.

        A hibernating group can be skipped until the topology changes, because nothing else about it can change.
        """
        self._leaving: dict[tuple[NodeId, GroupId, ReplicaId], None] = {}
        self._is_waiting = False
        """Whether a group waits for something that must be polled, such as a member catching up."""

    @property
    def quiet_seconds(self) -> float:
        """How long the worker may sleep in an idle cluster. It is 0 while a membership change is in progress."""
        return 0.0 if self._is_waiting or self._leaving else UNTIL_CHANGE

    async def work(self) -> Progress:
        """Makes at most one membership change in each group.

        Several groups are handled concurrently, because changes mostly wait for commits and other nodes.
        """
        self._is_waiting = False
        led = [group for group in self._host.groups() if self._needs_check(group)]
        groups, changed_groups, errors = iter(led), list[GroupId](), list[DwError]()

        async def reconcile() -> None:
            for group in groups:
                try:
                    if await self._reconcile(group):
                        changed_groups.append(group)
                except DwError as error:
                    errors.append(error)

        async with asyncio.TaskGroup() as tasks:
            for _ in range(min(len(led), GROUPS_AT_ONCE)):
                tasks.create_task(reconcile())
        await self._drop_removed_replicas()
        if errors:
            raise errors[0]
        return Progress.BUSY if changed_groups else Progress.IDLE

    def _needs_check(self, group: GroupId) -> bool:
        if group == AUDIT_GROUP and not self._view.has_records(FOUNDED_KIND):
            return False  # its bootstrap may still have to be repeated
        is_idle = self._host.hibernates(group) and self._idle_groups.get(group) is self._view.topology()
        return not is_idle and self._host.leads(group) and not self._is_replaced_or_being_created(group)

    def _is_replaced_or_being_created(self, group: GroupId) -> bool:
        """Returns whether a split or merge has replaced this shard, or is still creating it.

        The replicas of such a shard may appear lost although they are not.
        """
        shard_map = self._view.topology().shard_map
        return shard_map.has_replaced(group) or any(resharding.has_child(group) for resharding in shard_map.reshardings)

    async def _reconcile(self, group: GroupId) -> bool:
        status = self._host.status(group)
        if status.failed is not None or status.leader == 0 or status.leader != status.replica:
            return False
        topology = self._view.topology()
        step = self._plan_step(status) if topology.nodes else None  # a new cluster has yet to record its first node
        is_refused = any(self._refusals.is_backing_off(node.node) for node in topology.nodes)
        peers = (peer for peer in status.members if peer.member.node != self._node)
        is_lagging = any(not peer.caught_up or peer.last_contact_seconds > REACHABLE_SECONDS for peer in peers)
        self._is_waiting |= step is not None or is_refused or is_lagging
        if step is not None:
            return await self._perform_step(status, step)
        if not is_refused:
            self._idle_groups[group] = topology
        return False

    async def _drop_removed_replicas(self) -> None:
        """Asks nodes to drop their removed replicas. Failures are retried later, unless the node has left."""
        for node, group, replica in tuple(self._leaving):
            row = self._view.topology().node(node)
            if row is None:
                del self._leaving[node, group, replica]
                continue
            if row.liveness is not Liveness.UP or self._refusals.is_backing_off(node):
                continue
            try:
                await self._drop_replica(node, group, replica)
            except DwError as error:
                self._refusals.start_backoff(node)
                _log.info("removed replica not dropped yet", group=group, member_node=hex_id(node), error=str(error))
            else:
                self._refusals.clear_backoff(node)
                del self._leaving[node, group, replica]

    def _plan_step(self, status: GroupStatus) -> Step | None:
        topology = self._view.topology()
        members = {member.node for member in status.configuration.members}
        leader_view = LeaderView(
            leader=self._node,
            configuration=status.configuration,
            caught_up={m.member.node for m in status.members if m.caught_up},
            missing=set(self._host.missing(status.group)),
            reachable={
                m.member.node
                for m in status.members
                if m.member.node == self._node or m.last_contact_seconds <= REACHABLE_SECONDS
            },
            admissible={n.node for n in topology.nodes if self._can_host_replica(n, status.group, members)},
        )
        return next_step(compute_target_members(topology, status.group, status.configuration), leader_view)

    def _can_host_replica(self, node: NodeRow, group: GroupId, members: Collection[NodeId]) -> bool:
        """Returns whether the node can be given a replica now.

        Normally the node must be marked as up. But a node shows that it is up only through its messages in the control
        Raft group, and a node outside that group sends none. Such a node is therefore offered a control group replica
        even while marked down. This happens to a node that was wiped after the cluster recovered without it.
        """
        if node.node == self._node or self._refusals.is_backing_off(node.node):
            return False
        is_outside_control = group == CONTROL_GROUP and node.node not in members
        return is_outside_control or node.liveness is Liveness.UP

    async def _perform_step(self, status: GroupStatus, step: Step) -> bool:
        """Performs a membership step. Returns False if it must be retried later."""
        group, deadline = status.group, self._clock.monotonic() + STEP_SECONDS
        try:
            if step.hand_over is not None:
                await self._host.transfer(group, step.hand_over, deadline=deadline)
                _log.info("leadership transferred because this node will stop voting", group=group)
                return True
            changes: list[ConfigurationChange] = []
            for change in step.changes:
                member = await self._prepare_member(status, change)
                if member is None:
                    return True  # that node is now in backoff, so another node can be tried at once
                changes.append(ConfigurationChange(kind=change.kind, member=member))
            request = changes[0] if len(changes) == 1 else JointChange(changes=tuple(changes))
            await self._host.change(group, request, deadline=deadline)
        except Busy, Conflict, DeadlineExceeded, NotLeader, SafetyRefused:
            return False
        for applied in changes:
            if applied.kind is ChangeKind.REMOVE:
                self._queue_replica_drop(applied.member, group)
            member_node = hex_id(applied.member.node)
            _log.info("membership changed", group=group, step=applied.kind.name.lower(), member_node=member_node)
        return True

    def _queue_replica_drop(self, member: Member, group: GroupId) -> None:
        """Queues a request for the member's node to drop its removed replica."""
        self._leaving[member.node, group, member.replica] = None
        if len(self._leaving) > LEAVING_MAX:
            del self._leaving[next(iter(self._leaving))]

    async def _prepare_member(self, status: GroupStatus, change: StepChange) -> Member | None:
        """Returns the member that a change refers to, or None if its node cannot create a replica now.

        A new replica is created before it is added, so that it can respond immediately.
        """
        if change.kind in {ChangeKind.PROMOTE, ChangeKind.DEMOTE, ChangeKind.REMOVE}:
            present = status.configuration.find(change.replica)
            if present is None:
                raise Conflict("meta.member_gone", "the member has left the group")
            return present
        replica = ReplicaId(self._rng.bits(ID_BITS) | 1)
        lost = status.configuration.find_on_node(change.node)
        witness = change.kind is ChangeKind.ADD_WITNESS or (lost is not None and lost.role is MemberRole.WITNESS)
        try:
            await self._create_replica(change.node, status.group, replica, witness=witness)
        except DwError as error:
            self._refusals.start_backoff(change.node)
            _log.info("replica not created yet", group=status.group, member_node=hex_id(change.node), error=str(error))
            return None
        self._refusals.clear_backoff(change.node)
        role = MemberRole.WITNESS if witness else MemberRole.LEARNER
        return Member(node=change.node, replica=replica, role=role)


class Refusals:
    """Tracks the backoff of nodes that refused or did not respond. It has at most one entry per node."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._until: dict[NodeId, tuple[float, float, float]] = {}
        """For each node: when its backoff ends, the backoff's length in seconds, and the time of the first failure."""

    def is_backing_off(self, node: NodeId) -> bool:
        """Returns whether the node's backoff is still running."""
        return node in self._until and self._clock.monotonic() < self._until[node][0]

    def start_backoff(self, node: NodeId) -> None:
        """Starts a backoff. Concurrent failures from several groups count once."""
        if self.is_backing_off(node):
            return
        now = self._clock.monotonic()
        _, delay, first_failed_at = self._until.get(node, (now, REFUSED_SECONDS_MIN, now))
        if now - first_failed_at >= STARTING_SECONDS:
            delay = backoff.double_pause(delay, REFUSED_SECONDS_MIN, REFUSED_SECONDS_MAX)
        self._until[node] = (now + delay, delay, first_failed_at)

    def clear_backoff(self, node: NodeId) -> None:
        self._until.pop(node, None)
