"""Reads and verifies one small object (a *member*) from a block that several objects share (a *bundle*).

Every read is verified against the checksums of the fragment pages that it touches. A read of the whole member also
verifies the member's own checksum.
"""

from dwd.base.blocks import BundleMember, Owner, StoredBlock
from dwd.base.checksum import crc32c
from dwd.base.errors import Corrupt
from dwd.blocks.ports import BlockStore


async def read_member(
    store: BlockStore,
    block: StoredBlock,
    member: BundleMember | None,
    *,
    owner: Owner,
    offset: int,
    length: int,
    deadline: float,
) -> list[memoryview]:
    """Returns a range of the member, or of the block if `member` is None. Raises as `BlockStore.read` does."""
    if member is None:
        return await store.read(block, owner=owner, offset=offset, length=length, deadline=deadline)
    length = min(length, member.length - offset)
    views = await store.read(block, owner=owner, offset=member.start + offset, length=length, deadline=deadline)
    if length < member.length:
        return views
    crc = 0
    for view in views:
        crc = crc32c(view, crc)
    if crc == member.crc32c:
        return views
    # Only a read of the whole block finds out which fragment is wrong, goes around it and reports it.
    views = await store.read(block, owner=owner, offset=0, length=block.length, deadline=deadline)
    return [extract_member(b"".join(views), member)]


def extract_member(bundle: bytes, member: BundleMember) -> memoryview:
    """Returns the verified bytes of a member. Raises Corrupt."""
    view = memoryview(bundle)[member.start : member.start + member.length]
    if crc32c(view) != member.crc32c:
        raise Corrupt("blocks.block_checksum", f"checksum mismatch in bundle member {member.block.hex()}")
    return view
