"""Resolves HTTP byte ranges against an object's size.

Source: RFC 9110 section 14.1.2.
"""

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import fast_dataclass, frozen


@fast_dataclass
class ByteRange:
    """The byte range [start, end) of an object, already resolved against the object's size."""

    start: int
    end: int


@frozen
class RangeRequest:
    """An HTTP range: first-last, first-, or the last `suffix` bytes."""

    first: int | None = None
    last: int | None = None
    suffix: int | None = None


def resolve(wanted: RangeRequest | None, size: int) -> ByteRange:
    """Returns the range as [start, end) within [0, size).

    Raises InvalidArgument objects.range_not_satisfiable, with the field `size`.
    """
    if wanted is None:
        return ByteRange(start=0, end=size)
    if wanted.suffix is not None:
        start, end = max(0, size - wanted.suffix), size
        satisfiable = wanted.suffix > 0 and size > 0
    else:
        start = wanted.first or 0
        end = size if wanted.last is None else min(size, wanted.last + 1)
        satisfiable = start < size and end > start
    if not satisfiable:
        raise InvalidArgument(
            "objects.range_not_satisfiable", f"the range is outside the object ({size} bytes)", size=size
        )
    return ByteRange(start=start, end=end)
