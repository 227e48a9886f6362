"""Counts a shard's references to stored data.

A reference points to one of three things: a block of this shard, a small object inside a shared block (a bundle
member), or a block that another shard owns (a foreign block).

Dropping the last reference to a local block queues it for garbage collection. Dropping the last reference to a foreign
block only marks it as unused in this shard.
"""

from collections import Counter
from collections.abc import Iterable, Sequence

from dwd.base.errors import InvariantViolation
from dwd.base.ids import BlockId
from dwd.meta.core.shard import blocks, classes, waiting_moves
from dwd.meta.core.shard.bundles import members
from dwd.meta.core.shard.resharding import foreign
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.tx import At, Row


def add_reference(shard: Shard, name: BlockId) -> None:
    """Increments the reference count of the block or bundle member with the ID `name`."""
    convert_to_foreign(shard, name)
    if members.find(shard.tx, name):
        members.change_refs(shard, name, 1)
    elif row := blocks.find_by_original_id(shard.tx, name):
        blocks.change_refs(shard, row, 1)
    else:
        foreign.change_refs(shard.tx, name, 1)


def release(shard: Shard, name: BlockId, at: At) -> None:
    """Decrements the reference count of the block or bundle member with the ID `name`."""
    convert_to_foreign(shard, name)
    if member := members.find(shard.tx, name):
        if member.refs > 1:
            members.change_refs(shard, name, -1)
            waiting_moves.schedule_retries(shard.tx, name)
        elif members.remove(shard, member, at):
            release(shard, member.bundle, at)
    elif row := blocks.find_by_original_id(shard.tx, name):
        if row[blocks.REFS] > 1:
            blocks.change_refs(shard, row, -1)
            waiting_moves.schedule_retries(shard.tx, name)
        else:
            blocks.queue_for_gc(shard, row, at)
    else:
        foreign.change_refs(shard.tx, name, -1)
        waiting_moves.schedule_retries(shard.tx, name)


def release_many(shard: Shard, names: Sequence[BlockId], at: At) -> None:
    """Has the effect of `release` for each name in order. Healthy blocks that lose their last reference go together."""
    unreferenced: dict[BlockId, Row] = {}
    for name in names:
        if name in unreferenced:
            raise InvariantViolation("a block has more references than its count", block=name.hex())
        row = None if shard.is_trimming() else blocks.find_block(shard.tx, name)
        if row is not None and row[blocks.REFS] == 1 and blocks.is_plain(row):
            unreferenced[name] = row
        else:
            release(shard, name, at)
    blocks.queue_plain_for_gc(shard, list(unreferenced.values()), at)


def set_storage_class(shard: Shard, names: Iterable[BlockId], storage_class: str, *, shared: bool = False) -> bool:
    """Changes the storage class of one object's blocks, and returns whether all of them changed.

    Blocks that other objects reference are skipped unless `shared` is set. Another shard's blocks are always skipped.
    """
    all_changed = True
    for name, own in Counter(names).items():
        convert_to_foreign(shard, name)
        if member := members.find(shard.tx, name):
            if shared or member.refs == own:
                members.set_storage_class(shard, name, storage_class)
            else:
                all_changed = False
        elif (row := blocks.find_by_original_id(shard.tx, name)) and (shared or row[blocks.REFS] == own):
            classes.set_class(shard.tx, (BlockId(row[0]),), storage_class, due=True)
        else:
            all_changed = False
    return all_changed


def has_other_references(shard: Shard, name: BlockId, own: int) -> bool:
    """Returns whether the block has more than `own` references, or belongs to another shard."""
    if member := members.find(shard.tx, name):
        return member.refs > own
    row = blocks.find_by_original_id(shard.tx, name)
    return row is None or row[blocks.REFS] > own


def hold_for_other_shards(shard: Shard, name: BlockId) -> None:
    """Holds a reference to a local block on behalf of other shards. It does nothing for another shard's block."""
    convert_to_foreign(shard, name)
    if is_own(shard, name) and not foreign.is_held_for_other_shards(shard.tx, name):
        shard.tx.run("INSERT INTO claims VALUES (?)", (name,))
        add_reference(shard, name)


def release_for_other_shards(shard: Shard, name: BlockId, at: At) -> bool:
    """Drops the reference held for other shards, and returns whether there was one."""
    shard.tx.run("DELETE FROM claims WHERE name = ?", (name,))
    if ended := bool(shard.tx.changed()):
        release(shard, name, at)
    return ended


def is_own(shard: Shard, name: BlockId) -> bool:
    """Returns whether this shard owns the block.

    After a split, this shard may still have rows that now belong to the other (sibling) shard. Call
    `convert_to_foreign` first in that case, or the sibling's block counts as owned.
    """
    return bool(members.find(shard.tx, name) or blocks.find_by_original_id(shard.tx, name))


def convert_to_foreign(shard: Shard, name: BlockId) -> None:
    """Replaces a block's row with a cross-shard reference, if a split has given the block to the sibling shard."""
    if foreign_row := remove_sibling_row(shard, name):
        foreign.store_reference(shard.tx, foreign_row)


def remove_sibling_row(shard: Shard, name: BlockId) -> foreign.ForeignRow | None:
    """Removes a block's row if a split has given the block to the sibling shard.

    Returns the cross-shard reference that must replace the row, or None if nothing was removed.
    """
    if not shard.is_trimming():
        return None
    member = members.find(shard.tx, name)
    row = blocks.find_by_original_id(shard.tx, member.bundle if member else name)
    if row is None or shard.bounds().contains(row[blocks.BUCKET], row[blocks.KEY]):
        return None
    if member is None or members.remove_without_tombstone(shard, member):
        blocks.delete_block_row(shard, row)
    content, refs = (member.member, member.refs) if member else (blocks.decode_stored_block(row), row[blocks.REFS])
    return foreign.ForeignRow(name, row[blocks.BUCKET], row[blocks.KEY], content.plain_length, refs)
