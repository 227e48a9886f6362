"""How far a job that empties is. This is its cursor, and it names keys only, never shards: those split and merge."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime
from enum import StrEnum

from dwd.base.frozen import frozen
from dwd.base.ids import Stamp
from dwd.base.versions import LockMode
from dwd.meta.core.shard.rows import ObjectRow

NAMED_MAX = 3
KEY_CHARACTERS_MAX = 80


class Phase(StrEnum):
    COUNT = "count"
    UPLOADS = "uploads"
    VERSIONS = "versions"


@frozen
class Progress:
    until: Stamp
    """What was written after this stamp stays."""
    phase: Phase
    key: str = ""
    """The phase goes on behind this key, and behind `version` or `upload` of it."""
    version: int = 0
    upload: str = ""
    counted: int = 0
    deleted: int = 0
    passes: int = 0
    """The passes over all keys that have ended."""
    again: bool = False
    """This pass changed something, or left something to the next one."""
    refused: int = 0
    """The versions that stayed in this pass, although they are old enough."""
    locks: tuple[str, ...] = ()
    """The first of them that are locked, in words."""

    def begin(self, phase: Phase) -> Progress:
        return replace(self, phase=phase, key="", version=0, upload="")

    def next_pass(self) -> Progress:
        return replace(self.begin(Phase.VERSIONS), passes=self.passes + 1, again=False, refused=0, locks=())

    def with_locks(self, rows: Sequence[ObjectRow]) -> Progress:
        return replace(self, locks=(*self.locks, *map(_lock_words, rows[:NAMED_MAX]))[:NAMED_MAX])


def _lock_words(row: ObjectRow) -> str:
    key = repr(row.key[:KEY_CHARACTERS_MAX])
    if row.lock.hold or row.lock.mode is LockMode.NONE:
        return f"{key} is under legal hold"
    end = datetime.fromtimestamp(row.lock.until_unix_ms // 1_000, UTC)
    return f"{key} is under {row.lock.mode.name.lower()} retention until {end:%Y-%m-%d %H:%M} UTC"
