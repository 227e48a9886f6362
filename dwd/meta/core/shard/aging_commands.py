"""Commands and questions of those who walk over a shard's versions by their age: lifecycle rules."""

from __future__ import annotations

from dataclasses import dataclass

from dwd.base.ids import LogIndex, Stamp
from dwd.base.versions import Versioning
from dwd.meta.core.query import Query
from dwd.meta.core.shard.batch_commands import BATCH_MAX
from dwd.meta.core.shard.rows import ObjectRow

NOW = Stamp(0)
EXPIRED_MAX = BATCH_MAX
"""Versions that one command takes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Expired:
    """A version that is to go, if it still is what it was when that was decided."""

    key: str
    version: int
    """Its name: a stamp, or NULL_VERSION, also in a bucket that never kept versions."""
    seen: LogIndex
    """ObjectRow.changed."""
    newer: int
    """Versions of the key that were newer. 0: it is the latest."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ExpireVersions:
    """The latest version of a key goes as a client's deletion would make it go: behind a delete marker where versions
    are kept. Others, and a delete marker that is all its key has, are deleted for good. What changed meanwhile, has
    fewer newer versions than it had, or is locked stays. At most EXPIRED_MAX. Receipt.count: how many went.
    """

    bucket: str
    bucket_epoch: int
    versioning: Versioning
    versions: tuple[Expired, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class SetCursor:
    """Note where a walk over the bucket's rows of this shard stands, for whoever goes on with it; empty: forget it.
    Receipt.existed. Refused: Busy meta.bucket_sealed.
    """

    bucket: str
    name: str
    value: bytes


AgingCommand = ExpireVersions | SetCursor


@dataclass(frozen=True, slots=True, kw_only=True)
class AgedVersion:
    """`noncurrent`: when another version took its place; 0: it is the latest. `newer`: versions of the key that are
    newer, `newer_objects` those of them that are neither the latest nor delete markers; of both some may be left out
    past a thousand. `alone`: it is a delete marker, and all its key has.
    """

    object: ObjectRow
    noncurrent: Stamp = NOW
    newer: int = 0
    newer_objects: int = 0
    alone: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class AgedAnswer:
    """In order. `more`: go on behind (next_key, next_stamp)."""

    versions: tuple[AgedVersion, ...]
    scanned: int
    more: bool
    next_key: str = ""
    next_stamp: Stamp = NOW


@dataclass(frozen=True, slots=True, kw_only=True)
class AgedVersions(Query[AgedAnswer]):
    """Versions that are what they are since before `before`: the latest since they were written, others since another
    one took their place. `kept` False: objects that have no other versions; True: the others, and delete markers. An
    answer comes after so many rows were looked at, whether or not there was any such version among them.
    """

    bucket: str
    prefix: str
    before: Stamp
    kept: bool = False
    after_key: str = ""
    after_stamp: Stamp = NOW
    """With `kept`: the version of `after_key` behind which to go on; 0: all of that key is done."""
    limit: int = 500
    traces: tuple[bytes, ...] = ()
    """If there are any, the answer may leave out versions whose headers hold none of them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CursorAnswer:
    """Empty: there is none."""

    value: bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class GetCursor(Query[CursorAnswer]):
    bucket: str
    name: str
