"""The node's way to its metadata: proposes commands, answers queries, wherever the group's members are.

Deadlines are absolute, on the injected clock's `monotonic`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from typing import TypeVar, get_args

from dwd.base.clock import Clock, Rng
from dwd.base.errors import Corrupt, DwError, InvariantViolation, NotFound, StorageFailed, Unavailable, WrongShard
from dwd.base.ids import AUDIT_GROUP, CONTROL_GROUP, ID_BITS, GroupId, LogIndex, NodeId
from dwd.base.notifications import KIND as NOTIFICATION
from dwd.base.notifications import OUTBOX_VERSION, RequestOrigin
from dwd.meta import bucket_settings, deletion, foreign_blocks, listings
from dwd.meta.core.apply import Checkpoint, Envelope
from dwd.meta.core.audit.commands import FOUNDED_KIND, TrailCommand
from dwd.meta.core.control.commands import ControlCommand, SetBucketAtRest, SetBucketDocument
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.control.rows import AtRest, shard_key
from dwd.meta.core.fencing import Fence
from dwd.meta.core.idempotency import Once
from dwd.meta.core.migrations.commands import MigrationCommand, SetVersion
from dwd.meta.core.outcome import Outcome
from dwd.meta.core.query import Query, ShardQuery
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.commands import KeyedCommand, ShardCommand
from dwd.meta.core.shard.outbox.commands import SetSubscription
from dwd.meta.core.shard.queries import (
    GetCounts,
    KeyedQuery,
    ListAnswer,
    ListObjects,
    ListUploads,
    ListVersions,
    UploadsAnswer,
    VersionsAnswer,
)
from dwd.meta.core.shard.ranges import successor
from dwd.meta.core.shard.rows import PlacedBlock, ShardCounts
from dwd.meta.disk.shortages import DiskShortages
from dwd.meta.fence_scope import current_fence
from dwd.meta.freshness import Freshness
from dwd.meta.local import Consensus, LocalGroups
from dwd.meta.peers import Peers
from dwd.meta.proposer import Proposer
from dwd.meta.router import Router
from dwd.meta.store.databases import Readable
from dwd.meta.store.row_hash import DEFINITION
from dwd.meta.view import ControlView
from dwd.raft.core.types import ZERO_INDEX

A = TypeVar("A")

LEAVE_SECONDS = 1.5
"""What requests in progress get to find a quorum once the node stops; with one they need milliseconds."""
FOREIGN_LOOKS_MAX = 4
_KEYED_QUERIES = get_args(KeyedQuery)


class MetaClient:
    """One a node. Every call raises Unavailable, Busy, DeadlineExceeded or OutcomeUnknown besides the errors its
    command or query names. A command takes effect at most once, however often it had to be sent.
    """

    def __init__(
        self,
        *,
        node: NodeId,
        host: Consensus,
        databases: Readable,
        peers: Peers,
        clock: Clock,
        rng: Rng,
        freshness: Freshness | None = None,
        check: Callable[[GroupId, Envelope], None] | None = None,
    ) -> None:
        """On the running event loop. `check` may refuse a command before it is sent."""
        self._rng = rng
        self._host = host
        self._databases = databases
        self._counts: dict[GroupId, tuple[LogIndex, ShardCounts]] = {}
        self._view = ControlView(databases)
        self.disk_shortages = DiskShortages(self._view)
        self._freshness = freshness or Freshness(host, clock)
        self._router = Router(
            node=node,
            host=host,
            local=LocalGroups(host, databases),
            peers=peers,
            view=self._view,
            clock=clock,
            rng=rng,
        )
        self._proposer = Proposer(
            self._router, rng, clock, known_to=databases.known_to, admit=self.disk_shortages.admit, check=check
        )
        self.deletion_checks: list[deletion.Hook] = []
        self.deletion_finalizers: list[deletion.Hook] = []

    @property
    def view(self) -> ControlView:
        """This node's copy of the control group, for reads that may be slightly stale."""
        return self._view

    @property
    def freshness(self) -> Freshness:
        """Whether that copy may be gone by where it matters, as for who may do what."""
        return self._freshness

    async def control(self, command: ControlCommand, *, deadline: float, fence: Fence | None = None) -> Receipt:
        """Propose to the control group. `fence`: on behalf of a job, under that lease only."""
        if fence is None and not isinstance(command, RecordEvent):  # a job's like events would count as one
            fence = current_fence()
        return await self._proposer.propose(CONTROL_GROUP, command, deadline=deadline, fence=fence)

    async def keyed(
        self, command: KeyedCommand, *, deadline: float, once: Once | None = None, origin: RequestOrigin | None = None
    ) -> Receipt:
        """Propose to the shard that owns the command's (bucket, key). `once`: unless another command of the same
        request was carried out there before (Conflict meta.answered_before, see `dwd.meta.core.idempotency`).
        """
        owner, fence = partial(self._view.group_of, command.bucket, command.key), current_fence()
        return await self.following(
            lambda: self._proposer.propose(
                owner(), command, deadline=deadline, fence=fence, once=once, origin=origin, owner=owner
            ),
            deadline=deadline,
        )

    async def following(self, work: Callable[[], Awaitable[A]], *, deadline: float) -> A:
        """Does `work`, which looks its shards up itself, once more whenever one of them turns out to be closed."""
        while True:
            try:
                return await work()
            except WrongShard as error:
                await self._router.outlive(GroupId(int(error.fields["group"])), deadline=deadline)

    async def shard(
        self, group: GroupId, command: ShardCommand, *, deadline: float, fence: Fence | None = None
    ) -> Receipt:
        """Propose to a shard by its group. `fence`: on behalf of a job, under that lease or a newer one only."""
        return await self._proposer.propose(group, command, deadline=deadline, fence=fence or current_fence())

    async def trail(self, command: TrailCommand, *, deadline: float) -> Receipt:
        """Proposes a command to the audit log's group."""
        return await self._proposer.propose(AUDIT_GROUP, command, deadline=deadline)

    async def route(self, group: GroupId, payload: bytes, *, deadline: float) -> tuple[Outcome, bool]:
        """Does `Router.propose` for another process of this node, which has encoded commands under its own session."""
        return await self._router.propose(group, payload, deadline=deadline)

    async def checkpoint(self, group: GroupId, *, deadline: float) -> Receipt:
        """Have every replica record its state hash, at the index of the receipt."""
        return await self._proposer.propose(group, Checkpoint(definition=DEFINITION), deadline=deadline)

    async def set_version(self, group: GroupId, version: int, *, deadline: float, by: str = "") -> Receipt:
        """Raises the group's active version by one, to this version. The migration history records `by`."""
        return await self._proposer.propose(group, SetVersion(version=version, by=by), deadline=deadline)

    async def migrate(
        self, group: GroupId, command: SetVersion | MigrationCommand, *, active: int, deadline: float, fence: Fence
    ) -> Receipt:
        """Propose a job's step to a group of any kind, which has just said that its version is `active`."""
        return await self._proposer.propose(group, command, deadline=deadline, fence=fence, seen_version=active)

    def version(self, group: GroupId) -> int:
        """The group's active version, or an earlier one where this node has no copy."""
        return self._databases.version(group)

    async def refresh_view(self, *, deadline: float) -> None:
        """Waits until `view` has every acknowledged change. A `read` does not: a node that lags asks another."""
        await self._freshness.refresh(deadline)

    async def read(self, query: Query[A], *, deadline: float) -> A:
        """Reads linearizably from the shard that owns the query's (bucket, key), or from the control group."""
        if isinstance(query, _KEYED_QUERIES):
            return await self.read_key(query.bucket, query.key, query, deadline=deadline)
        if isinstance(query, ShardQuery):
            raise InvariantViolation(f"{type(query).__name__} has no key; send it to a specific group")
        return await self._router.answer(CONTROL_GROUP, query, deadline=deadline)

    async def read_key(self, bucket: str, key: str, query: Query[A], *, deadline: float, nearby: bool = False) -> A:
        """Answer of the shard that owns (bucket, key): linearizable, or as `read_nearby` gives it."""
        read = self.read_nearby if nearby else self.read_group
        return await self.following(
            lambda: read(self._view.group_of(bucket, key), query, deadline=deadline), deadline=deadline
        )

    async def read_group(self, group: GroupId, query: Query[A], *, deadline: float) -> A:
        """Linearizable answer of one group. Raises WrongShard where that was split or merged."""
        for _ in range(FOREIGN_LOOKS_MAX):
            answer = await self._router.answer(group, query, deadline=deadline)
            if not (foreign := foreign_blocks.foreign_in(answer)):
                return answer
            with suppress(NotFound):  # the object was replaced between the two answers
                return await self._completed(answer, foreign, deadline)
        raise Unavailable(
            "meta.foreign_blocks",
            "some blocks of the object are missing from the shard that owns them",
            hint="try again",
        )

    async def read_nearby(self, group: GroupId, query: Query[A], *, deadline: float) -> A:
        """Answers from this node's replica however old it is, or as `read_group` does where there is no sound one."""
        if self._host.serves(group):
            with suppress(Unavailable, Corrupt, StorageFailed):
                answer = await self._databases.readers(group).answer(query, index_min=ZERO_INDEX)
                if not foreign_blocks.foreign_in(answer):
                    return answer
        return await self.read_group(group, query, deadline=deadline)

    async def list_objects(self, query: ListObjects, *, deadline: float) -> ListAnswer:
        """A page over all shards that hold the bucket."""
        return await self.following(
            lambda: listings.list_objects(
                query, self._holders(query.bucket, query.prefix, query.after), self._asker(deadline)
            ),
            deadline=deadline,
        )

    async def list_versions(self, query: ListVersions, *, deadline: float) -> VersionsAnswer:
        """A page over all shards that hold the bucket."""
        return await self.following(
            lambda: listings.list_versions(
                query, self._holders(query.bucket, query.prefix, query.after_key), self._asker(deadline)
            ),
            deadline=deadline,
        )

    async def list_uploads(self, query: ListUploads, *, deadline: float) -> UploadsAnswer:
        """A page over all shards that hold the bucket."""
        return await self.following(
            lambda: listings.list_uploads(
                query, self._holders(query.bucket, query.prefix, query.after_key), self._asker(deadline)
            ),
            deadline=deadline,
        )

    async def delete_bucket(self, name: str, *, deadline: float, begun_under: int = 0) -> None:
        """Seal the shards, verify that nothing is left, remove. Raises NotFound, Conflict objects.bucket_not_empty.
        `begun_under`: go on with the deletion of that epoch, or Conflict.
        """
        delete = partial(deletion.delete_bucket, checks=self.deletion_checks, finalizers=self.deletion_finalizers)
        notifies = NOTIFICATION in self._view.documents(name)
        await self.following(lambda: delete(self, name, deadline=deadline, begun_under=begun_under), deadline=deadline)
        if notifies:
            with suppress(DwError):  # the bucket is gone all the same, and the worker objects.outbox ends its rules
                await self._publish_notifications(name, deadline)

    async def set_bucket_at_rest(self, name: str, at_rest: AtRest, *, epoch: int = 0, deadline: float) -> None:
        """How objects of the bucket lie from now on; done once every shard knows. Raises NotFound, Conflict."""
        command = SetBucketAtRest(name=name, at_rest=at_rest, epoch=epoch)
        await bucket_settings.change(self, command, deadline=deadline)

    async def set_bucket_document(
        self, name: str, kind: str, document: bytes, *, fenced: bool, replaces: bytes | None = None, deadline: float
    ) -> None:
        """Keep a document of the bucket; a `fenced` one is kept once every shard knows. Raises NotFound, Busy."""
        command = SetBucketDocument(bucket=name, kind=kind, document=document, fenced=fenced, replaces=replaces)
        await bucket_settings.change(self, command, tell=fenced, deadline=deadline)
        if kind == NOTIFICATION:
            await self._publish_notifications(name, deadline)

    async def _publish_notifications(self, bucket: str, deadline: float) -> None:
        """Gives the bucket's shards the notification rules that the control group has now."""
        await self.refresh_view(deadline=deadline)
        if self.version(CONTROL_GROUP) < OUTBOX_VERSION:
            return
        revision = self._view.log_index()
        row, kept = self._view.bucket(bucket), self._view.document(bucket, NOTIFICATION)
        owner, rules = (row.owner, kept.document) if row and kept else ("", b"")
        command = SetSubscription(bucket=bucket, revision=revision, owner=owner, rules=rules)
        await bucket_settings.tell_shards(self, bucket, command, deadline=deadline)

    def leads(self, group: GroupId) -> bool:
        """Whether this node's replica leads the group now."""
        return self._router.leads(group)

    def shards(self) -> tuple[GroupId, ...]:
        """Returns all shard groups, or none until this node knows that the cluster is initialised."""
        return tuple(dict.fromkeys(r.group for r in self._view.topology().shard_map.ranges))

    def has_trail(self) -> bool:
        """Returns whether the audit log's group exists, according to this node's copy of the control group."""
        try:
            return self._view.has_records(FOUNDED_KIND)
        except DwError:  # there is no copy of the control group here now
            return False

    def groups(self) -> tuple[GroupId, ...]:
        """Returns all groups: the control group, the shards, and the audit log's group once it exists."""
        return (CONTROL_GROUP, *self.shards(), *((AUDIT_GROUP,) if self.has_trail() else ()))

    def stopped_unix_ms(self) -> int:
        """Returns the time of the newest entry from before this node started, or 0. It rises as logs are replayed."""
        return self._databases.stopped_unix_ms()

    def position(self, group: GroupId) -> LogIndex:
        """What this node's replica of the group has applied; 0 without one."""
        return self._host.applied(group)

    async def counts(self, group: GroupId, *, deadline: float) -> ShardCounts:
        """`GetCounts` of a shard; while it is led here and has not changed, what was found before."""
        position = self.position(group) if self.leads(group) else ZERO_INDEX
        known = self._counts.get(group)
        if known is not None and known[0] == position and position:
            return known[1]
        found = await self.read_group(group, GetCounts(), deadline=deadline)
        self._counts[group] = (position, found)
        return found

    async def last_counts(self, group: GroupId) -> ShardCounts:
        """`GetCounts` by this node's copy, however old it is. Raises Unavailable where there is none."""
        return await self._databases.readers(group).answer(GetCounts(), index_min=ZERO_INDEX)

    def holders(self, bucket: str) -> tuple[GroupId, ...]:
        """The shards that hold keys of the bucket."""
        return tuple(dict.fromkeys(self._holders(bucket, "", "")))

    def random_id(self) -> int:
        """For `staged` of StageBlocks and PutPart."""
        return self._rng.bits(ID_BITS) | 1

    def leave(self, seconds: float) -> None:
        """The node stops: calls that found no leader within `seconds` fail then, whatever their deadline."""
        self._router.leave(seconds)

    def close(self) -> None:
        self._router.close()

    async def _completed(self, answer: A, foreign: Sequence[PlacedBlock], deadline: float) -> A:
        return await self.following(
            lambda: foreign_blocks.completed(answer, foreign, self._view.group_of, self._asker(deadline)),
            deadline=deadline,
        )

    def _asker(self, deadline: float) -> Callable[[GroupId, Query[A]], Awaitable[A]]:
        return lambda group, query: self._router.answer(group, query, deadline=deadline)

    def _holders(self, bucket: str, prefix: str, after: str) -> Iterator[GroupId]:
        """Groups whose range may hold keys of the bucket with the prefix, in order, from the one holding `after`."""
        first = shard_key(bucket, max(prefix, after) if after.startswith(prefix) else prefix)
        end = successor(shard_key(bucket, prefix))
        ranges = self._view.shard_ranges()
        for at, held in enumerate(ranges):
            next_start = ranges[at + 1].start if at + 1 < len(ranges) else None
            if (next_start is None or next_start > first) and held.start < end:
                yield held.group
