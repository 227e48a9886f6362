"""Encodes object versions for sending to another region, and decodes received ones for storage.

Blocks are sent as they are stored, still compressed and encrypted. The receiver applies its own erasure coding, and
wraps the object's data key with its own keys. No region therefore needs another's keys, and objects encrypted with a
customer's key (SSE-C) replicate too.

Invariant: received data is stored only if it matches the checksum that the region of origin computed.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

from dwd.base.blocks import BundleMember, Owner, StoredBlock
from dwd.base.checksum import crc32c
from dwd.base.errors import Corrupt, InvalidArgument
from dwd.base.ids import BlockId, Stamp
from dwd.base.limits import INLINE_BYTES_MAX, PACKED_BLOCK_BYTES_MAX
from dwd.blocks.batch_reads import read_many
from dwd.blocks.members import extract_member, read_member
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.put import INLINE_SEALING_BYTES_MAX
from dwd.meta.core.shard.replication.rows import Content, Parcel
from dwd.meta.core.shard.rows import PlacedBlock
from dwd.net.keys.data_keys import Scheme, WrappingKey, decode_key_envelope, encode_key_envelope
from dwd.objects.at_rest import ObjectKeys, Unsealer, encryption_context
from dwd.objects.context import Context, policy_for
from dwd.objects.core.headers import decode_if_extended, encode_headers
from dwd.objects.core.packing import PackedBlock, Packer
from dwd.objects.put_batcher import BatchEntry, BatchKey, PutBatcher
from dwd.objects.upload import HASH_INLINE_BYTES_MAX, Target
from dwd.regions.replication.messages import Offered, Piece
from dwd.runtime.files import Buffer

_WIRE_PACKER = Packer(level=1, cipher=None)


def encode_offer(keys: ObjectKeys, row: BucketRow, parcel: Parcel, vouched: Stamp) -> Offered:
    """Encodes a version for an offer, without its blocks. Raises whatever `ObjectKeys` raises."""
    slot, content, inline = parcel.entry.slot, parcel.content, None
    if content is not None:
        content = unwrap_content_key(keys, row, slot.key, content)
    if parcel.inline is not None:
        data = keys.bucket(row).inline.open(parcel.inline, context=encryption_context(row.name, slot.key))
        inline = _compress_piece(Piece(data=data, wire_packing=0, length=len(data), crc32c=crc32c(data)))
    return Offered(
        slot=slot,
        register=parcel.entry.register,
        vouched=vouched,
        content=content,
        inline=inline,
        left_out=parcel.left_out,
    )


def unwrap_content_key(keys: ObjectKeys, row: BucketRow, key: str, content: Content) -> Content:
    """Returns the content with its data key unwrapped. Raises Corrupt, or whatever `ObjectKeys` raises."""
    if not content.sealing:
        return content
    return replace(content, sealing=_rewrap_data_key(keys, row, key, content.sealing, WrappingKey.unwrap))


async def read_piece(context: Context, placed: PlacedBlock, *, deadline: float) -> Piece:
    """Reads the object's part of a block, and compresses it for sending unless it is already compressed or encrypted.

    Raises whatever `BlockStore.read` raises.
    """
    piece = await read_extent(context, placed, deadline=deadline)
    return piece if placed.content.packing else await _offload_if_large(context, _compress_piece, piece)


async def read_pieces(context: Context, wanted: Sequence[PlacedBlock], *, deadline: float) -> list[Piece | None]:
    """Works like `read_piece` for many small objects, whose blocks it reads in one batch.

    The result is None for an object that needs `read_piece`: its block is damaged, or consists mostly of other objects.
    """
    wanted_bytes = Counter[BlockId]()
    for placed in wanted:
        wanted_bytes[placed.owned.stored.block] += 0 if placed.length else placed.content.length
    blocks = {
        owned.stored.block: (owned.stored, Owner(bucket=owned.bucket, key=owned.key))
        for owned in (placed.owned for placed in wanted)
        if 2 * wanted_bytes[owned.stored.block] >= owned.stored.length
    }
    results = await read_many(context.blocks, list(blocks.values()), deadline=deadline)
    read = {block: b"".join(views) for block, views in zip(blocks, results, strict=True) if isinstance(views, list)}
    return await asyncio.get_running_loop().run_in_executor(
        context.hashing, lambda: [_cut_piece(read.get(placed.owned.stored.block), placed) for placed in wanted]
    )


async def read_extent(context: Context, placed: PlacedBlock, *, deadline: float) -> Piece:
    """Reads the object's part of a block (its extent) as a standalone block. Raises as `BlockStore.read` does."""
    owned = placed.owned
    stored, owner = placed.content, Owner(bucket=owned.bucket, key=owned.key)
    data = await read_member(
        context.blocks, owned.stored, placed.member, owner=owner, offset=0, length=stored.length, deadline=deadline
    )
    piece = _make_piece(b"".join(data), stored)
    if placed.length:
        piece = await asyncio.get_running_loop().run_in_executor(context.hashing, _extract_extent, piece, placed)
    return piece


def import_content(keys: ObjectKeys, row: BucketRow, key: str, content: Content) -> Content:
    """Prepares received content for local storage by wrapping its data key and clearing its restore status.

    Raises Corrupt, or whatever `ObjectKeys` raises.
    """
    headers = decode_if_extended(content.headers)
    if headers.restored_until_ms:  # the restored copy is the other region's
        content = replace(content, headers=encode_headers(replace(headers, restored_until_ms=0)))
    if content.sealing:
        content = replace(content, sealing=_rewrap_data_key(keys, row, key, content.sealing, WrappingKey.wrap))
    return content


def import_inline(keys: ObjectKeys, row: BucketRow, key: str, piece: Piece) -> bytes:
    """Returns the bytes of an object that is stored in its metadata row, encrypted with this region's bucket key.

    Raises Corrupt or InvalidArgument.
    """
    data = _unpack_and_verify(piece, INLINE_BYTES_MAX + INLINE_SEALING_BYTES_MAX)
    return keys.bucket(row).inline.seal(data, context=encryption_context(row.name, key))


async def store_piece(context: Context, target: Target, piece: Piece, *, deadline: float) -> StoredBlock:
    """Writes a block to this region's devices. Raises Corrupt, InvalidArgument, and as `BlockStore.write` does."""
    policy = policy_for(context, target.row, target.storage_class)
    owner = Owner(bucket=target.row.name, key=target.key)
    if not 0 < piece.length <= PACKED_BLOCK_BYTES_MAX:
        raise InvalidArgument("geo.malformed", f"a block must be 1 to {PACKED_BLOCK_BYTES_MAX} bytes")
    async with context.budgets.writing.hold(piece.length, deadline=deadline, line=__name__):
        data = await _offload_if_large(context, partial(_unpack_and_verify, bytes_max=PACKED_BLOCK_BYTES_MAX), piece)
        stored = await context.blocks.write(data, policy=policy, owner=owner, deadline=deadline)
    return replace(stored, plain=piece.plain, packing=piece.packing)


async def store_in_bundle(
    context: Context, batcher: PutBatcher, target: Target, piece: Piece, *, deadline: float
) -> StoredBlock | BatchEntry:
    """Works like `store_piece`, but lets a small object share a block with others that arrive at the same time."""
    row = target.row
    batch_key = BatchKey(
        row.name, row.created, context.meta.view.group_of(row.name, target.key), policy_for(context, row, "")
    )
    async with context.budgets.writing.hold(piece.length, deadline=deadline, line=__name__):
        data = await _offload_if_large(context, partial(_unpack_and_verify, bytes_max=PACKED_BLOCK_BYTES_MAX), piece)
        written = await batcher.write(batch_key, target.key, data, deadline=deadline)
    return replace(written, plain=piece.plain, packing=piece.packing) if isinstance(written, StoredBlock) else written


def decode_piece(piece: Piece, unsealer: Unsealer, *, within: int, salt: bytes) -> Buffer:
    """Verifies, decrypts and decompresses a block. Raises Corrupt or InvalidArgument."""
    data, plain = _unpack_and_verify(piece, PACKED_BLOCK_BYTES_MAX), piece.plain or piece.length
    if not 0 < plain <= PACKED_BLOCK_BYTES_MAX:
        raise InvalidArgument("geo.malformed", f"a block must be 1 to {PACKED_BLOCK_BYTES_MAX} bytes")
    packed = unsealer.make_block_decoder(
        packing=piece.packing, length=piece.length, plain_length=plain, position=within, salt=salt
    )
    return data if packed is None else packed.unpack(data, 0, plain, None)


def _rewrap_data_key(
    keys: ObjectKeys, row: BucketRow, key: str, encoded: bytes, change: Callable[[WrappingKey, bytes, bytes], bytes]
) -> bytes:
    sealing = decode_key_envelope(encoded)
    if not sealing.box or sealing.scheme is Scheme.CUSTOMER:
        return encoded
    wrapping = keys.named_key(sealing.name) if sealing.name else keys.bucket(row)
    return encode_key_envelope(replace(sealing, box=change(wrapping, sealing.box, encryption_context(row.name, key))))


def _make_piece(data: bytes, stored: StoredBlock | BundleMember) -> Piece:
    return Piece(
        data=data,
        wire_packing=0,
        length=stored.length,
        crc32c=stored.crc32c,
        plain=stored.plain,
        packing=stored.packing,
    )


def _cut_piece(block: bytes | None, placed: PlacedBlock) -> Piece | None:
    if block is None or placed.length:
        return None
    try:
        data = block if placed.member is None else bytes(extract_member(block, placed.member))
    except Corrupt:
        return None
    piece = _make_piece(data, placed.content)
    return piece if piece.packing else _compress_piece(piece)


def _extract_extent(block: Piece, placed: PlacedBlock) -> Piece:
    """Returns a new block that contains only the extent's bytes.

    The other bytes of the original block belong to objects that may not be allowed to leave this region.
    """
    stored, start, end = _unpack_and_verify(block, PACKED_BLOCK_BYTES_MAX), placed.start, placed.start + placed.length
    if block.packing:
        packed = PackedBlock(
            packing=block.packing, length=block.length, plain_length=block.plain, position=0, cipher=None
        )
        repacked = _WIRE_PACKER.pack(packed.unpack(stored, 0, block.plain, None)[start:end], 0)
        data, packing = bytes(repacked.data), repacked.packing
    else:
        data, packing = bytes(stored[start:end]), 0
    plain = placed.length if packing else 0
    return Piece(data=data, wire_packing=0, length=len(data), crc32c=crc32c(data), plain=plain, packing=packing)


def _compress_piece(piece: Piece) -> Piece:
    packed = _WIRE_PACKER.pack(piece.data, 0)
    return replace(piece, data=bytes(packed.data), wire_packing=packed.packing) if packed.packing else piece


def _unpack_and_verify(piece: Piece, bytes_max: int) -> Buffer:
    if not 0 <= piece.length <= bytes_max:
        raise InvalidArgument("geo.malformed", f"a chunk exceeds {bytes_max} bytes")
    data: Buffer = piece.data
    if piece.wire_packing:
        packed = PackedBlock(
            packing=piece.wire_packing, length=len(data), plain_length=piece.length, position=0, cipher=None
        )
        data = packed.unpack(data, 0, piece.length, None)
    if (len(data), crc32c(data)) != (piece.length, piece.crc32c):
        raise Corrupt("geo.piece_damaged", "checksum mismatch in data from another region")
    return data


async def _offload_if_large[A](context: Context, work: Callable[[Piece], A], piece: Piece) -> A:
    if piece.length <= HASH_INLINE_BYTES_MAX:
        return work(piece)
    return await asyncio.get_running_loop().run_in_executor(context.hashing, work, piece)
