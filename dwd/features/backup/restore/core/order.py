"""Defines the order in which a restore takes the names of a backup: the buckets named first, and then the rest."""

from collections.abc import Sequence
from dataclasses import replace

from dwd.base.frozen import frozen
from dwd.features.backup.core.saved import VersionName

START = VersionName(bucket="", key="", version=0)
END = VersionName(bucket="\uffff", key="", version=0)


@frozen
class NameRange:
    """The names above `after` and up to `last`. No bound lies between two versions that must be restored together."""

    after: VersionName = START
    last: VersionName = END


def list_ranges(first: Sequence[str], after: VersionName | None = None) -> list[NameRange]:
    """Returns the ranges that a restore has left after the position `after`, in the order in which it takes them.

    The ranges of a whole restore hold every name once, so a position identifies its range.
    """
    ranges, start = [_cover_bucket(bucket) for bucket in first], START
    for taken in sorted(ranges, key=lambda names: names.after):
        ranges.append(NameRange(after=start, last=taken.after))
        start = taken.last
    ranges.append(NameRange(after=start))
    for index, names in enumerate(ranges):
        if after is not None and names.after < after <= names.last:
            return ([replace(names, after=after)] if after < names.last else []) + ranges[index + 1 :]
    return ranges


def list_passed_buckets(first: Sequence[str], after: VersionName | None) -> list[str]:
    """Returns those of the buckets `first` that lie wholly before the position `after`."""
    ends = {names.last for names in list_ranges(first, after)}
    return [bucket for bucket in first if _cover_bucket(bucket).last not in ends]


def _cover_bucket(bucket: str) -> NameRange:
    return NameRange(after=replace(START, bucket=bucket), last=replace(START, bucket=f"{bucket}\x01"))
