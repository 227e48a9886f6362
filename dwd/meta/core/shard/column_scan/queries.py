"""The query that reads a page of object attributes as columns, and its answer.

Daemons of earlier releases refuse the query as unknown.
"""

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
    """The first two bytes of the object's encryption key envelope, formatted as hex in brackets."""
    HEADERS = 15
    """The headers in their stored form."""


@frozen
class ObjectColumns:
    """A page of scan results, with one column per requested attribute.

    If `more` is true, pass `first` and `below` to the next ScanObjects query to continue.
    """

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
    """Whether to return all versions and delete markers, sorted by key and then newest first."""
    below: int = 0
    """If nonzero, the scan returns only those versions of the key `first` that are older than this timestamp."""
    secret: bytes = b""
    """A two-byte prefix that marks objects with confidential metadata.

    If an object's encryption key envelope begins with this prefix, the scan hides the object's content type, metadata
    and checksum.
    """
    limit: int = ROWS_MAX
