"""Stores the members of bundles (small objects that share a block), and counts the live bytes of each bundle.

Invariants:
* objects reference a member by ID, like a block. A member's ID and bytes never change, so a move rewrites no object;
* a bundle's `live` column is the sum of its members' lengths;
* a non-empty bundle holds the only reference to its block;
* an emptied bundle leaves a tombstone, so that a late put cannot bring it back. The tombstone is kept until the block
  is too old for any put to be accepted;
* a bucket's usage counts members and not their bundles, so deleted members use no quota.
"""

from typing import NamedTuple

from dwd.base.blocks import BundleMember
from dwd.base.errors import InvariantViolation
from dwd.base.ids import BlockId, stamp_from_unix_ms, stamp_ms
from dwd.base.limits import ORPHAN_GRACE_SECONDS
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.tx import At, Reader, Row, Tx

FORGOTTEN_AT_ONCE = 4
_MARK = b"\xff"
"""The first byte of every member ID. A block ID never starts with it, because its timestamp is never this large."""


class MemberRow(NamedTuple):
    member: BundleMember
    bundle: BlockId
    refs: int
    bucket: str
    key: bytes
    storage_class: str


def new_member_id(bundle: BlockId, at: At, number: int = 0) -> BlockId:
    """Returns an ID for a new bundle member.

    The log index makes it unique within the shard. The random half of the bundle's ID makes it unique across shards.
    `number`, which is below 256, tells apart the members that one command adds.
    """
    return BlockId(_MARK + at.index.to_bytes(7) + bundle[8:-1] + bytes([bundle[-1] ^ number]))


def is_member_name(name: BlockId) -> bool:
    """Returns whether `name` identifies a bundle member rather than a block."""
    return name.startswith(_MARK)


def find(reader: Reader, name: BlockId) -> MemberRow | None:
    """Returns the member with the ID `name`, if any. For a block ID it returns None without a query."""
    row = reader.row("SELECT * FROM members WHERE name = ?", (name,)) if is_member_name(name) else None
    return None if row is None else _decode_member(row)


def list_members(reader: Reader, bundle: BlockId) -> list[MemberRow]:
    """Returns the bundle's members, sorted by their offset in the block."""
    return [
        _decode_member(row) for row in reader.rows("SELECT * FROM members WHERE bundle = ? ORDER BY start", (bundle,))
    ]


def open_bundle(shard: Shard, bundle: BlockId, length: int, bucket: str) -> None:
    """Marks a newly added block as a bundle. The same command must `add` a member."""
    shard.tx.run("INSERT INTO bundles VALUES (?, ?, 0)", (bundle, length))
    shard.add_usage(bucket, packed=-length, stored=-length)


def add(shard: Shard, name: BlockId, row: MemberRow) -> None:
    """Adds a member with the ID `name` to an existing bundle."""
    member = row.member
    place = (member.start, member.length, member.crc32c, member.plain, member.packing)
    shard.tx.run(
        "INSERT INTO members VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        (name, *place, row.bundle, row.refs, row.bucket, row.key, row.storage_class or None),
    )
    shard.tx.run("UPDATE bundles SET live = live + ? WHERE bundle = ?", (member.length, row.bundle))
    shard.add_usage(row.bucket, packed=member.plain_length, stored=member.length)


def change_refs(shard: Shard, name: BlockId, change: int) -> None:
    """Adjusts a member's reference count, which must stay positive."""
    shard.tx.run("UPDATE members SET refs = refs + ? WHERE name = ?", (change, name))


def set_storage_class(shard: Shard, name: BlockId, storage_class: str) -> None:
    """Marks the member for a move to another storage class. Its bundle stays in the standard class."""
    shard.tx.run("UPDATE members SET class = ? WHERE name = ?", (storage_class or None, name))


def remove(shard: Shard, row: MemberRow, at: At) -> bool:
    """Removes a member from its bundle. Returns True if it was the last; the caller must then release the block."""
    if last := remove_without_tombstone(shard, row):
        _record_tombstone(shard.tx, row.bundle, at)
    return last


def remove_without_tombstone(shard: Shard, row: MemberRow) -> bool:
    """Removes a member like `remove`, but leaves no tombstone for an emptied bundle."""
    tx, member = shard.tx, row.member
    sizes = tx.row("SELECT length, live FROM bundles WHERE bundle = ?", (row.bundle,))
    if sizes is None:
        raise InvariantViolation("a member references a missing bundle", block=row.bundle.hex())
    length, live = sizes
    tx.run("DELETE FROM members WHERE name = ?", (member.block,))
    shard.add_usage(row.bucket, packed=-member.plain_length, stored=-member.length)
    if live > member.length:
        tx.run("UPDATE bundles SET live = ? WHERE bundle = ?", (live - member.length, row.bundle))
        return False
    shard.add_usage(row.bucket, packed=length, stored=length)
    tx.run("DELETE FROM bundles WHERE bundle = ?", (row.bundle,))
    return True


def _record_tombstone(tx: Tx, bundle: BlockId, at: At) -> None:
    """Records a tombstone for an emptied bundle, and deletes a few expired ones."""
    tx.run("INSERT INTO spent_bundles VALUES (?)", (bundle,))
    too_old = stamp_from_unix_ms(max(0, stamp_ms(at.stamp) - ORPHAN_GRACE_SECONDS * 1000))
    tx.run(
        "DELETE FROM spent_bundles WHERE bundle IN"
        " (SELECT bundle FROM spent_bundles WHERE bundle < ? ORDER BY bundle LIMIT ?)",
        (too_old.to_bytes(8), FORGOTTEN_AT_ONCE),
    )


def _decode_member(row: Row) -> MemberRow:
    name, start, length, crc32c, plain, packing, bundle, refs, bucket, key, storage_class = row
    member = BundleMember(block=name, start=start, length=length, crc32c=crc32c, plain=plain, packing=packing)
    return MemberRow(member, bundle, refs, bucket, key, storage_class or "")
