"""Remembers which regions were recently removed from a bucket, so that they can return with their copies.

For RETURN_MS after such a change, no tombstone of the bucket is collected. The returning region therefore still learns
of every deletion. Only the region that made the change knows its time for certain, so the records are not replicated.
"""

from __future__ import annotations

from dwd.base.frozen import frozen
from dwd.base.regions import Federation, Region
from dwd.base.replication import RETURN_MS, Replication
from dwd.meta.records import Records
from dwd.meta.view import ControlView
from dwd.objects.context import Context


@frozen
class RegionRemoval:
    """A time at which the region still stored the bucket."""

    unix_ms: int


async def record_removals(
    context: Context, federation: Federation, bucket: str, before: Replication, after: Replication
) -> None:
    """Records the full replicas that a change of settings removes, and forgets old removals."""
    records, now = _removals(context), context.clock.unix_ms()
    for record in records.read_local(context.meta.view):
        if record.value.unix_ms + RETURN_MS <= now:
            await records.remove(record.name)
    for region in federation.charter.members():
        if before.is_full_replica(region) and not after.is_stored_in(region):
            await records.put(f"{bucket}/{region.number}", RegionRemoval(unix_ms=now))


async def was_removed_recently(context: Context, bucket: str, region: Region) -> bool:
    """Returns whether this region removed `region` from the bucket within RETURN_MS."""
    record = await _removals(context).find(f"{bucket}/{region.number}")
    return record is not None and context.clock.unix_ms() < record.value.unix_ms + RETURN_MS


def list_regions_without(view: ControlView, bucket: str) -> list[str]:
    """Returns the other regions that receive no changes to the bucket. They may have copies from earlier."""
    peers = federation.peers() if (federation := view.federation()) else ()
    return [peer.name for peer in peers if not view.replication(bucket).is_stored_in(peer)]


def _removals(context: Context) -> Records[RegionRemoval]:
    return Records("region-removal", RegionRemoval, meta=context.meta, clock=context.clock)
