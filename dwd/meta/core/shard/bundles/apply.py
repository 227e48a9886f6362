"""Adds small objects to bundles, the blocks that several objects share.

An object joins a bundle through its own PutObject or MergeRemote, or through MoveMembers. The puts for one bundle may
arrive in any order, and some may never arrive.
"""

from dataclasses import replace

from dwd.base.blocks import UNNAMED, BundleMember, StoredBlock
from dwd.base.errors import Conflict, InvalidArgument, NotFound
from dwd.base.ids import BlockId
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import blocks, references
from dwd.meta.core.shard.bundles import members
from dwd.meta.core.shard.bundles.commands import BUNDLE_CLOSED, MEMBERS_MAX, MoveMembers
from dwd.meta.core.shard.commands import PutObject
from dwd.meta.core.shard.replication.commands import MergeRemote
from dwd.meta.core.shard.resharding import bounds, foreign
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.tx import At


def check_bundled_put(shard: Shard, command: PutObject, member: BundleMember, at: At) -> bool:
    """Validates a put whose data lies in a bundle. Returns whether the object is the bundle's first member.

    Raises InvalidArgument or Conflict.
    """
    if len(command.blocks) != 1 or command.staged or command.storage_class or command.inline is not None:
        raise InvalidArgument("meta.two_sources", "a member lies in one block of the standard class")
    return check_new_member(shard, command, command.blocks[0], member, command.size, at)


def check_new_member(
    shard: Shard, command: PutObject | MergeRemote, stored: StoredBlock, member: BundleMember, size: int, at: At
) -> bool:
    """Validates an object of `size` bytes that joins the bundle `stored`. Returns and raises as `check_bundled_put`."""
    _check_member_bounds(member, stored)
    if member.plain_length != size:
        raise InvalidArgument("meta.length", f"the member holds {member.plain_length} bytes, not {size}")
    if not shard.keeps_bundles():
        raise Conflict(BUNDLE_CLOSED, "this shard keeps no bundles yet; store the object anew")  # stored text
    if not shard.bounds().contains(command.bucket, command.bundle_key.encode()):
        raise Conflict(BUNDLE_CLOSED, "the shard was split between the members; store the object anew")  # stored text
    if is_open(shard, stored):
        return False
    _require_unused_block_id(shard, stored, at)
    return True


def is_open(shard: Shard, stored: StoredBlock) -> bool:
    """Returns whether the block is a bundle that has members."""
    return shard.tx.row("SELECT 1 FROM bundles WHERE bundle = ?", (stored.block,)) is not None


def add_to_bundle(shard: Shard, command: PutObject, member: BundleMember, at: At, *, first: bool) -> BlockId:
    """Adds an object that passed `check_bundled_put` to its bundle, with one reference. Returns the new member's ID."""
    return add_member(shard, command, command.blocks[0], member, at, first=first)


def add_member(
    shard: Shard,
    command: PutObject | MergeRemote,
    stored: StoredBlock,
    member: BundleMember,
    at: At,
    *,
    first: bool,
    number: int = 0,
) -> BlockId:
    """Adds an object that passed `check_new_member` to the bundle `stored`. Returns the new member's ID."""
    if first:
        _create_bundle(shard, stored, command.bucket, command.bundle_key)
    name = members.new_member_id(stored.block, at, number)
    members.add(shard, name, members.MemberRow(member, stored.block, 1, command.bucket, command.key.encode(), ""))
    return name


def move_members(shard: Shard, command: MoveMembers, at: At) -> Receipt:
    """Moves small objects from their bundles to a new block.

    It uses their current reference counts and storage classes, which may have changed since the command was proposed.
    """
    stored = command.stored
    shard.check_key_writable(command.bucket, command.key.encode(), command.bucket_epoch)
    _require_unused_block_id(shard, stored, at)
    moving = _find_remaining_members(shard, command)
    _check_cross_shard_references(shard, command, [row for row, _ in moving])

    alone = len(command.members) == 1 and command.members[0].length == stored.length
    if not alone:
        _create_bundle(shard, stored, command.bucket, command.key)
    for row, moved in moving:
        if members.remove(shard, row, at):
            references.release(shard, row.bundle, at)
        if alone:
            blocks.add_for_member(shard, stored, row._replace(key=command.key.encode()))
        else:
            members.add(shard, moved.block, row._replace(member=moved, bundle=stored.block))
    return Receipt(index=at.index, stamp=at.stamp, count=len(moving))


def _find_remaining_members(shard: Shard, command: MoveMembers) -> list[tuple[members.MemberRow, BundleMember]]:
    """Returns the current row and the new position of each of the command's members. Deleted members are skipped.

    Raises InvalidArgument or NotFound.
    """
    if not len({member.block for member in command.members}) == len(command.members) <= MEMBERS_MAX:
        raise InvalidArgument("meta.limit", f"at most {MEMBERS_MAX} members move at a time, each once")
    remaining = [(row, moved) for moved in command.members if (row := members.find(shard.tx, moved.block))]
    if command.source != UNNAMED and sum(row.bundle == command.source for row, _ in remaining) < len(command.members):
        raise NotFound("meta.no_such_block", "a member has left the bundle since it was read")
    if not remaining:
        raise NotFound("meta.no_such_block", "none of the members is there any more")
    for row, moved in remaining:
        _check_member_bounds(moved, command.stored)
        if row.bucket != command.bucket or replace(row.member, start=moved.start) != moved:
            raise InvalidArgument("meta.block_identity", "a member keeps its bytes and its bucket when it moves")
    return remaining


def _check_cross_shard_references(shard: Shard, command: MoveMembers, moving: list[members.MemberRow]) -> None:
    """Checks that other shards can still find the members after the move. Raises Busy or Conflict.

    A shard that references a member finds it by the object key that owns the bundle, so that key must not change.
    """
    bounds.require_trimmed(shard.tx)
    for row in moving:
        bundle = (
            blocks.find_by_original_id(shard.tx, row.bundle)
            if foreign.is_held_for_other_shards(shard.tx, row.member.block)
            else None
        )
        if bundle is not None and bundle[blocks.KEY] != command.key.encode():
            raise Conflict("meta.member_claimed", "a member that other shards use keeps the key of its bundle")


def _require_unused_block_id(shard: Shard, stored: StoredBlock, at: At) -> None:
    if shard.tx.row("SELECT 1 FROM spent_bundles WHERE bundle = ?", (stored.block,)):
        raise Conflict(BUNDLE_CLOSED, "the bundle was given up meanwhile; store the object anew")  # stored text
    blocks.check_new(shard, (stored,), at)


def _check_member_bounds(member: BundleMember, stored: StoredBlock) -> None:
    if stored.packing or not 0 <= member.start < member.start + member.length <= stored.length:
        raise InvalidArgument("meta.block_malformed", "a member lies inside a block that is not packed as a whole")
    if member.length == stored.length and member.crc32c != stored.crc32c:
        raise InvalidArgument("meta.block_identity", "a member that fills its block has the checksum of that block")


def _create_bundle(shard: Shard, stored: StoredBlock, bucket: str, key: str) -> None:
    blocks.add(shard, (stored,), bucket, key.encode())
    members.open_bundle(shard, stored.block, stored.length, bucket)
