"""Incrementally frees deleted block lists, manifests and upload parts that are too large for one command.

A manifest lists the parts of a large object, and each part has a block list. The work waits in the table `drains`, and
each Drain command does some of it.

Invariant: one Drain command handles at most `limit` rows, plus one row of a block list (up to 1,000 blocks).
"""

import struct
from collections.abc import Iterator
from enum import IntEnum
from itertools import islice
from typing import assert_never

from dwd.base import gates
from dwd.base.errors import InvalidArgument, InvariantViolation
from dwd.base.ids import BlockId
from dwd.base.limits import BLOCKS_PER_ROW_MAX
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import extents, references, waiting_moves
from dwd.meta.core.shard.commands import Drain
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.tx import At, Value, has_version

DRAIN_LIMIT_MAX = BLOCKS_PER_ROW_MAX
SHARED_RESTORE_VERSION = gates.SHARED_BLOCK_MOVES
"""From this version on, moving a large object to STANDARD also moves the blocks that it shares with other objects."""
PART = struct.Struct(">HQQ")
"""One entry of `manifests.parts`: the part number, list ID and size."""


class DrainKind(IntEnum):
    LIST = 0
    """Deletes a block list with its rows, and releases its blocks."""
    MANIFEST = 1
    """Deletes a manifest and the block lists of its parts."""
    PARTS = 2
    """Deletes a completed upload's part rows. Their block lists belong to the manifest, or are already queued."""
    UPLOAD = 3
    """Deletes an aborted upload's part rows and their block lists."""
    CLASS = 4
    """Gives the blocks of a manifest the storage class of their object. Nothing is deleted."""
    CLAIM = 5
    """Removes a manifest or upload that a shard split gave to the other (sibling) shard.

    The blocks of the manifest or upload are first marked as used by the sibling. Then its rows are deleted.
    """


def queue_cleanup(shard: Shard, kind: DrainKind, target: Value) -> None:
    shard.tx.run("INSERT INTO drains (kind, target, progress) VALUES (?, ?, 0)", (kind, target))


def release_manifest(shard: Shard, manifest: int) -> None:
    """Drops one reference to a manifest, and queues it for deletion if that was the last."""
    row = shard.tx.row("SELECT refs FROM manifests WHERE manifest = ?", (manifest,))
    if row is None:
        raise InvariantViolation("an object references a missing manifest", manifest=manifest)
    shard.tx.run("UPDATE manifests SET refs = refs - 1 WHERE manifest = ?", (manifest,))
    if row[0] == 1:
        queue_cleanup(shard, DrainKind.MANIFEST, manifest)
    elif first := next(iter_manifest_blocks(shard, manifest), None):
        waiting_moves.schedule_retries(shard.tx, first)


def iter_manifest_blocks(shard: Shard, manifest: int, *, parts_max: int = 0) -> Iterator[BlockId]:
    """Yields the block of each extent of a manifest in order, or those of at most `parts_max` evenly spaced parts."""
    (parts,) = shard.tx.row("SELECT parts FROM manifests WHERE manifest = ?", (manifest,)) or (b"",)
    stride = 1 + len(parts) // (PART.size * parts_max) if parts_max else 1
    for _, list_id, _ in islice(iter_parts(parts), 0, None, stride):
        position = 0
        while row_extents := _read_extents(shard, list_id, position):
            yield from (extent.block for extent in row_extents)
            position += len(row_extents)


def process_cleanup_queue(shard: Shard, command: Drain, at: At) -> Receipt:
    if not 0 < command.limit <= DRAIN_LIMIT_MAX:
        raise InvalidArgument("meta.limit", f"a limit of 1 to {DRAIN_LIMIT_MAX} rows")
    done = 0
    while done < command.limit:
        row = shard.tx.row("SELECT id, kind, target, progress FROM drains ORDER BY id LIMIT 1")
        if row is None:
            return Receipt(index=at.index, stamp=at.stamp, count=done)
        drained, left = _drain_item(shard, row[0], DrainKind(row[1]), row[2], row[3], command.limit - done, at)
        done += max(drained, 1)
        if not left:
            shard.tx.run("DELETE FROM drains WHERE id = ?", (row[0],))
    more = shard.tx.row("SELECT 1 FROM drains LIMIT 1") is not None
    return Receipt(index=at.index, stamp=at.stamp, count=done, more=more)


def _drain_item(
    shard: Shard, job: int, kind: DrainKind, target: int | str, progress: int, budget: int, at: At
) -> tuple[int, bool]:
    """Processes part of one queued item. Returns the number of rows handled, and whether more remain."""
    match kind:
        case DrainKind.LIST:
            return _drain_list(shard, int(target), at)
        case DrainKind.MANIFEST:
            return _drain_manifest(shard, job, int(target), progress, at)
        case DrainKind.PARTS | DrainKind.UPLOAD:
            return _drain_parts(shard, str(target), budget, with_lists=kind is DrainKind.UPLOAD)
        case DrainKind.CLASS:
            return _set_manifest_class(shard, job, str(target), progress)
        case DrainKind.CLAIM:
            return (
                _hand_over_part_to_sibling(shard, target)
                if isinstance(target, str)
                else _mark_row_used_by_sibling(shard, job, target, progress)
            )
        case _:
            assert_never(kind)


def _drain_list(shard: Shard, target: int, at: At) -> tuple[int, bool]:
    row = shard.tx.row("SELECT position, blocks FROM list_rows WHERE list = ? ORDER BY position LIMIT 1", (target,))
    if row is None:
        shard.tx.run("DELETE FROM lists WHERE list = ?", (target,))
        return 1, False
    ids = extents.decode_block_ids(row[1])
    for block in ids:
        references.release(shard, block, at)
    shard.tx.run("DELETE FROM list_rows WHERE list = ? AND position = ?", (target, row[0]))
    return len(ids), True


def _drain_manifest(shard: Shard, job: int, manifest: int, progress: int, at: At) -> tuple[int, bool]:
    """Releases the next batch of a deleted manifest's blocks: one row of one part's block list.

    `progress` is the index of that part. Earlier parts are already released.
    """
    target = _find_part_list(shard, manifest, progress)
    if target is None:
        shard.tx.run("DELETE FROM manifests WHERE manifest = ?", (manifest,))
        return 1, False
    done, left = _drain_list(shard, target, at)
    if not left:
        shard.tx.run("UPDATE drains SET progress = ? WHERE id = ?", (progress + 1, job))
    return done, True


def _set_manifest_class(shard: Shard, job: int, target: str, progress: int) -> tuple[int, bool]:
    """Changes the storage class of one list row's blocks. `progress` is `part << 32 | block position`."""
    storage_class, _, manifest = target.partition(" ")
    part, position = divmod(progress, 1 << 32)
    list_id = _find_part_list(shard, int(manifest), part)
    if list_id is None:
        return 1, False
    row_extents, following = _read_extents(shard, list_id, position), []
    if row_extents and row_extents[-1].length:  # the rest of that block may begin the next part
        following = _read_extents(shard, _find_part_list(shard, int(manifest), part + 1), 0)[:1]
    is_restore = storage_class == "STANDARD" and has_version(shard.tx, SHARED_RESTORE_VERSION)
    blocks = [extent.block for extent in row_extents + following]
    references.set_storage_class(shard, blocks, storage_class, shared=is_restore)
    reached = progress + len(row_extents) if row_extents else (part + 1) << 32
    shard.tx.run("UPDATE drains SET progress = ? WHERE id = ?", (reached, job))
    return len(row_extents), True


def is_first_block_shared(shard: Shard, manifest: int) -> bool:
    """Returns whether a manifest's first block has other references, as it does after a copy in parts."""
    lists = (_find_part_list(shard, manifest, part) for part in (0, 1))
    blocks = [extent.block for list_id in lists for extent in _read_extents(shard, list_id, 0)]
    return bool(blocks) and references.has_other_references(shard, blocks[0], blocks.count(blocks[0]))


def _mark_row_used_by_sibling(shard: Shard, job: int, manifest: int, progress: int) -> tuple[int, bool]:
    """Marks one list row's blocks as used by the sibling shard. `progress` is `part << 32 | block position`."""
    part, position = divmod(progress, 1 << 32)
    list_id = _find_part_list(shard, manifest, part)
    if list_id is None:
        release_manifest(shard, manifest)
        return 1, False
    row_extents = _read_extents(shard, list_id, position)
    for extent in row_extents:
        references.hold_for_other_shards(shard, extent.block)
    reached = progress + len(row_extents) if row_extents else (part + 1) << 32
    shard.tx.run("UPDATE drains SET progress = ? WHERE id = ?", (reached, job))
    return len(row_extents), True


def _hand_over_part_to_sibling(shard: Shard, upload: str) -> tuple[int, bool]:
    """Marks one upload part's blocks as used by the sibling shard, and deletes the part.

    Only the first row of the part's block list is read. That suffices, because a list that references blocks of other
    keys always has a single row (`lists.write_shared_list`).
    """
    row = shard.tx.row("SELECT list FROM parts WHERE upload = ? ORDER BY number LIMIT 1", (upload,))
    row_extents = [] if row is None else _read_extents(shard, row[0], 0)
    for extent in row_extents:
        references.hold_for_other_shards(shard, extent.block)
    return len(row_extents), _drain_parts(shard, upload, 1, with_lists=True)[1]


def _find_part_list(shard: Shard, manifest: int, part: int) -> int | None:
    """Returns the ID of a part's block list, or None past the last part. Parts are counted from 0."""
    row = shard.tx.row(
        "SELECT substr(parts, ?, ?) FROM manifests WHERE manifest = ?", (part * PART.size + 1, PART.size, manifest)
    )
    return int(PART.unpack(row[0])[1]) if row is not None and row[0] else None


def _read_extents(shard: Shard, target: int | None, position: int) -> list[extents.Extent]:
    row = shard.tx.row("SELECT blocks FROM list_rows WHERE list = ? AND position = ?", (target, position))
    return [] if row is None else extents.decode(row[0])


def _drain_parts(shard: Shard, upload: str, budget: int, *, with_lists: bool) -> tuple[int, bool]:
    rows = list(
        shard.tx.rows("SELECT number, list FROM parts WHERE upload = ? ORDER BY number LIMIT ?", (upload, budget))
    )
    for number, target in rows:
        shard.tx.run("DELETE FROM parts WHERE upload = ? AND number = ?", (upload, number))
        if with_lists:
            queue_cleanup(shard, DrainKind.LIST, target)
    return len(rows), len(rows) == budget


def iter_parts(encoded: bytes) -> Iterator[tuple[int, int, int]]:
    """Yields the number, list ID and size of each part of a manifest."""
    return PART.iter_unpack(encoded)


def discard_list(shard: Shard, target: int) -> None:
    """Queues the temporary block list of an upload for deletion, and marks it so that no command can still use it."""
    shard.tx.run("UPDATE lists SET held = 1 WHERE list = ?", (target,))
    queue_cleanup(shard, DrainKind.LIST, target)


def discard_upload(shard: Shard, bucket: str, key: bytes, upload: str) -> None:
    shard.tx.run("DELETE FROM uploads WHERE bucket = ? AND key = ? AND upload = ?", (bucket, key, upload))
    shard.add_usage(bucket, uploads=-1)
    queue_cleanup(shard, DrainKind.UPLOAD, upload)
