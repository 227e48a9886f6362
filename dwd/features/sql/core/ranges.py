"""Represents sets of values as sorted byte ranges. Text is encoded as UTF-8, and a time as eight bytes."""

from bisect import bisect_right
from collections.abc import Iterable
from typing import NamedTuple

from dwd.base.units import UNIX_MS_MAX
from dwd.meta.core.shard.ranges import LAST, prefix_end


class Range(NamedTuple):
    """The half-open range [first, end)."""

    first: bytes
    end: bytes

    @property
    def is_point(self) -> bool:
        return self.end == self.first + b"\0"

    @property
    def prefix(self) -> str:
        """The longest prefix that all values in the range share."""
        try:
            text = self.first.decode()
        except UnicodeDecodeError as error:
            text = self.first[: error.start].decode()
        while prefix_end(text.encode()) < self.end and text:
            text = text[:-1]
        return text


type Ranges = tuple[Range, ...]
"""Sorted, non-empty ranges that neither overlap nor touch."""
ALL: Ranges = (Range(b"", LAST),)


def point(value: bytes) -> Range:
    return Range(value, value + b"\0")


def prefix_range(prefix: bytes) -> Range:
    return Range(prefix, prefix_end(prefix))


def encode_time_bound(unix_ms: int) -> bytes:
    """Encodes a time as eight bytes, clamped to 0..UNIX_MS_MAX. That range includes the time of every row."""
    return min(max(unix_ms, 0), UNIX_MS_MAX).to_bytes(8)


def decode_time_bound(value: bytes) -> int:
    """Decodes the output of `encode_time_bound`. Any other bytes are padded or clamped to a valid time."""
    return min(int.from_bytes(value[:8].ljust(8, b"\0")), UNIX_MS_MAX)


def merge_ranges(ranges: Iterable[Range]) -> Ranges:
    merged: list[Range] = []
    for first, end in sorted(span for span in ranges if span.first < span.end):
        if merged and first <= merged[-1].end:
            merged[-1] = Range(merged[-1].first, max(end, merged[-1].end))
        else:
            merged.append(Range(first, end))
    return tuple(merged)


def complement(ranges: Ranges) -> Ranges:
    return merge_ranges(
        map(Range, (b"", *(span.end for span in ranges)), (*(span.first for span in ranges), LAST), strict=True)
    )


def intersect_ranges(left: Ranges, right: Ranges) -> Ranges:
    return complement(merge_ranges((*complement(left), *complement(right))))


def ranges_contain(ranges: Ranges, text: str) -> bool:
    value = text.encode()
    index = bisect_right(ranges, (value, LAST))
    return index > 0 and value < ranges[index - 1].end
