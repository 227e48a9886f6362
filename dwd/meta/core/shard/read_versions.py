"""Listings of versions, by key and newest first. They cost O(page) like those of objects."""

from __future__ import annotations

from collections.abc import Iterator

from dwd.meta.core.shard import objects, versions
from dwd.meta.core.shard.queries import PAGE_BYTES_MAX, ListVersions, VersionsAnswer
from dwd.meta.core.shard.ranges import common_prefix, successor
from dwd.meta.core.shard.read_objects import page_limit
from dwd.meta.core.shard.resharding import bounds
from dwd.meta.core.shard.rows import ObjectRow
from dwd.meta.core.tx import Reader, Row

_LATEST = f"SELECT {objects.COLUMNS}, 1, 0, 0, 0, 0, 1 FROM objects WHERE bucket = ?1 AND key >= ?2 AND key < ?3"
_KEPT = f"SELECT {objects.VERSION_COLUMNS}, 0 FROM versions WHERE bucket = ?1 AND key >= ?2 AND key < ?3"
_PAGE = f"{_LATEST} AND version = 0 UNION ALL {_KEPT} ORDER BY 2, 5 DESC, 20"
"""Both tables in one order. The latest version of a key stands in both: the row from `objects` comes behind the other,
and is passed over here. If SQLite did that, it would look through a whole bucket for one that it need not pass over.
"""
_PAGE_WITHOUT = f"{_LATEST} AND version = 0 ORDER BY key"
_FROM_OBJECTS = 19
_OLDER = (
    f"SELECT {objects.VERSION_COLUMNS} FROM versions WHERE bucket = ? AND key = ? AND stamp < ? ORDER BY stamp DESC"
)


def list_versions(reader: Reader, query: ListVersions) -> VersionsAnswer:
    prefix, delimiter = query.prefix.encode(), query.delimiter.encode()
    page = _Page(page_limit(query.limit))
    after = query.after_key.encode()
    if query.after_version and after.startswith(prefix) and common_prefix(after, prefix, delimiter) is None:
        for row in _older(reader, query.bucket, after, query.after_version):
            if not page.add(row, latest=False):
                return page.answer(truncated=True)
    seek, end = bounds.stretch(reader, query.bucket, prefix, after, delimiter)
    statement = _PAGE if versions.are_kept(reader) else _PAGE_WITHOUT
    while True:
        rolled: bytes | None = None
        key = b""
        for row in reader.rows(statement, (query.bucket, seek, end)):
            if row[_FROM_OBJECTS] and row[1] == key:
                continue
            rolled = common_prefix(row[1], prefix, delimiter)
            if page.full():
                return page.answer(truncated=True)
            if rolled is not None:
                break
            page.add(row, latest=row[1] != key)
            key = row[1]
        if rolled is None:
            return page.answer(truncated=False)
        page.roll(rolled)
        seek = successor(rolled)


def _older(reader: Reader, bucket: str, key: bytes, version: int) -> Iterator[Row]:
    """The versions of the key behind this one."""
    if not versions.are_kept(reader) or not bounds.bounds_of(reader).holds(bucket, key):
        return iter(())
    found = versions.find(reader, bucket, key, version)
    return reader.rows(_OLDER, (bucket, key, version if found is None else found.stamp))


class _Page:
    """What a page has so far, and where the next one goes on."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._versions: list[ObjectRow] = []
        self._prefixes: list[str] = []
        self._next = ("", 0)
        self._size = 0

    def full(self) -> bool:
        return len(self._versions) + len(self._prefixes) >= self._limit or self._size > PAGE_BYTES_MAX

    def add(self, row: Row, *, latest: bool) -> bool:
        """Returns False if it does not fit."""
        if self.full():
            return False
        found = objects.version_row(row, latest=latest)
        self._versions.append(found)
        self._next = (found.key, found.modified)  # not "null": another version may be called so by then
        self._size += objects.listed_bytes(row)
        return True

    def roll(self, prefix: bytes) -> None:
        self._prefixes.append(prefix.decode())
        self._next = (prefix.decode(), 0)
        self._size += len(prefix)

    def answer(self, *, truncated: bool) -> VersionsAnswer:
        key, version = self._next
        return VersionsAnswer(
            versions=tuple(self._versions),
            prefixes=tuple(self._prefixes),
            truncated=truncated,
            next_key=key,
            next_version=version,
        )
