"""Copies a version that is being removed into the trash.

Invariant: every entry holds one reference to its blocks or manifest. Inline data has no count, so the trash and the
changelog each delete it only if the other does not use it.
"""

from dwd.base import gates
from dwd.base.blocks import is_remote_tier_profile
from dwd.base.ids import BlockId
from dwd.base.sql_text import placeholders
from dwd.base.versions import NULL_VERSION
from dwd.base.writers import LIFECYCLE_RULE, Writer, read_writer
from dwd.meta.core.shard import blocks, drain, extents
from dwd.meta.core.shard.bundles import members
from dwd.meta.core.shard.commands import DeleteObject, DeleteSeen, DeleteVersion, DeleteVersions, ExpireVersions
from dwd.meta.core.shard.replication.commands import DropCopies
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.shard.trash import schema, thinning
from dwd.meta.core.shard.trash.commands import Cause
from dwd.meta.core.shard.trash.state import Loss
from dwd.meta.core.tx import At, has_version

ROW_BYTES = 256
"""About what an entry takes in the database besides its key, headers and data."""
COPIES_MAX = 64
"""Data with more references than this never counts as space that the trash can free."""
WEIGHED_PARTS_MAX, WEIGHED_BLOCKS_MAX = 16, 64
_CONTENT = "size, inline_id, inline_bytes, blocks, manifest, headers, etag, checksum, part_count, sealing, changed"
_STATES = f"(SELECT count(*) FROM (SELECT is_null {schema.NEWEST_OF_KEY}) WHERE is_null)"
_OF_OBJECTS = f"SELECT {_STATES}, modified, {_CONTENT}, 1, 0, 0, 0, 0 FROM objects WHERE bucket = ?1 AND key = ?2"
_OF_VERSIONS = (
    f"SELECT iif(is_null, {_STATES}, 0), stamp, {_CONTENT}, is_null, marker, lock_mode, lock_until, held"
    " FROM versions WHERE bucket = ?1 AND key = ?2 AND stamp = ?4"
)
_INSERT = f"""
INSERT OR IGNORE INTO trash (
    bucket, key, created, removed, cause, user, access_key, restored, shared, block_bytes, meta_bytes,
    stamp, {_CONTENT}, is_null, marker, lock_mode, lock_until, held
) VALUES ({placeholders(28)})
"""
_DELETIONS = (DeleteObject, DeleteSeen, DeleteVersion, DeleteVersions)


def keep_version(
    shard: Shard, bucket: str, key: bytes, at: At, *, stamp: int = 0, by: bytes = b"", cause: Cause = Cause.DELETE
) -> bool:
    """Adds an entry if the bucket keeps a trash. Returns whether it has taken over the version's reference.

    Call it before the row is deleted. `stamp` selects a row of `versions` instead of the one in `objects`. `by` are
    headers that name the remover, unless the command is a deletion.
    """
    trash, tx = shard.trash, shard.tx
    if not trash.is_supported:
        return False
    if not trash.created:
        trash.record_gap(bucket, at.stamp)
        if not isinstance(trash.command, DropCopies):  # other regions keep those
            trash.losses[bucket, Loss.SKIPPED] += 1
        return False
    name = (bucket, key, trash.created)
    row = tx.row(_OF_VERSIONS, (*name, stamp)) if stamp else tx.row(_OF_OBJECTS, name)
    if row is None:
        return False
    states, _, size, inline_id, inline_bytes, named, manifest, headers = row[:8]
    if inline_id == at.index:  # this very command wrote it, and may need the ID again
        return False
    first = find_first_block(shard, named, manifest)
    is_shared, block_bytes = _weigh(shard, first, named, manifest, size) if first else (False, 0)
    shared = first if is_shared or shard.history.covers(bucket, key, NULL_VERSION) else None
    meta_bytes = ROW_BYTES + 2 * len(key) + len(headers) + max(inline_bytes, 0)
    cause, remover = _identify_removal(trash.command, cause, by)
    tx.run(_INSERT, (*name, at.stamp, cause, remover.user, remover.key, 0, shared, block_bytes, meta_bytes, *row[1:]))
    if not tx.changed():
        return False
    trash.add_totals(bucket, trash.created, 1, size, block_bytes, meta_bytes)
    if thinning.is_due(states + 1):
        trash.crowded.append((bucket, key))
    return True


def find_first_block(shard: Shard, named: bytes | None, manifest: int | None) -> BlockId:
    """Returns the block by which copies of the same data are recognized. It is empty for data without blocks."""
    if manifest is not None:
        return next(drain.iter_manifest_blocks(shard, manifest), BlockId(b""))
    return extents.decode_block_ids(named)[0] if named else BlockId(b"")


def _identify_removal(command: object, cause: Cause, by: bytes) -> tuple[Cause, Writer]:
    if isinstance(command, _DELETIONS):
        return Cause.DELETE, read_writer(command.marker_headers)
    if isinstance(command, ExpireVersions):
        return Cause.LIFECYCLE, LIFECYCLE_RULE
    return cause, read_writer(by)


def _weigh(shard: Shard, first: BlockId, named: bytes | None, manifest: int | None, size: int) -> tuple[bool, int]:
    """Returns whether the first block is shared, and the bytes that only the trash will hold."""
    tx = shard.tx
    if member := members.find(tx, first):
        refs, stored = member.refs, member.member.length
    elif row := blocks.find_by_original_id(tx, first):
        profile, length, plain = row[1], row[2], row[7] or row[2]
        refs, stored = row[blocks.REFS], 0 if is_remote_tier_profile(profile) else size * length // plain
        if size > plain and has_version(tx, gates.TRASH_WEIGHTS):
            stored = _weigh_blocks(shard, named, manifest, size, refs)
    else:  # another shard owns it
        return True, 0
    if manifest is not None:
        refs += (tx.row("SELECT refs FROM manifests WHERE manifest = ?", (manifest,)) or (1,))[0] - 1
    if refs == 1:
        return False, stored
    is_last = refs <= COPIES_MAX and tx.row("SELECT count(*) FROM trash WHERE shared = ?", (first,)) == (refs - 1,)
    return True, stored if is_last else 0


def _weigh_blocks(shard: Shard, named: bytes | None, manifest: int | None, size: int, refs: int) -> int:
    """Returns the bytes on devices of the blocks with at most `refs` references, from an evenly spaced sample."""
    if manifest is None:
        names = extents.decode_block_ids(named or b"")
    else:
        names = list(drain.iter_manifest_blocks(shard, manifest, parts_max=WEIGHED_PARTS_MAX))
    sample = names[:: 1 + len(names) // WEIGHED_BLOCKS_MAX]
    rows = [row for name in sample if (row := blocks.find_by_original_id(shard.tx, name))]
    own = [row for row in rows if row[blocks.REFS] <= refs and not is_remote_tier_profile(row[1])]
    return int(size * sum(row[2] for row in own) // sum(row[7] or row[2] for row in rows))
