"""Records which versions clients change during a restore, so that the restore neither overwrites nor revives them.

Each restore job opens a change tracker, which tables and commands call a "vigil". Two tables exist from shard version
13 on:

* `vigils` has one row for each tracker: its `job`, the `bucket` and `prefix` that it covers, and the log index `since`
  at which it began;
* `touches` has one row (`job`, `bucket`, `key`, `name`) for each changed version, where `name` is the version ID.
"""

from collections.abc import Iterable

from dwd.base import gates
from dwd.base.versions import LATEST
from dwd.meta.core.tx import INTEGER_MAX, Reader, Row, Tx, has_table, has_version

VERSION = gates.RESTORE_TRACKERS
FORGOTTEN_AT_ONCE = 1_000
DELETIONS_ONLY = 1 << 40
"""The lowest ID of the special trackers that record only deletions. They outlive jobs, and need shard version 19."""
_KEY = "job, bucket, key, name"


def upgrade(tx: Tx) -> None:
    """Creates the tables `vigils` and `touches`. Does nothing in a database that is not a shard's."""
    if has_table(tx, "objects"):
        tx.run(
            "CREATE TABLE vigils (job INTEGER PRIMARY KEY, bucket TEXT NOT NULL, prefix BLOB NOT NULL,"
            " since INTEGER NOT NULL) STRICT"
        )
        tx.run(
            "CREATE TABLE touches (job INTEGER NOT NULL, bucket TEXT NOT NULL, key BLOB NOT NULL,"
            f" name INTEGER NOT NULL, PRIMARY KEY ({_KEY})) STRICT, WITHOUT ROWID"
        )


class ChangeTrackers:
    """Tracks the versions that change in one shard while restores run.

    `placing` is the restore job whose command is being applied, or 0. A job's own writes are not recorded for that job.
    """

    def __init__(self, tx: Tx) -> None:
        self._tx = tx
        self._known: list[Row] | None = None
        self.placing = 0

    def record_change(self, bucket: str, key: bytes, name: int, *, deleted: bool = False) -> None:
        """Records that a version was written, edited or deleted."""
        for job, watched, prefix in self._load_trackers():
            wanted = job != self.placing and (deleted or job < DELETIONS_ONLY)
            if wanted and watched in {"", bucket} and key.startswith(prefix):
                self._tx.run("INSERT OR IGNORE INTO touches VALUES (?, ?, ?, ?)", (job, bucket, key, name))

    def open(self, job: int, bucket: str, prefix: str, index: int) -> None:
        self._tx.run("INSERT OR IGNORE INTO vigils VALUES (?, ?, ?, ?)", (job, bucket, prefix.encode(), index))
        self._known = None

    def close(self, jobs: Iterable[int], *, below: int = 0) -> None:
        """Stops tracking changes for these jobs, and for all jobs with an ID less than `below`.

        The changes that were recorded stay until `delete_closed_rows` deletes them.
        """
        if self._load_trackers():
            self._tx.run("DELETE FROM vigils WHERE job < ?", (below,))
            self._tx.run_many("DELETE FROM vigils WHERE job = ?", [(job,) for job in jobs])
            self._known = None

    def delete_closed_rows(self) -> bool:
        """Deletes a batch of a closed tracker's rows, and returns whether there were any."""
        job = 0
        while row := self._tx.row("SELECT job FROM touches WHERE job > ? ORDER BY job LIMIT 1", (job,)):
            job = row[0]
            if not read_start_index(self._tx, job):
                first = f"SELECT {_KEY} FROM touches WHERE job = ? ORDER BY {_KEY} LIMIT ?"
                # SQLite 3.55 scans the whole table if the subquery of a row-value IN has the LIMIT itself.
                self._tx.run(
                    f"DELETE FROM touches WHERE ({_KEY}) IN (SELECT * FROM ({first}))", (job, FORGOTTEN_AT_ONCE)
                )
                return True
        return False

    def _load_trackers(self) -> list[Row]:
        if self._known is None:
            exists = has_version(self._tx, VERSION)
            self._known = list(self._tx.rows("SELECT job, bucket, prefix FROM vigils ORDER BY job")) if exists else []
        return self._known


def read_start_index(reader: Reader, job: int) -> int:
    """Returns the log index at which a job's tracker began, or 0 if the job has no open tracker."""
    return int((reader.row("SELECT since FROM vigils WHERE job = ?", (job,)) or (0,))[0])


def was_changed_by_others(reader: Reader, job: int, bucket: str, key: bytes, name: int) -> bool:
    """Returns whether anyone else changed the version during the job's restore. LATEST matches any version."""
    statement = "SELECT 1 FROM touches WHERE job = ? AND bucket = ? AND key = ? AND name BETWEEN ? AND ? LIMIT 1"
    names = (0, INTEGER_MAX) if name == LATEST else (name, name)
    return reader.row(statement, (job, bucket, key, *names)) is not None


def count_changed_versions(reader: Reader, job: int, limit: int) -> int:
    """Returns how many changed versions the job's tracker has recorded, up to `limit`."""
    ((total,),) = reader.rows("SELECT count(*) FROM (SELECT 1 FROM touches WHERE job = ? LIMIT ?)", (job, limit))
    return int(total)
