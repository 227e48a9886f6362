"""The query for a page of columns, and its answer. Daemons of earlier releases refuse it as unknown."""

from __future__ import annotations

from enum import IntEnum

from dwd.base.frozen import frozen
from dwd.meta.core.query import ShardQuery

ROWS_MAX = 16_384
"""The most rows in a page. The limit keeps each read transaction short."""


class ObjectFact(IntEnum):
    """An object attribute that a scan returns as a column, in the cell format of `dwd.features.sql.core.pages`."""

    KEY = 0
    PREFIX = 1
    VERSION = 2
    IS_LATEST = 3
    IS_DELETE_MARKER = 4
    SIZE = 5
    ETAG = 6
    MODIFIED = 7
    STORAGE_CLASS = 8
    PARTS = 9
    CONTENT_TYPE = 10
    METADATA = 11
    TAGS = 12
    CHECKSUM = 13
    SEALING = 14
    """The first two bytes of the row's key envelope, in hex and in brackets."""
    HEADERS = 15
    """The headers in their stored form."""


@frozen
class ObjectColumns:
    """A page with one column per requested attribute. With `more`, the next page starts at `first` and `below`."""

    rows: int
    columns: tuple[bytes, ...]
    more: bool = False
    first: bytes = b""
    below: int = 0


@frozen
class ScanObjects(ShardQuery[ObjectColumns]):
    """Asks for the objects of a bucket whose keys are in [first, end)."""

    bucket: str
    first: bytes
    end: bytes
    facts: tuple[ObjectFact, ...]
    versions: bool = False
    """Asks for all versions and delete markers instead, by key and newest first."""
    below: int = 0
    """If nonzero, the scan returns only those versions of the key `first` that are older than this stamp."""
    secret: bytes = b""
    """Objects whose key envelope begins with these two bytes reveal no content type, metadata or checksum."""
    limit: int = ROWS_MAX
