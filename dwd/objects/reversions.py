"""Builds the writes by which restores and undos bring a version back without copying its data."""

from functools import lru_cache

from dwd.base.errors import Conflict
from dwd.base.ids import Stamp
from dwd.base.versions import NULL_VERSION, UNLOCKED, Lock
from dwd.base.writers import Writer, add_writer
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.commands import DeleteVersion, Reversion
from dwd.meta.core.shard.rows import ObjectRow
from dwd.meta.core.shard.trash.commands import TrashEntry, TrashSource
from dwd.objects.context import Context, lock_for, propose
from dwd.objects.core.headers import decode_returning_headers, encode_without_writer

HEADERS_CACHED = 128


def build_reversion(
    context: Context, bucket: BucketRow, writer: Writer, source: ObjectRow, entry: TrashEntry | None, latest: Stamp
) -> Reversion:
    """Adds `source` again on top of the version from the time `latest`. `entry` has it if it is in the trash."""
    return Reversion(
        key=source.key,
        latest=latest,
        headers=add_writer(encode_returning_headers(source.headers), writer._replace(source=source.modified)),
        source=source.version,
        source_seen=source.changed,
        lock=choose_lock(context, bucket, source.key, source.headers),
        trashed=TrashSource(created=bucket.created, entry=entry.id) if entry else None,
    )


def choose_lock(context: Context, bucket: BucketRow, key: str, headers: bytes) -> Lock:
    """Returns the lock that any new version of the key would get."""
    return lock_for(context, bucket, key, decode_returning_headers(headers)) if bucket.object_lock else UNLOCKED


@lru_cache(HEADERS_CACHED)
def encode_returning_headers(encoded: bytes) -> bytes:
    return encode_without_writer(decode_returning_headers(encoded))


async def remove_obstacle(
    context: Context, bucket: BucketRow, writer: Writer, obstacle: ObjectRow, *, deadline: float
) -> None:
    """Moves a null version to the trash, so that an earlier one can return. It spares one that was written since."""

    def build_command(current: BucketRow) -> DeleteVersion:
        return DeleteVersion(
            bucket=current.name,
            key=obstacle.key,
            bucket_epoch=current.epoch,
            version=NULL_VERSION,
            expected_stamp=obstacle.modified,
            marker_headers=add_writer(b"", writer),
        )

    try:
        await propose(context, bucket, build_command, deadline=deadline)
    except Conflict as error:
        if error.code != "meta.object_changed":
            raise
