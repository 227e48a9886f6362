"""Asks other regions whether they may have deleted an old object version and garbage-collected its tombstone.

A region's horizon is the time up to which it has garbage-collected tombstones. It rejects older versions, because
accepting one could undo a deletion. A newly joined region has no horizon, and must accept old versions to get its
initial copy of the data. But an outdated region may also offer it old versions that were deleted elsewhere. The new
region cannot tell the two kinds apart, so it accepts an old version only if no other region would reject it.

An offer can also be overtaken: the sender acknowledges an old tombstone, which is then collected at once, while its
earlier offer of the version is still under way. A version from before the horizon is therefore accepted only once its
sender has confirmed that it still has that write.

Hazard: regions that were removed or forcibly failed over are not asked. A version that only they have deleted can
therefore reappear. If their answer were required, a new region could never be filled to replace a lost one.
"""

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.crdt.register import NO_DOT
from dwd.base.errors import Conflict, DeadlineExceeded, DwError, InvalidArgument, InvariantViolation, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, Stamp, stamp_ms
from dwd.base.regions import Region, RegionState
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.replication.merge import make_maybe_deleted_error
from dwd.meta.core.shard.replication.queries import FindEntries
from dwd.meta.core.shard.replication.rows import Debt, Slot
from dwd.meta.core.stored_texts import reword_error
from dwd.regions.membership.ports import Ask, Links
from dwd.regions.replication.messages import OFFERED_MAX, Acknowledgement, Offer, Offered, error_to_ack
from dwd.regions.replication.object_replicator import ObjectReplicator
from dwd.regions.replication.shard_config import TOMBSTONE_MS_MIN, require_holders
from dwd.runtime.concurrency import for_each_concurrent

DOUBT_MS = TOMBSTONE_MS_MIN - 3_600_000
"""The age from which a version must be checked with other regions.

No region can have garbage-collected the tombstone of a younger version, even if its clock is an hour ahead.
"""
ASK_SECONDS = 10.0
_BUCKET_DELETED_CODE = "geo.bucket_was_deleted"
OUTLIVED_BUCKET = error_to_ack(
    Conflict(
        _BUCKET_DELETED_CODE,
        "the region had this version before the bucket was deleted, so the version was probably deleted too",
        hint="delete the remaining copy, or force its replication to keep it",
    )
)
"""The rejection for a version that was written before its bucket was deleted.

The sender detects this case. The receiver cannot, because its tombstones were deleted with the bucket.
"""


@frozen
class Doubt:
    """An old object version to check (`slot`), and when its sender last knew that it existed (`vouched`)."""

    slot: Slot
    vouched: Stamp
    offered: Stamp = NO_DOT
    """If set, the question is instead whether the region, which has offered this write, no longer has it."""


@frozen
class DoubtsAnswer:
    """The reply to `AskAboutDoubts`: the versions that the region may have deleted, and whose tombstones are gone."""

    slots: tuple[Slot, ...]


@frozen
class AskAboutDoubts(Ask[DoubtsAnswer]):
    """Asks which of these versions a region would refuse as too old."""

    bucket: str
    identity: int
    doubts: tuple[Doubt, ...]


class HorizonCheck:
    """Asks other regions whether they may have deleted old versions, and answers the same question for them."""

    def __init__(self, meta: MetaClient, links: Links, clock: Clock) -> None:
        self._meta, self._links, self._clock = meta, links, clock
        links.serve(AskAboutDoubts, self._report_maybe_deleted)

    async def find_rejections(
        self, sender: Region, offer: Offer, new: Iterable[Offered]
    ) -> dict[Slot, Acknowledgement]:
        """Returns a rejection for each `new` version that must not be accepted. Recent versions need no remote call."""
        view, old_unix_ms = self._meta.view, self._clock.unix_ms() - DOUBT_MS
        whole = [item for item in new if item.content is not None]
        rejections = await self._reject_overtaken(sender, offer, whole)
        old = (item for item in whole if stamp_ms(item.vouched) < old_unix_ms)
        doubts = tuple(Doubt(slot=version.slot, vouched=version.vouched) for version in old)
        if not doubts or (federation := view.federation()) is None:
            return rejections
        request = AskAboutDoubts(bucket=offer.bucket, identity=offer.identity, doubts=doubts)
        peers = filter(view.replication(offer.bucket).is_full_replica, federation.peers())
        return rejections | await _collect_rejections(
            self._links, [peer for peer in peers if peer.number != sender.number], request, self._new_deadline()
        )

    async def _reject_overtaken(
        self, sender: Region, offer: Offer, new: Iterable[Offered]
    ) -> dict[Slot, Acknowledgement]:
        """Call it after finding that these versions have no entry. Their tombstones were then acknowledged earlier."""
        old_unix_ms, by_group = self._clock.unix_ms() - DOUBT_MS, defaultdict[GroupId, list[Offered]](list)
        for item in new:
            if 0 <= stamp_ms(item.register.client_dot) < old_unix_ms:  # the shard refuses a malformed one
                by_group[self._meta.view.group_of(offer.bucket, item.slot.key)].append(item)
        doubts: list[Doubt] = []
        for group, items in by_group.items():
            query = FindEntries(bucket=offer.bucket, slots=(items[0].slot,))
            horizon = (await self._meta.read_group(group, query, deadline=self._new_deadline())).horizon
            passing = (item for item in items if item.register.client_dot < horizon <= item.vouched)
            doubts += [Doubt(slot=item.slot, vouched=item.vouched, offered=item.register.dot) for item in passing]
        if not doubts:
            return {}
        request = AskAboutDoubts(bucket=offer.bucket, identity=offer.identity, doubts=tuple(doubts))
        try:
            gone = (await self._links.ask(sender, request, deadline=self._new_deadline())).slots
        except (Unavailable, DeadlineExceeded) as error:
            return {doubt.slot: error_to_ack(_make_unconfirmed_error(sender, error)) for doubt in doubts}
        return dict.fromkeys(gone, error_to_ack(Unavailable("objects.changed_meanwhile", "the offer is outdated")))

    async def _report_maybe_deleted(self, asking: Region, request: AskAboutDoubts) -> DoubtsAnswer:
        view, bucket = self._meta.view, request.bucket
        if len(request.doubts) > OFFERED_MAX:
            raise InvalidArgument("geo.malformed", f"a request can contain at most {OFFERED_MAX} versions")
        require_holders(view, bucket, asking)
        by_group: defaultdict[GroupId, list[Doubt]] = defaultdict(list)
        for doubt in request.doubts if view.shared_bucket_id(bucket) == request.identity else ():
            by_group[view.group_of(bucket, doubt.slot.key)].append(doubt)
        slots: list[Slot] = []
        for group, doubts in by_group.items():
            query = FindEntries(bucket=bucket, slots=tuple(doubt.slot for doubt in doubts))
            answer = await self._meta.read_group(group, query, deadline=self._new_deadline())
            known = {entry.slot: entry.register.dot for entry in answer.entries}
            for doubt in doubts:
                is_forgotten = doubt.slot not in known and doubt.vouched < answer.horizon
                if known.get(doubt.slot) != doubt.offered if doubt.offered else is_forgotten:
                    slots.append(doubt.slot)
        return DoubtsAnswer(slots=tuple(slots))

    def _new_deadline(self) -> float:
        return self._clock.monotonic() + ASK_SECONDS


def predates_bucket_deletion(reason: str) -> bool:
    """Returns whether a retry entry's `reason` says that the version predates the deletion of its bucket.

    Such an entry is sent only if it is forced.
    """
    return _BUCKET_DELETED_CODE in reason


async def force_filtered_entries(replicator: ObjectReplicator, owed: list[Debt], sifted: int) -> list[Debt]:
    """Returns the retry-queue entries `owed`, with `forced` set on those that earlier replication filters excluded.

    These are the entries last changed up to the timestamp `sifted`. Unless they are forced, the receiver might reject
    them as older than its horizon. An old entry is not forced if a third region may have deleted its version, or does
    not answer. If the version still exists in that third region, that region sends it to the receiver too.
    """
    view, clock, bucket = replicator.context.meta.view, replicator.context.clock, replicator.row.name
    settings, federation = view.replication(bucket), view.federation()
    peers = filter(settings.is_established_replica, () if federation is None else federation.peers())
    informed_peers = [peer for peer in peers if peer.number != replicator.region.number]
    to_force = {entry.slot: entry.changed for entry in owed if entry.changed <= sifted}
    old = [
        Doubt(slot=slot, vouched=stamp)
        for slot, stamp in to_force.items()
        if stamp_ms(stamp) < clock.unix_ms() - DOUBT_MS
    ]
    for first in range(0, len(old), OFFERED_MAX):
        request = AskAboutDoubts(
            bucket=bucket, identity=replicator.identity, doubts=tuple(old[first : first + OFFERED_MAX])
        )
        for slot in await _collect_rejections(
            replicator.links, informed_peers, request, clock.monotonic() + ASK_SECONDS
        ):
            to_force.pop(slot, None)
    return [
        replace(entry, forced=True, parked=False, due_unix_ms=0) if entry.slot in to_force else entry for entry in owed
    ]


async def _collect_rejections(
    links: Links, holders: list[Region], request: AskAboutDoubts, deadline: float
) -> dict[Slot, Acknowledgement]:
    rejections: dict[Slot, Acknowledgement] = {}

    async def query_region(region: Region) -> None:
        try:
            answer = await links.ask(region, request, deadline=deadline)
        except InvariantViolation:
            raise
        except DwError as error:
            for doubt in request.doubts:
                rejections.setdefault(doubt.slot, error_to_ack(_make_unconfirmed_error(region, error)))
        else:
            rejections.update(dict.fromkeys(answer.slots, error_to_ack(reword_error(make_maybe_deleted_error()))))

    unfenced = [holder for holder in holders if holder.state is not RegionState.FENCED]
    await for_each_concurrent(unfenced, query_region, at_once=len(unfenced))
    return rejections


def _make_unconfirmed_error(region: Region, error: DwError) -> Unavailable:
    return Unavailable(
        "geo.age_unconfirmed",
        (
            f"the version is a week old, and checking with region {region.name} whether it was deleted failed "
            f"({error.code})"
        ),
        hint="bring that region back online, fail it over, or remove it",
    )
