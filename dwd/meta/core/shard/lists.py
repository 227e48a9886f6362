"""Collects the blocks of a large upload in a list while the upload is in progress.

The list is temporary ("leased"), and can expire, until an object or a part takes it over.
"""

from collections.abc import Iterable, Sequence

from dwd.base.blocks import StoredBlock
from dwd.base.errors import Conflict, InvalidArgument, NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import ID_BITS
from dwd.base.limits import BLOCKS_PER_ROW_MAX
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import blocks, classes, extents, references
from dwd.meta.core.shard.commands import DropStaged, StageBlocks
from dwd.meta.core.shard.drain import PART, discard_list
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.tx import At


@frozen
class Staged:
    """The temporary block list of an upload in progress. `new` means that its row has not been written yet."""

    list: int
    bucket: str
    key: bytes
    blocks: int
    length: int
    """The total plaintext bytes of the staged blocks."""
    new: bool = False


def check_id(target: int) -> None:
    if not 0 < target < 1 << ID_BITS:
        raise InvalidArgument("meta.list_id", "a list id is a positive number of 63 bits")


def find_temporary_list(shard: Shard, target: int, bucket: str, key: bytes) -> Staged:
    """Returns the temporary block list with the ID `target`.

    Raises NotFound meta.no_such_list if it has expired, is already owned, or belongs to another key.
    """
    row = shard.tx.row("SELECT bucket, key, held, blocks, length FROM lists WHERE list = ?", (target,))
    if row is None or row[2] != 0 or (row[0], row[1]) != (bucket, key):
        raise NotFound(
            "meta.no_such_list",
            "the staged blocks are not there any more; send the object anew",  # stored text
        )
    return Staged(list=target, bucket=bucket, key=key, blocks=row[3], length=row[4])


def find_or_start_list(shard: Shard, target: int, bucket: str, key: bytes) -> Staged:
    """Returns the temporary block list with the ID `target`, or a new empty one if that ID is unused.

    Raises NotFound like `find_temporary_list`.
    """
    check_id(target)
    if shard.tx.row("SELECT 1 FROM lists WHERE list = ?", (target,)) is None:
        return Staged(list=target, bucket=bucket, key=key, blocks=0, length=0, new=True)
    return find_temporary_list(shard, target, bucket, key)


def append(
    shard: Shard,
    staged: Staged,
    more: Sequence[StoredBlock],
    at: At,
    *,
    hold: bool,
    salt: bytes = b"",
    storage_class: str = "",
) -> None:
    """Appends blocks to the list. They must have passed `blocks.check_new`.

    If `hold` is true, the list becomes permanent and can no longer expire.
    """
    length = staged.length + sum(b.plain_length for b in more)
    shard.tx.run(
        "INSERT OR REPLACE INTO lists VALUES (?, ?, ?, ?, ?, ?, ?, ?)",
        (staged.list, staged.bucket, staged.key, int(hold), at.stamp, staged.blocks + len(more), length, salt),
    )
    if more:
        blocks.add(shard, more, staged.bucket, staged.key, storage_class)
        shard.tx.run(
            "INSERT INTO list_rows VALUES (?, ?, ?, ?)",
            (staged.list, staged.blocks, staged.length, extents.encode_whole(more)),
        )


def write_shared_list(shard: Shard, new: Staged, shared: Sequence[extents.Extent], length: int, at: At) -> None:
    """Writes a permanent block list that references `length` bytes of existing blocks."""
    shard.tx.run(
        "INSERT INTO lists VALUES (?, ?, ?, 1, ?, ?, ?, x'')",
        (new.list, new.bucket, new.key, at.stamp, len(shared), length),
    )
    shard.tx.run("INSERT INTO list_rows VALUES (?, 0, 0, ?)", (new.list, extents.encode(shared)))
    for extent in shared:
        references.add_reference(shard, extent.block)


def make_manifest(shard: Shard, parts: Iterable[tuple[int, int, int]]) -> int:
    """Creates a manifest, the list of an object's parts, with one reference. Each part is (number, list ID, size).

    Returns the manifest's ID, which is the ID of its first block list.
    """
    encoded = b"".join(PART.pack(*part) for part in parts)
    _, manifest, _ = PART.unpack_from(encoded)
    shard.tx.run("INSERT INTO manifests (manifest, refs, parts) VALUES (?, 1, ?)", (manifest, encoded))
    return int(manifest)


def stage_blocks(shard: Shard, command: StageBlocks, at: At) -> Receipt:
    key = command.key.encode()
    shard.check_local_write(command.bucket, key, command.bucket_epoch)
    if not 0 < len(command.blocks) <= BLOCKS_PER_ROW_MAX:
        raise InvalidArgument("meta.blocks_count", f"1 to {BLOCKS_PER_ROW_MAX} blocks are staged at a time")
    if command.position == 0:
        staged = find_or_start_list(shard, command.staged, command.bucket, key)
    else:
        staged = find_temporary_list(shard, command.staged, command.bucket, key)
    if staged.blocks != command.position:
        raise Conflict("meta.stage_position", f"{staged.blocks} blocks are staged, not {command.position}")
    blocks.check_new(shard, command.blocks, at)
    classes.check(shard.tx, command.storage_class)
    append(shard, staged, command.blocks, at, hold=False, storage_class=command.storage_class)
    return Receipt(index=at.index, stamp=at.stamp, count=staged.blocks + len(command.blocks))


def drop_staged(shard: Shard, command: DropStaged, at: At) -> Receipt:
    row = shard.tx.row("SELECT bucket, key, held FROM lists WHERE list = ?", (command.staged,))
    is_leased = row is not None and row == (command.bucket, command.key.encode(), 0)
    if is_leased:
        discard_list(shard, command.staged)
    return Receipt(index=at.index, stamp=at.stamp, existed=is_leased)
