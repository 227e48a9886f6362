"""The Range header, and the stricter range of a part copy.

Source: RFC 9110 section 14.2. Like AWS, several ranges, another unit or a malformed one mean the whole object.
"""

from __future__ import annotations

from dwd.base.errors import InvalidArgument
from dwd.base.numbers import parse_number
from dwd.objects.core.ranges import RangeRequest


def parse_range(text: str | None) -> RangeRequest | None:
    """The wanted range, or None for the whole object."""
    if text is None:
        return None
    unit, found, spec = text.strip().partition("=")
    if not found or unit.strip().lower() != "bytes" or "," in spec:
        return None
    before, found, behind = (part.strip() for part in spec.strip().partition("-"))
    first, last = parse_number(before), parse_number(behind)
    if not found or (before and first is None) or (behind and last is None):
        return None
    if first is None:
        return RangeRequest(suffix=last) if last is not None else None
    if last is None:
        return RangeRequest(first=first)
    return RangeRequest(first=first, last=last) if first <= last else None


def parse_copy_range(text: str | None) -> RangeRequest | None:
    """x-amz-copy-source-range: exactly bytes=first-last. Raises InvalidArgument s3.invalid_argument."""
    if text is None:
        return None
    wanted = parse_range(text)
    if wanted is None or wanted.first is None or wanted.last is None:
        raise InvalidArgument(
            "s3.invalid_argument",
            "The x-amz-copy-source-range value must be of the form bytes=first-last where first and last are the "
            "zero-based offsets of the first and last bytes to copy",
            argument_name="x-amz-copy-source-range",
        )
    return wanted
