"""Holds what the trash knows of the current command, and the changes to its totals until the batch ends."""

from collections import Counter
from enum import StrEnum

from dwd.meta.core.shard.trash import schema
from dwd.meta.core.tx import Tx

ADD_TOTALS = """UPDATE SET entries = entries + excluded.entries, size = size + excluded.size,
    block_bytes = block_bytes + excluded.block_bytes, meta_bytes = meta_bytes + excluded.meta_bytes"""
EXTEND_GAP = "UPDATE SET through = max(through, excluded.through)"


class Loss(StrEnum):
    """Why the trash lacks a version before its time. The value names the bucket's event."""

    EVICTED = "trash_evicted"
    SKIPPED = "trash_skipped"
    """The version never entered it."""
    THINNED = "trash_thinned"


class TrashState:
    def __init__(self, tx: Tx) -> None:
        self._tx = tx
        self.is_supported = schema.is_supported(tx)
        self.command: object = None
        self.created = 0
        """The creation timestamp of the command's bucket, or 0 if the bucket keeps no trash."""
        self.crowded: list[tuple[str, bytes]] = []
        """The keys whose surplus states are dropped when the command ends."""
        self.losses = Counter[tuple[str, Loss]]()
        """The versions of each bucket that were skipped or thinned. They are not stored, but taken after each batch."""
        self._totals: dict[tuple[str, int], tuple[int, int, int, int]] = {}
        self._gaps: dict[str, int] = {}

    def add_totals(self, bucket: str, created: int, entries: int, size: int, block_bytes: int, meta_bytes: int) -> None:
        old = self._totals.get((bucket, created), (0, 0, 0, 0))
        self._totals[bucket, created] = (old[0] + entries, old[1] + size, old[2] + block_bytes, old[3] + meta_bytes)

    def record_gap(self, bucket: str, removed: int) -> None:
        """Records that a version which was removed at this time is not in the trash."""
        self._gaps[bucket] = max(removed, self._gaps.get(bucket, 0))

    def holds_inline_data(self, inline_id: int | None) -> bool:
        """Returns whether an entry uses inline data that the changelog has referenced too."""
        statement = "SELECT 1 FROM trash WHERE shared = x'' AND inline_id = ?"
        return self.is_supported and self._tx.row(statement, (inline_id,)) is not None

    def flush(self) -> None:
        for name, sums in self._totals.items():
            self._tx.run(f"INSERT INTO trash_totals VALUES (?, ?, ?, ?, ?, ?) ON CONFLICT DO {ADD_TOTALS}", name + sums)
            if sums[0] <= 0:
                self._tx.run("DELETE FROM trash_totals WHERE bucket = ? AND created = ? AND entries = 0", name)
        for gap in self._gaps.items():
            self._tx.run(f"INSERT INTO trash_gaps VALUES (?, ?) ON CONFLICT DO {EXTEND_GAP}", gap)
        self._totals.clear()
        self._gaps.clear()
