"""Implements the node's metadata client, which routes commands and queries to the right Raft group.

The control group holds cluster-wide state, each shard holds a range of object keys, and one more group holds the audit
log. A group's active version is the version of the schema and commands that all its replicas use.

Each `deadline` is an absolute time, in the seconds that the client's `Clock.monotonic` returns.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import get_args

from dwd.base import gates
from dwd.base.clock import Clock, Rng
from dwd.base.errors import Corrupt, DwError, InvariantViolation, NotFound, StorageFailed, Unavailable, WrongShard
from dwd.base.ids import AUDIT_GROUP, CONTROL_GROUP, ID_BITS, GroupId, LogIndex, NodeId
from dwd.base.notifications import KIND as NOTIFICATION
from dwd.base.notifications import RequestOrigin
from dwd.meta import bucket_settings, deletion, foreign_blocks, listings
from dwd.meta.backlog_counter import BacklogCounter, ShardLag
from dwd.meta.commit_notes import note_commit
from dwd.meta.core.apply import Checkpoint, Envelope
from dwd.meta.core.audit.commands import FOUNDED_KIND, TrailCommand
from dwd.meta.core.control.commands import (
    AuditedCommand,
    ControlCommand,
    HistoryUpdate,
    SetBucketAtRest,
    SetBucketDocument,
)
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.control.queries import GetBucket, GetBucketDocuments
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
    EVERY_BUCKET,
    GetCounts,
    GetHoldings,
    HoldingsAnswer,
    KeyedQuery,
    ListAnswer,
    ListObjects,
    ListUploads,
    ListVersions,
    UploadsAnswer,
    VersionsAnswer,
)
from dwd.meta.core.shard.ranges import prefix_end
from dwd.meta.core.shard.rows import PlacedBlock, ShardCounts
from dwd.meta.disk.reclaiming import SpaceWaiter
from dwd.meta.disk.shortages import DiskShortages
from dwd.meta.fence_scope import current_fence
from dwd.meta.freshness import Freshness
from dwd.meta.local import Consensus, LocalGroups
from dwd.meta.peers import Peers
from dwd.meta.proposer import Proposer
from dwd.meta.router import Router
from dwd.meta.share_follower import SharedFollowers
from dwd.meta.store.databases import Readable
from dwd.meta.store.row_hash import DEFINITION
from dwd.meta.trash.marking import Removing, TrashMarker
from dwd.meta.view import ControlView
from dwd.net.middleware.current import copy_audit_record
from dwd.raft.core.types import ZERO_INDEX

LEAVE_SECONDS = 1.5
"""How long pending requests may wait for a quorum during shutdown. With a quorum they need milliseconds."""
FOREIGN_LOOKS_MAX = 4
_KEYED_QUERIES = get_args(KeyedQuery)


class MetaClient:
    """A node's single client for all metadata groups. A command takes effect at most once, despite retries.

    Any call may raise Unavailable, Busy, DeadlineExceeded or OutcomeUnknown, besides the errors of its command or
    query.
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
        """Creates the client, which needs a running event loop. `check` may reject a command before it is sent."""
        self._rng = rng
        self._host = host
        self._databases = databases
        self._counts: dict[GroupId, tuple[LogIndex, ShardCounts]] = {}
        self._holdings: dict[GroupId, tuple[LogIndex, HoldingsAnswer]] = {}
        self.view = ControlView(databases)
        """This node's copy of the control group, for reads that may be slightly stale."""
        self.disk_shortages = DiskShortages(self.view)
        self.space_waiter = SpaceWaiter(self.view, clock)
        self._freshness = freshness or Freshness(host, clock)
        self._router = Router(
            node=node,
            host=host,
            local=LocalGroups(host, databases),
            peers=peers,
            view=self.view,
            clock=clock,
            rng=rng,
        )
        self._trash_marker = TrashMarker(self.view, self.disk_shortages)
        self._proposer = Proposer(
            self._router,
            rng,
            clock,
            known_to=databases.known_to,
            admit=self.disk_shortages.check_command,
            check=check,
            mark_for_trash=self._mark_for_trash,
            space_waiter=self.space_waiter,
        )
        self.backlogs = BacklogCounter(self.read_group, clock)
        self.shard_lags = SharedFollowers(self, clock, ShardLag)
        self.deletion_checks: list[deletion.Hook] = []
        self.deletion_finalizers: list[deletion.Hook] = []

    @property
    def freshness(self) -> Freshness:
        """Tracks whether `view` is fresh enough for decisions such as authorization."""
        return self._freshness

    async def control(self, command: ControlCommand, *, deadline: float, fence: Fence | None = None) -> Receipt:
        """Proposes a command to the control group.

        `fence` is the fencing token of a background job. The command fails if that job's lease has been superseded.
        """
        if fence is None and not isinstance(command, RecordEvent):  # a job's similar events would count as one
            fence = current_fence()
        if isinstance(command, AuditedCommand) and self.version(CONTROL_GROUP) >= gates.COMBINED_BUCKET_COMMANDS:
            with copy_audit_record() as audit:
                audited = replace(command, audit=audit)
                receipt = await self._proposer.propose(CONTROL_GROUP, audited, deadline=deadline, fence=fence)
        else:
            receipt = await self._proposer.propose(CONTROL_GROUP, command, deadline=deadline, fence=fence)
        note_commit()
        return receipt

    async def keyed(
        self, command: KeyedCommand, *, deadline: float, once: Once | None = None, origin: RequestOrigin | None = None
    ) -> Receipt:
        """Proposes a command to the shard that owns its bucket and key.

        With `once`, raises Conflict meta.answered_before if the shard already executed the same request. See
        `dwd.meta.core.idempotency`.
        """
        owner, fence = partial(self.view.group_of, command.bucket, command.key), current_fence()
        return await self.retry_on_wrong_shard(
            lambda: self._proposer.propose(
                owner(), command, deadline=deadline, fence=fence, once=once, origin=origin, owner=owner
            ),
            deadline=deadline,
        )

    async def retry_on_wrong_shard[A](self, work: Callable[[], Awaitable[A]], *, deadline: float) -> A:
        """Runs `work`, and retries it whenever a shard was split or merged. `work` must look up its shards itself."""
        while True:
            try:
                return await work()
            except WrongShard as error:
                await self._router.wait_until_replaced(GroupId(int(error.fields["group"])), deadline=deadline)

    async def shard(
        self, group: GroupId, command: ShardCommand, *, deadline: float, fence: Fence | None = None
    ) -> Receipt:
        """Proposes a command to a shard.

        `fence` is the fencing token of a background job. The command fails if that job's lease has been superseded.
        """
        return await self._proposer.propose(group, command, deadline=deadline, fence=fence or current_fence())

    async def trail(self, command: TrailCommand, *, deadline: float) -> Receipt:
        """Proposes a command to the audit log's group."""
        return await self._proposer.propose(AUDIT_GROUP, command, deadline=deadline)

    async def propose_encoded(self, group: GroupId, payload: bytes, *, deadline: float) -> tuple[Outcome, bool]:
        """Proposes commands that another process of this node has encoded, with that process's client session."""
        return await self._router.propose(group, payload, deadline=deadline)

    async def checkpoint(self, group: GroupId, *, deadline: float) -> Receipt:
        """Makes every replica record its state hash at the receipt's log index."""
        return await self._proposer.propose(group, Checkpoint(definition=DEFINITION), deadline=deadline)

    async def set_version(self, group: GroupId, version: int, *, deadline: float, by: str = "") -> Receipt:
        """Increases the group's active version by one, to `version`.

        The migration history records `by` as the requester.
        """
        return await self._proposer.propose(group, SetVersion(version=version, by=by), deadline=deadline)

    async def migrate(
        self, group: GroupId, command: SetVersion | MigrationCommand, *, active: int, deadline: float, fence: Fence
    ) -> Receipt:
        """Proposes a migration step to any group. `active` is the version that the group just reported."""
        return await self._proposer.propose(group, command, deadline=deadline, fence=fence, seen_version=active)

    def version(self, group: GroupId) -> int:
        """Returns the group's active version, or possibly an earlier one if this node has no replica."""
        return self._databases.version(group)

    async def refresh_view(self, *, deadline: float) -> None:
        """Waits until `view` has every acknowledged change.

        `read` does not ensure that, because a lagging node forwards the query to another node. Raises Unavailable, and
        does so early if this node cannot apply changes. After a commit, a caller that does not read the view uses
        `Freshness.refresh_or_expire` instead. For other callers, `report_commits` makes the error name the commit.
        """
        await self._freshness.refresh(deadline)

    async def read[A](self, query: Query[A], *, deadline: float) -> A:
        """Reads linearizably from the shard that owns the query's (bucket, key), or from the control group."""
        if isinstance(query, _KEYED_QUERIES):
            answer: A = await self.read_key(query.bucket, query.key, query, deadline=deadline)
            return answer
        if isinstance(query, ShardQuery):
            raise InvariantViolation(f"{type(query).__name__} has no key; send it to a specific group")
        return await self._router.answer(CONTROL_GROUP, query, deadline=deadline)

    async def read_key[A](self, bucket: str, key: str, query: Query[A], *, deadline: float, nearby: bool = False) -> A:
        """Reads from the shard that owns the key: linearizably, or like `read_nearby` if `nearby` is set."""
        read = self.read_nearby if nearby else self.read_group
        return await self.retry_on_wrong_shard(
            lambda: read(self.view.group_of(bucket, key), query, deadline=deadline), deadline=deadline
        )

    async def read_group[A](self, group: GroupId, query: Query[A], *, deadline: float) -> A:
        """Reads linearizably from one group. Raises WrongShard if it was split or merged."""
        for _ in range(FOREIGN_LOOKS_MAX):
            answer = await self._router.answer(group, query, deadline=deadline)
            if not (foreign := foreign_blocks.find_foreign_blocks(answer)):
                return answer
            with suppress(NotFound):  # the object was replaced between the two answers
                return await self._resolve_foreign_blocks(answer, foreign, deadline)
        raise Unavailable(
            "meta.foreign_blocks",
            "some blocks of the object are missing from the shard that owns them",
            hint="try again",
        )

    async def read_nearby[A](self, group: GroupId, query: Query[A], *, deadline: float) -> A:
        """Reads from the local replica, however stale. Falls back to `read_group` if that replica cannot answer."""
        if self._host.serves(group):
            with suppress(Unavailable, Corrupt, StorageFailed):
                answer = await self._databases.readers(group).answer(query, index_min=ZERO_INDEX)
                if not foreign_blocks.find_foreign_blocks(answer):
                    return answer
        return await self.read_group(group, query, deadline=deadline)

    async def list_objects(self, query: ListObjects, *, deadline: float) -> ListAnswer:
        """Returns a page of objects from the bucket's shards."""
        return await self.retry_on_wrong_shard(
            lambda: listings.list_objects(
                query, self.shards_for_prefix(query.bucket, query.prefix, query.after), self._make_reader(deadline)
            ),
            deadline=deadline,
        )

    async def list_versions(self, query: ListVersions, *, deadline: float) -> VersionsAnswer:
        """Returns a page of object versions from the bucket's shards."""
        return await self.retry_on_wrong_shard(
            lambda: listings.list_versions(
                query, self.shards_for_prefix(query.bucket, query.prefix, query.after_key), self._make_reader(deadline)
            ),
            deadline=deadline,
        )

    async def list_uploads(self, query: ListUploads, *, deadline: float) -> UploadsAnswer:
        """Returns a page of multipart uploads from the bucket's shards."""
        return await self.retry_on_wrong_shard(
            lambda: listings.list_uploads(
                query, self.shards_for_prefix(query.bucket, query.prefix, query.after_key), self._make_reader(deadline)
            ),
            deadline=deadline,
        )

    async def delete_bucket(self, name: str, *, deadline: float, begun_under: int = 0) -> None:
        """Blocks writes to the bucket on its shards, verifies that the bucket is empty, and removes it.

        Raises NotFound or Conflict objects.bucket_not_empty. To resume an interrupted deletion, pass the bucket epoch
        (settings counter) of that deletion as `begun_under`. Conflict is raised if the deletion cannot be resumed.
        """
        delete = partial(deletion.delete_bucket, checks=self.deletion_checks, finalizers=self.deletion_finalizers)
        notifies = NOTIFICATION in self.view.documents(name)
        await self.retry_on_wrong_shard(
            lambda: delete(self, name, deadline=deadline, begun_under=begun_under), deadline=deadline
        )
        if notifies:
            with suppress(DwError):  # the bucket is gone all the same, and the worker objects.outbox ends its rules
                await self.refresh_view(deadline=deadline)
                await self._send_notification_rules(name, self.view.log_index(), deadline)

    async def set_bucket_at_rest(self, name: str, at_rest: AtRest, *, epoch: int = 0, deadline: float) -> None:
        """Sets how the bucket stores new objects, and waits until its shards know. Raises NotFound or Conflict."""
        command = SetBucketAtRest(name=name, at_rest=at_rest, epoch=epoch)
        await bucket_settings.apply_settings_change(self, command, deadline=deadline)

    async def set_bucket_document(
        self,
        name: str,
        kind: str,
        document: bytes,
        *,
        fenced: bool,
        replaces: bytes | None = None,
        history: HistoryUpdate | None = None,
        deadline: float,
    ) -> None:
        """Stores one of a bucket's configuration documents, such as its notification rules. Raises NotFound or Busy.

        If `fenced` is set, waits until every shard rejects writes that are based on the old configuration.
        """
        command = SetBucketDocument(
            bucket=name, kind=kind, document=document, fenced=fenced, replaces=replaces, history=history
        )
        changed = await bucket_settings.apply_settings_change(self, command, tell=fenced, deadline=deadline)
        if kind == NOTIFICATION:
            await self._send_notification_rules(name, changed.index, deadline)

    async def read_documents(self, bucket: str, *, deadline: float) -> dict[str, bytes]:
        """Reads a bucket's configuration documents by kind, linearizably."""
        answer = await self.read(GetBucketDocuments(bucket=bucket), deadline=deadline)
        return {row.kind: row.document for row in answer.documents}

    async def _send_notification_rules(self, bucket: str, revision: int, deadline: float) -> None:
        """Gives the bucket's shards the rules that the control group has now. It has already applied `revision`."""
        row = (await self.read(GetBucket(name=bucket), deadline=deadline)).bucket
        stored = (await self.read_documents(bucket, deadline=deadline)).get(NOTIFICATION)
        owner, rules = (row.owner, stored) if row and stored else ("", b"")
        command = SetSubscription(bucket=bucket, revision=revision, owner=owner, rules=rules)
        await bucket_settings.send_to_shards(self, bucket, command, deadline=deadline)

    def leads(self, group: GroupId) -> bool:
        """Returns whether this node's replica leads the group now."""
        return self._router.leads(group)

    def shards(self) -> tuple[GroupId, ...]:
        """Returns all shard groups, or none until this node knows that the cluster is initialized."""
        return tuple(dict.fromkeys(r.group for r in self.view.topology().shard_map.ranges))

    def has_trail(self) -> bool:
        """Returns whether the audit log's group exists, according to this node's copy of the control group."""
        try:
            return self.view.has_records(FOUNDED_KIND)
        except DwError:  # there is no copy of the control group here now
            return False

    def groups(self) -> tuple[GroupId, ...]:
        """Returns all groups: the control group, the shards, and the audit log's group once it exists."""
        return (CONTROL_GROUP, *self.shards(), *((AUDIT_GROUP,) if self.has_trail() else ()))

    def stopped_unix_ms(self) -> int:
        """Returns the time of the newest log entry written before this node started, or 0.

        The value can still increase while the logs are being replayed.
        """
        return self._databases.stopped_unix_ms()

    def position(self, group: GroupId) -> LogIndex:
        """Returns the log index that the local replica has applied, or 0 if there is no replica."""
        return self._host.applied(group)

    async def counts(self, group: GroupId, *, deadline: float) -> ShardCounts:
        """Returns a shard's totals, such as its numbers of objects and bytes.

        The result is cached as long as this node leads the shard and the shard is unchanged.
        """
        position = self.position(group) if self.leads(group) else ZERO_INDEX
        cached = self._counts.get(group)
        if cached is not None and cached[0] == position and position:
            return cached[1]
        counts = await self.read_group(group, GetCounts(), deadline=deadline)
        self._counts[group] = (position, counts)
        return counts

    async def counts_with_holdings(self, group: GroupId, *, deadline: float) -> tuple[ShardCounts, HoldingsAnswer]:
        """Returns a shard's totals, and its blocks by scheme and health. Both are cached as in `counts`."""
        position = self.position(group) if self.leads(group) else ZERO_INDEX
        cached = self._holdings.get(group)
        if cached is not None and cached[0] == position and position:
            return await self.counts(group, deadline=deadline), cached[1]
        counts, holdings = await asyncio.gather(
            self.counts(group, deadline=deadline),
            self.read_group(group, GetHoldings(bucket=EVERY_BUCKET), deadline=deadline),
        )
        self._holdings[group] = (position, holdings)
        return counts, holdings

    async def read_local_counts(self, group: GroupId) -> ShardCounts:
        """Returns a shard's counts from the local replica, however stale. Raises Unavailable if there is none."""
        return await self._databases.readers(group).answer(GetCounts(), index_min=ZERO_INDEX)

    def holders(self, bucket: str) -> tuple[GroupId, ...]:
        """Returns the shards that may hold keys of the bucket."""
        return tuple(dict.fromkeys(self.shards_for_prefix(bucket, "", "")))

    def random_id(self) -> int:
        """Returns a random nonzero ID for the `staged` field of StageBlocks and PutPart."""
        return self._rng.bits(ID_BITS) | 1

    def begin_shutdown(self, seconds: float) -> None:
        """Begins shutdown. Calls that find no leader within `seconds` fail, regardless of their deadline."""
        self._router.begin_shutdown(seconds)

    def close(self) -> None:
        self._router.close()

    async def _mark_for_trash(self, group: GroupId, command: object, deadline: float) -> int:
        if not isinstance(command, Removing):
            return 0
        row, epoch = self.view.bucket(command.bucket), getattr(command, "bucket_epoch", 0)
        if row is None or row.epoch < epoch:  # the bucket may be a new one
            row = (await self.read(GetBucket(name=command.bucket), deadline=deadline)).bucket
        return self._trash_marker.choose_mark(group, row) if row else 0

    async def _resolve_foreign_blocks[A](self, answer: A, foreign: Sequence[PlacedBlock], deadline: float) -> A:
        return await self.retry_on_wrong_shard(
            lambda: foreign_blocks.resolve_foreign_blocks(
                answer, foreign, self.view.group_of, self._make_reader(deadline)
            ),
            deadline=deadline,
        )

    def _make_reader[A](self, deadline: float) -> Callable[[GroupId, Query[A]], Awaitable[A]]:
        return lambda group, query: self._router.answer(group, query, deadline=deadline)

    def shards_for_prefix(self, bucket: str, prefix: str, after: str) -> Iterator[GroupId]:
        """Yields the shards that may hold keys with the prefix, in key order, starting with the one for `after`."""
        first = shard_key(bucket, max(prefix, after) if after.startswith(prefix) else prefix)
        end = prefix_end(shard_key(bucket, prefix))
        ranges = self.view.shard_ranges()
        for index, key_range in enumerate(ranges):
            next_start = ranges[index + 1].start if index + 1 < len(ranges) else None
            if (next_start is None or next_start > first) and key_range.start < end:
                yield key_range.group
