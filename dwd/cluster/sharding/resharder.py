"""Carries out a shard split or merge on each Raft voter.

Each voter copies the old shards (parents). The parents are then *closed*: they permanently reject all requests, so
their rows no longer change. The voter then creates the new shards (children) from its copies.

The split or merge job only decides when the first parent closes. This worker does the rest, so client requests never
wait for the job.

Invariants:
* Only replicas that were voters of the first parent when it closed create a child. Each does so once, and keeps its
  replica id. The learners of a sole voter, its mirrors, do the same as the voters.
* If the first parent closed and was then recovered from quorum loss, only the node that it was recovered on creates the
  children that no survivor had. It becomes their only voter, as it did for the parent.
* A child enters the shard map only after its first commit, so a majority of its voters has its rows by then.
* A parent is dropped only when its children serve, and the other voters have had time to create them.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Protocol

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import (
    Busy,
    DeadlineExceeded,
    DwError,
    InvariantViolation,
    OutcomeUnknown,
    StorageFailed,
    Unavailable,
    WrongShard,
)
from dwd.base.ids import CONTROL_GROUP, GroupId, LogIndex, NodeId, ReplicaId, Term
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import EndResharding, NoteResharding, PublishResharding
from dwd.meta.core.control.shard_map import Resharding, ShardMap
from dwd.meta.core.shard.resharding.apply import MIRROR_VERSION
from dwd.meta.core.shard.resharding.commands import CallOff, CloseShard, GetShardStanding, ShardStanding
from dwd.meta.core.versions import OLDEST_SERVED
from dwd.meta.local import Consensus, LocalGroups
from dwd.meta.store.databases import Databases
from dwd.meta.store.mirrors import Mirrors
from dwd.raft.core.configuration_codec import decode_configuration
from dwd.raft.core.types import ZERO_INDEX, Member, MemberRole, SnapshotMeta
from dwd.raft.ports import StateMachine
from dwd.raft.quorum_loss.plan import RecoveryOrder
from dwd.raft.quorum_loss.sole_voter import make_sole_voter
from dwd.runtime.worker import Progress

CALL_SECONDS = 5.0
SWITCHING_SECONDS = 0.02
"""The polling interval while the parents may close at any moment. It adds to the pause that requests see."""
WAITING_SECONDS = 1.0
IDLE_SECONDS = 60.0
STRAGGLERS_SECONDS = 30.0
"""How long a split or merge waits for slow voters to create the children. Any slower voter gets a snapshot."""

_log = structlog.get_logger("dwd.sharding")


class FoundingHost(Consensus, Protocol):
    """The part of `dwd.raft.host.host.Host` that resharding uses."""

    async def examine[T](self, group: GroupId, work: Callable[[StateMachine], T]) -> T:
        """Calls `work` with the group's state machine, between two batches of entries, and returns the result."""
        ...

    async def found(self, group: GroupId, replica: ReplicaId, make: Callable[[], SnapshotMeta]) -> None:
        """Creates the local replica of a new group, unless it exists. `make` stores the initial state."""
        ...

    async def force_sole_voter(self, group: GroupId, *, last: LogIndex, voter: Member, term: Term) -> None: ...

    async def drop_replica(self, group: GroupId) -> None: ...


class Resharder:
    """The worker that carries out splits and merges on every node.

    It runs whenever the cluster-wide state in the control Raft group changes.
    """

    name = "shards.reshard"

    def __init__(
        self,
        *,
        node: NodeId,
        host: FoundingHost,
        databases: Databases,
        meta: MetaClient,
        clock: Clock,
        stragglers_seconds: float = STRAGGLERS_SECONDS,
        before_end: Callable[[], Awaitable[None]] | None = None,
        get_last_recovery: Callable[[], RecoveryOrder | None] = lambda: None,
    ) -> None:
        """Creates the worker.

        `before_end` is called just before a split or merge ends, while its record and its parents still exist.
        `get_last_recovery` returns the last recovery from quorum loss that this node has executed.
        """
        self._get_last_recovery = get_last_recovery
        self._before_end = before_end
        self._stragglers_seconds = stragglers_seconds
        self._node, self._host, self._databases, self._meta, self._clock = node, host, databases, meta, clock
        self._local = LocalGroups(host, databases)
        self._mirrored: set[GroupId] = set()
        self._founded: set[GroupId] = set()
        self._published_at: dict[int, float] = {}
        self._stored: set[GroupId] | None = None
        """The groups that may have files on this node.

        A crash while a replica is being dropped leaves files that the Raft host does not know about.
        """

    @property
    def idle_seconds(self) -> float:
        if self._is_switching_to_children():
            return SWITCHING_SECONDS
        return WAITING_SECONDS if self._list_running() else IDLE_SECONDS

    async def work(self) -> Progress:
        """Advances each split or merge by one step, and then raises the first error, if any.

        While requests may be waiting for the new shards, the error is logged instead. Raising it would make the worker
        back off for up to a minute.
        """
        copying, errors = False, list[DwError]()
        for change in self._list_running():
            if self._takes_part(change) and not self._is_done(change):
                with _collect_errors(errors):
                    copying |= await self._advance_voter(change)
            if self._meta.leads(CONTROL_GROUP):
                with _collect_errors(errors):
                    await self._end_if_complete_or_abandoned(change)
        if topology := self._meta.view.topology_or_none():
            with _collect_errors(errors):
                await self._drop_leftovers(topology.shard_map)
        if errors and not self._is_switching_to_children():
            raise errors[0]
        if errors:
            _log.warning(
                "split or merge is blocked", code=errors[0].code, error=errors[0].message, hint="see `dwctl shard list`"
            )
            return Progress.THROTTLED
        return Progress.BUSY if copying else Progress.IDLE

    def _list_running(self) -> tuple[Resharding, ...]:
        topology = self._meta.view.topology_or_none()
        return () if topology is None else topology.shard_map.reshardings

    def _is_switching_to_children(self) -> bool:
        return any(
            self._takes_part(change) and _are_all_voters_ready(change) and not self._is_done(change)
            for change in self._list_running()
        )

    def _takes_part(self, change: Resharding) -> bool:
        """Returns whether this node should create the children, because it is a voter or a sole voter's mirror."""
        if self._node in change.voters or self._node in change.ready or self._find_recovered_voter(change):
            return True
        if len(change.voters) > 1 or not all(map(self._host.serves, change.parents)):
            return False
        return self._host.status(change.parents[0]).version >= MIRROR_VERSION

    def _is_done(self, change: Resharding) -> bool:
        return change.published and self._node in change.born

    async def _advance_voter(self, change: Resharding) -> bool:
        """Takes this voter's next step. Returns whether database pages of the parents are left to copy."""
        children = [child.group for child in change.children]
        missing = [child for child in children if child not in self._founded and child not in self._host.groups()]
        if (recovery := self._get_last_recovery()) and recovery.find_installation(change.parents[0]):
            missing = [child for child in missing if not recovery.has_kept(child)]
        if missing and self._node not in change.born:
            if not all(map(self._host.serves, change.parents)):
                return False
            first = await self._read_state(change, change.parents[0])
            if not first.closed_for and change.published and self._find_recovered_voter(change):
                await self._close(change, change.parents[0])  # the recovery lost the entry that closed it
                return False
            if not first.closed_for:
                return await self._copy_parents(change, children)
            if (
                first.closed_for != change.id
            ):  # this copy of the control state is old, and `change` was aborted long ago
                return False
            if not await self._create_children(change, missing, first):
                return False
        await self._recover_children(change, children)
        if not change.published:
            await self._publish(change, children)
        if self._node not in change.born:
            note = NoteResharding(resharding=change.id, node=self._node, born=True)
            await self._meta.control(note, deadline=self._make_deadline())
        return False

    async def _read_state(self, change: Resharding, parent: GroupId) -> ShardStanding:
        """Reads the state of a parent shard.

        Once all voters are ready, the parent may close at any moment, and this read becomes linearizable. Such a read
        makes a follower apply committed entries without the usual delay, so this node sees the closing sooner.
        """
        standing = await self._databases.readers(parent).answer(GetShardStanding(), index_min=ZERO_INDEX)
        if standing.closed_for or not _are_all_voters_ready(change):
            return standing
        return await self._local.answer(parent, GetShardStanding(), deadline=self._make_deadline())

    async def _copy_parents(self, change: Resharding, children: list[GroupId]) -> bool:
        """Copies more of the parents, and reports when this voter is ready. Returns whether pages are left."""
        self._mirrored.update(change.parents)
        for parent in change.parents:
            if not await self._run_on_parent_copies(parent, lambda mirrors: mirrors.copy_next_pages(children)):
                return True
        if self._node not in change.ready and all(self._has_role_in(change, parent) for parent in change.parents):
            await self._meta.control(
                NoteResharding(resharding=change.id, node=self._node), deadline=self._make_deadline()
            )
        return False

    def _has_role_in(self, change: Resharding, parent: GroupId) -> bool:
        """Returns whether the local replica of `parent` is a voter, or on a mirror, whether it is a member.

        A new replica becomes a voter only once it has all the rows. This node reports that it is ready only after that.
        Otherwise the first parent of a merge could close, and stall requests, while the second is still being copied
        here.
        """
        status = self._host.status(parent)
        members = status.configuration.voters() if self._node in change.voters else status.configuration.members
        return any(member.replica == status.replica for member in members)

    async def _create_children(self, one: Resharding, unborn: list[GroupId], first: ShardStanding) -> bool:
        """Creates the local replicas of the children. Returns whether they now run here."""
        for parent_group in one.parents[1:]:
            await self._close(one, parent_group)
            if not (await self._read_state(one, parent_group)).closed_for:
                return False
        replica = self._choose_child_replica(one, first)
        if replica is None:
            return False
        self._meta.freshness.require()  # an old copy of control could found a replica again that was removed since
        for child in unborn:
            copies = [
                await self._run_on_parent_copies(parent, partial(Mirrors.finish, child=child)) for parent in one.parents
            ]
            await self._host.found(child, replica, partial(self._databases.make_child, copies, one, child))
            self._founded.add(child)
            _log.info("shard created", group=child, parents=one.parents)
        return True

    async def _close(self, change: Resharding, parent: GroupId) -> None:
        with suppress(WrongShard):  # it is closed already
            await self._meta.shard(parent, CloseShard(resharding=change.id), deadline=self._make_deadline())

    def _choose_child_replica(self, change: Resharding, first: ShardStanding) -> ReplicaId | None:
        """Returns the ID with which this node creates its replicas of the children, or None if it must not."""
        parent, recovery = change.parents[0], self._get_last_recovery()
        closed_with = decode_configuration(first.configuration)
        if recovery and recovery.find_installation(parent):
            lost = {voter.replica for plan in recovery.plan.groups if plan.group == parent for voter in plan.voters}
            if any(member.replica in lost for member in closed_with.members):  # it closed before the recovery
                return recovery.find_former_replica(parent, self._node) if self._find_recovered_voter(change) else None
        member = closed_with.find_on_node(self._node)
        if member is None:
            return None
        # A mirror has a new replica id if the parent was recovered from it. It has never voted under the old one.
        is_same = member.role is MemberRole.LEARNER or member.replica == self._host.status(parent).replica
        return member.replica if is_same else None

    def _find_recovered_voter(self, change: Resharding) -> Member | None:
        """Returns the local replica of the first parent, if the last recovery made it that shard's only voter."""
        parent, recovery = change.parents[0], self._get_last_recovery()
        installation = recovery.find_installation(parent) if recovery else None
        if installation and self._host.serves(parent) and self._host.status(parent).replica == installation.replica:
            return make_sole_voter(self._node, installation.replica)
        return None

    async def _recover_children(self, change: Resharding, children: list[GroupId]) -> None:
        """Becomes the only voter of the children that were created here with the voters that the recovery replaced."""
        recovery, voter = self._get_last_recovery(), self._find_recovered_voter(change)
        if recovery is None or voter is None:
            return
        former = recovery.find_former_replica(change.parents[0], self._node)
        for child in children:
            if child in self._host.groups() and not recovery.has_kept(child):
                status = self._host.status(child)
                if status.replica == former:
                    term = Term(max(status.term, status.last_term) + 1)
                    await self._host.force_sole_voter(child, last=status.last, voter=voter, term=term)
                    _log.warning(
                        "group restarted with this node as its only voter",
                        group=child,
                        kept=status.last,
                        hint="see `dwctl raft status`",
                    )

    async def _publish(self, one: Resharding, children: list[GroupId]) -> None:
        """Adds the children to the shard map once they serve. Every voter tries, so a slow one causes no delay."""
        if all(map(self._host.leader_node, children)):
            for child in children:
                await self._meta.read_group(child, GetShardStanding(), deadline=self._make_deadline())
            await self._meta.control(PublishResharding(resharding=one.id), deadline=self._make_deadline())

    async def _end_if_complete_or_abandoned(self, change: Resharding) -> None:
        """Ends a resharding that is complete, or whose job ended before any parent closed."""
        if change.published:
            waited = self._clock.monotonic() - self._published_at.setdefault(change.id, self._clock.monotonic())
            over = set(change.born) >= {*change.voters, *change.ready}
            if not over and waited >= self._stragglers_seconds:
                for child in change.children:  # if its voters are lost, the parents have the last copy of its rows
                    await self._meta.read_group(child.group, GetShardStanding(), deadline=self._make_deadline())
                over = True
        elif (recovery := self._get_last_recovery()) and any(recovery.has_kept(c.group) for c in change.children):
            over = False  # the parent did close, even if its recovered log does not say so
        else:
            runs_jobs = self._meta.version(CONTROL_GROUP) >= OLDEST_SERVED  # an old store's upgrade waits for the end
            running = runs_jobs and any(row.job == change.job for row in self._meta.view.live_jobs())
            over = not running and await abort_resharding(self._meta, change, deadline=self._make_deadline())
        if over:
            if self._before_end is not None:
                await self._before_end()
            await self._meta.control(EndResharding(resharding=change.id), deadline=self._make_deadline())

    async def _drop_leftovers(self, shard_map: ShardMap) -> None:
        """Discards unneeded copies of parent shards, and drops the replicas of shards that were replaced."""
        if not shard_map.last_group:
            return
        if self._stored is None:
            self._stored = await asyncio.to_thread(self._databases.stored)
        self._stored.update(self._host.groups())
        mapped = {span.group for span in shard_map.ranges}
        self._founded = {child for child in self._founded if shard_map.resharding_of(child)}
        self._published_at = {
            first: when for first, when in self._published_at.items() if shard_map.resharding_of(GroupId(first))
        }
        for group in [group for group in sorted(self._stored) if shard_map.resharding_of(group) is None]:
            if group not in mapped and shard_map.has_replaced(group):
                await self._host.drop_replica(group)
                self._stored.remove(group)
            elif group in self._mirrored and self._host.serves(group):
                await self._run_on_parent_copies(group, Mirrors.discard)
            self._mirrored.discard(group)

    async def _run_on_parent_copies[T](self, group: GroupId, work: Callable[[Mirrors], T]) -> T:
        return await self._host.examine(
            group, lambda _machine: _run_or_discard_copies(work, self._databases.mirrors(group))
        )

    def _make_deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS


async def abort_resharding(meta: MetaClient, one: Resharding, *, deadline: float) -> bool:
    """Aborts a split or merge. Returns False if that is impossible because the first parent has closed."""
    try:
        await meta.shard(one.parents[0], CallOff(resharding=one.id), deadline=deadline)
    except WrongShard:
        return False
    return True


@contextmanager
def _collect_errors(errors: list[DwError]) -> Iterator[None]:
    """Collects errors in `errors`. Timeouts and unavailable peers are only logged, since the next poll retries."""
    try:
        yield
    except InvariantViolation:
        raise
    except (Unavailable, DeadlineExceeded, OutcomeUnknown) as error:
        _log.debug("split or merge is waiting", code=error.code, error=error.message)
    except DwError as error:
        errors.append(error)


def _are_all_voters_ready(change: Resharding) -> bool:
    return set(change.ready) >= set(change.voters)


def _run_or_discard_copies[T](work: Callable[[Mirrors], T], mirrors: Mirrors) -> T:
    """Runs `work` on the copies of a parent. On StorageFailed, discards the copies and raises Busy instead.

    A failed copy must not stop the parent's replica, whose own file is intact.
    """
    try:
        return work(mirrors)
    except StorageFailed as error:
        mirrors.discard()
        raise Busy(error.code, error.message, hint="free up space in the data directory, or cancel the job") from error
