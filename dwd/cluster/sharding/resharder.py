"""What each voter does for a split or a merge: it copies the parents, and founds the children once those are closed.

The job only decides when the first parent closes. All that follows is done here, so keys never wait for a runner.

Invariants:
* a child is founded by the replica of its first parent that voted when that closed, under the same id, and only once;
* the map names a child only after it has committed, so a majority of its voters has its rows by then;
* a parent is dropped only when the map has its children, and the other voters have had their time to found them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Protocol, TypeVar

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
from dwd.base.ids import CONTROL_GROUP, GroupId, NodeId, ReplicaId
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import EndResharding, NoteResharding, PublishResharding
from dwd.meta.core.control.shard_map import Resharding, ShardMap
from dwd.meta.core.shard.resharding.commands import CallOff, CloseShard, GetShardStanding, ShardStanding
from dwd.meta.local import Consensus, LocalGroups
from dwd.meta.store.databases import Databases
from dwd.meta.store.mirrors import Mirrors
from dwd.raft.core.configuration_codec import decode_configuration
from dwd.raft.core.types import ZERO_INDEX, SnapshotMeta
from dwd.raft.ports import StateMachine
from dwd.runtime.worker import Progress

T = TypeVar("T")

CALL_SECONDS = 5.0
SWITCHING_SECONDS = 0.02
"""Between looks while the parents may close at any moment. Requests wait for this too."""
WAITING_SECONDS = 1.0
IDLE_SECONDS = 60.0
STRAGGLERS_SECONDS = 30.0
"""A voter that has not founded the children so long after the others gets them as snapshots."""

_log = structlog.get_logger("dwd.sharding")


class FoundingHost(Consensus, Protocol):
    """What is asked of `dwd.raft.host.host.Host`."""

    async def examine(self, group: GroupId, work: Callable[[StateMachine], T]) -> T: ...

    async def found(self, group: GroupId, replica: ReplicaId, make: Callable[[], SnapshotMeta]) -> None: ...

    async def drop_replica(self, group: GroupId) -> None: ...


class Resharder:
    """Worker "shards.reshard", on every node. Changes of the control state wake it."""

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
    ) -> None:
        """`before_end` runs while the parents and the record of the split or merge still exist."""
        self._before_end = before_end
        self._stragglers_seconds = stragglers_seconds
        self._node, self._host, self._databases, self._meta, self._clock = node, host, databases, meta, clock
        self._local = LocalGroups(host, databases)
        self._mirrored: set[GroupId] = set()
        self._founded: set[GroupId] = set()
        self._published_at: dict[int, float] = {}
        self._stored: set[GroupId] | None = None
        """Groups that may have files here. A crash during a drop leaves files that the host knows nothing of."""

    @property
    def idle_seconds(self) -> float:
        if self._is_switching():
            return SWITCHING_SECONDS
        return WAITING_SECONDS if self._under_way() else IDLE_SECONDS

    async def work(self) -> Progress:
        """Takes each resharding a step further. Raises the first failure once all have had their turn.

        A worker that raises rests for up to a minute. So this one does not while requests may wait for it.
        """
        copying, trouble = False, list[DwError]()
        for one in self._under_way():
            if self._node in one.voters and not self._is_done(one):
                with _noting(trouble):
                    copying |= await self._serve(one)
            if self._meta.leads(CONTROL_GROUP):
                with _noting(trouble):
                    await self._oversee(one)
        if topology := self._meta.view.topology_or_none():
            with _noting(trouble):
                await self._tidy(topology.shard_map)
        if trouble and not self._is_switching():
            raise trouble[0]
        if trouble:
            _log.warning("split or merge is blocked", code=trouble[0].code, error=trouble[0].message)
            return Progress.THROTTLED
        return Progress.BUSY if copying else Progress.IDLE

    def _under_way(self) -> tuple[Resharding, ...]:
        topology = self._meta.view.topology_or_none()
        return () if topology is None else topology.shard_map.reshardings

    def _is_switching(self) -> bool:
        return any(self._node in one.voters and _may_close(one) and not self._is_done(one) for one in self._under_way())

    def _is_done(self, one: Resharding) -> bool:
        return one.published and self._node in one.born

    async def _serve(self, one: Resharding) -> bool:
        """Returns whether pages are left to copy."""
        children = [child.group for child in one.children]
        unborn = [child for child in children if child not in self._founded and child not in self._host.groups()]
        if unborn and self._node not in one.born:
            if not all(map(self._host.serves, one.parents)):
                return False
            first = await self._standing(one, one.parents[0])
            if not first.closed_for:
                return await self._prepare(one, children)
            if first.closed_for != one.id:  # this copy of the control state is old, and `one` was called off long ago
                return False
            if not await self._found(one, unborn, first):
                return False
        if not one.published:
            await self._publish(one, children)
        if self._node not in one.born:
            note = NoteResharding(resharding=one.id, node=self._node, born=True)
            await self._meta.control(note, deadline=self._soon())
        return False

    async def _standing(self, one: Resharding, parent: GroupId) -> ShardStanding:
        """A read round also makes this replica apply what is committed, which a follower else puts off."""
        standing = await self._databases.readers(parent).answer(GetShardStanding(), index_min=ZERO_INDEX)
        if standing.closed_for or not _may_close(one):
            return standing
        return await self._local.answer(parent, GetShardStanding(), deadline=self._soon())

    async def _prepare(self, one: Resharding, children: list[GroupId]) -> bool:
        """Returns whether pages are left to copy."""
        self._mirrored.update(one.parents)
        for parent in one.parents:
            if not await self._with_mirrors(parent, lambda mirrors: mirrors.advance(children)):
                return True
        if self._node not in one.ready and all(map(self._votes_in, one.parents)):
            await self._meta.control(NoteResharding(resharding=one.id, node=self._node), deadline=self._soon())
        return False

    def _votes_in(self, parent: GroupId) -> bool:
        """A new replica of a merge's second parent votes once it has the rows. No request is to wait for those."""
        status = self._host.status(parent)
        return any(one.replica == status.replica for one in status.configuration.voters())

    async def _found(self, one: Resharding, unborn: list[GroupId], first: ShardStanding) -> bool:
        """Returns whether the children run here now."""
        for other in one.parents[1:]:
            with suppress(WrongShard):  # it is closed already
                await self._meta.shard(other, CloseShard(resharding=one.id), deadline=self._soon())
            if not (await self._standing(one, other)).closed_for:
                return False
        replica = self._host.status(one.parents[0]).replica
        if decode_configuration(first.configuration).find(replica) is None:
            return False
        self._meta.freshness.require()  # an old copy of control could found a replica again that was removed since
        for child in unborn:
            copies = [await self._with_mirrors(parent, partial(Mirrors.finish, child=child)) for parent in one.parents]
            await self._host.found(child, replica, partial(self._databases.make_child, copies, one, child))
            self._founded.add(child)
            _log.info("shard created", group=child, parents=one.parents)
        return True

    async def _publish(self, one: Resharding, children: list[GroupId]) -> None:
        """Every voter tries, so the keys wait for no single one."""
        if all(map(self._host.leader_node, children)):
            for child in children:
                await self._meta.read_group(child, GetShardStanding(), deadline=self._soon())
            await self._meta.control(PublishResharding(resharding=one.id), deadline=self._soon())

    async def _oversee(self, one: Resharding) -> None:
        """Ends a resharding that is done, and one whose job is over before a parent has closed."""
        if one.published:
            waited = self._clock.monotonic() - self._published_at.setdefault(one.id, self._clock.monotonic())
            over = set(one.born) >= set(one.voters) or waited >= self._stragglers_seconds
        else:
            running = any(row.job == one.job for row in self._meta.view.live_jobs())
            over = not running and await call_off(self._meta, one, deadline=self._soon())
        if over:
            if self._before_end is not None:
                await self._before_end()
            await self._meta.control(EndResharding(resharding=one.id), deadline=self._soon())

    async def _tidy(self, shard_map: ShardMap) -> None:
        """Gives up copies that nobody waits for, and the replicas of shards that were replaced."""
        if not shard_map.last_group:
            return
        if self._stored is None:
            self._stored = await asyncio.to_thread(self._databases.stored)
        self._stored.update(self._host.groups())
        mapped = {one.group for one in shard_map.ranges}
        self._founded = {child for child in self._founded if shard_map.resharding_of(child)}
        self._published_at = {
            first: at for first, at in self._published_at.items() if shard_map.resharding_of(GroupId(first))
        }
        for group in [group for group in sorted(self._stored) if shard_map.resharding_of(group) is None]:
            if group not in mapped and shard_map.has_replaced(group):
                await self._host.drop_replica(group)
                self._stored.remove(group)
            elif group in self._mirrored and self._host.serves(group):
                await self._with_mirrors(group, Mirrors.discard)
            self._mirrored.discard(group)

    async def _with_mirrors(self, group: GroupId, work: Callable[[Mirrors], T]) -> T:
        return await self._host.examine(group, lambda _machine: _harmlessly(work, self._databases.mirrors(group)))

    def _soon(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS


async def call_off(meta: MetaClient, one: Resharding, *, deadline: float) -> bool:
    """Returns whether the parents stay open for good. False: the first one has closed, and there is no way back."""
    try:
        await meta.shard(one.parents[0], CallOff(resharding=one.id), deadline=deadline)
    except WrongShard:
        return False
    return True


@contextmanager
def _noting(trouble: list[DwError]) -> Iterator[None]:
    """Keeps a failure for later. That others do not answer is none: the next look asks them again."""
    try:
        yield
    except InvariantViolation:
        raise
    except (Unavailable, DeadlineExceeded, OutcomeUnknown) as error:
        _log.debug("split or merge is waiting", code=error.code, error=error.message)
    except DwError as error:
        trouble.append(error)


def _may_close(one: Resharding) -> bool:
    return set(one.ready) >= set(one.voters)


def _harmlessly(work: Callable[[Mirrors], T], mirrors: Mirrors) -> T:
    """Raises Busy for a copy that cannot be written: that must not stop the replica, whose own file is sound."""
    try:
        return work(mirrors)
    except StorageFailed as error:
        mirrors.discard()
        raise Busy(error.code, error.message, hint="free up space in the data directory, or cancel the job") from error
