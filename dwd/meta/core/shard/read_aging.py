"""Finds versions that are old enough for lifecycle rules.

Objects without other versions exist only in the table `objects`. SQLite filters that table by age, so skipping recent
objects is cheap. Every row of the table `versions` is examined in Python, because a version's age depends on when a
newer version replaced it.
"""

from dwd.base.ids import Stamp
from dwd.base.versions import NULL_VERSION
from dwd.meta.core.shard import objects, versions
from dwd.meta.core.shard.commands import NOW, AgedAnswer, AgedVersion, AgedVersions
from dwd.meta.core.shard.queries import PAGE_BYTES_MAX
from dwd.meta.core.shard.read_objects import cap_page_limit
from dwd.meta.core.shard.resharding import bounds
from dwd.meta.core.tx import Reader, Row

OBJECTS_SCANNED = 20_000
VERSIONS_SCANNED = 1_000
"""How many rows of each table one query examines. That takes a reader thread a few milliseconds."""
FRONT_MAX = 1_000
"""The limit on counting a key's newer versions when a scan resumes in the middle of that key.

No lifecycle rule needs a higher count.
"""
TRACES_MAX = 16
"""The most byte patterns that a scan searches for in each object's stored headers.

The patterns (`AgedVersions.traces`) are the encoded object tags that lifecycle rules filter by. If a query has more
patterns than this, the scan ignores them all, because the search would take too long.
"""
_STRETCH = "FROM objects o WHERE bucket = ?1 AND key >= ?2 AND key < ?3 AND version = 0"
_LAST = f"SELECT key {_STRETCH} ORDER BY key LIMIT 1 OFFSET ?4"
_OLD = (
    f"SELECT {objects.COLUMNS} {_STRETCH} AND modified < ?4 AND ({{traced}})"
    " AND NOT EXISTS (SELECT 1 FROM versions v WHERE v.bucket = o.bucket AND v.key = o.key) ORDER BY key LIMIT ?5"
)
_KEPT = f"SELECT {objects.VERSION_COLUMNS} FROM versions WHERE bucket = ? AND"
_REST_OF_KEY = f"{_KEPT} key = ? AND stamp < ? ORDER BY stamp DESC LIMIT ?"
_KEYS_BEHIND = f"{_KEPT} key >= ? AND key < ? ORDER BY key, stamp DESC LIMIT ?"
_IN_FRONT = "SELECT stamp, marker FROM versions WHERE bucket = ? AND key = ? AND stamp >= ? ORDER BY stamp LIMIT ?"
_STAMP, _MARKER = 4, 15
"""The positions of these two columns in `objects.VERSION_COLUMNS`."""
_OLDER = "SELECT 1 FROM versions WHERE bucket = ? AND key = ? AND stamp < ? LIMIT 1"


def scan_aged_versions(reader: Reader, query: AgedVersions) -> AgedAnswer:
    if not versions.supports_versioning(reader):
        return AgedAnswer(versions=(), scanned=0, more=False)
    return _scan_versions(reader, query) if query.kept else _scan_objects(reader, query)


def _scan_objects(reader: Reader, query: AgedVersions) -> AgedAnswer:
    """Scans the objects that have no other versions.

    It examines a range of rows at a time, and doubles the range until the page is full. The first range is small, so
    that rows are not read twice when most of them match.
    """
    prefix, limit = query.prefix.encode(), cap_page_limit(query.limit)
    seek, end = bounds.read_listing_range(reader, query.bucket, prefix, query.after_key.encode())
    rows: list[Row] = []
    traces = query.traces if len(query.traces) <= TRACES_MAX else ()
    old = _OLD.format(traced=" OR ".join(f"instr(headers, ?{6 + n})" for n in range(len(traces))) or "TRUE")
    scanned, window = 0, limit
    while scanned < OBJECTS_SCANNED:
        last = reader.row(_LAST, (query.bucket, seek, end, window - 1))
        stop = end if last is None else last[0] + b"\0"
        rows += reader.rows(old, (query.bucket, seek, stop, query.before, limit - len(rows), *traces))
        scanned += window
        room = _count_rows_fitting_page(rows)
        if len(rows) == limit or room < len(rows):
            return _build_object_page(rows[:room], scanned, rows[room - 1][1])
        if last is None:
            return _build_object_page(rows, scanned, None)
        seek, window = stop, 2 * window
    return _build_object_page(rows, scanned, seek[:-1])


def _count_rows_fitting_page(rows: list[Row]) -> int:
    """Returns how many of the rows fit in a page."""
    size = 0
    for count, row in enumerate(rows, 1):
        size += objects.listing_entry_size(row)
        if size > PAGE_BYTES_MAX:
            return count
    return len(rows)


def _build_object_page(rows: list[Row], scanned: int, last_key: bytes | None) -> AgedAnswer:
    """Builds a page of objects that have no other versions. `last_key` is None at the end of the scan."""
    return AgedAnswer(
        versions=tuple(
            [AgedVersion(object=objects.decode_object_row(row, version=NULL_VERSION, latest=True)) for row in rows]
        ),
        scanned=scanned,
        more=last_key is not None,
        next_key="" if last_key is None else last_key.decode(),
    )


class _NewerVersions:
    """Counts the versions of the current key that a scan has already seen. The scan reads the newest first."""

    def __init__(self, key: bytes) -> None:
        self.key = key
        self.newer = 0
        self.newer_objects = 0
        self.stamp = NOW
        """The timestamp of the version that was counted last, or 0 if there is none."""

    def count_version(self, stamp: int, *, marker: bool) -> None:
        self.newer_objects += not marker and self.newer > 0
        self.newer += 1
        self.stamp = Stamp(stamp)


def _scan_versions(reader: Reader, query: AgedVersions) -> AgedAnswer:
    limit, after = cap_page_limit(query.limit), query.after_key.encode()
    newer = _NewerVersions(after)
    if query.after_stamp:
        nearest = list(reader.rows(_IN_FRONT, (query.bucket, after, query.after_stamp, FRONT_MAX)))
        for stamp, marker in reversed(nearest):
            newer.count_version(stamp, marker=bool(marker))
    aged: list[AgedVersion] = []
    size = 0
    rows = _read_versions(reader, query)
    for scanned, row in enumerate(rows):
        if row[1] != newer.key:
            newer = _NewerVersions(row[1])
        if (newer.stamp or row[_STAMP]) < query.before:
            aged.append(_describe_version(reader, row, newer))
            size += objects.listing_entry_size(row)
        newer.count_version(row[_STAMP], marker=bool(row[_MARKER]))
        if len(aged) == limit or size > PAGE_BYTES_MAX:
            return _build_truncated_page(aged, scanned + 1, newer)
    if len(rows) == VERSIONS_SCANNED:
        return _build_truncated_page(aged, len(rows), newer)
    return AgedAnswer(versions=tuple(aged), scanned=len(rows), more=False)


def _build_truncated_page(aged: list[AgedVersion], scanned: int, front: _NewerVersions) -> AgedAnswer:
    """Builds a truncated page that ends with the last version that `front` counted."""
    return AgedAnswer(
        versions=tuple(aged), scanned=scanned, more=True, next_key=front.key.decode(), next_stamp=front.stamp
    )


def _read_versions(reader: Reader, query: AgedVersions) -> list[Row]:
    """Reads the next version rows after the query's cursor, by key and then newest first."""
    after, prefix = query.after_key.encode(), query.prefix.encode()
    rest: list[Row] = []
    if query.after_stamp and bounds.read_bounds(reader).contains(query.bucket, after):
        rest = list(reader.rows(_REST_OF_KEY, (query.bucket, after, query.after_stamp, VERSIONS_SCANNED)))
    behind = (
        query.bucket,
        *bounds.read_listing_range(reader, query.bucket, prefix, after),
        VERSIONS_SCANNED - len(rest),
    )
    return rest + list(reader.rows(_KEYS_BEHIND, behind))


def _describe_version(reader: Reader, row: Row, front: _NewerVersions) -> AgedVersion:
    version = objects.decode_version_row(row, latest=not front.newer)
    alone = version.marker and not front.newer and reader.row(_OLDER, (row[0], row[1], row[_STAMP])) is None
    return AgedVersion(
        object=version, noncurrent=front.stamp, newer=front.newer, newer_objects=front.newer_objects, alone=alone
    )
