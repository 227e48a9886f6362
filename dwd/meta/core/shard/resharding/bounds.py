"""Tracks which keys a shard owns, and whether it still serves them.

A child of a split begins as a copy of its parent, and then deletes (*trims*) the rows that belong to its sibling. Until
the trim ends, every statement that scans many keys must exclude the sibling's rows. A scan in key order uses the range
from `read_own_key_range`. Any other scan adds the condition from `own_rows_sql`.
"""

from typing import LiteralString, NamedTuple

from dwd.base.errors import Busy, WrongShard
from dwd.meta.core.shard.ranges import LAST, page_start_key, prefix_end
from dwd.meta.core.shard.resharding import schema
from dwd.meta.core.tx import Reader

TRIMMING = "meta.shard_trimming"
OWN = (
    "(+{bucket}, +{key}) >= (SELECT start_bucket, start_key FROM trimming)"
    " AND (+{bucket}, +{key}) < (SELECT end_bucket, end_key FROM trimming)"
)
"""The SQL condition that excludes the sibling's rows after a split.

The plus signs stop SQLite from choosing an index based on this condition.
"""
INSIDE = "(+bucket, +key) >= (?, ?) AND (+bucket, +key) < (?, ?)"
"""Selects the rows within a range. Bind its parameters to `Bounds.as_columns()`."""


class Bounds(NamedTuple):
    """The range [start, end) of shard keys that a shard owns. The last shard's `end` is LAST.

    A shard key is the bucket name, a zero byte and the object key (`dwd.meta.core.control.rows.shard_key`).
    """

    start: bytes = b""
    end: bytes = LAST

    def contains(self, bucket: str, key: bytes) -> bool:
        return self.start <= bucket.encode() + b"\0" + key < self.end

    def bucket_key_range(self, bucket: str) -> tuple[bytes, bytes]:
        """Returns the range [first, end) of the bucket's keys within the bounds. It may be empty."""
        prefix = bucket.encode() + b"\0"

        def to_object_key(bound: bytes) -> bytes:
            return bound[len(prefix) :] if bound.startswith(prefix) else b"" if bound < prefix else LAST

        return to_object_key(self.start), to_object_key(self.end)

    def as_columns(self) -> tuple[str | bytes, ...]:
        """Returns (start bucket, start key, end bucket, end key), for use as SQL parameters."""
        ends = [(bound, *bound.partition(b"\0")[::2]) for bound in (self.start, self.end)]
        return tuple(part for bound, bucket, key in ends for part in (LAST if bound == LAST else bucket.decode(), key))

    def overlaps_bucket(self, bucket: str) -> bool:
        """Returns whether the bounds include any part of the bucket's key range."""
        first, end = self.bucket_key_range(bucket)
        return first < end


EVERYTHING = Bounds()


def read_bounds(reader: Reader) -> Bounds:
    row = reader.row("SELECT start, end FROM bounds") if schema.is_supported(reader) else None
    return EVERYTHING if row is None else Bounds(*row)


def read_trim_bounds(reader: Reader) -> Bounds | None:
    """Returns the shard's bounds if it still has rows outside them after a split, or else None."""
    row = reader.row("SELECT start, end FROM trimming, bounds") if schema.is_supported(reader) else None
    return None if row is None else Bounds(*row)


def own_rows_sql(reader: Reader) -> LiteralString:
    """Returns an SQL condition that excludes the sibling shard's rows after a split.

    The table must have the columns `bucket` and `key`.
    """
    return "TRUE" if read_trim_bounds(reader) is None else OWN.format(bucket="bucket", key="key")


def read_own_key_range(reader: Reader, bucket: str) -> tuple[bytes, bytes]:
    """Returns the key range [first, end) that a scan of the bucket must stay within to see only this shard's rows."""
    return (read_trim_bounds(reader) or EVERYTHING).bucket_key_range(bucket)


def read_listing_range(
    reader: Reader, bucket: str, prefix: bytes, after: bytes, delimiter: bytes = b""
) -> tuple[bytes, bytes]:
    """Returns the range [first, end) of this shard's keys that a listing after `after` must scan."""
    first, end = read_own_key_range(reader, bucket)
    return max(first, page_start_key(after, prefix, delimiter)), min(end, prefix_end(prefix))


def require_trimmed(reader: Reader) -> None:
    """Raises Busy TRIMMING if the shard has not yet deleted its sibling's rows after a split."""
    if read_trim_bounds(reader) is not None:
        raise Busy(TRIMMING, "the shard was split a moment ago, and still trims", hint="see `dwctl job list`")


def is_closed(reader: Reader) -> bool:
    """Returns whether the shard is closed, because a split or merge has replaced it or is about to."""
    return schema.is_supported(reader) and reader.row("SELECT 1 FROM closing") is not None


def make_closed_error(group: int = 0) -> WrongShard:
    """Returns the error for any command or query to a closed shard. The shard itself leaves `group` at 0."""
    message = "the shard was split or merged, and its keys moved to other shards"
    return WrongShard("meta.wrong_shard", message, hint="try again", group=group)
