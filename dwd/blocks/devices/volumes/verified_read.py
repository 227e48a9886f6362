"""Reads a fragment from the location that the device's index gives, and verifies its identity and checksums."""

from collections.abc import Callable

from dwd.base.errors import Corrupt
from dwd.blocks.devices.volumes.fragment import PAGE_BYTES, FragmentHead, FragmentKey, decode_head, verify_pages
from dwd.blocks.devices.volumes.index import Place
from dwd.runtime.files import Buffer

WHOLE_READ_BYTES = 2 * PAGE_BYTES
"""Fragments up to this size are read in one piece."""


def read_range(
    read_at: Callable[[int, int], Buffer], key: FragmentKey, place: Place, offset: int, length: int
) -> tuple[FragmentHead, memoryview]:
    """Returns the header and a verified range, clipped to the fragment's end. Raises Corrupt.

    Unless the fragment is small, only the pages that cover the range are read.
    """
    first = min(offset, place.length) // PAGE_BYTES
    start = first * PAGE_BYTES
    end = min(place.length, -(-(offset + length) // PAGE_BYTES) * PAGE_BYTES)
    if start == 0 or place.bytes <= WHOLE_READ_BYTES:
        raw = read_at(place.offset, place.head + end)
        content = memoryview(raw)[place.head + start :]
    else:
        raw = read_at(place.offset, place.head)
        content = memoryview(read_at(place.offset + place.head + start, end - start))
    head = decode_head(raw)
    if head.key != key or head.size != place.head or head.length != place.length or len(content) != end - start:
        raise Corrupt("blocks.fragment_misplaced", "the index points to a different fragment")
    verify_pages(head, content, first_page=first)
    return head, content[offset - start : offset - start + length]


def verify_content(key: FragmentKey, place: Place, content: Buffer) -> FragmentHead:
    """Verifies that `content` is the expected fragment and intact, and returns its header. Raises Corrupt."""
    head = decode_head(content)
    if head.key != key or head.size != place.head or head.length != place.length or len(content) != place.bytes:
        raise Corrupt("blocks.fragment_misplaced", "the index points to a different fragment")
    verify_pages(head, memoryview(content)[head.size :])
    return head
