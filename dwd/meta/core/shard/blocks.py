"""Maintains a shard's reference-counted block metadata, with one database row for each block of object data.

A block's row is added to the table `blocks` with its object, and copies of the object share it. When its last reference
is dropped, the row moves to the table `gc`, the garbage collection queue.

Invariants:
* A block ID is never in both `blocks` and `gc`, and never returns to `blocks` after leaving it.
* The orphan collector deletes fragments that still have no row after a grace period. A new block must therefore be
  younger than half that period, or its fragments may already be gone. Blocks that an unfinished write has registered in
  advance (a staged block list) already have rows, so they do not count as new.
* All objects and block lists that reference a block belong to the bucket that is recorded in its fragments.
* A re-encoded block gets a new ID, so fragments of two redundancy profiles never share an ID. Objects and lists keep
  referencing the original ID (the block's "name"). The table `renamed` maps that ID to the current one.
* A name may instead identify a small object inside a shared block (`bundles.members`), with its own reference count.
"""

import struct
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from itertools import groupby
from operator import itemgetter

from dwd.base.blocks import Handoff, StoredBlock, get_placement_bits, is_remote_tier_profile
from dwd.base.errors import Conflict, InvalidArgument, InvariantViolation, NotFound
from dwd.base.ids import BLOCK_ID_BYTES, BlockId, DeviceId, LayoutEpoch, Stamp, stamp_ms
from dwd.base.limits import BLOCKS_PER_ROW_MAX, ORPHAN_GRACE_SECONDS
from dwd.base.sql_text import placeholders
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import classes
from dwd.meta.core.shard.bundles import members
from dwd.meta.core.shard.commands import AckGc, AdvanceBlocks, FenceLayouts, ReplaceBlock, UpdateBlock, UpdateBlocks
from dwd.meta.core.shard.holdings import HoldingKey
from dwd.meta.core.shard.state import Shard, require_one_row_changed
from dwd.meta.core.tx import At, Reader, Row, Value

ORPHAN_GRACE_MS = ORPHAN_GRACE_SECONDS * 1000
FIRST_NAMED_MS_MAX = ORPHAN_GRACE_MS // 2
PROFILE_CHARACTERS_MAX = 32
FRAGMENTS_MAX = 256

PLACE_COLUMNS = "block, profile, length, crc32c, layout_epoch, handoffs, missing"
COLUMNS = f"{PLACE_COLUMNS}, plain, packing"
OWNED_COLUMNS = f"{COLUMNS}, refs, bucket, key, wanted, name"
"""The columns of a live block's row: COLUMNS, then its reference count, owner, target profile and original ID."""
REFS, BUCKET, KEY, WANTED, NAME = 9, 10, 11, 12, 13
_IDS_PER_STATEMENT = 250
_HANDOFF = struct.Struct(">HQ")
_STAMP = struct.Struct(">Q")
_FIND = f"SELECT {OWNED_COLUMNS} FROM blocks WHERE place = ? AND block = ?"
_INSERT = "INSERT INTO blocks VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)"
_DELETE = "DELETE FROM blocks WHERE place = ? AND block = ?"
_QUEUE = "INSERT INTO gc VALUES (?, ?, ?, ?, ?, ?, ?, ?)"


def decode_stored_block(row: Row) -> StoredBlock:
    """Decodes a row of OWNED_COLUMNS."""
    stored = decode_unowned_block(row)
    return stored if row[WANTED] is None else replace(stored, wanted=row[WANTED])


def decode_unowned_block(row: Row) -> StoredBlock:
    """Decodes a row of COLUMNS, which has no owner or target profile."""
    block, profile, length, crc32c, epoch, handoffs, missing, plain, packing = row[:9]
    return StoredBlock(
        block=BlockId(block),
        profile=profile,
        length=length,
        crc32c=crc32c,
        layout_epoch=LayoutEpoch(epoch),
        handoffs=() if handoffs is None else decode_handoffs(handoffs),
        missing=() if missing is None else tuple(missing),
        plain=plain,
        packing=packing,
    )


def encode_handoffs(handoffs: Sequence[Handoff]) -> bytes | None:
    return b"".join(_HANDOFF.pack(h.index, h.device) for h in handoffs) or None


def decode_handoffs(encoded: bytes) -> tuple[Handoff, ...]:
    return tuple(Handoff(index=index, device=DeviceId(device)) for index, device in _HANDOFF.iter_unpack(encoded))


def find_block(reader: Reader, block: BlockId) -> Row | None:
    """Returns the OWNED_COLUMNS of the block with exactly this ID, without following renames."""
    return reader.row(_FIND, (get_placement_bits(block), block))


def read_plain_length(reader: Reader, block: BlockId) -> int:
    """Returns `StoredBlock.plain_length` of the block with exactly this ID, or 0 if there is none."""
    statement = "SELECT iif(packing, plain, length) FROM blocks WHERE place = ? AND block = ?"
    return 0 if (row := reader.row(statement, (get_placement_bits(block), block))) is None else int(row[0])


def find_by_original_id(reader: Reader, name: BlockId) -> Row | None:
    """Returns the OWNED_COLUMNS of the block that objects reference as `name`, even if it was re-encoded."""
    row = find_block(reader, name)
    if row is None:
        renamed = reader.row("SELECT block FROM renamed WHERE name = ?", (name,))
        row = None if renamed is None else find_block(reader, BlockId(renamed[0]))
    return row


def check_new(shard: Shard, blocks: Sequence[StoredBlock], at: At) -> None:
    """Checks that the blocks may be referenced for the first time. Raises InvalidArgument or Conflict."""
    if len(blocks) > 1 and len({b.block for b in blocks}) != len(blocks):
        raise InvalidArgument("meta.block_twice", "a block is named twice")
    oldest = stamp_ms(at.stamp) - FIRST_NAMED_MS_MAX
    for stored in blocks:
        validate_block_fields(stored)
        _reject_retiring_layout(shard, stored.layout_epoch)
        (stamp,) = _STAMP.unpack_from(stored.block)
        if stamp_ms(Stamp(stamp)) < oldest:
            raise Conflict("meta.block_too_old", "a block waited too long for its object; store it anew")  # stored text
        if (
            find_block(shard.tx, stored.block) is not None
            or shard.tx.row("SELECT 1 FROM gc WHERE block = ?", (stored.block,)) is not None
            or shard.tx.row("SELECT 1 FROM renamed WHERE name = ?", (stored.block,)) is not None
        ):
            raise Conflict("meta.block_exists", f"block {stored.block.hex()} is already known")


def _reject_retiring_layout(shard: Shard, epoch: LayoutEpoch) -> None:
    """Raises Conflict if the layout (placement table) is being retired. Blocks placed by it would become unreadable."""
    fence = shard.oldest_allowed_layout()
    if epoch < fence:
        raise Conflict("meta.layout_fenced", f"layout {epoch} is retiring; store it anew", fence=fence)  # stored text


def validate_block_fields(stored: StoredBlock) -> None:
    if len(stored.block) != BLOCK_ID_BYTES or not 0 < len(stored.profile) <= PROFILE_CHARACTERS_MAX:
        raise InvalidArgument("meta.block_malformed", "a block needs an id of 16 bytes and a profile")
    if stored.plain < 0 or stored.packing < 0 or (stored.packing == 0) != (stored.plain == 0):
        raise InvalidArgument("meta.block_malformed", "a packed block, and no other, says how many bytes it holds")
    if len(stored.wanted) > PROFILE_CHARACTERS_MAX:
        raise InvalidArgument("meta.block_malformed", "a block's wanted profile is out of bounds")
    if stored.length <= 0 or not 0 <= stored.crc32c < 1 << 32 or stored.layout_epoch < 0:
        raise InvalidArgument("meta.block_malformed", "a block's length, checksum or layout is out of bounds")
    indexes = [h.index for h in stored.handoffs] + list(stored.missing)
    if any(not 0 <= i < FRAGMENTS_MAX for i in indexes) or len(set(stored.missing)) != len(stored.missing):
        raise InvalidArgument("meta.block_malformed", "a block's fragments are out of bounds")


def add(shard: Shard, blocks: Sequence[StoredBlock], bucket: str, key: bytes, storage_class: str = "") -> None:
    """Inserts block rows with one reference each. Call `check_new` and `classes.check` first."""
    if storage_class:
        classes.set_class(shard.tx, (b.block for b in blocks), storage_class, due=shard.supports_remote_tiers())
    shard.tx.run_many(
        _INSERT,
        [_encode_row(b, 1, bucket, key, None) for b in blocks],
    )
    for b in blocks:
        _add_to_counters(shard, b, bucket)


def add_for_member(shard: Shard, stored: StoredBlock, left: members.MemberRow) -> None:
    """Inserts a block for a small object that leaves its bundle (a shared block). Call `check_new` first.

    `left` is the object's entry in the bundle. The new block takes over that entry's reference count and storage class.
    Objects keep referencing the data by the entry's ID.
    """
    name, stored = left.member.block, replace(stored, plain=left.member.plain, packing=left.member.packing)
    shard.tx.run(_INSERT, _encode_row(stored, left.refs, left.bucket, left.key, name))
    shard.tx.run("INSERT INTO renamed VALUES (?, ?)", (name, stored.block))
    classes.set_class(shard.tx, (stored.block,), left.storage_class, due=True)
    _add_to_counters(shard, stored, left.bucket)


def read_original_id(shard: Shard, block: BlockId) -> BlockId:
    """Returns the ID that the block had before any re-encoding. Objects still reference the block by that ID."""
    return BlockId(_require_block(shard, block)[NAME] or block)


def _require_block(shard: Shard, name: BlockId) -> Row:
    row = find_by_original_id(shard.tx, name)
    if row is None:
        raise InvariantViolation("an object references a missing block", block=name.hex())
    return row


def change_refs(shard: Shard, row: Row, change: int) -> None:
    shard.tx.run(
        "UPDATE blocks SET refs = refs + ? WHERE place = ? AND block = ?",
        (change, get_placement_bits(BlockId(row[0])), row[0]),
    )
    require_one_row_changed(shard.tx.changed(), "counting a reference")


def queue_for_gc(shard: Shard, row: Row, at: At) -> None:
    """Moves a row from `blocks` to `gc`."""
    delete_block_row(shard, row)
    shard.tx.run(_QUEUE, (row[0], at.stamp, *row[1:7]))
    shard.add_to_counter("gc", 1)
    if not is_remote_tier_profile(row[1]):
        shard.add_layout_refs(LayoutEpoch(row[4]), 1)


def is_plain(row: Row) -> bool:
    """Returns whether a block is on devices, has its target redundancy, and was never re-encoded."""
    return not (row[5] or row[6] or row[WANTED] or row[NAME] or is_remote_tier_profile(row[1]))


def queue_plain_for_gc(shard: Shard, rows: Sequence[Row], at: At) -> None:
    """Has the effect of `queue_for_gc` for each of these rows, which must satisfy `is_plain`."""
    if not rows:
        return
    shard.tx.run_many(_DELETE, [(get_placement_bits(row[0]), row[0]) for row in rows])
    shard.tx.run_many(_QUEUE, [(row[0], at.stamp, *row[1:7]) for row in rows])
    if shard.supports_classes():
        classes.delete_classes(shard.tx, (row[0] for row in rows))
    shard.add_to_counter("blocks", -len(rows))
    shard.add_to_counter("gc", len(rows))
    for (bucket, profile), run in groupby(rows, itemgetter(BUCKET, 1)):
        alike = list(run)
        shard.add_usage(bucket, packed=-sum(row[7] or row[2] for row in alike), stored=-sum(row[2] for row in alike))
        shard.add_holdings(HoldingKey(bucket, profile, 0, 0), -len(alike))


def delete_block_row(shard: Shard, row: Row) -> None:
    """Deletes a block's row and subtracts it from all counters. Its fragments stay on the devices."""
    shard.tx.run(_DELETE, (get_placement_bits(BlockId(row[0])), row[0]))
    if row[NAME] is not None:
        shard.tx.run("DELETE FROM renamed WHERE name = ?", (row[NAME],))
    shard.add_usage(row[BUCKET], packed=-(row[7] or row[2]), stored=-row[2])
    shard.add_to_counter("blocks", -1)
    shard.add_layout_refs(LayoutEpoch(row[4]), -1)
    if shard.supports_classes():
        classes.delete_class(shard.tx, BlockId(row[0]))
    handoffs, missing = row[5:7]
    shard.add_holdings(HoldingKey(row[BUCKET], row[1], len(missing or b""), int(bool(handoffs))), -1)
    if handoffs or missing or row[WANTED]:
        shard.add_to_counter("degraded", -1)


def _add_to_counters(shard: Shard, stored: StoredBlock, bucket: str) -> None:
    shard.add_layout_refs(stored.layout_epoch, 1)
    shard.add_usage(bucket, packed=stored.plain_length, stored=stored.length)
    shard.add_to_counter("blocks", 1)
    shard.hold(stored, bucket, 1)
    if stored.lacks_target_redundancy:
        shard.add_to_counter("degraded", 1)


def _encode_row(stored: StoredBlock, refs: int, bucket: str, key: bytes, name: bytes | None) -> tuple[Value, ...]:
    return (
        get_placement_bits(stored.block),
        stored.block,
        stored.profile,
        stored.length,
        stored.crc32c,
        stored.layout_epoch,
        encode_handoffs(stored.handoffs) if stored.handoffs else None,
        bytes(stored.missing) if stored.missing else None,
        refs,
        bucket,
        key,
        stored.plain,
        stored.packing,
        stored.wanted or None,
        name,
    )


def _find_owned_block(shard: Shard, block: BlockId) -> Row | None:
    """Returns the block's row only if its object key belongs to this shard.

    For a while after a split, a shard still has copies of the rows that now belong to the other half. Replacing such a
    row would queue the other shard's data for deletion.
    """
    row = find_block(shard.tx, block)
    return row if row and shard.bounds().contains(row[BUCKET], row[KEY]) else None


def replace_block(shard: Shard, command: ReplaceBlock, at: At) -> Receipt:
    old, new = command.old, command.new
    if _get_id_and_content_fields(old)[1:] != _get_id_and_content_fields(new)[1:] or old.block == new.block:
        raise InvalidArgument("meta.block_identity", "a block is replaced by the same bytes under another id")
    row = _find_owned_block(shard, old.block)
    if row is None:
        new_row = find_block(shard.tx, new.block)
        if new_row is not None and decode_stored_block(new_row) == new:
            return Receipt(index=at.index, stamp=at.stamp, existed=True)
        raise NotFound("meta.no_such_block", f"block {old.block.hex()} is not there any more")
    if decode_stored_block(row) != old:
        raise Conflict("meta.block_changed", f"block {old.block.hex()} changed meanwhile")
    check_new(shard, (new,), at)
    name = bytes(old.block) if row[NAME] is None else row[NAME]
    if shard.supports_classes():
        classes.transfer_class(shard.tx, old.block, new.block)
    queue_for_gc(shard, row, at)
    shard.tx.run(_INSERT, _encode_row(new, row[REFS], row[BUCKET], row[KEY], name))
    _add_to_counters(shard, new, str(row[BUCKET]))
    shard.tx.run("INSERT OR REPLACE INTO renamed VALUES (?, ?)", (name, new.block))
    return Receipt(index=at.index, stamp=at.stamp)


def update_block(shard: Shard, command: UpdateBlock, at: At) -> Receipt:
    old, new = command.old, command.new
    validate_block_fields(new)
    _check_fragment_age(command.made, at)
    if _get_id_and_content_fields(old) != _get_id_and_content_fields(new):
        raise InvalidArgument("meta.block_identity", "repair changes where a block is, never what it is")
    row = _find_owned_block(shard, old.block)
    if row is None:
        raise NotFound("meta.no_such_block", f"block {old.block.hex()} is not there any more")
    present = decode_stored_block(row)
    if present != new:
        if present != old:
            raise Conflict("meta.block_changed", f"block {old.block.hex()} changed meanwhile")
        if new.layout_epoch != old.layout_epoch:
            _reject_retiring_layout(shard, new.layout_epoch)
        shard.tx.run(
            "UPDATE blocks SET profile = ?, layout_epoch = ?, handoffs = ?, missing = ?, wanted = ?"
            " WHERE place = ? AND block = ?",
            (
                new.profile,
                new.layout_epoch,
                encode_handoffs(new.handoffs),
                bytes(new.missing) or None,
                new.wanted or None,
                get_placement_bits(new.block),
                new.block,
            ),
        )
        shard.add_layout_refs(old.layout_epoch, -1)
        shard.add_layout_refs(new.layout_epoch, 1)
        shard.hold(old, str(row[BUCKET]), -1)
        shard.hold(new, str(row[BUCKET]), 1)
        shard.add_to_counter("degraded", int(new.lacks_target_redundancy) - int(old.lacks_target_redundancy))
    return Receipt(index=at.index, stamp=at.stamp)


def update_blocks(shard: Shard, command: UpdateBlocks, at: At) -> Receipt:
    if len(command.updates) > BLOCKS_PER_ROW_MAX:
        raise InvalidArgument("meta.limit", f"at most {BLOCKS_PER_ROW_MAX} blocks")
    applied = 0
    for update in command.updates:
        try:
            _ = update_block(shard, update, at)
        except Conflict, InvalidArgument, NotFound:  # it validates before it writes
            break
        applied += 1
    return Receipt(index=at.index, stamp=at.stamp, count=applied)


def _get_id_and_content_fields(stored: StoredBlock) -> tuple[object, ...]:
    return stored.block, stored.length, stored.crc32c, stored.plain, stored.packing


def advance_blocks(shard: Shard, command: AdvanceBlocks, at: At) -> Receipt:
    """Records that the blocks now follow a newer layout (placement table).

    It skips blocks that have changed or need repair.
    """
    if len(command.blocks) > BLOCKS_PER_ROW_MAX:
        raise InvalidArgument("meta.limit", f"at most {BLOCKS_PER_ROW_MAX} blocks")
    _reject_retiring_layout(shard, command.layout_epoch)
    advanced = 0
    for old in command.blocks:
        row = _find_owned_block(shard, old.block)
        if row is None or decode_stored_block(row) != old or old.needs_repair:
            continue
        shard.tx.run(
            "UPDATE blocks SET layout_epoch = ? WHERE place = ? AND block = ?",
            (command.layout_epoch, get_placement_bits(old.block), old.block),
        )
        shard.add_layout_refs(old.layout_epoch, -1)
        shard.add_layout_refs(command.layout_epoch, 1)
        advanced += 1
    return Receipt(index=at.index, stamp=at.stamp, count=advanced)


def _check_fragment_age(made: Stamp, at: At) -> None:
    """Rejects fragments that were written so long ago that orphan collection may delete them."""
    if made and stamp_ms(made) < stamp_ms(at.stamp) - FIRST_NAMED_MS_MAX:
        raise Conflict("meta.repair_too_old", "the fragments were written too long ago; write them anew")  # stored text


def fence_layouts(shard: Shard, command: FenceLayouts, at: At) -> Receipt:
    """Makes the shard reject new references to layouts older than `command.below`."""
    shard.fence_layouts(command.below)
    return Receipt(index=at.index, stamp=at.stamp)


def ack_gc(shard: Shard, command: AckGc, at: At) -> Receipt:
    removed = 0
    for start in range(0, len(command.blocks), _IDS_PER_STATEMENT):
        ids = command.blocks[start : start + _IDS_PER_STATEMENT]
        collected = f"FROM gc WHERE block IN ({placeholders(len(ids))})"
        for (epoch, profile), count in Counter(shard.tx.rows(f"SELECT layout_epoch, profile {collected}", ids)).items():
            if not is_remote_tier_profile(profile):
                shard.add_layout_refs(LayoutEpoch(epoch), -count)
            removed += count
        shard.tx.run(f"DELETE {collected}", ids)
    shard.add_to_counter("gc", -removed)
    return Receipt(index=at.index, stamp=at.stamp, count=removed)
