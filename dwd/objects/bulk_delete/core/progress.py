"""Defines the saved progress of a bulk deletion job.

Progress refers to keys and never to shards, because shards can split and merge.
"""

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
    """The time at which the job began. Versions written later are kept."""
    phase: Phase
    key: str = ""
    """The last key processed. With `version` or `upload`, it marks where the current phase resumes."""
    version: int = 0
    upload: str = ""
    counted: int = 0
    deleted: int = 0
    passes: int = 0
    """The number of completed passes over all keys."""
    again: bool = False
    """Whether another pass is needed, because the current pass deleted or deferred some versions."""
    refused: int = 0
    """The number of versions that predate the job but that the current pass could not delete."""
    locks: tuple[str, ...] = ()
    """Descriptions of the first few locked versions."""

    def start_phase(self, phase: Phase) -> Progress:
        return replace(self, phase=phase, key="", version=0, upload="")

    def next_pass(self) -> Progress:
        return replace(self.start_phase(Phase.VERSIONS), passes=self.passes + 1, again=False, refused=0, locks=())

    def with_locks(self, rows: Sequence[ObjectRow]) -> Progress:
        return replace(self, locks=(*self.locks, *map(_describe_lock, rows[:NAMED_MAX]))[:NAMED_MAX])


def _describe_lock(row: ObjectRow) -> str:
    key = repr(row.key[:KEY_CHARACTERS_MAX])
    if row.lock.hold or row.lock.mode is LockMode.NONE:
        return f"{key} is under legal hold"
    end = datetime.fromtimestamp(row.lock.until_unix_ms // 1_000, UTC)
    return f"{key} is under {row.lock.mode.name.lower()} retention until {end:%Y-%m-%d %H:%M} UTC"
