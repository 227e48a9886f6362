"""Runs schema migrations on a copy of a Raft group's database, to learn their cost and whether they would fail."""

import threading
from contextlib import closing
from pathlib import Path

import apsw

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, Unavailable
from dwd.base.frozen import frozen
from dwd.base.migrations import Scope
from dwd.meta.core import versioning
from dwd.meta.core.migrations import applied_table
from dwd.meta.core.migrations.steps import Stepper
from dwd.meta.core.shard.resharding import bounds
from dwd.meta.core.tx import At
from dwd.meta.core.versions import Versions
from dwd.meta.store import database
from dwd.meta.store.database import SqliteTx, translate_db_errors
from dwd.runtime.pacing import Pacer

BATCH_ROWS = 500
PACE = 1.0
"""The ratio of pause time to work time. A dry run pauses because the node is also serving clients."""


@frozen
class DryRunResult:
    rows: int = 0
    """The number of rows scanned."""
    seconds: float = 0.0
    """How long the work took, without the pauses."""
    fault: str = ""
    """Why the migrations would fail, or an empty string if they completed."""


def dry_run_migrations(
    copy: Path, known: Versions, target: int, *, clock: Clock, stop: threading.Event
) -> DryRunResult:
    """Migrates a copy of a database to version `target`, and reports the cost and any failure.

    Blocks. Raises NoSpace or StorageFailed, and raises Unavailable once `stop` is set.
    """
    with translate_db_errors("running a migration dry run"), closing(apsw.Connection(str(copy))) as connection:
        connection.execute("PRAGMA journal_mode = TRUNCATE; PRAGMA synchronous = OFF").fetchall()
        connection.pragma("trusted_schema", "OFF")  # as in a replica, where it limits what triggers may call
        connection.set_progress_handler(stop.is_set, 100_000)
        tx, position = SqliteTx(connection), database.read_position(connection)
        at, stepper = At(index=position.index, stamp=position.stamp), Stepper(known, target, batch_rows=BATCH_ROWS)
        rows, seconds, pacer = 0, 0.0, Pacer(PACE)
        try:
            if applied_table.detect_group_kind(tx) is Scope.SHARD and bounds.read_trim_bounds(tx):
                tx.run("DELETE FROM trimming")  # backfills wait for a trim, which never runs here
            while not stop.is_set() and (command := stepper.next(state := applied_table.read(tx))):
                began = clock.monotonic()
                try:
                    rows += versioning.apply(tx, known, state.version, command, at)[0].count
                    stepper.record_success()
                except Conflict as error:
                    if not stepper.shrink_failed_batch(command, error):
                        return DryRunResult(rows=rows, seconds=seconds, fault=_describe_failure(error))
                step_seconds = clock.monotonic() - began
                seconds += step_seconds
                stop.wait(pacer.compute_pause(step_seconds))
        except apsw.InterruptError:
            stop.set()
        if stop.is_set():
            raise Unavailable("migration.rehearsal_stopped", "the dry run was cancelled")
        return DryRunResult(rows=rows, seconds=seconds)


def _describe_failure(error: Conflict) -> str:
    """Returns the error's message, followed by the message of the SQLite error that caused it.

    The error itself omits SQLite's message. That message varies between SQLite versions, and a command's error must be
    identical on all replicas.
    """
    cause = error.__cause__
    while cause is not None and not isinstance(cause, apsw.Error):
        cause = cause.__cause__
    return error.message if cause is None else f"{error.message} ({cause})"
