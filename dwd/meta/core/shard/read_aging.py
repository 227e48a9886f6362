"""Versions by age. Where nothing is old enough a walk costs little more than touching the rows: SQLite passes over them
without a word to Python.

Objects that have no other versions stand in `objects` alone, and are picked there. Of keys in `versions` every row is
looked at: what a version is depends on those in front of it.
"""

from __future__ import annotations

from dwd.base.ids import Stamp
from dwd.base.versions import NULL_VERSION
from dwd.meta.core.shard import objects, versions
from dwd.meta.core.shard.commands import NOW, AgedAnswer, AgedVersion, AgedVersions
from dwd.meta.core.shard.queries import PAGE_BYTES_MAX
from dwd.meta.core.shard.read_objects import page_limit
from dwd.meta.core.shard.resharding import bounds
from dwd.meta.core.tx import Reader, Row

OBJECTS_SCANNED = 20_000
VERSIONS_SCANNED = 1_000
"""Rows that are looked at for one answer, of each table: some milliseconds of a reader's thread."""
FRONT_MAX = 1_000
"""Versions in front of a page that are counted: no rule asks whether there are more."""
TRACES_MAX = 16
"""With more of them, a search in every row would take too long for one answer."""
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
"""Columns of `objects.VERSION_COLUMNS`."""
_OLDER = "SELECT 1 FROM versions WHERE bucket = ? AND key = ? AND stamp < ? LIMIT 1"


def aged_versions(reader: Reader, query: AgedVersions) -> AgedAnswer:
    if not versions.are_kept(reader):
        return AgedAnswer(versions=(), scanned=0, more=False)
    return _kept(reader, query) if query.kept else _single(reader, query)


def _single(reader: Reader, query: AgedVersions) -> AgedAnswer:
    """In stretches that widen while little is found in them: where much is old none is looked at twice."""
    prefix, limit = query.prefix.encode(), page_limit(query.limit)
    seek, end = bounds.stretch(reader, query.bucket, prefix, query.after_key.encode())
    found: list[Row] = []
    traces = query.traces if len(query.traces) <= TRACES_MAX else ()
    old = _OLD.format(traced=" OR ".join(f"instr(headers, ?{6 + n})" for n in range(len(traces))) or "TRUE")
    scanned, stretch = 0, limit
    while scanned < OBJECTS_SCANNED:
        last = reader.row(_LAST, (query.bucket, seek, end, stretch - 1))
        stop = end if last is None else last[0] + b"\0"
        found += reader.rows(old, (query.bucket, seek, stop, query.before, limit - len(found), *traces))
        scanned += stretch
        room = _fitting(found)
        if len(found) == limit or room < len(found):
            return _alone(found[:room], scanned, found[room - 1][1])
        if last is None:
            return _alone(found, scanned, None)
        seek, stretch = stop, 2 * stretch
    return _alone(found, scanned, seek[:-1])


def _fitting(found: list[Row]) -> int:
    """How many of them make a page."""
    size = 0
    for count, row in enumerate(found, 1):
        size += objects.listed_bytes(row)
        if size > PAGE_BYTES_MAX:
            return count
    return len(found)


def _alone(found: list[Row], scanned: int, behind: bytes | None) -> AgedAnswer:
    """Objects that are all their keys have. `behind` None: there are no more."""
    return AgedAnswer(
        versions=tuple(
            [AgedVersion(object=objects.object_row(row, version=NULL_VERSION, latest=True)) for row in found]
        ),
        scanned=scanned,
        more=behind is not None,
        next_key="" if behind is None else behind.decode(),
    )


class _Front:
    """What stands in front of the next version of a key: newer ones."""

    def __init__(self, key: bytes) -> None:
        self.key = key
        self.newer = 0
        self.newer_objects = 0
        self.stamp = NOW
        """Of the version right before."""

    def pass_by(self, stamp: int, *, marker: bool) -> None:
        self.newer_objects += not marker and self.newer > 0
        self.newer += 1
        self.stamp = Stamp(stamp)


def _kept(reader: Reader, query: AgedVersions) -> AgedAnswer:
    limit, after = page_limit(query.limit), query.after_key.encode()
    front = _Front(after)
    if query.after_stamp:
        nearest = list(reader.rows(_IN_FRONT, (query.bucket, after, query.after_stamp, FRONT_MAX)))
        for stamp, marker in reversed(nearest):
            front.pass_by(stamp, marker=bool(marker))
    found: list[AgedVersion] = []
    size = 0
    rows = _rows(reader, query)
    for scanned, row in enumerate(rows):
        if row[1] != front.key:
            front = _Front(row[1])
        if (front.stamp or row[_STAMP]) < query.before:
            found.append(_aged(reader, row, front))
            size += objects.listed_bytes(row)
        front.pass_by(row[_STAMP], marker=bool(row[_MARKER]))
        if len(found) == limit or size > PAGE_BYTES_MAX:
            return _cut(found, scanned + 1, front)
    if len(rows) == VERSIONS_SCANNED:
        return _cut(found, len(rows), front)
    return AgedAnswer(versions=tuple(found), scanned=len(rows), more=False)


def _cut(found: list[AgedVersion], scanned: int, front: _Front) -> AgedAnswer:
    """The page ends with the version that `front` passed by last."""
    return AgedAnswer(
        versions=tuple(found), scanned=scanned, more=True, next_key=front.key.decode(), next_stamp=front.stamp
    )


def _rows(reader: Reader, query: AgedVersions) -> list[Row]:
    """Newest first, key by key, from where the query goes on."""
    after, prefix = query.after_key.encode(), query.prefix.encode()
    rest: list[Row] = []
    if query.after_stamp and bounds.bounds_of(reader).holds(query.bucket, after):
        rest = list(reader.rows(_REST_OF_KEY, (query.bucket, after, query.after_stamp, VERSIONS_SCANNED)))
    behind = (query.bucket, *bounds.stretch(reader, query.bucket, prefix, after), VERSIONS_SCANNED - len(rest))
    return rest + list(reader.rows(_KEYS_BEHIND, behind))


def _aged(reader: Reader, row: Row, front: _Front) -> AgedVersion:
    found = objects.version_row(row, latest=not front.newer)
    alone = found.marker and not front.newer and reader.row(_OLDER, (row[0], row[1], row[_STAMP])) is None
    return AgedVersion(
        object=found, noncurrent=front.stamp, newer=front.newer, newer_objects=front.newer_objects, alone=alone
    )
