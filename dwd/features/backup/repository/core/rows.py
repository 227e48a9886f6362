"""Encodes the object versions of a backup as rows, which are pairs of a sort key and a value.

All numbers are big-endian. "fields" is a sequence of length-prefixed byte strings.

    fields    (length u32 | bytes)*
    sort key  bucket | 00 | key, with 00 written as 00 ff | 00 00 | version u64
    value     fields: facts, etag, checksum, headers, sealing, inline, parts, blocks
    facts     size u64 | modified u64 | locked until u64 | lock mode u8 | legal hold, marker, versioned, inline: u8 each
    parts     fields, each: size u64 | checksum
    blocks    fields, each: length u32 | crc32c u32 | plain u32 | packing u32 | within u64 | blob size u8 | blob | salt

The names are those of `SavedVersion`, `Content` and `SavedBlock`. `sealing` says how the object is encrypted, `inline`
is the data of a small object, and `marker` is set for a delete marker. "facts" is the fixed-size header.

Invariant: sort keys compare as `VersionName`s do.
Hazard: the decoders trust their input. It must be authenticated first.
"""

import struct
from collections.abc import Iterable

from dwd.base.versions import UNLOCKED, Lock, LockMode
from dwd.features.backup.core.saved import SavedBlock, SavedVersion, VersionName
from dwd.meta.core.shard.replication.rows import Content, ContentPart

Row = tuple[bytes, bytes]
"""A sort key and its value. An empty value means that the version was removed."""

_FACTS = struct.Struct(">QQQB????")
_BLOCK = struct.Struct(">IIIIQB")
_read_length = struct.Struct(">I").unpack_from


def join_fields(fields: Iterable[bytes]) -> bytes:
    """Concatenates the fields, each prefixed with its length."""
    return b"".join([piece for field in fields for piece in (len(field).to_bytes(4), field)])


def split_fields(joined: bytes) -> list[bytes]:
    """Undoes `join_fields`."""
    fields, offset, end = [], 0, len(joined)
    while offset < end:
        start = offset + 4
        offset = start + _read_length(joined, offset)[0]
        fields.append(joined[start:offset])
    return fields


def sort_prefix(bucket: str, prefix: str) -> bytes:
    """Returns the bytes that begin the sort key of every object under this bucket and key prefix."""
    return bucket.encode() + b"\0" + prefix.encode().replace(b"\0", b"\0\xff")


def sort_key(name: VersionName) -> bytes:
    """Encodes a version's name as bytes that sort in the same order as the names."""
    return sort_prefix(name.bucket, name.key) + b"\0\0" + name.version.to_bytes(8)


def decode_sort_key(key: bytes) -> VersionName:
    """Undoes `sort_key`."""
    bucket, _, rest = key[:-10].partition(b"\0")
    text = rest.replace(b"\0\xff", b"\0").decode()
    return VersionName(bucket=bucket.decode(), key=text, version=int.from_bytes(key[-8:]))


def encode_row(version: SavedVersion | None) -> bytes:
    """Encodes all fields of a version except its name. None, meaning a removed version, becomes empty bytes."""
    if version is None:
        return b""
    content, lock = version.content, version.content.lock
    flags = (lock.hold, content.marker, version.versioned, version.inline is not None)
    facts = _FACTS.pack(content.size, content.modified, lock.until_unix_ms, lock.mode, *flags)
    parts = join_fields(map(_encode_part, content.parts)) if content.parts else b""
    blocks = join_fields(map(_encode_block, version.blocks)) if version.blocks else b""
    texts = (content.etag.encode(), content.checksum.encode())
    return join_fields((facts, *texts, content.headers, content.sealing, version.inline or b"", parts, blocks))


def decode_row(key: bytes, row: bytes, body: bytes | None = None) -> SavedVersion:
    """Decodes a version from its sort key and the value that `encode_row` returned. `body` is its inline data."""
    facts, etag, checksum, headers, sealing, inline, parts, blocks = split_fields(row)
    size, modified, until, mode, hold, marker, versioned, is_inline = _FACTS.unpack(facts)
    content = Content(
        size=size,
        etag=etag.decode(),
        modified=modified,
        headers=headers,
        checksum=checksum.decode(),
        marker=marker,
        lock=Lock(mode=LockMode(mode), until_unix_ms=until, hold=hold) if mode or until or hold else UNLOCKED,
        parts=tuple(map(_decode_part, split_fields(parts))) if parts else (),
        sealing=sealing,
    )
    return SavedVersion(
        name=decode_sort_key(key),
        content=content,
        versioned=versioned,
        inline=(body or inline) if is_inline else None,
        blocks=tuple(map(_decode_block, split_fields(blocks))) if blocks else (),
    )


def _encode_part(part: ContentPart) -> bytes:
    return part.size.to_bytes(8) + part.checksum.encode()


def _decode_part(encoded: bytes) -> ContentPart:
    return ContentPart(size=int.from_bytes(encoded[:8]), checksum=encoded[8:].decode())


def _encode_block(block: SavedBlock) -> bytes:
    fixed = _BLOCK.pack(block.length, block.crc32c, block.plain, block.packing, block.within, len(block.blob))
    return fixed + block.blob + block.salt


def _decode_block(encoded: bytes) -> SavedBlock:
    length, crc32c, plain, packing, within, blob_bytes = _BLOCK.unpack_from(encoded)
    blob, salt = encoded[_BLOCK.size :][:blob_bytes], encoded[_BLOCK.size + blob_bytes :]
    return SavedBlock(blob=blob, length=length, crc32c=crc32c, plain=plain, packing=packing, within=within, salt=salt)
