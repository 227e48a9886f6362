"""Estimates the requests and bytes that a remote bills for an import or a mirror."""

from dwd.base.bills import DAYS_A_MONTH, WEEKS_A_MONTH, count_listings, format_bill
from dwd.base.units import DAY_SECONDS, MIB
from dwd.objects.transfer.bucket_pair import BucketPair
from dwd.objects.transfer.mirror_spec import MirrorSpec
from dwd.objects.transfer.size_estimate import Count
from dwd.objects.transfer.sweep import SMALL_BYTES_MAX

MONTH_SECONDS = DAYS_A_MONTH * DAY_SECONDS
PART_BYTES = 8 * MIB
"""The part size of the AWS CLI and boto3. A copy has the parts of its source."""


def describe_import_bill(pair: BucketPair, count: Count) -> str:
    """An import lists and copies the source, and then lists it again and reads each object's headers and tags."""
    reads = 3 * count.objects + count.bytes // PART_BYTES
    units = _format_units(count, writes=2 * count_listings(count.objects), reads=reads, fetched=count.bytes)
    return f"{pair.remote} bills {units}"


def describe_mirror_bill(spec: MirrorSpec, count: Count) -> tuple[str, str]:
    """Describes the first run, and a month in which nothing changes."""
    listings, transfers = count_listings(count.objects), count.objects + count.bytes // PART_BYTES
    checks = MONTH_SECONDS // spec.every_seconds * ((2 if spec.deletes else 1) * listings + 1)
    if spec.outward:
        large = min(count.objects, count.bytes // SMALL_BYTES_MAX)  # each is looked up after its copy
        first = _format_units(count, writes=transfers + 2 * listings, reads=large, sent=count.bytes)
        first += "; if it uses SSE-KMS and returns no checksums, each copy is also fetched once"
        month, change = _format_units(count, writes=checks), "a write, up to 3 reads and its bytes"
    else:
        first = _format_units(count, writes=listings, reads=transfers, fetched=count.bytes)
        reads = 0 if spec.versions else 2 * WEEKS_A_MONTH * count.objects
        month, change = _format_units(count, writes=checks, reads=reads), "up to 2 reads and its bytes"
    remote = spec.between.remote
    return f"for the first run, {remote} bills {first}", f"for each month, {month}; each change adds {change}"


def _format_units(count: Count, **units: int) -> str:
    return format_bill(**units, bound="about" if count.whole else "more than")
