"""The stub state machine of a witness, which is a Raft voter that stores the log but no data.

It keeps only its log position, in memory, and replays the whole log after a restart. It reports every applied entry as
durable, so it never delays log compaction. Instead, `dwd.raft.core.witness` limits compaction: a witness keeps each
entry until enough voters with data have it.
"""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from dwd.base.errors import InvariantViolation, NotFound
from dwd.base.ids import LogIndex
from dwd.raft.core.configuration_codec import decode_configuration
from dwd.raft.core.types import Entry, EntryKind, SnapshotMeta
from dwd.raft.ports import Scan, StateHash


class WitnessMachine:
    """A `StateMachine` that ignores commands and tracks only its log position."""

    def __init__(self, position: SnapshotMeta) -> None:
        self._position = position

    def position(self) -> SnapshotMeta:
        return self._position

    def apply(self, entries: Sequence[Entry]) -> Sequence[object]:
        for entry in entries:
            configuration = self._position.configuration
            if entry.kind is EntryKind.CONFIGURATION:
                configuration = decode_configuration(entry.payload)
            self._position = SnapshotMeta(
                index=entry.index, term=entry.term, stamp=entry.stamp, configuration=configuration
            )
        return [None] * len(entries)

    def checkpoint(self) -> LogIndex | None:
        return self._position.index

    def copy_snapshot(self, target: Path) -> SnapshotMeta:
        del target
        raise NotFound("raft.witness", "a witness stores no data to copy")

    def install_snapshot(self, source: Path, expected: SnapshotMeta) -> None:
        """Sets the position to `expected`. A witness's snapshot contains nothing else."""
        del source
        self._position = replace(expected)

    def state_hash(self, index: LogIndex | None = None) -> StateHash | None:
        del index
        return None

    def scan(self, rows_max: int) -> Scan:
        """Reports a finished hash scan, because a witness has no rows."""
        del rows_max
        return Scan(finished=True, rows=0)

    def quarantine(self, reason: str) -> None:
        raise InvariantViolation(f"a witness has no state to quarantine: {reason}")

    def version(self) -> int:
        return 0

    def expects_costly_entries(self) -> bool:
        return False

    def quarantined(self) -> str | None:
        """Returns None, because a witness has no state to quarantine."""
        return None

    def rest(self) -> None:
        """Does nothing, because a witness has no files to release."""

    def close(self) -> None:
        return None
