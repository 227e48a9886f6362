"""Applies MigrateRows, which backfills one batch of an online migration.

Invariants:
* one log entry changes both the rows and the cursor, so a backfill resumes at the same place after a crash;
* a failed batch changes nothing and is refused identically on every replica, so the group keeps serving.
"""

import json
from collections.abc import Sequence
from dataclasses import replace
from typing import LiteralString

from dwd.base.errors import Conflict, InvalidArgument, NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import stamp_ms
from dwd.base.migrations import Scope
from dwd.base.sql_text import placeholders, quote_identifier
from dwd.meta.core.migrations import applied_table, commands
from dwd.meta.core.migrations.commands import LedgerRow, MigrateRows, MigrationStage
from dwd.meta.core.migrations.migration import ROWS, Migration, Walk
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.resharding import bounds
from dwd.meta.core.tx import At, Row, StatementFailed, Tx

LOOKS_A_ROW = 4
"""The number of rows that can be verified for the cost of changing one."""
KEY_CHARACTERS_SHOWN = 200
MEND = "mend or delete that row and finalise again, or roll the upgrade back"  # stored text


@frozen
class _Batch:
    """The next rows after a cursor. The SQL `condition`, with `bindings`, selects those not yet migrated."""

    rows: int
    first: Row
    end: Row
    """The primary key of the batch's last row. It is empty if the table ends before the batch is full."""
    condition: LiteralString
    bindings: Row


def migrate_rows(tx: Tx, migrations: Sequence[Migration], command: MigrateRows, at: At) -> Receipt:
    """Migrates one batch, or raises DwError. `migrations` are those of the Raft group's current schema version."""
    migration, walk, row = _validate_command(tx, migrations, command)
    if row.is_done(backward=command.backward):
        return Receipt(index=at.index, stamp=at.stamp)
    reverses = row.backward != command.backward
    if reverses:
        row = replace(row, backward=command.backward, stage=MigrationStage.WALKING, rows=0, cursor="")
    is_backfilling = row.stage is MigrationStage.WALKING
    batch = _find_batch(tx, walk, row.cursor, command.limit * (1 if is_backfilling else LOOKS_A_ROW))
    count = batch.rows if is_backfilling else 0
    row = replace(
        row,
        duration_ms=stamp_ms(at.stamp) - row.started_unix_ms,
        stage=MigrationStage(row.stage + (not batch.end)),
        rows=row.rows + count,
        cursor=_encode_cursor(batch.end) if batch.end else "",
    )
    try:
        with tx.tentatively():
            applied_table.store_row(tx, row)  # first, as triggers look there for the direction
            if is_backfilling:
                _migrate_batch(tx, walk, batch)
            else:
                _verify_batch(tx, migration, walk, batch)
    except StatementFailed as error:
        where = "at the row" if batch.rows == 1 else f"in the {batch.rows} rows from"
        message = f"{migration.description} fails {where} {_format_key(batch.first)} of {walk.table}: {error.message}"
        raise Conflict(commands.FAILED, message, hint=MEND) from error
    return Receipt(index=at.index, stamp=at.stamp, count=count, more=row.stage is not MigrationStage.DONE)


def list_pending_backfills(
    migrations: Sequence[Migration], rows: Sequence[LedgerRow], *, backward: bool
) -> list[Migration]:
    """Returns the migrations whose backfill is unfinished in the migration history `rows`, in execution order."""
    unfinished = {row.number for row in rows if not row.is_done(backward=backward)}
    pending = [step for step in migrations if step.number in unfinished and step.get_backfill(backward=backward)]
    return pending[::-1] if backward else pending


def make_unfinished_error(migration: Migration) -> Conflict:
    return Conflict(commands.UNFINISHED, f"{migration.description} comes first", hint="see `dwctl upgrade migrations`")


def _validate_command(
    tx: Tx, migrations: Sequence[Migration], command: MigrateRows
) -> tuple[Migration, Walk, LedgerRow]:
    if not 0 < command.limit <= commands.BATCH_ROWS_MAX:
        raise InvalidArgument("meta.limit", f"a limit of 1 to {commands.BATCH_ROWS_MAX} rows")
    rows = applied_table.list_applied(tx)
    row = next((applied for applied in rows if applied.number == command.number), None)
    migration = next((known for known in migrations if known.number == command.number), None)
    if row is None or migration is None or (walk := migration.get_backfill(backward=command.backward)) is None:
        raise NotFound("migration.unknown", f"the active version has no such walk of a migration {command.number}")
    waiting = list_pending_backfills(migrations, rows, backward=command.backward)
    if migration in waiting[1:]:
        raise make_unfinished_error(waiting[0])
    if applied_table.detect_group_kind(tx) is Scope.SHARD:
        bounds.require_trimmed(tx)  # a backfill could make rows for the sibling's keys behind the trim
    return migration, walk, row


def _find_batch(tx: Tx, walk: Walk, cursor: str, limit: int) -> _Batch:
    """Finds the next batch of rows after the cursor.

    Only the first and last keys are read, because SQLite skips rows faster than it returns them.
    """
    after, columns, marks = _decode_cursor(cursor), _join_key_columns(walk), placeholders(len(walk.key))
    behind = f"({columns}) > ({marks})" if after else "TRUE"
    rest = f"FROM {quote_identifier(walk.table)} WHERE {behind}"
    at_offset = f"SELECT {columns} {rest} ORDER BY {columns} LIMIT 1 OFFSET ?"
    # nosemgrep: sql-from-values - declared as a literal
    first, end = (tx.row(at_offset, (*after, offset)) or () for offset in (0, limit - 1))
    within = f"({columns}) <= ({marks})" if end else "TRUE"
    return _Batch(
        # nosemgrep: sql-from-values - declared as a literal
        rows=limit if end else next(tx.rows(f"SELECT count(*) {rest}", after))[0],
        first=first,
        end=end,
        condition=f"({behind} AND {within} AND ({walk.done}) IS NOT TRUE)",
        bindings=(*after, *end),
    )


def _migrate_batch(tx: Tx, walk: Walk, batch: _Batch) -> None:
    # nosemgrep: sql-from-values - declared as a literal
    tx.run(walk.change.replace(ROWS, batch.condition), batch.bindings)


def _verify_batch(tx: Tx, migration: Migration, walk: Walk, batch: _Batch) -> None:
    columns = _join_key_columns(walk)
    statement = (
        f"SELECT {columns} FROM {quote_identifier(walk.table)} WHERE {batch.condition} ORDER BY {columns} LIMIT 1"
    )
    # nosemgrep: sql-from-values - declared as a literal
    if wrong := tx.row(statement, batch.bindings):
        message = f"{migration.description} has left the row {_format_key(wrong)} of {walk.table} in the wrong form"
        raise Conflict(commands.UNVERIFIED, message, hint=MEND)


def _join_key_columns(walk: Walk) -> LiteralString:
    return ", ".join(f"{quote_identifier(walk.table)}.{quote_identifier(column)}" for column in walk.key)


def _encode_cursor(key: Row) -> str:
    """Encodes a primary key as a JSON list. A blob becomes a nested list with one hex string."""
    return json.dumps([[part.hex()] if isinstance(part, bytes) else part for part in key], separators=(",", ":"))


def _decode_cursor(cursor: str) -> Row:
    return tuple(bytes.fromhex(part[0]) if isinstance(part, list) else part for part in json.loads(cursor or "[]"))


def _format_key(key: Row) -> str:
    """Formats a primary key as ASCII, for an error message.

    Errors are stored in the replicated session table, so their text must not depend on Python's Unicode tables.
    """
    parts = [ascii(part).removeprefix("b") for part in key]
    return f"({', '.join(parts)[:KEY_CHARACTERS_SHOWN]})"
