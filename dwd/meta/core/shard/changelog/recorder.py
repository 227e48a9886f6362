"""Writes the changelog for backups.

A backup registers a hold, which makes the shard retain the changes under a bucket and prefix. When a command changes an
object version, each hold that covers it gets a row with the version's metadata (an "image").

An image only points to its version's data, so a put costs one small row and copies no data. When the version is
deleted, a separate changelog row takes over the reference to that data. That row is newer than all images that use the
data, so it is trimmed after them.

Invariants:
* all code that changes a row of `objects`, `versions` or `displaced` calls `mark_changed`, unless no hold `covers` it;
* a hold that exceeds its size limit is marked broken, and the client's write still succeeds. This is checked after each
  command, so the result does not depend on how log entries were batched.
"""

from dataclasses import dataclass
from typing import LiteralString

from dwd.base.versions import NULL_VERSION, is_draft, is_hidden_version
from dwd.meta.core.shard.changelog import schema
from dwd.meta.core.tx import At, Row, Tx

ROW_BYTES = 256
"""The fixed overhead of a changelog row. It counts against a hold's size limit, as do the row's key and headers."""
_KEY = "bucket = ?1 AND key = ?2"
_NULL = (
    f"SELECT {schema.OF_VERSIONS} FROM versions INDEXED BY versions_null WHERE {_KEY} AND is_null = 1 UNION ALL"
    f" SELECT {schema.OF_OBJECTS} FROM objects WHERE {_KEY} AND NOT EXISTS (SELECT 1 FROM versions WHERE {_KEY})"
)
_NAMED = f"SELECT {schema.OF_VERSIONS} FROM versions WHERE {_KEY} AND stamp = ?3 AND is_null = 0"
_DISPLACED = f"SELECT {schema.OF_DISPLACED} FROM displaced WHERE {_KEY} AND stamp = ?3"
_COLUMNS = schema.IMAGE.split(", ")
_HEADERS = _COLUMNS.index("headers")
_REMOVED: Row = (None,) * len(_COLUMNS)
_CHANGE = f"INSERT INTO history VALUES (?, ?, ?, ?, ?, ?, ?{', ?' * len(_COLUMNS)})"
_INHERIT = "INSERT INTO history (hold, stamp, number, weight, inline_id, blocks, manifest) VALUES (?, ?, ?, ?, ?, ?, ?)"


@dataclass(slots=True)
class _Hold:
    name: str
    bucket: str
    prefix: bytes
    room_bytes: int
    added_bytes: int = 0


class ChangelogWriter:
    """Writes a shard's changelog rows for each active hold (a backup's request to retain changes).

    The number of bytes that each hold retains is written once per batch.
    """

    def __init__(self, tx: Tx) -> None:
        self._tx = tx
        self._holds: list[_Hold] | None = None
        self._number = 0
        self.touched: dict[tuple[str, bytes, int], list[_Hold]] = {}

    def mark_changed(self, bucket: str, key: bytes, version: int) -> None:
        """Records that the current command writes, changes or removes a version."""
        if holds := self._find_covering_holds(bucket, key, version):
            self.touched[bucket, key, version] = holds

    def covers(self, bucket: str, key: bytes, version: int) -> bool:
        """Returns whether any hold retains the changes to a version."""
        return bool(self._find_covering_holds(bucket, key, version))

    def retain_deleted_data(self, bucket: str, key: bytes, version: int, size: int, place: Row, at: At) -> int:
        """Keeps a deleted version's data for the changelog holds that cover its key. Returns the number of such holds.

        Call `mark_changed` for the version first. `place` is (inline ID, blocks, manifest).
        """
        holds = self.touched.get((bucket, key, version), ())
        for hold in holds:
            self._append(_INHERIT, hold, ROW_BYTES + size, place, at)
        return len(holds)

    def record(self, at: At) -> None:
        """Writes a changelog row for each version that the current command changed. Call it when the command ends."""
        for name, holds in self.touched.items():
            if name[2] == NULL_VERSION:
                image = self._tx.row(_NULL, name[:2])
            else:
                image = self._tx.row(_DISPLACED if is_hidden_version(name[2]) else _NAMED, name)
            weight = ROW_BYTES + len(name[1]) + (len(image[_HEADERS]) if image else 0)
            for hold in holds:
                self._append(_CHANGE, hold, weight, name + (image or _REMOVED), at)
        self.touched.clear()
        self._number = 0
        for hold in self._holds or ():
            if hold.room_bytes < 0:
                self._tx.run("UPDATE holds SET broken = 1 WHERE hold = ?", (hold.name,))
                self.flush_and_invalidate()

    def flush(self) -> None:
        """Writes to the database how many bytes each hold now retains."""
        for hold in self._holds or ():
            if hold.added_bytes:
                statement = "UPDATE holds SET bytes_held = bytes_held + ? WHERE hold = ?"
                self._tx.run(statement, (hold.added_bytes, hold.name))
                hold.added_bytes = 0

    def flush_and_invalidate(self) -> None:
        """Writes the sizes of the holds, and reloads the holds on their next use."""
        self.flush()
        self._holds = None

    def _append(self, statement: LiteralString, hold: _Hold, weight: int, values: Row, at: At) -> None:
        self._number += 1
        self._tx.run(statement, (hold.name, at.stamp, self._number, weight, *values))
        hold.added_bytes += weight
        hold.room_bytes -= weight

    def _find_covering_holds(self, bucket: str, key: bytes, version: int) -> list[_Hold]:
        if self._holds is None:
            statement = "SELECT hold, bucket, prefix, bytes_max - bytes_held FROM holds WHERE broken = 0 ORDER BY hold"
            self._holds = [_Hold(*row) for row in self._tx.rows(statement)] if schema.is_supported(self._tx) else []
        if not self._holds or is_draft(version):
            return []
        return [hold for hold in self._holds if hold.bucket in {"", bucket} and key.startswith(hold.prefix)]
