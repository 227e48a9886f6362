"""Stores a Raft group's migration history: one row for each schema migration that the group has applied.

While a migration is still rewriting rows (a backfill), its row also holds a cursor that records the progress.
"""

from dataclasses import astuple

from dwd.base.migrations import Scope
from dwd.base.sql_text import quote_identifier
from dwd.meta.core.migrations.commands import VERSION, CountRows, GetLedger, Ledger, LedgerRow, MigrationStage, RowCount
from dwd.meta.core.tx import Reader, Row, Tx, has_table, has_version

TABLE = """
CREATE TABLE migrations (
    number INTEGER PRIMARY KEY,
    name TEXT NOT NULL,
    checksum TEXT NOT NULL,
    asked_by TEXT NOT NULL,
    started_unix_ms INTEGER NOT NULL,
    duration_ms INTEGER NOT NULL,
    backward INTEGER NOT NULL,         -- 1 once its way back has begun: triggers and commands write the old form then
    stage INTEGER NOT NULL,            -- dwd.meta.core.migrations.commands.MigrationStage
    walked INTEGER NOT NULL,           -- rows
    cursor TEXT NOT NULL               -- dwd.meta.core.migrations.walking; empty at the beginning of a stage
) STRICT
"""
_COMBINE = """
UPDATE main.migrations AS ours SET (walked, backward, stage, cursor) = (
    SELECT iif(alike, ours.walked + walked, 0), max(ours.backward, backward), iif(alike, ?1, ?2), ''
    FROM (
        SELECT *, stage = ?1 AND ours.stage = ?1 AND backward = ours.backward AS alike
        FROM other.migrations WHERE number = ours.number))
"""


def detect_group_kind(reader: Reader) -> Scope:
    """Returns what kind of group the database belongs to."""
    return Scope.SHARD if has_table(reader, "objects") else Scope.AUDIT if has_table(reader, "trail") else Scope.CONTROL


def list_applied(reader: Reader) -> tuple[LedgerRow, ...]:
    if not has_version(reader, VERSION):
        return ()
    return tuple(map(_decode_row, reader.rows("SELECT * FROM migrations ORDER BY number")))


def read(reader: Reader) -> Ledger:
    ((version, index),) = reader.rows("SELECT version, log_index FROM position")
    return Ledger(version=version, index=index, rows=list_applied(reader))


def has_rows(reader: Reader, table: str) -> bool:
    return reader.row(f"SELECT 1 FROM {quote_identifier(table)}") is not None


def store_row(tx: Tx, row: LedgerRow) -> None:
    tx.run("INSERT OR REPLACE INTO migrations VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)", astuple(row))


def merge_attached_rows(tx: Tx) -> None:
    """Merges another shard's migration history into this one. Its database must be attached as `other`.

    A backfill restarts unless both shards have finished it.
    """
    if has_version(tx, VERSION):
        tx.run(_COMBINE, (MigrationStage.DONE, MigrationStage.WALKING))


def run_query(reader: Reader, query: GetLedger | CountRows) -> Ledger | RowCount:
    if isinstance(query, GetLedger):
        return read(reader)
    present = [table for table in query.tables if has_table(reader, table)]
    return RowCount(
        rows=sum(next(reader.rows(f"SELECT count(*) FROM {quote_identifier(table)}"))[0] for table in present)
    )


def _decode_row(row: Row) -> LedgerRow:
    return LedgerRow(
        number=row[0],
        name=row[1],
        checksum=row[2],
        by=row[3],
        started_unix_ms=row[4],
        duration_ms=row[5],
        backward=bool(row[6]),
        stage=MigrationStage(row[7]),
        rows=row[8],
        cursor=row[9],
    )
