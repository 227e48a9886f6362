"""Counts exactly which writes of a fenced region had not reached the region that took over.

The fenced region's backlog is only an upper bound. It also has changes that arrived without an acknowledgement, and
changes that the region merely relays. So the region asks the target about each version in its backlog, before it sends
any of them.

A change is lost if the target lacks it when asked, so no clocks are compared. The fenced region already receives
changes, so a lost write that was since overwritten elsewhere is counted by its conflict record.
If that happens during the count, the backlog lists the write a second time, so the count remembers what it has seen.

Invariant: no node of the fenced region delivers a change before the count. One that has not learned of the failover
sends the old epoch, which the target refuses. One that has, waits (`require_counted`). The epoch and the failover's
record are stored in one step, so no node knows one without the other.
"""

from __future__ import annotations

import hashlib
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from typing import ClassVar

from dwd.base.clock import Clock
from dwd.base.crdt.clock import region_of
from dwd.base.errors import InvalidArgument
from dwd.base.failovers import Failover, Risk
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
    """Asks which of the caller's changes to these versions have arrived. Release 1.4 lacks this request."""

    bulk: ClassVar[bool] = True
    bucket: str
    identity: int
    slots: tuple[Slot, ...]


class LossCounter:
    """Counts the loss of a failover in its source, and answers the source's questions in its target."""

    def __init__(self, *, meta: MetaClient, links: Links, clock: Clock) -> None:
        self._meta, self._links, self._clock = meta, links, clock
        links.serve(AskReceived, self._serve_received)

    async def count(self, federation: Federation, record: Failover) -> Risk:
        """Returns the exact loss, or an upper bound if a bucket has lost more than REMEMBERED_MAX versions.

        Raises the errors of `read_pending_page` and `Links.ask`.
        """
        target = federation.charter.region_by_number(record.target)
        operations = size = oldest_ms = newest_ms = 0
        is_exact = True
        async for row in self._meta.view.iter_buckets():
            if target not in self._meta.view.replication(row.name).peers(federation):
                continue
            counted: set[bytes] = set()
            async for change, first_ms, last_ms in self._iter_lost_versions(row.name, target, record):
                if (write := _identify_write(change)) in counted:
                    continue
                if len(counted) < REMEMBERED_MAX:
                    counted.add(write)
                else:
                    is_exact = False
                operations, size = operations + 1, size + change.size
                oldest_ms, newest_ms = min(oldest_ms or first_ms, first_ms), max(newest_ms, last_ms)
        return Risk(
            operations=operations,
            bytes=size,
            rpo_ms=max(newest_ms - oldest_ms, 1) if operations else 0,
            is_measured=True,
            is_exact=is_exact,
            is_upper_bound=not is_exact,
            oldest_unix_ms=oldest_ms,
        )

    async def _iter_lost_versions(
        self, bucket: str, target: Region, record: Failover
    ) -> AsyncIterator[tuple[Sighting, int, int]]:
        """Yields each version, with the bytes that were lost as its size, and the times of its first and last loss."""
        async for page in iter_pending_pages(self._meta, bucket, target.number, self._new_deadline):
            changes = [change for change in page if _is_client_change(change)]
            dots = await self._fetch_received(bucket, target, [change.slot for change in changes])
            # The target may have the write of a conflict record, but not yet the write that beat it.
            contested = [change.slot.key for change in changes if is_hidden_version(change.slot.name)]
            current = await self._fetch_received(bucket, target, [_make_null_slot(key) for key in contested])
            for change in changes:
                received = dots[change.slot]
                if is_hidden_version(change.slot.name):
                    received = max(received, current[_make_null_slot(change.slot.key)])
                lost = [
                    dot for dot in (change.dot, *change.edits) if region_of(dot) == record.source and dot > received
                ]
                if lost:
                    # `since` dates an earlier change that was overwritten, unless the target has received that one.
                    earlier = [change.since] if stamp_ms(change.since) > stamp_ms(received) else []
                    version = change if change.dot in lost else replace(change, size=0)
                    yield version, stamp_ms(min(lost + earlier)), stamp_ms(max(lost))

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
