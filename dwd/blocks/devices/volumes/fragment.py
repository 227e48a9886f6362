"""The format of a fragment on disk and on the wire: a header, per-page checksums, then the data.

On disk, a fragment is the payload of one frame (record) of kind FRAGMENT in the device's append-only journal. Version 1
has the following big-endian layout. Each field is preceded by its byte offset.

     0 version u8 | 1 index u8 | 2 data u8 | 3 parity u8 | 4 kind u8 (0 copies, 1 Reed-Solomon) | 5 bucket length u8
     6 key length u16 | 8 block id (16) | 24 block length u32 | 28 block crc32c u32 | 32 fragment length u32
    36 partition u32 | 40 layout epoch u64
    48 bucket, key (UTF-8) | crc32c u32 of each page of PAGE_BYTES | crc32c u32 of all preceding bytes
       the fragment's bytes

A frame of kind TOMBSTONE lists deleted fragments, with 17 bytes for each: the block id and the fragment index.

The header names the block and its redundancy scheme. A reader can therefore detect a stale, swapped or foreign fragment
before it uses the data. Each page has its own checksum, so a range read verifies only the pages that it touches.
"""

import struct
from array import array
from collections.abc import Iterable, Sequence
from functools import lru_cache
from sys import byteorder
from typing import NamedTuple

from dwd.base.blocks import Owner
from dwd.base.checksum import checksum_pages, combine_page_checksums, crc32c
from dwd.base.errors import Corrupt, VersionRefused
from dwd.base.frozen import frozen
from dwd.base.ids import BLOCK_ID_BYTES, BlockId, LayoutEpoch
from dwd.base.units import KIB
from dwd.blocks.placement.core.profiles import Kind, Profile
from dwd.runtime.files import Buffer

FRAME_FRAGMENT = 1
FRAME_TOMBSTONE = 2
PAGE_BYTES = 64 * KIB

FORMAT = 1
_FIXED = struct.Struct(">5BBH16sIIIIQ")
_CRC = struct.Struct(">I")
_KINDS = (Kind.COPIES, Kind.REED_SOLOMON)
_KEY = struct.Struct(">16sB")


@frozen(kw_only=False)
class FragmentKey:
    """Identifies a fragment. Its fields are positional for speed, since keys are created in bulk."""

    block: BlockId
    index: int


class FragmentHead(NamedTuple):
    """A fragment's decoded header. `raw` is its encoding, and `size` is that encoding's length.

    Headers are decoded on every read. For speed, this class is a tuple, and decodes rarely used fields on demand.
    """

    key: FragmentKey
    scheme: str
    block_length: int
    block_crc32c: int
    length: int
    partition: int
    layout_epoch: LayoutEpoch
    size: int
    raw: bytes

    @property
    def owner(self) -> Owner:
        bucket, name = _FIXED.unpack_from(self.raw)[5:7]
        names = self.raw[_FIXED.size : _FIXED.size + bucket + name]
        return Owner(bucket=names[:bucket].decode(), key=names[bucket:].decode())

    @property
    def page_checksums(self) -> tuple[int, ...]:
        """The checksum of each page."""
        count = _count_pages(self.length)
        return struct.unpack_from(f">{count}I", self.raw, self.size - _CRC.size * (count + 1))


def page_checksums(content: Buffer) -> array[int]:
    return array("I", checksum_pages(content, PAGE_BYTES))


def checksum_block(block: Buffer, fragment_bytes: int, pages: Sequence[Sequence[int]]) -> int:
    """Returns the CRC32C of a block from the page checksums of its fragments. Only partial pages are read again."""
    if fragment_bytes < PAGE_BYTES:
        return crc32c(block)
    view, crc = memoryview(block), 0
    for index, start in enumerate(range(0, len(view), fragment_bytes)):
        crc = checksum_fragment(view[start : start + fragment_bytes], pages[index], crc)
    return crc


def checksum_fragment(content: memoryview, pages: Sequence[int], crc: int = 0) -> int:
    """Extends `crc` over the start of a fragment whose page checksums are known. Only a partial page is read again."""
    if whole := len(content) // PAGE_BYTES:
        crc = combine_page_checksums(pages[:whole], PAGE_BYTES, crc)
    return crc32c(content[whole * PAGE_BYTES :], crc)


def encode_head(
    *,
    key: FragmentKey,
    profile: Profile,
    block_length: int,
    block_crc32c: int,
    length: int,
    partition: int,
    layout_epoch: LayoutEpoch,
    owner: Owner,
    pages: Sequence[int],
) -> bytes:
    """Returns the header that precedes the fragment's data."""
    bucket, name = owner.bucket.encode(), owner.key.encode()
    fixed = _FIXED.pack(
        FORMAT,
        key.index,
        profile.data,
        profile.parity,
        _KINDS.index(profile.kind),
        len(bucket),
        len(name),
        key.block,
        block_length,
        block_crc32c,
        length,
        partition,
        layout_epoch,
    )
    sums = array("I", pages)
    if byteorder == "little":
        sums.byteswap()
    body = b"".join((fixed, bucket, name, sums.tobytes()))
    return body + _CRC.pack(crc32c(body))


def head_size(raw: Buffer) -> int:
    """Returns the unverified length of the header in `raw`. Raises Corrupt if its fixed part is truncated."""
    if len(raw) < _FIXED.size:
        raise Corrupt("blocks.fragment_head", "fragment is truncated")
    fields = _FIXED.unpack_from(raw)
    return _FIXED.size + int(fields[5]) + int(fields[6]) + 4 * _count_pages(fields[10]) + _CRC.size


def decode_head(raw: Buffer) -> FragmentHead:
    """Decodes and verifies the header at the start of `raw`. Raises Corrupt or VersionRefused."""
    size = head_size(raw)
    if len(raw) < size:
        raise Corrupt("blocks.fragment_head", "fragment header is truncated")
    raw = bytes(raw[:size])
    if crc32c(raw[: -_CRC.size]) != _CRC.unpack_from(raw, size - _CRC.size)[0]:
        raise Corrupt("blocks.fragment_head", "fragment header checksum mismatch")
    version, index, data, parity, kind, _, _, block, whole, crc, length, partition, epoch = _FIXED.unpack_from(raw)
    if version != FORMAT:
        raise VersionRefused("blocks.fragment_version", f"unsupported fragment version {version}", version=version)
    key = FragmentKey(block, index)
    return FragmentHead(key, _format_scheme(kind, data, parity), whole, crc, length, partition, epoch, size, raw)


def verify_pages(head: FragmentHead, content: Buffer, *, first_page: int = 0) -> None:
    """Verifies the whole pages in `content`, which starts at `first_page`. Raises Corrupt."""
    pages, computed = head.page_checksums, tuple(checksum_pages(content, PAGE_BYTES))
    if computed == pages[first_page : first_page + len(computed)]:
        return
    for number, crc in enumerate(computed, first_page):
        if crc != pages[number]:
            raise Corrupt(
                "blocks.page_checksum",
                f"checksum mismatch in page {number} of fragment {head.key.index} of block {head.key.block.hex()}",
                block=head.key.block.hex(),
                index=head.key.index,
            )


def encode_keys(keys: Iterable[FragmentKey]) -> bytes:
    return b"".join(_KEY.pack(key.block, key.index) for key in keys)


def decode_keys(raw: Buffer) -> Sequence[FragmentKey]:
    if len(raw) % _KEY.size:
        raise Corrupt("blocks.keys", "fragment key list is truncated")
    return [FragmentKey(BlockId(block), index) for block, index in _KEY.iter_unpack(raw)]


@lru_cache(maxsize=512)
def _format_scheme(kind: int, data: int, parity: int) -> str:
    return Profile(name="", kind=_KINDS[kind], data=data, parity=parity).scheme


def _count_pages(length: int) -> int:
    return -(-length // PAGE_BYTES)


KEY_BYTES = BLOCK_ID_BYTES + 1
