"""Parses the Range header, and the stricter range of a part copy.

Source: RFC 9110 section 14.2. As on AWS, multiple, non-byte or malformed ranges select the whole object.
"""

from dwd.base.errors import InvalidArgument
from dwd.base.numbers import parse_number
from dwd.objects.core.ranges import RangeRequest


def parse_range(text: str | None) -> RangeRequest | None:
    """Returns the requested range, or None for the whole object."""
    if text is None:
        return None
    unit, separator, spec = text.strip().partition("=")
    if not separator or unit.strip().lower() != "bytes" or "," in spec:
        return None
    first_text, separator, last_text = (part.strip() for part in spec.strip().partition("-"))
    first, last = parse_number(first_text), parse_number(last_text)
    if not separator or (first_text and first is None) or (last_text and last is None):
        return None
    if first is None:
        return RangeRequest(suffix=last) if last is not None else None
    if last is None:
        return RangeRequest(first=first)
    return RangeRequest(first=first, last=last) if first <= last else None


def parse_copy_range(text: str | None) -> RangeRequest | None:
    """Parses x-amz-copy-source-range as bytes=first-last. Raises InvalidArgument s3.invalid_argument otherwise."""
    if text is None:
        return None
    byte_range = parse_range(text)
    if byte_range is None or byte_range.first is None or byte_range.last is None:
        raise InvalidArgument(
            "s3.invalid_argument",
            "The x-amz-copy-source-range value must be of the form bytes=first-last where first and last are the "
            "zero-based offsets of the first and last bytes to copy",
            argument_name="x-amz-copy-source-range",
        )
    return byte_range
