"""Applies RevertKeys, which makes earlier versions current again by adding versions that share their blocks."""

from __future__ import annotations

from dwd.base.errors import InvalidArgument, Unavailable
from dwd.base.versions import LATEST, Versioning
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import objects, versions
from dwd.meta.core.shard.commands import BATCH_MAX, Reversion, RevertKeys
from dwd.meta.core.shard.replication import local_writes, slots
from dwd.meta.core.shard.replication.rows import Content, Slot
from dwd.meta.core.shard.restore.commands import PLACEMENTS_MAX
from dwd.meta.core.shard.state import Shard, check_metadata
from dwd.meta.core.tx import At


def revert_keys(shard: Shard, command: RevertKeys, at: At) -> Receipt:
    """Applies the command, or raises DwError before the first write."""
    if len(command.reversions) > min(BATCH_MAX, PLACEMENTS_MAX):
        raise InvalidArgument("meta.limit", f"at most {BATCH_MAX} keys are reverted at a time")
    for reversion in command.reversions:
        shard.check_local_write(command.bucket, reversion.key.encode(), command.bucket_epoch)
        check_metadata(size=0, etag="", headers=reversion.headers, checksum="")
    if command.stamp >= at.stamp:
        raise Unavailable("meta.clock_behind", "a shard's time is behind that of the undo", hint="check the clocks")
    shard.trackers.placing = command.job
    try:
        count = sum(
            _revert_key(shard, command, reversion, -(at.index * PLACEMENTS_MAX + number), at)
            for number, reversion in enumerate(command.reversions)
        )
    finally:
        shard.trackers.placing = 0
    return Receipt(index=at.index, stamp=at.stamp, count=count)


def _revert_key(shard: Shard, command: RevertKeys, reversion: Reversion, inline_id: int, at: At) -> bool:
    """Adds the key's new version, or returns False if the key has changed."""
    bucket, key, stamp = command.bucket, reversion.key.encode(), command.stamp
    if _read_latest_stamp(shard, bucket, key) != reversion.latest or reversion.latest >= stamp:
        return False
    if reversion.source:
        source = versions.find(shard.tx, bucket, key, reversion.source)
        if source is None or source.marker or source.content.changed != reversion.source_seen:
            return False
        new = objects.share_data(shard, source.content, reversion.headers, inline_id=inline_id)
    else:
        new = objects.NewObject(size=0, etag="", headers=reversion.headers, checksum="", part_count=0)
    content = Content(size=new.size, etag=new.etag, modified=stamp, marker=not reversion.source, lock=reversion.lock)
    slot = Slot(key=reversion.key, name=stamp)
    slots.replace_version(
        shard, bucket, slot, (content, new), at, versioning=Versioning.ENABLED, keep_as=0, is_vacant=True
    )
    written = local_writes.make_version_time(shard, bucket, at)
    local_writes.record_write(shard, bucket, key, stamp, written, size=new.size, etag=new.etag)
    return True


def _read_latest_stamp(shard: Shard, bucket: str, key: bytes) -> int:
    if row := versions.select_version_row(shard.tx, "stamp", bucket, key, LATEST):
        return int(row[0])
    unversioned = versions.find(shard.tx, bucket, key, LATEST)
    return unversioned.stamp if unversioned else 0
