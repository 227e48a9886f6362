"""The commands and queries for blocks in remote tiers, and for temporary local copies of archived versions."""

from __future__ import annotations

from dataclasses import dataclass

from dwd.meta.core.query import Query
from dwd.meta.core.shard.class_commands import Moved


@dataclass(frozen=True, slots=True, kw_only=True)
class RestoreVersion:
    """Keep the version's blocks for `storage_class` from now on: for the standard one until the time given, when
    DueRestores names the version, or for its own again, with a time of 0. What changed meanwhile is left alone; `seen`
    0: the version has no such copy any more, and is only named no longer. Receipt.count: 1 where it was done.
    """

    bucket: str
    key: str
    bucket_epoch: int
    version: Moved
    """A version of the same key."""
    storage_class: str
    until_unix_ms: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Restored:
    """A version that has a copy here until then, or below 0 a deferred move. `version` is its name."""

    bucket: str
    key: str
    version: int
    until_unix_ms: int


@dataclass(frozen=True, slots=True, kw_only=True)
class RestoresAnswer:
    """The copies that expired first, and when the next one expires (0 if there is none)."""

    restored: tuple[Restored, ...]
    next_unix_ms: int


@dataclass(frozen=True, slots=True, kw_only=True)
class DueRestores(Query[RestoresAnswer]):
    """Asks for the versions whose temporary copies have expired."""

    before_unix_ms: int
    limit: int = 100


@dataclass(frozen=True, slots=True, kw_only=True)
class SchemeUse:
    """Rows of the shard: `blocks` that objects have, and those `given_up` that are yet to be deleted."""

    blocks: int
    given_up: int


@dataclass(frozen=True, slots=True, kw_only=True)
class GetSchemeUse(Query[SchemeUse]):
    """How many blocks are stored under the scheme."""

    scheme: str
