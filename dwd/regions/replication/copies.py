"""Reports which object versions this region stores, so that another region can delete its copies (`drop_copies.py`).

Invariant: two regions never both delete a version, each believing that the other keeps it. A region answers only if it
stores the whole bucket, and has no job that deletes its own copies. The asking region records its job before it asks.
So if two regions ask each other at the same time, both refuse.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import ClassVar

from dwd.base.crdt.clock import covers
from dwd.base.crdt.register import NO_DOT
from dwd.base.errors import Conflict, Corrupt, InvalidArgument, PermissionDenied, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, Stamp, stamp_ms
from dwd.base.regions import Region
from dwd.base.units import DAY_MS
from dwd.meta.core.control.queries import GetBucket
from dwd.meta.core.control.replication.accounts import LIVE, MERGED_INTO
from dwd.meta.core.shard.replication.commands import STEP_ROWS, Copy, DropCopies
from dwd.meta.core.shard.replication.queries import FindEntries, GetDelivery, Sighting
from dwd.meta.core.shard.replication.rows import SharedEntry, Slot
from dwd.meta.view import ControlView
from dwd.objects.context import Context
from dwd.objects.read_through import open_seeding
from dwd.regions.membership.ports import Ask, Links
from dwd.regions.replication.left_copies import read_locks
from dwd.regions.replication.object_replicator import LOCAL_SECONDS
from dwd.regions.replication.receiver import unknown_bucket_error
from dwd.regions.replication.shard_config import TOMBSTONE_MS_MIN, find_drop_job, read_replication_states

NOT_WHOLE = "geo.not_whole"
BUCKET_GONE = "geo.bucket_gone"


@frozen
class Held:
    """What a region stores for one version: the fields of its CRDT register that a comparison needs.

    `dot` is the ID of the write, or 0 if the region has no entry for the version.
    """

    dot: Stamp = NO_DOT
    dated: Stamp = NO_DOT
    lives: bool = False
    vector: tuple[Stamp, ...] = ()
    edits: tuple[Stamp, ...] = ()
    horizon: int = 0
    """The timestamp up to which tombstones may have been garbage-collected."""
    has_replacement: bool = False
    """Whether the entry is the tombstone of a resolved conflict whose losing content was kept.

    Such a tombstone names the new write that holds that content. If the tombstone may be garbage-collected soon, this
    field is False anyway.
    """
    is_locked: bool | None = None
    """Whether the version is locked now. None unless locks were requested."""

    def has_deleted(self, one: Sighting) -> bool:
        """Returns whether this is a tombstone whose writer had seen the given version and all its edits."""
        is_later = (self.dated, self.dot) > one.rank
        return not self.lives and is_later and all(covers(self.vector, dot) for dot in (one.dot, *one.edits))

    def has_overruled(self, one: Sighting) -> bool:
        """Returns whether this entry is an automatic conflict resolution that replaced the version `one`."""
        return self.lives and self.dated == one.dated and self.dot > one.dot

    def may_have_deleted(self, one: Sighting) -> bool:
        """Returns whether the version has no entry, and its tombstone could have been garbage-collected."""
        return not self.dot and self.horizon > one.dot

    def may_follow_deletion_of(self, one: Sighting) -> bool:
        """Returns whether the version `one` may have been deleted before this entry was written.

        That is possible if this entry is newer than `one`, and `one` is older than `horizon`. The tombstone of such a
        deletion may already have been garbage-collected.
        """
        return self.dated > one.dated and self.horizon > one.dot


@frozen
class CopiesAnswer:
    """The reply to `AskAboutCopies`: what the region stores for each requested version, in request order."""

    held: tuple[Held, ...]

    def pair_with(self, asked: Sequence[Sighting]) -> Iterator[tuple[Sighting, Held]]:
        """Pairs each requested entry with its result. Raises Corrupt if the counts differ."""
        if len(asked) != len(self.held):
            raise Corrupt("geo.malformed", "a region did not return a result for every version")
        return zip(asked, self.held, strict=True)


@frozen
class AskAboutCopies(Ask[CopiesAnswer]):
    """Asks which versions a region stores. Fails with Conflict geo.not_whole or geo.bucket_gone.

    With `leaving`, the request also fails while the asked region still replicates the bucket to the caller.
    """

    bulk: ClassVar[bool] = True
    bucket: str
    identity: int
    slots: tuple[Slot, ...]
    leaving: bool = False
    with_locks: bool = False


class CopyCheck:
    """Tells other regions which versions this region stores, by answering `AskAboutCopies`."""

    def __init__(self, context: Context) -> None:
        self._meta, self._clock = context.meta, context.clock

    def serve(self, links: Links) -> None:
        """Registers the handler for requests from other regions."""
        links.serve(AskAboutCopies, self._report_copies)

    async def _report_copies(self, asker: Region, ask: AskAboutCopies) -> CopiesAnswer:
        if len(ask.slots) > STEP_ROWS:
            raise InvalidArgument("geo.malformed", f"a request can contain at most {STEP_ROWS} versions")
        await self._require_full_copy(asker, ask.bucket, ask.identity)
        view, states = self._meta.view, dict[Slot, Held]()
        if ask.leaving:
            await self._require_sending_stopped(asker, ask.bucket)
        by_group: defaultdict[GroupId, list[Slot]] = defaultdict(list)
        for slot in ask.slots:
            by_group[view.group_of(ask.bucket, slot.key)].append(slot)
        for group, slots in by_group.items():
            query = FindEntries(bucket=ask.bucket, slots=tuple(slots))
            answer = await self._meta.read_group(group, query, deadline=self._new_deadline())
            horizon = max(answer.horizon, view.find_undelete_write_id(ask.bucket, ask.identity))
            states |= dict.fromkeys(slots, Held(horizon=horizon))
            locks = await read_locks(self._meta, self._clock, ask.bucket, slots) if ask.with_locks else None
            for entry in answer.entries:
                register = entry.register
                states[entry.slot] = Held(
                    dot=register.dot,
                    dated=register.client_dot,
                    lives=not register.deleted,
                    vector=register.vector,
                    edits=register.notes.seen,
                    horizon=horizon,
                    has_replacement=register.replacement is not None
                    and await self._is_tombstone_retained(ask.bucket, entry),
                    is_locked=None if locks is None else entry.slot in locks,
                )
        await self._require_full_copy(asker, ask.bucket, ask.identity)  # the copy must stay complete during the read
        return CopiesAnswer(held=tuple(states[slot] for slot in ask.slots))

    async def _is_tombstone_retained(self, bucket: str, tombstone: SharedEntry) -> bool:
        """Returns whether the tombstone will remain for another day, or has yet to reach some region."""
        if stamp_ms(tombstone.changed) > self._clock.unix_ms() - TOMBSTONE_MS_MIN + DAY_MS:
            return True
        query = GetDelivery(bucket=bucket, slot=tombstone.slot)
        delivery = await self._meta.read_key(bucket, tombstone.slot.key, query, deadline=self._new_deadline())
        return len(delivery.reached) < len(delivery.filters)

    async def _require_sending_stopped(self, asker: Region, bucket: str) -> None:
        """Raises Unavailable until every shard has stopped replicating the bucket to the calling region.

        Once stopped, a shard no longer tracks what that region has received. It therefore resends everything if
        replication to the region starts again.
        """
        follows = self._meta.view.replication(bucket).is_stored_in(asker)
        for group in self._meta.holders(bucket):
            share = (
                await read_replication_states(self._meta, group, bucket=bucket, deadline=self._new_deadline())
            ).get(bucket)
            follows = follows or share is None or any(feed.region == asker.number for feed in share.feeds)
        if follows:
            raise Unavailable(
                "geo.settings_behind", f"the regions do not yet agree on which of them store bucket {bucket}"
            )

    async def _require_full_copy(self, asker: Region, name: str, identity: int) -> None:
        if asker.witness:
            raise PermissionDenied("federation.witness", "a witness cannot read or change objects")
        row = (await self._meta.read(GetBucket(name=name), deadline=self._new_deadline())).bucket
        view, federation = self._meta.view, self._meta.view.federation()
        if view.shared_bucket_id(name) != identity:
            notes = view.replicated_bucket_state(name, identity)
            if notes.seen and not (notes.values(LIVE) or notes.values(MERGED_INTO)):
                raise Conflict(BUCKET_GONE, f"bucket {name} was deleted")
        if row is None or row != view.bucket(name) or federation is None or view.shared_bucket_id(name) != identity:
            raise unknown_bucket_error(name)
        own, settings = federation.own, view.replication(name)
        if not settings.is_full_replica(own) or open_seeding(view, own, settings, name) or find_drop_job(view, name):
            raise Conflict(NOT_WHOLE, f"region {own.name} does not have a full copy of bucket {name} yet")

    def _new_deadline(self) -> float:
        return self._clock.monotonic() + LOCAL_SECONDS


def build_drop_commands(view: ControlView, bucket: str, copies: Iterable[Copy]) -> dict[GroupId, DropCopies]:
    """Groups the copies by shard, and returns one `DropCopies` command for each of those shards."""
    by_group: defaultdict[GroupId, list[Copy]] = defaultdict(list)
    for copy in copies:
        by_group[view.group_of(bucket, copy.slot.key)].append(copy)
    return {group: DropCopies(bucket=bucket, copies=tuple(batch)) for group, batch in by_group.items()}
