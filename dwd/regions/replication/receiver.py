"""Receives the object versions that other regions offer.

Any node can do so, because all progress is recorded in the metadata shards.

Invariants: an object's bytes are stored on devices before its metadata references them. A version is acknowledged
(`Reception.TAKEN`) only after the shard has committed it.

A partial replica is a region that stores only part of a bucket, and it must not serve outdated versions. Replication
rules select the versions that it gets. Once it stores a key, it must also get the key's newer versions, even if no rule
selects them. Those versions are therefore offered without their content, and the receiver requests the content if it
stores an earlier version.

That check fails if the earlier version is still in flight. To cover this case, the partial replica offers every version
that it accepts back to its sender. A region with the whole bucket responds by queuing the key's later versions again.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable
from dataclasses import replace

from dwd.base import writers
from dwd.base.blocks import BundleMember, StoredBlock
from dwd.base.crdt.register import Register, merge, needs_content
from dwd.base.errors import Busy, Conflict, DwError, InvalidArgument, InvariantViolation, PermissionDenied, Unavailable
from dwd.base.ids import GroupId
from dwd.base.regions import Region
from dwd.base.versions import UNLOCKED, is_hidden_version
from dwd.meta.client import MetaClient
from dwd.meta.core.control.queries import GetBucket
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.bundles.commands import BUNDLE_CLOSED
from dwd.meta.core.shard.queries import HeadObject
from dwd.meta.core.shard.replication.commands import MergeRemote, SettleDebts, StageRemote
from dwd.meta.core.shard.replication.filters import version_sort_key
from dwd.meta.core.shard.replication.merge import make_locked_error
from dwd.meta.core.shard.replication.queries import FindEntries, FindRelatives, GetArrived
from dwd.meta.core.shard.replication.rows import Debt, SharedEntry, Slot
from dwd.meta.core.stored_texts import reword_error
from dwd.objects.class_retention import retention_classes, with_class_lock
from dwd.objects.context import Context
from dwd.objects.core.headers import decode_if_extended
from dwd.objects.upload import Target, may_take_effect
from dwd.regions.membership.ports import Links
from dwd.regions.replication import payload_codec, replacements
from dwd.regions.replication.horizon_check import HorizonCheck
from dwd.regions.replication.messages import (
    OFFERED_MAX,
    TAKEN,
    WANTED,
    Acknowledgement,
    Offer,
    OfferAnswer,
    Offered,
    OfferPiece,
    Piece,
    error_to_ack,
)
from dwd.regions.replication.shard_config import find_drop_job, try_get_replication
from dwd.regions.replication.staging_order import StagingOrder
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.observability.metrics import Audience, counter

SERVE_SECONDS = 20.0
MERGES_AT_ONCE = 50
"""The maximum number of versions of one offer that are merged concurrently.

Concurrent merges share a Raft commit. The limit exists because preparing them blocks the event loop for a few
milliseconds.
"""
_TRANSIENT_CONFLICTS = frozenset({"meta.bucket_stale", "meta.layout_fenced", "meta.version_needed"})
"""The codes of Conflict errors that stop occurring once this node's copy of the cluster-wide state is current."""

_MERGED = counter(
    "dwd.geo.merged",
    "Changes merged from other regions, by region",
    "{change}",
    labels=("region",),
    needed_by=Audience.PLANNERS,
)
_CONFLICTS = counter(
    "dwd.geo.conflicts", "Writes that lost a conflict with a concurrent write", "{conflict}", needed_by=Audience.OWNERS
)


class Receiver:
    """Stores the versions and blocks that other regions send with `Offer` and `OfferPiece`."""

    def __init__(self, context: Context, doubts: HorizonCheck) -> None:
        self._horizon_check = doubts
        self._context = context
        self._meta = context.meta
        self._order = StagingOrder(context.meta, context.clock)

    def serve(self, links: Links) -> None:
        """Registers the handlers for requests from other regions."""
        links.serve(Offer, self.receive_offer)
        links.serve(OfferPiece, self.receive_piece)

    async def receive_offer(self, sender: Region, offer: Offer) -> OfferAnswer:
        """Merges the offered versions, and returns an acknowledgment for each.

        Raises InvalidArgument, or Unavailable if the bucket is missing or its shards do not answer.
        """
        if len(offer.versions) > OFFERED_MAX:
            raise InvalidArgument("geo.malformed", f"an offer can contain at most {OFFERED_MAX} versions")
        row = self._find_bucket(sender, offer.bucket, offer.identity)
        deadline = self._context.clock.monotonic() + SERVE_SECONDS
        if row is None:
            await self._require_bucket_gone(offer, deadline)
            return _answer_without_bucket(offer)
        local = await find_entries(self._meta, row.name, (item.slot for item in offer.versions), deadline=deadline)
        rejections = await self._horizon_check.find_rejections(
            sender, offer, (item for item in offer.versions if item.slot not in local)
        )
        answers = [WANTED] * len(offer.versions)

        async def receive(index: int) -> None:
            item = offer.versions[index]
            current = local[item.slot].register if item.slot in local else None
            try:
                await self._resend_resolution(sender, row, item, local.get(item.slot), deadline)
                answers[index] = rejections.get(item.slot) or await self._receive_change(
                    sender, row, item, current, deadline
                )
            except InvariantViolation:
                raise
            except DwError as error:
                answers[index] = error_to_ack(error)

        await for_each_concurrent(range(len(answers)), receive, at_once=min(len(answers), MERGES_AT_ONCE))
        return OfferAnswer(acknowledgements=tuple(answers))

    async def receive_piece(self, sender: Region, offer: OfferPiece) -> Acknowledgement:
        """Stores one block of a large version, and stages it: the shard records it until the version is complete.

        Raises Unavailable if the bucket is missing.
        """
        row = self._find_bucket(sender, offer.bucket, offer.identity)
        if row is None:
            raise unknown_bucket_error(offer.bucket)
        deadline = self._context.clock.monotonic() + SERVE_SECONDS
        target = Target(row, offer.slot.key, offer.storage_class)
        try:
            command = StageRemote(
                bucket=row.name,
                key=offer.slot.key,
                bucket_epoch=row.epoch,
                slot=offer.slot.name,
                dot=offer.dot,
                part=offer.part,
                within=offer.within,
                block=await payload_codec.store_piece(self._context, target, offer.piece, deadline=deadline),
                salt=offer.salt,
                storage_class=offer.storage_class,
            )
            if offer.early:
                await self._stage_in_order(offer, command)
            else:
                await self._propose(command, deadline)
        except InvariantViolation:
            raise
        except DwError as error:
            return error_to_ack(error)
        self._order.wake_next(offer)
        return TAKEN

    async def _stage_in_order(self, offer: OfferPiece, command: StageRemote) -> None:
        """Stages a block once the previous block of its version is staged.

        A block that is already staged counts as accepted. Two regions may send the same version at once. If duplicate
        blocks were rejected, each sender could cause the other's transfer to fail.
        """
        is_next = False
        try:
            is_next = await self._order.await_turn(offer)
        finally:
            if not is_next:
                self._context.blocks.discard([command.block])
        if is_next:
            try:
                await self._propose(command, self._context.clock.monotonic() + SERVE_SECONDS)
            except Busy as error:
                if error.code != "geo.piece_misplaced":
                    raise

    async def _require_bucket_gone(self, offer: Offer, deadline: float) -> None:
        """Raises Unavailable unless the bucket was deleted in this region, or another bucket has its name.

        Offered tombstones for such a bucket are acknowledged but not stored. That would be unsafe if this node merely
        has not learned of the bucket yet. Another node may already be storing the versions that those tombstones
        delete.
        """
        view = self._meta.view
        is_known = view.has_bucket_state(offer.bucket, offer.identity)
        row = (await self._meta.read(GetBucket(name=offer.bucket), deadline=deadline)).bucket
        if not is_known or row != view.bucket(offer.bucket) or view.shared_bucket_id(offer.bucket) == offer.identity:
            raise unknown_bucket_error(offer.bucket)

    def _find_bucket(self, sender: Region, name: str, identity: int) -> BucketRow | None:
        if sender.witness:
            raise PermissionDenied("federation.witness", "a witness cannot read or change objects")
        view = self._meta.view
        if (job := find_drop_job(view, name)) is not None and job.step:  # what it acknowledges might be dropped
            raise Unavailable("geo.dropping", f"the region is dropping its earlier copies of bucket {name}")
        return view.bucket(name) if identity and view.shared_bucket_id(name) == identity else None

    async def _receive_change(
        self, sender: Region, row: BucketRow, one: Offered, here: Register | None, deadline: float
    ) -> Acknowledgement:
        await queue_later_versions(self._meta, row.name, sender, one, deadline=deadline)
        if merge(here, one.register) == here or (
            one.left_out and not await has_same_or_earlier(self._meta, row.name, one, here, deadline=deadline)
        ):
            return TAKEN
        if await replacements.must_await_replacement(self._meta, row.name, one, sender.number, deadline=deadline):
            return WANTED
        await self._require_class_deletable(row, one, here, deadline)
        key, content, inline, piece, storage_class = one.slot.key, None, None, None, ""
        same_as, wanted = 0, WANTED
        if needs_content(here, one.register):
            if one.content is None:
                return WANTED
            content = payload_codec.import_content(self._context.keys, row, key, one.content)
            storage_class = decode_if_extended(content.headers).storage_class
            if one.inline is not None:
                inline = payload_codec.import_inline(self._context.keys, row, key, one.inline)
            elif one.block is not None:
                piece = one.block
            elif content.size:
                query = GetArrived(bucket=row.name, slot=one.slot, dot=one.register.dot, list_sizes=content.list_sizes)
                arrived = await self._meta.read_key(row.name, key, query, deadline=deadline)
                if arrived.offset < content.size:
                    wanted = replace(WANTED, offset=arrived.offset, accepts_early=True)
                    same_as = writers.read_writer(content.headers).source  # the version that an undo has returned
                    if not same_as:
                        return wanted
        command = MergeRemote(
            bucket=row.name,
            key=key,
            bucket_epoch=row.epoch,
            created=row.created,
            versioning=row.versioning,
            slot=one.slot.name,
            register=one.register,
            source=choose_source_region(self._meta, row.name, sender, one).number,
            vouched=one.vouched,
            content=content,
            inline=inline,
            same_as=same_as,
            storage_class=storage_class,
            room=await self._context.quotas.compute_shard_limit(row, key, replica=True, deadline=deadline),
        )
        return TAKEN if await self._merge(sender, row, command, piece, deadline) else wanted

    async def _require_class_deletable(
        self, row: BucketRow, change: Offered, here: Register | None, deadline: float
    ) -> None:
        """Raises PermissionDenied objects.locked for a deletion that a data class forbids. The sender may not know.

        The shard checks only the version's own lock. It refuses the merge if the classes change after this check.
        """
        if not change.register.deleted or here is None or here.deleted:
            return
        if await is_locked_by_class(self._meta, row, change.slot, self._context.clock.unix_ms(), deadline=deadline):
            raise reword_error(make_locked_error())

    async def _merge(
        self, sender: Region, row: BucketRow, command: MergeRemote, piece: Piece | None, deadline: float
    ) -> bool:
        """Returns False if the shard cannot share the data of the version `command.same_as`."""
        try:
            receipt = await (
                self._propose(command, deadline)
                if piece is None
                else self._merge_with_block(command, Target(row, command.key, command.storage_class), piece, deadline)
            )
        except Busy as error:
            if command.same_as and error.code == "geo.content_needed":
                return False
            raise
        _MERGED.add(region=sender.name)
        if receipt.more:
            _CONFLICTS.add()
        return True

    async def _merge_with_block(self, command: MergeRemote, target: Target, piece: Piece, deadline: float) -> Receipt:
        """Stores a version's only block, and merges the version. A small one shares a block, as with a client's put."""
        context, batcher = self._context, self._context.batcher
        if (
            batcher is not None
            and 0 < piece.length <= batcher.object_bytes_max
            and not command.storage_class
            and not is_hidden_version(command.slot)
        ):
            written = await payload_codec.store_in_bundle(context, batcher, target, piece, deadline=deadline)
            if isinstance(written, StoredBlock):
                return await self._propose(replace(command, block=written), deadline)
            member = BundleMember(
                start=written.start, length=piece.length, crc32c=piece.crc32c, plain=piece.plain, packing=piece.packing
            )
            bundled = replace(command, block=written.stored, member=member, bundle_key=written.key)
            try:
                return await self._commit(bundled, lambda: batcher.release_entry(written), deadline)
            except Conflict as error:
                if error.code != BUNDLE_CLOSED:
                    raise
        block = await payload_codec.store_piece(context, target, piece, deadline=deadline)
        return await self._propose(replace(command, block=block), deadline)

    async def _resend_resolution(
        self, sender: Region, row: BucketRow, version: Offered, local: SharedEntry | None, deadline: float
    ) -> None:
        """Queues the tombstone of a resolved conflict for resending, if the sender still offers that conflict's record.

        A conflict record keeps the write that lost a conflict. The sender may have garbage-collected the tombstone
        before the winning write reached it, and then created the record again.
        """
        if (
            local is not None
            and local.register.deleted
            and is_hidden_version(version.slot.name)
            and not version.register.deleted
        ):
            command = SettleDebts(
                bucket=row.name, region=sender.number, owed=(Debt(slot=version.slot, changed=local.changed),)
            )
            await self._meta.shard(self._meta.view.group_of(row.name, version.slot.key), command, deadline=deadline)

    async def _propose(self, command: MergeRemote | StageRemote, deadline: float) -> Receipt:
        """Commits a command whose block, if it has one, is shared with no other object."""
        block, blocks = command.block, self._context.blocks
        return await self._commit(command, lambda: None if block is None else blocks.discard([block]), deadline)

    async def _commit(
        self, command: MergeRemote | StageRemote, discard: Callable[[], None], deadline: float
    ) -> Receipt:
        """Commits the command, and calls `discard` if it is certain that no metadata references the command's data."""
        try:
            receipt = await self._meta.keyed(command, deadline=deadline)
        except DwError as error:
            if not may_take_effect(error):
                discard()
            if isinstance(error, Conflict) and error.code in _TRANSIENT_CONFLICTS:
                raise Unavailable(error.code, error.message) from error
            raise
        if receipt.existed:
            discard()
        return receipt


async def is_locked_by_class(
    meta: MetaClient, row: BucketRow, slot: Slot, now_unix_ms: int, *, deadline: float
) -> bool:
    """Returns whether the retention or legal hold of a data class forbids deleting the version."""
    classes = retention_classes(meta.view, row)
    if not classes.has_retention_or_hold or is_hidden_version(slot.name):
        return False
    version = (await meta.read(HeadObject(bucket=row.name, key=slot.key, version=slot.name), deadline=deadline)).object
    if version is None:
        return False
    return with_class_lock(classes, replace(version, lock=UNLOCKED)).lock.forbids_deletion(now_unix_ms)


async def find_entries(
    meta: MetaClient, bucket: str, slots: Iterable[Slot], *, deadline: float
) -> dict[Slot, SharedEntry]:
    """Returns this region's replication entries for the object versions `slots`, from whichever shards hold them."""
    by_group: defaultdict[GroupId, list[Slot]] = defaultdict(list)
    for slot in slots:
        by_group[meta.view.group_of(bucket, slot.key)].append(slot)
    entries: dict[Slot, SharedEntry] = {}
    for group, batch in by_group.items():
        answer = await meta.read_group(group, FindEntries(bucket=bucket, slots=tuple(batch)), deadline=deadline)
        entries.update((entry.slot, entry) for entry in answer.entries)
    return entries


def _answer_without_bucket(offer: Offer) -> OfferAnswer:
    """Answers an offer for a bucket that no longer exists in this region.

    Deletions are acknowledged, because the sender may need that before it can delete the bucket. Versions that are
    hidden from clients, such as conflict records, are to be retried later. Raises Unavailable if the offer contains any
    other version.
    """
    if any(not item.register.deleted and not is_hidden_version(item.slot.name) for item in offer.versions):
        raise unknown_bucket_error(offer.bucket)
    retry = error_to_ack(unknown_bucket_error(offer.bucket))
    return OfferAnswer(acknowledgements=tuple(TAKEN if item.register.deleted else retry for item in offer.versions))


def unknown_bucket_error(bucket: str) -> Unavailable:
    """Returns the error for a bucket that this region lacks, or has under a different ID than the requested one."""
    return Unavailable(
        "geo.bucket_unknown",
        f"the region does not have bucket {bucket} yet, or has a different bucket with that name",
        hint="run `dwctl region accounts` for details",
    )


async def has_same_or_earlier(
    meta: MetaClient, bucket: str, one: Offered, here: Register | None, *, deadline: float
) -> bool:
    """Returns whether this region stores the offered version `one`, or an earlier version of the same key."""
    if here is not None and not here.deleted:
        return True
    return any(ahead < 0 for ahead, _ in await _find_key_versions(meta, bucket, one, deadline))


async def queue_later_versions(meta: MetaClient, bucket: str, sender: Region, one: Offered, *, deadline: float) -> None:
    """If the sender stores only part of the bucket, queues newer changes to the offered key for that sender.

    These are the key's next and newest versions, and later edits of the offered version.
    """
    settings, federation = try_get_replication(meta.view, bucket), meta.view.federation()
    if settings is None or not settings.rules or federation is None or one.register.deleted:
        return
    if settings.is_filtered(sender) and settings.is_full_replica(federation.own):
        retries = tuple(
            Debt(slot=entry.slot, changed=entry.changed, forced=True)  # it may be older than the tombstones there
            for ahead, entry in await _find_key_versions(meta, bucket, one, deadline)
            if ahead > 0 or (ahead == 0 and merge(one.register, entry.register) != one.register)
        )
        if retries:
            command = SettleDebts(bucket=bucket, region=sender.number, owed=retries)
            await meta.shard(meta.view.group_of(bucket, one.slot.key), command, deadline=deadline)


def choose_source_region(meta: MetaClient, bucket: str, sender: Region, one: Offered) -> Region:
    """Returns the region to record as a received version's source. The version is not offered to that region.

    Normally this is the sender. A partial replica names itself, so that it offers the version back to the sender.
    """
    settings, federation = try_get_replication(meta.view, bucket), meta.view.federation()
    if settings is None or not settings.rules or federation is None or one.register.deleted:
        return sender
    return federation.own if settings.is_filtered(federation.own) else sender


async def _find_key_versions(
    meta: MetaClient, bucket: str, offered: Offered, deadline: float
) -> list[tuple[int, SharedEntry]]:
    """Returns local versions of the offered key, each with a number that orders it against the offered version.

    The number is negative for an earlier version, positive for a later one, and 0 for the same version.
    """
    if not (rank := version_sort_key(offered.slot, offered.register.client_dot)):
        return []
    query = FindRelatives(bucket=bucket, key=offered.slot.key, rank=rank)
    answer = await meta.read_key(bucket, query.key, query, deadline=deadline)
    return [(version_sort_key(entry.slot, entry.register.client_dot) - rank, entry) for entry in answer.entries]
