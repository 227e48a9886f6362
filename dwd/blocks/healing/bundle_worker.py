"""Compacts bundles when less than half of their data is live.

A bundle is a block that several small objects share, and those objects are its members. Compaction copies the live
members into a new block. A member whose storage class has changed is moved into a block of its own. A daily pass also
compacts bundles that are at least 1/8 dead, so it copies at most 7 bytes for each byte freed.

The new block is made durable before it is committed. The metadata shard rejects the commit if a member was deleted
meanwhile. The old block is garbage-collected once it has no members. A reader that still uses the old block then
reloads the object's metadata (`dwd.objects.read`).
"""

from collections.abc import Sequence
from dataclasses import replace
from itertools import accumulate

from dwd.base.blocks import Owner, StoredBlock
from dwd.base.clock import Clock
from dwd.base.errors import Busy, Conflict, DwError, InvariantViolation, NotFound, OutcomeUnknown
from dwd.base.ids import BlockId, GroupId, stamp_from_unix_ms
from dwd.base.limits import BLOCK_COPY_SECONDS_MAX
from dwd.blocks.devices.fragments import Purpose
from dwd.blocks.members import extract_member
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.goals import policy_of
from dwd.blocks.ports import BlockStore
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.bundles.commands import BundleRow, MoveMembers, NextDueBundle, OwnedMember
from dwd.meta.core.shard.queries import FROM_THE_START
from dwd.meta.idle_groups import IdleGroups
from dwd.meta.trash.buckets import is_block_of_deleted_bucket
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.passes import Passes
from dwd.runtime.worker import Progress

STEP_SECONDS = 30.0
YOUNG_MS = 30_000
"""The minimum age at which a bundle is compacted.

A younger bundle may look empty only because its objects are not committed yet.
"""

_MOVED = metrics.counter(
    "dwd.blocks.members.moved",
    "Small objects that were moved out of their bundles",
    "{object}",
    needed_by=Audience.DEVELOPERS,
)


class BundleWorker:
    """A background worker that compacts one bundle at a time."""

    name = "blocks.bundles"
    idle_seconds = 15.0

    def __init__(
        self,
        *,
        meta: MetaClient,
        store: BlockStore,
        clock: Clock,
        young_ms: int = YOUNG_MS,
        passes: Passes | None = None,
    ) -> None:
        """Creates the worker. The daily pass runs only if `passes` is given to store its progress."""
        self._passes = passes
        self._meta, self._clock, self._young_ms = meta, clock, young_ms
        self._rewriter = BundleRewriter(meta=meta, store=store, clock=clock)
        self._after: dict[GroupId, BlockId] = {}
        self._idle_groups = IdleGroups()
        self._last_error: DwError | None = None

    @property
    def quiet_seconds(self) -> float:
        """How long this worker may sleep while the cluster is idle."""
        led = filter(self._meta.leads, self._meta.shards())
        return self._idle_groups.seconds_until_recheck(led, self._meta.position, self._clock.monotonic())

    async def work(self) -> Progress:
        """Processes one bundle in each shard that this node leads.

        An error does not stop the work. The last error is raised once all shards have been searched to the end.
        """
        meta = self._meta
        groups = [group for group in meta.shards() if meta.leads(group)]
        self._idle_groups.retain_only(groups)
        for group in [group for group in groups if group in self._after] or groups:
            if not self._idle_groups.is_idle(group, meta.position(group), self._clock.monotonic()):
                try:
                    await self._rewrite_next_bundle(group)
                except DwError as error:
                    self._last_error = error
        if any(group in self._after for group in groups) or await self._advance_daily_pass(groups):
            return Progress.BUSY
        self._rewriter.unwritable.clear()
        last_error, self._last_error = self._last_error, None
        if last_error is not None:
            raise last_error
        return Progress.IDLE

    async def _rewrite_next_bundle(self, group: GroupId) -> None:
        position, after = self._meta.position(group), self._after.pop(group, FROM_THE_START)
        deadline = self._clock.monotonic() + STEP_SECONDS
        bundle = (await self._meta.read_group(group, NextDueBundle(after=after), deadline=deadline)).bundle
        if bundle is None:
            if after == FROM_THE_START:
                self._idle_groups.mark_idle(group, position)
        elif self._is_old_enough_to_compact(bundle):
            self._after[group] = bundle.name
            await self._rewrite(group, bundle)

    async def _advance_daily_pass(self, groups: Sequence[GroupId]) -> bool:
        """Runs one step of the daily pass in the first shard where it is due. Returns whether a pass advanced."""
        for group in groups:
            name = f"bundles-{group}"
            if self._passes is None or (current := await self._passes.resume(name)) is None:
                continue
            query = NextDueBundle(after=BlockId(current.cursor), thorough=True)
            try:
                answer = await self._meta.read_group(group, query, deadline=self._clock.monotonic() + STEP_SECONDS)
                if not answer.searched_to or (answer.bundle and not self._is_old_enough_to_compact(answer.bundle)):
                    await self._passes.finish(name)
                    continue
                await self._passes.advance(name, answer.searched_to)
                if answer.bundle:
                    await self._rewrite(group, answer.bundle)
            except DwError as error:
                self._last_error = error
            else:
                return True
        return False

    def _is_old_enough_to_compact(self, bundle: BundleRow) -> bool:
        return int.from_bytes(bundle.name[:8]) <= stamp_from_unix_ms(self._clock.unix_ms() - self._young_ms)

    async def _rewrite(self, group: GroupId, bundle: BundleRow) -> None:
        if is_block_of_deleted_bucket(self._meta.view, bundle.owned.bucket, bundle.name):
            return
        bucket = self._meta.view.bucket(bundle.owned.bucket)
        if bucket is not None and bucket.name not in self._rewriter.unwritable:
            await self._rewriter.rewrite(group, bucket, bundle)


class BundleRewriter:
    """Moves the live objects of a bundle into a new block."""

    def __init__(self, *, meta: MetaClient, store: BlockStore, clock: Clock, purpose: Purpose = Purpose.CLIENT) -> None:
        """With the `purpose` of a repair, it may use the space that is reserved for those."""
        self._meta, self._store, self._clock, self._purpose = meta, store, clock, purpose
        self.unwritable: set[str] = set()
        """The buckets for which a rewrite found too few writable devices.

        Their other bundles are skipped, because reading those would be wasted work.
        """

    async def rewrite(self, group: GroupId, bucket: BucketRow, bundle: BundleRow) -> None:
        """Rewrites the bundle, unless the shard rejects the change.

        If some members changed their storage class, only those move, each into its own block.
        """
        old, owner = bundle.owned.stored, Owner(bucket=bucket.name, key=bundle.owned.key)
        until = self._clock.monotonic() + BLOCK_COPY_SECONDS_MAX
        data = b"".join(
            await self._store.read(old, owner=owner, offset=0, length=old.length, deadline=self._new_deadline())
        )
        leaving: list[Sequence[OwnedMember]] = [(member,) for member in bundle.members if member.storage_class]
        for members in leaving or [bundle.members]:
            keeps_key = bundle.claimed or self._meta.view.group_of(bucket.name, members[0].key) != group
            await self._move_members(
                group, bucket, owner.key if keeps_key else members[0].key, bundle, data, members, until
            )

    async def _move_members(
        self,
        group: GroupId,
        bucket: BucketRow,
        key: str,
        source: BundleRow,
        data: bytes,
        moving: Sequence[OwnedMember],
        until: float,
    ) -> None:
        """Writes the objects in `moving` into a new block owned by the object key `key`, and commits the move.

        If the commit's outcome is unknown, the new block is kept. If the commit did fail, the periodic sweep for
        unreferenced fragments deletes the block later.
        """
        owner, members = Owner(bucket=bucket.name, key=key), [owned.member for owned in moving]
        live_data = b"".join([extract_member(data, member) for member in members])
        policy = policy_of(bucket, self._meta.view.topology())
        try:
            new = await self._store.write(
                live_data, policy=policy, owner=owner, deadline=min(until, self._new_deadline()), purpose=self._purpose
            )
        except DwError:
            self.unwritable.add(bucket.name)
            raise
        if new.lacks_target_redundancy and self._is_weaker(new, source.owned.stored):
            self._store.discard((new,))
            self.unwritable.add(bucket.name)
            raise Busy(
                "blocks.rewrite_weaker",
                "rewriting the bundle now would reduce its redundancy",
                hint="bring the devices back online",
            )
        starts = accumulate((member.length for member in members[:-1]), initial=0)
        moved = tuple(replace(member, start=start) for member, start in zip(members, starts, strict=True))
        command = MoveMembers(
            bucket=bucket.name, key=owner.key, bucket_epoch=bucket.epoch, stored=new, members=moved, source=source.name
        )
        try:
            _MOVED.add((await self._meta.shard(group, command, deadline=self._new_deadline())).count)
        except OutcomeUnknown, InvariantViolation:
            raise
        except DwError as error:
            self._store.discard((new,))
            if not isinstance(error, (NotFound, Conflict)):
                raise

    def _is_weaker(self, new: StoredBlock, old: StoredBlock) -> bool:
        if _count_tolerated_losses(new) < _count_tolerated_losses(old):
            return True
        return self._store.count_nodes(new) == 1 and self._store.count_nodes(old) > 1

    def _new_deadline(self) -> float:
        return self._clock.monotonic() + STEP_SECONDS


def _count_tolerated_losses(stored: StoredBlock) -> int:
    return parse_scheme(stored.profile).losses_survived - len(stored.missing)
