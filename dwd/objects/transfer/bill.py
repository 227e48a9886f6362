"""Estimates what a transfer uses of the units that clouds bill: requests, and bytes sent and fetched.

Clouds charge about ten times more for a write or a listing than for a read, so the two are counted separately.
"""

from __future__ import annotations

from dwd.base.limits import LIST_PAGE_MAX
from dwd.base.units import DAY_SECONDS, MIB, format_bytes
from dwd.objects.transfer.bucket_pair import BucketPair
from dwd.objects.transfer.mirror_spec import MirrorSpec
from dwd.objects.transfer.size_estimate import Count

MONTH_SECONDS = 30 * DAY_SECONDS
WEEKS_A_MONTH = 4
PART_BYTES = 8 * MIB
"""The part size of the AWS CLI and boto3. A copy has the parts of its source."""


def describe_import_bill(pair: BucketPair, count: Count) -> str:
    """An import lists and copies the source, and then lists it again and reads each object's headers and tags."""
    reads = 3 * count.objects + count.bytes // PART_BYTES
    units = _format_units(count, writes=2 * _count_listings(count), reads=reads, fetched=count.bytes)
    return f"{pair.remote} bills {units}"


def describe_mirror_bill(spec: MirrorSpec, count: Count) -> tuple[str, str]:
    """Describes the first run, and a month in which nothing changes."""
    listings, transfers = _count_listings(count), count.objects + count.bytes // PART_BYTES
    checks = MONTH_SECONDS // spec.every_seconds * ((2 if spec.deletes else 1) * listings + 1)
    if spec.outward:
        first = _format_units(count, writes=transfers + 2 * listings, sent=count.bytes)
        month, change = _format_units(count, writes=checks), "a write, up to 3 reads and its bytes"
    else:
        first = _format_units(count, writes=listings, reads=transfers, fetched=count.bytes)
        reads = 0 if spec.versions else 2 * WEEKS_A_MONTH * count.objects
        month, change = _format_units(count, writes=checks, reads=reads), "up to 2 reads and its bytes"
    remote = spec.between.remote
    return f"for the first run, {remote} bills {first}", f"for each month, {month}; each change adds {change}"


def _count_listings(count: Count) -> int:
    return count.objects // LIST_PAGE_MAX + 2


def _format_units(count: Count, *, writes: int, reads: int = 0, sent: int = 0, fetched: int = 0) -> str:
    return (
        f"{'about' if count.whole else 'more than'} {writes:,} write or list requests and {reads:,} read requests, "
        f"with {format_bytes(sent)} sent and {format_bytes(fetched)} fetched"
    )
