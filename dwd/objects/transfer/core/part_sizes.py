"""Chooses the part sizes of a multipart copy."""

from dwd.base.units import GIB, MIB
from dwd.objects.core.ranges import ByteRange

PARTS_MAX = 10_000
PART_BYTES_MIN = 5 * MIB
"""S3's minimum size for every part except the last."""
PART_BYTES_MAX = 5 * GIB
OWN_PART_BYTES = 64 * MIB


def etag_part_count(etag: str) -> int:
    """Returns how many parts the object was uploaded in, or 0 for a single put."""
    count = etag.partition("-")[2]
    return int(count) if count.isdigit() else 0


def fits_part_count(size: int, part_bytes: int, parts: int) -> bool:
    """Returns whether splitting `size` bytes into pieces of `part_bytes` gives exactly `parts` valid S3 parts.

    The copy can then have the same ETag as its source.
    """
    if not part_bytes or not 0 < parts <= PARTS_MAX:
        return False
    is_valid_size = part_bytes <= PART_BYTES_MAX and (parts == 1 or part_bytes >= PART_BYTES_MIN)
    return is_valid_size and -(-size // part_bytes) == parts


def choose_part_bytes(size: int) -> int:
    """Returns a part size for an object whose original parts are unknown."""
    least = -(-size // PARTS_MAX)
    return max(OWN_PART_BYTES, -(-least // MIB) * MIB)


def split_into_parts(size: int, part_bytes: int) -> list[ByteRange]:
    return [ByteRange(start=start, end=min(size, start + part_bytes)) for start in range(0, size, part_bytes)]
