"""Reads a page of objects as columns. SQLite builds each column itself, so no row becomes a Python object.

A column is one byte string, in the format of `dwd.features.sql.core.pages`. The bytes 0xFD, 0xFE and 0xFF serve as its
separators, because they never occur in UTF-8 text.
"""

from collections.abc import Mapping
from typing import LiteralString

from dwd.base.header_format import CONTENT_TYPE_DEFAULT
from dwd.meta.core.shard import versions
from dwd.meta.core.shard.column_scan.queries import ROWS_MAX, ObjectColumns, ObjectFact, ScanObjects
from dwd.meta.core.shard.queries import PAGE_BYTES_MAX
from dwd.meta.core.shard.resharding import bounds
from dwd.meta.core.tx import Reader

WIDE_ROWS_MAX = 2_048
"""The most rows in a page that has columns taken from object headers.

The limit is low because headers take up to 8 KiB, and a page's size is known only after it is built.
"""
_WIDE = frozenset({ObjectFact.CONTENT_TYPE, ObjectFact.METADATA, ObjectFact.TAGS, ObjectFact.HEADERS})

# ?1 bucket, ?2 first, ?3 end, ?4 below, ?5 secret, ?6 the usual content type, ?7 limit
_CONTENT = "size, etag, headers, checksum, part_count, sealing"
_OF_KEY = "FROM versions AS other WHERE other.bucket = ?1 AND other.key = page.key"
_OBJECTS = (
    f"SELECT key, modified AS stamp, 0 AS marker, {_CONTENT} FROM objects"
    " WHERE bucket = ?1 AND key >= ?2 AND key < ?3 AND version = 0 ORDER BY key LIMIT ?7"
)
_KEPT = f"SELECT key, stamp, marker, {_CONTENT} FROM versions WHERE bucket = ?1"
_VERSIONS = (
    f"{_KEPT} AND key = ?2 AND key < ?3 AND stamp < ?4"
    f" UNION ALL {_KEPT} AND key >= iif(?4, CAST(?2 || x'00' AS BLOB), ?2) AND key < ?3"
    f" UNION ALL SELECT * FROM (SELECT key, modified, 0, {_CONTENT} FROM objects WHERE bucket = ?1"
    " AND key >= iif(?4, CAST(?2 || x'00' AS BLOB), ?2) AND key < ?3 AND version = 0 ORDER BY key LIMIT ?7) AS page"
    f" WHERE NOT EXISTS (SELECT 1 {_OF_KEY}) ORDER BY 1, 2 DESC LIMIT ?7"
)
"""The SQL that selects all versions. It includes unversioned keys, which exist only in the table `objects`.

The inner LIMIT bounds the search for unversioned keys. No key is missed, because every row of `objects` contributes at
least one version to the page.
"""

_JSON = "CAST(substr(headers, 2) AS TEXT)"
_PAIRS = "SELECT group_concat(x'fd' || pair.key || x'fd' || pair.value, '') FROM json_each"
_NO_CONTENT = "marker OR substr(sealing, 1, 2) = ?5"
_CELLS: Mapping[ObjectFact, LiteralString] = {
    ObjectFact.KEY: "key",
    ObjectFact.PREFIX: "substr(key, 1, instr(key, x'2f'))",
    ObjectFact.VERSION: "'null'",
    ObjectFact.IS_LATEST: "1",
    ObjectFact.IS_DELETE_MARKER: "marker",
    ObjectFact.SIZE: "iif(marker, x'fe', size)",
    ObjectFact.ETAG: "iif(marker, x'fe', etag)",
    ObjectFact.MODIFIED: "stamp >> 16",
    ObjectFact.STORAGE_CLASS: (
        f"iif(marker, x'fe', ifnull(iif(substr(headers, 1, 1) = x'02', {_JSON} ->> '$[3].class'), 'STANDARD'))"
    ),
    ObjectFact.PARTS: "iif(marker, x'fe', part_count)",
    ObjectFact.CONTENT_TYPE: f"iif({_NO_CONTENT}, x'fe', iif(length(headers), {_JSON} ->> 0, ?6))",
    ObjectFact.METADATA: (
        f"iif({_NO_CONTENT}, x'fe', ifnull(iif(length(headers), ({_PAIRS}({_JSON}, '$[2]') AS pair)), ''))"
    ),
    ObjectFact.TAGS: (
        f"iif(marker, x'fe', ifnull(iif(substr(headers, 1, 1) = x'02', ({_PAIRS}({_JSON}, '$[3].tags') AS pair)), ''))"
    ),
    ObjectFact.CHECKSUM: f"iif({_NO_CONTENT} OR checksum = '', x'fe', checksum)",
    ObjectFact.SEALING: "iif(marker, x'fe', '[' || hex(substr(sealing, 1, 2)) || ']')",
    ObjectFact.HEADERS: "iif(marker, x'fe', headers)",
}
_CELLS_WITH_VERSIONS: Mapping[ObjectFact, LiteralString] = {
    **_CELLS,
    ObjectFact.VERSION: (
        f"ifnull((SELECT iif(is_null, 'null', format('%016x', stamp)) {_OF_KEY} AND other.stamp <= page.stamp"
        " ORDER BY stamp DESC LIMIT 1), 'null')"
    ),
    ObjectFact.IS_LATEST: f"NOT EXISTS (SELECT 1 {_OF_KEY} AND other.stamp > page.stamp)",
}


def scan(reader: Reader, query: ScanObjects) -> ObjectColumns:
    """Returns a page of columns.

    The number of rows is reduced until the page fits in PAGE_BYTES_MAX, or has only one row.
    """
    limit = max(1, min(query.limit, ROWS_MAX if _WIDE.isdisjoint(query.facts) else WIDE_ROWS_MAX))
    while True:
        page = _read_page(reader, query, limit)
        size = sum(map(len, page.columns))
        if size <= PAGE_BYTES_MAX or limit == 1:
            return page
        limit = max(1, limit * PAGE_BYTES_MAX // size // 2)


def _read_page(reader: Reader, query: ScanObjects, limit: int) -> ObjectColumns:
    has_versions = versions.supports_versioning(reader)
    with_versions = query.versions and has_versions
    cell_of = _CELLS_WITH_VERSIONS if has_versions else _CELLS
    cells = [cell_of[fact] for fact in query.facts]
    ends: list[LiteralString] = ["key", "stamp"] if with_versions else ["key"]
    # SQLite works out an aggregate once, however often it is named. The last cells say where the page ends.
    joined = ", ".join(f"CAST(group_concat({cell}, x'ff') AS BLOB)" for cell in (*ends, *cells))
    statement = f"SELECT count(*), {joined} FROM ({_VERSIONS if with_versions else _OBJECTS}) AS page"
    own_first, own_end = bounds.read_own_key_range(reader, query.bucket)
    first, below = (query.first, query.below) if query.first >= own_first else (own_first, 0)
    values = (query.bucket, first, min(query.end, own_end), below, query.secret or None, CONTENT_TYPE_DEFAULT, limit)
    rows, *aggregates = reader.row(statement, values) or (0,)
    columns = tuple(column or b"" for column in aggregates[len(ends) :])
    if rows < limit:
        return ObjectColumns(rows=rows, columns=columns)
    last = [column[column.rfind(b"\xff") + 1 :] for column in aggregates[: len(ends)]]
    if with_versions:
        return ObjectColumns(rows=rows, columns=columns, more=True, first=last[0], below=int(last[1]))
    return ObjectColumns(rows=rows, columns=columns, more=True, first=last[0] + b"\0")
