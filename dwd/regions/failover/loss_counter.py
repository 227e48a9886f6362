"""Counts exactly which writes of a fenced region had not reached the region that took over.

The fenced region's backlog is only an upper bound. It also has changes that arrived without an acknowledgement, and
changes that the region merely relays. So the region asks the target about each version in its backlog, before it sends
any of them.

A change is lost if the target lacks it when asked, so no clocks are compared. The fenced region already receives
changes, so a lost write that was since overwritten elsewhere is counted by its conflict record.
If that happens during the count, the backlog lists the write a second time, so the count remembers what it has seen.

Invariant: before the count, no node of the fenced region sends a change to a region that knows of the failover. One
that has not learned of it sends the old epoch, which is refused. One that has, waits (`require_counted`). The epoch and
the failover's record are stored in one step, so no node knows one without the other.
"""

import hashlib
from collections.abc import AsyncIterator, Sequence
from typing import ClassVar

from dwd.base.clock import Clock
from dwd.base.crdt.clock import region_of
from dwd.base.crdt.resolutions import is_conditional
from dwd.base.errors import InvalidArgument
from dwd.base.failovers import Failover, LossBasis, Risk
from dwd.base.frozen import frozen
from dwd.base.ids import RegionId, Stamp, stamp_ms
from dwd.base.regions import Federation, Region
from dwd.base.versions import NULL_VERSION, conflict_version_id, is_hidden_version
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.replication.commands import STEP_ROWS
from dwd.meta.core.shard.replication.queries import Sighting
from dwd.meta.core.shard.replication.rows import SharedEntry, Slot
from dwd.regions.membership.ports import Ask, Links
from dwd.regions.replication.object_replicator import LOCAL_SECONDS
from dwd.regions.replication.pending import iter_pending_pages
from dwd.regions.replication.receiver import find_entries
from dwd.regions.replication.shard_config import require_holders

REMEMBERED_MAX = 250_000
"""The most lost versions of one bucket that a count can recognize again. They take about 25 MB."""


@frozen
class ReceivedDots:
    """For each version, the timestamp of the caller's newest change that the responding region has, or 0."""

    dots: tuple[Stamp, ...]


@frozen
class AskReceived(Ask[ReceivedDots]):
    """Asks which of the caller's changes to these versions have arrived."""

    bulk: ClassVar[bool] = True
    bucket: str
    identity: int
    slots: tuple[Slot, ...]


@frozen
class _LostVersion:
    """A version with changes that the target lacks. `size` is 0 if it lacks only edits."""

    write: bytes
    size: int
    first_ms: int
    last_ms: int
    basis: LossBasis
    """How far `first_ms` can be trusted. For an upper bound, the first change came at that time or later."""


class LossCounter:
    """Counts the loss of a failover in its source, and answers the source's questions in its target."""

    def __init__(self, *, meta: MetaClient, links: Links, clock: Clock) -> None:
        self._meta, self._links, self._clock = meta, links, clock
        links.serve(AskReceived, self._serve_received)

    async def count(self, federation: Federation, record: Failover) -> Risk:
        """Returns the loss. It is exact if the oldest change has a date, and no bucket exceeds REMEMBERED_MAX.

        Raises the errors of `read_pending_page` and `Links.ask`.
        """
        target = federation.charter.region_by_number(record.target)
        operations = size = newest_ms = 0
        oldest: _LostVersion | None = None
        doubts: set[LossBasis] = set()
        async for row in self._meta.view.iter_buckets():
            if target not in self._meta.view.replication(row.name).peers(federation):
                continue
            counted: set[bytes] = set()
            async for lost in self._iter_lost_versions(row.name, target, record):
                if oldest is None or lost.first_ms < oldest.first_ms:
                    oldest = lost
                if lost.basis is LossBasis.ESTIMATE:  # it may be older than all others
                    doubts.add(lost.basis)
                if lost.write in counted:
                    continue
                if len(counted) < REMEMBERED_MAX:
                    counted.add(lost.write)
                else:
                    doubts.add(LossBasis.UPPER_BOUND)
                operations, size, newest_ms = operations + 1, size + lost.size, max(newest_ms, lost.last_ms)
        oldest_ms = oldest.first_ms if oldest else 0
        if oldest and oldest.basis is not LossBasis.EXACT:
            doubts.add(oldest.basis)
        return Risk(
            operations=operations,
            bytes=size,
            rpo_ms=max(newest_ms - oldest_ms, 1) if operations else 0,
            is_measured=True,
            is_exact=not doubts,
            is_upper_bound=doubts == {LossBasis.UPPER_BOUND},
            oldest_unix_ms=oldest_ms,
        )

    async def _iter_lost_versions(self, bucket: str, target: Region, record: Failover) -> AsyncIterator[_LostVersion]:
        async for page in iter_pending_pages(self._meta, bucket, target.number, self._new_deadline):
            changes = [change for change in page if _is_client_change(change)]
            slots = [change.slot for change in changes]
            dots = await self._fetch_received(bucket, target, slots)
            # The target may have the write of a conflict record, but not yet the write that beat it.
            contested = [_make_null_slot(slot.key) for slot in slots if is_hidden_version(slot.name)]
            dots |= await self._fetch_received(bucket, target, contested)
            entries = await find_entries(self._meta, bucket, {*slots, *contested}, deadline=self._new_deadline())
            for change in changes:
                origin = _make_null_slot(change.slot.key) if is_hidden_version(change.slot.name) else change.slot
                history = [entries[slot] for slot in (change.slot, origin) if slot in entries]
                if lost := _find_loss(change, history, record.source, max(dots[change.slot], dots[origin])):
                    yield lost

    async def _fetch_received(self, bucket: str, target: Region, slots: Sequence[Slot]) -> dict[Slot, Stamp]:
        if not slots:
            return {}
        request = AskReceived(bucket=bucket, identity=self._meta.view.shared_bucket_id(bucket), slots=tuple(slots))
        reply = await self._links.ask(target, request, deadline=self._new_deadline())
        return dict(zip(slots, reply.dots, strict=True))

    async def _serve_received(self, asker: Region, request: AskReceived) -> ReceivedDots:
        if len(request.slots) > STEP_ROWS:
            raise InvalidArgument("geo.malformed", "the request names too many versions")
        entries = {}
        if request.identity and self._meta.view.shared_bucket_id(request.bucket) == request.identity:
            require_holders(self._meta.view, request.bucket, asker)
            entries = await find_entries(self._meta, request.bucket, request.slots, deadline=self._new_deadline())
        dots = (_find_received(entries.get(slot), asker.number) for slot in request.slots)
        return ReceivedDots(dots=tuple(dots))

    def _new_deadline(self) -> float:
        return self._clock.monotonic() + LOCAL_SECONDS


def _is_client_change(change: Sighting) -> bool:
    """Returns whether clients made the change. That is untrue of drafts, and of the removal of a conflict record."""
    return not is_hidden_version(change.slot.name) or change.slot.name == conflict_version_id(change.dot)


def _find_loss(
    change: Sighting, history: Sequence[SharedEntry], source: RegionId, received: Stamp
) -> _LostVersion | None:
    """Returns what the target lacks of a version. `history` has its entry, and for a conflict record its key's."""
    lost = [dot for dot in (change.dot, *change.edits) if region_of(dot) == source and dot > received]
    if not lost:
        return None
    first, basis = min(lost), LossBasis.EXACT
    stored = min((entry.since for entry in history), default=change.since)
    own = next((entry.register for entry in history if entry.register.dot == change.dot), None)
    if own is not None and change.dot in lost and not is_conditional(own):
        follows_loss = any(region_of(dot) == source and received < dot < first for dot in own.vector)
    else:  # neither an edit nor a conditional write says which write of its own region it replaced
        follows_loss = stamp_ms(min(stored, change.since)) < stamp_ms(first)
    if follows_loss:
        seen = (change.dot, *change.edits, *(own.vector if own else ()))
        is_shared = any(dot > received and region_of(dot) not in {source, 0} for dot in seen)
        first, basis = _date_first_loss(first, stored, change.since, received, is_shared=is_shared)
    return _LostVersion(
        write=_identify_write(change),
        size=change.size if change.dot in lost else 0,
        first_ms=stamp_ms(first),
        last_ms=stamp_ms(max(lost)),
        basis=basis,
    )


def _date_first_loss(
    last: Stamp, stored: Stamp, listed: Stamp, received: Stamp, *, is_shared: bool
) -> tuple[Stamp, LossBasis]:
    """Dates the first of a version's lost changes, of which only the last is stored.

    `stored` is the time of the oldest change that some region has not acknowledged. The target may have that change,
    or it may be another region's. A version that changes in the retry queue forgets that time. The queue's own time,
    `listed`, can be too late.
    """
    if listed < stored or stored >= last:
        return min(listed, last), LossBasis.ESTIMATE
    if is_shared or stamp_ms(stored) <= stamp_ms(received):
        return max(stored, received), LossBasis.UPPER_BOUND
    return stored, LossBasis.EXACT


def _identify_write(change: Sighting) -> bytes:
    """Returns a short ID of the write, which stays the same when it is edited or becomes a conflict record."""
    return hashlib.blake2b(f"{change.dot} {change.slot.key}".encode(), digest_size=16).digest()


def _make_null_slot(key: str) -> Slot:
    return Slot(key=key, name=NULL_VERSION)


def _find_received(entry: SharedEntry | None, writer: RegionId) -> Stamp:
    """Returns the writer's newest change that the entry includes, or 0."""
    if entry is None:
        return Stamp(0)
    register = entry.register
    dots = (register.dot, *register.vector, *register.notes.seen)
    return max((dot for dot in dots if region_of(dot) == writer), default=Stamp(0))
