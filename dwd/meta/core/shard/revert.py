"""Applies RevertKeys, which makes earlier versions current again by adding versions that share their blocks."""

from dwd.base.errors import InvalidArgument, Unavailable
from dwd.base.versions import LATEST, NULL_VERSION
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import objects, versions
from dwd.meta.core.shard.commands import BATCH_MAX, Reversion, RevertKeys
from dwd.meta.core.shard.replication import reservations
from dwd.meta.core.shard.replication.rows import Content, Slot
from dwd.meta.core.shard.restore.commands import PLACEMENTS_MAX
from dwd.meta.core.shard.state import Shard, check_metadata
from dwd.meta.core.shard.trash import restore, schema
from dwd.meta.core.shard.trash.commands import TrashSource
from dwd.meta.core.tx import At


def revert_keys(shard: Shard, command: RevertKeys, at: At) -> Receipt:
    """Applies the command, or raises DwError before the first write."""
    if len(command.reversions) > min(BATCH_MAX, PLACEMENTS_MAX):
        raise InvalidArgument("meta.limit", f"at most {BATCH_MAX} keys are reverted at a time")
    for reversion in command.reversions:
        shard.check_local_write(command.bucket, key := reversion.key.encode(), command.bucket_epoch)
        check_metadata(size=0, etag="", headers=reversion.headers, checksum="")
        if reversion.reservation and _read_latest_stamp(shard, command.bucket, key) == reversion.latest:
            reservations.check(shard, command.bucket, reversion.key, reversion.reservation)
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
    if (trashed := reversion.trashed) and trashed.in_place:
        return _put_back(shard, bucket, key, trashed, inline_id, at)
    if _read_latest_stamp(shard, bucket, key) != reversion.latest or reversion.latest >= stamp:
        return False
    if trashed and not reversion.latest and _was_deleted_since(shard, bucket, key, stamp):
        return False
    if command.unversioned and not reversion.source:
        if old := objects.find(shard.tx, bucket, key):
            objects.remove(shard, bucket, key, old, at, by=reversion.headers)
        return True
    if (new := _share_source(shard, bucket, reversion, inline_id)) is None:
        return False
    content = Content(size=new.size, etag=new.etag, modified=stamp, marker=not reversion.source, lock=reversion.lock)
    slot = Slot(key=reversion.key, name=NULL_VERSION if command.unversioned else stamp)
    restore.store(shard, bucket, slot, (content, new), at, is_versioned=not command.unversioned)
    return True


def _share_source(shard: Shard, bucket: str, reversion: Reversion, inline_id: int) -> objects.NewObject | None:
    key, headers = reversion.key.encode(), reversion.headers
    if trashed := reversion.trashed:
        return restore.reuse(shard, bucket, key, trashed.created, trashed.entry, headers, inline_id=inline_id)
    if not reversion.source:
        return objects.NewObject(size=0, etag="", headers=headers, checksum="", part_count=0)
    source = versions.find(shard.tx, bucket, key, reversion.source)
    if source is None or source.marker or source.content.changed != reversion.source_seen:
        return None
    return objects.share_data(shard, source.content, headers, inline_id=inline_id)


def _put_back(shard: Shard, bucket: str, key: bytes, trashed: TrashSource, inline_id: int, at: At) -> bool:
    """Restores a permanently deleted version as it was. Returns False if it has left the trash, or its ID is taken."""
    created, entry = trashed.created, trashed.entry
    if (old := restore.find(shard.tx, bucket, key, created, entry)) is None:
        return False
    if restore.is_id_taken(shard.tx, bucket, key, old):
        primary_key = (bucket, key, created, entry.modified, entry.removed)
        shard.tx.run(f"UPDATE trash SET restored = 1 WHERE {schema.ONE}", primary_key)
        return False
    if new := restore.reuse(shard, bucket, key, created, entry, old.content.headers, inline_id=inline_id):
        restore.put_back(shard, bucket, key.decode(), old, new, at, is_versioned=True)
    return True


def _was_deleted_since(shard: Shard, bucket: str, key: bytes, stamp: int) -> bool:
    statement = "SELECT 1 FROM tombstones WHERE bucket = ? AND key = ? AND stamp >= ?"
    return shard.tx.row(statement, (bucket, key, stamp)) is not None


def _read_latest_stamp(shard: Shard, bucket: str, key: bytes) -> int:
    if row := versions.select_version_row(shard.tx, "stamp", bucket, key, LATEST):
        return int(row[0])
    unversioned = versions.find(shard.tx, bucket, key, LATEST)
    return unversioned.stamp if unversioned else 0
