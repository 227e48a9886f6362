"""Opens and validates the SQLite databases of Raft groups, and converts SQLite errors to DwError.

Databases use WAL mode with synchronous=NORMAL, so a commit needs no fsync. After a power loss the file is consistent as
of some commit, and the later commits are replayed from the Raft log. Only `dwd.meta.store.checkpoints` runs
checkpoints.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import LiteralString, Protocol

import apsw

from dwd.base.errors import (
    Busy,
    Corrupt,
    DwError,
    InvariantViolation,
    NoSpace,
    StorageFailed,
    Unavailable,
    VersionRefused,
)
from dwd.base.ids import AUDIT_GROUP, ClusterId, GroupId, LogIndex, Stamp, Term, group_kind
from dwd.meta.core.audit import commands as trail
from dwd.meta.core.migrations import applied_table
from dwd.meta.core.migrations.steps import require_unchanged
from dwd.meta.core.tx import Row, StatementFailed, Value
from dwd.meta.core.versions import Versions
from dwd.raft.core.configuration_codec import decode_configuration, encode_configuration
from dwd.raft.core.types import EMPTY_CONFIGURATION, SnapshotMeta
from dwd.runtime import portable
from dwd.runtime.failed_syncs import skip_closing_checkpoint
from dwd.runtime.pinned_package import read_package_file
from dwd.runtime.sqlite_errors import find_exhaustion_errno
from dwd.runtime.system_errors import build_shortage_error
from dwd.runtime.wal_index import create_wal_index

PAGE_BYTES = 4_096
SCHEMA_VERSION = 1
UPGRADE = "upgrade the dwd binary on this node"
APPLICATION_IDS = {"control": 0x64776463, "shard": 0x64776473, "audit": 0x64776461}
STATEMENTS_CACHED = 256
WRITER_CACHE_KIB = 8_192
READER_CACHE_KIB = 2_048
BUSY_MS = 200
"""How long a checkpoint waits for readers."""
CHECK_BYTES_MAX = 256 * 1024 * 1024
"""The largest database that is fully checked for corruption on opening. Larger ones are checked as they are read."""
WAL_BYTES_KEPT = 64 * 1024 * 1024


@contextmanager
def translate_db_errors(doing: str) -> Iterator[None]:
    """Converts SQLite errors raised in the block to DwError."""
    try:
        yield
    except apsw.Error as error:
        raise as_dw_error(error, doing) from error


def as_dw_error(error: apsw.Error, doing: str) -> DwError:
    if isinstance(error, (apsw.CorruptError, apsw.NotADBError, apsw.FormatError)):
        return Corrupt("meta.database_damaged", f"found database corruption ({error}) while {doing}")
    if isinstance(error, apsw.FullError) or getattr(error, "extendedresult", 0) == apsw.SQLITE_IOERR_SHMSIZE:
        return NoSpace("meta.no_space", f"no space left while {doing}")
    if isinstance(error, (apsw.BusyError, apsw.ProtocolError)):  # a gateway worker was stopped while it held a lock
        return Busy(
            "meta.database_locked", f"the database was locked by another process while {doing}", hint="try again"
        )
    resource = find_exhaustion_errno(error)
    if resource is not None:
        return build_shortage_error(resource, doing)
    if isinstance(error, (apsw.IOError, apsw.CantOpenError, apsw.ReadOnlyError, apsw.LockedError)):
        return StorageFailed("meta.database_failed", f"database error ({error}) while {doing}")
    return InvariantViolation(f"a statement failed unexpectedly ({error}) while {doing}")


class Observer(Protocol):
    """A listener for row changes.

    SQLite does not report rollbacks to listeners, so `SqliteTx` calls these methods when a savepoint begins or is
    rolled back.
    """

    def settle(self) -> None:
        """Accepts the row changes seen so far, so that a later `forget` does not discard them."""
        ...

    def forget(self) -> None:
        """Discards the changes since the last `settle`, which were rolled back."""
        ...


class SqliteTx:
    """Runs SQL on a SQLite connection, as a `dwd.meta.core.tx.Tx`. The caller begins and ends the transactions."""

    def __init__(self, connection: apsw.Connection, observer: Observer | None = None) -> None:
        self._connection = connection
        self._observer = observer
        self._savepoint_depth = self._rolled_back = 0
        self._execute = connection.execute

    def rows(self, sql: LiteralString, bindings: Sequence[Value] = ()) -> Iterator[Row]:
        return self._execute(sql, bindings)

    def row(self, sql: LiteralString, bindings: Sequence[Value] = ()) -> Row | None:
        return next(self._execute(sql, bindings), None)

    def run(self, sql: LiteralString, bindings: Sequence[Value] = ()) -> None:
        self._execute(sql, bindings)

    def run_many(self, sql: LiteralString, bindings: Sequence[Sequence[Value]]) -> None:
        self._connection.executemany(sql, bindings)

    def changed(self) -> int:
        """Returns the number of rows that the last statement changed."""
        return self._connection.changes()

    def changes(self) -> int:
        """Returns the running total of changed rows, excluding writes that `tentatively` rolled back."""
        return self._connection.total_changes() - self._rolled_back

    @contextmanager
    def tentatively(self) -> Iterator[None]:
        """Runs the `with` block in a savepoint, and rolls back its writes if it raises DwError.

        Nested blocks share the outermost savepoint. Disk errors propagate and end the transaction.
        """
        outermost, before = not self._savepoint_depth, self.changes()
        if outermost:
            if self._observer is not None:
                self._observer.settle()
            self._execute("SAVEPOINT tentative")
        self._savepoint_depth += 1
        try:
            with _translate_statement_errors():
                yield
        except DwError:
            if outermost:
                self._execute("ROLLBACK TO tentative; RELEASE tentative")
                self._rolled_back += self.changes() - before
                if self._observer is not None:
                    self._observer.forget()
            raise
        finally:
            self._savepoint_depth -= 1
        if outermost:
            self._execute("RELEASE tentative")


@contextmanager
def _translate_statement_errors() -> Iterator[None]:
    """Converts the errors of an SQL statement to StatementFailed.

    The message is the name of SQLite's error code, because SQLite's own messages vary between versions.
    """
    try:
        yield
    except (apsw.ConstraintError, apsw.MismatchError, apsw.TooBigError, apsw.SQLError) as error:
        code: int = getattr(error, "extendedresult", apsw.SQLITE_ERROR)
        name = apsw.mapping_extended_result_codes.get(code) or apsw.mapping_result_codes[code & 0xFF]
        raise StatementFailed("meta.statement_failed", str(name)) from error


def connect(path: Path, *, vfs: str, create: bool = False) -> apsw.Connection:
    """Opens the connection for the database's only writer."""
    flags = apsw.SQLITE_OPEN_READWRITE | (apsw.SQLITE_OPEN_CREATE if create else 0)
    connection = apsw.Connection(str(path), flags=flags, vfs=vfs or None, statementcachesize=STATEMENTS_CACHED)
    create_wal_index(path)
    connection.set_busy_timeout(BUSY_MS)
    for pragma in (
        f"page_size = {PAGE_BYTES}",
        *(("auto_vacuum = INCREMENTAL",) if create else ()),
        "journal_mode = WAL",
        "synchronous = NORMAL",
        "wal_autocheckpoint = 0",
        f"journal_size_limit = {WAL_BYTES_KEPT}",
        f"cache_size = -{WRITER_CACHE_KIB}",
        "secure_delete = ON",  # purged objects must not stay in free pages
        "foreign_keys = OFF",
        "trusted_schema = OFF",
        "temp_store = MEMORY",
    ):
        connection.execute(f"PRAGMA {pragma}").fetchall()
    return connection


def connect_reader(path: Path, *, vfs: str, guest: bool = False) -> apsw.Connection:
    """Opens a read-only connection, for use by one thread at a time.

    The connection never checkpoints the WAL, even if it is the last to close. Set `guest` if the database's writer is
    in another process.
    """
    flags = apsw.SQLITE_OPEN_READONLY if guest else apsw.SQLITE_OPEN_READWRITE
    connection = apsw.Connection(str(path), flags=flags, vfs=vfs or None, statementcachesize=STATEMENTS_CACHED)
    create_wal_index(path)
    connection.set_busy_timeout(BUSY_MS)
    skip_closing_checkpoint(connection)
    for pragma in ("query_only = ON", f"cache_size = -{READER_CACHE_KIB}", "trusted_schema = OFF"):
        connection.execute(f"PRAGMA {pragma}").fetchall()
    if guest and read_version(connection) and not portable.exists(path):  # a sweep removes the database before its log
        connection.close()
        raise Unavailable("meta.replaced", "the database was replaced while it was being opened", hint="try again")
    return connection


def application_id(group: GroupId) -> int:
    return APPLICATION_IDS[group_kind(group)]


def schema_of(group: GroupId) -> str:
    """Returns the SQL that creates an empty database for this kind of group."""
    folder = Path(__file__).parents[1] / "schema"
    return (read_package_file(folder / "common.sql") + read_package_file(folder / f"{group_kind(group)}.sql")).decode()


def create(connection: apsw.Connection, *, cluster: ClusterId, group: GroupId, version: int) -> None:
    """Creates the tables and initial log position of a new replica."""
    connection.pragma("application_id", application_id(group))
    connection.pragma("user_version", SCHEMA_VERSION)
    with connection:
        connection.execute(schema_of(group))
        connection.execute(
            "INSERT INTO position VALUES (1, ?, ?, 0, 0, 0, ?, ?)",
            (
                cluster,
                group,
                encode_configuration(EMPTY_CONFIGURATION),
                trail.VERSION if group == AUDIT_GROUP else version,
            ),
        )


def validate_database(
    connection: apsw.Connection, *, cluster: ClusterId, group: GroupId, versions: Versions, pages: bool = True
) -> None:
    """Checks that the database is intact, belongs to this cluster and group, and has a supported version.

    Raises Corrupt if it is damaged or belongs to another group. Raises VersionRefused for another cluster or an
    unsupported version, whose commands this daemon would apply differently from other replicas.
    """
    found_id = _read_integer(connection, "PRAGMA application_id")
    version = _read_integer(connection, "PRAGMA user_version")
    if found_id != application_id(group):
        raise Corrupt("meta.database_kind", f"the database does not belong to group {group}")
    if version > SCHEMA_VERSION:
        raise VersionRefused(
            "meta.database_newer",
            f"the database has schema version {version}, but this daemon supports {SCHEMA_VERSION}",
            hint=UPGRADE,
        )
    if pages and size(connection) <= CHECK_BYTES_MAX:
        verdict = next(connection.execute("PRAGMA quick_check(1)"), ("nothing",))[0]
        if verdict != "ok":
            raise Corrupt("meta.database_damaged", f"the database is corrupt: {verdict}")
    row = next(connection.execute("SELECT cluster, group_id FROM position"), None)
    if row is None or row[1] != group:
        raise Corrupt("meta.database_kind", f"the database does not belong to group {group}")
    if row[0] != cluster:
        raise VersionRefused(
            "meta.other_cluster", f"the database belongs to cluster {row[0]}, not to this cluster ({cluster})"
        )
    active = read_version(connection)
    if active < 1:
        raise Corrupt("meta.database_damaged", f"group {group} has an invalid active version: {active}")
    message = (
        f"group {group} is at version {active}, but this daemon supports only {versions.oldest} to {versions.newest}"
    )
    if active > versions.newest:
        raise VersionRefused("meta.version_newer", message, hint=UPGRADE)
    if active < versions.oldest:
        raise VersionRefused(
            "meta.version_older",
            message,
            hint="run a dwd binary that supports both versions until the active version has been raised",
        )
    require_unchanged(
        versions.migrations, applied_table.list_applied(SqliteTx(connection)), f"the migration history of group {group}"
    )


def size(connection: apsw.Connection) -> int:
    """Returns the database's size in bytes, as of the connection's transaction."""
    return _read_integer(connection, "PRAGMA page_count") * _read_integer(connection, "PRAGMA page_size")


def read_position(connection: apsw.Connection) -> SnapshotMeta:
    row = next(connection.execute("SELECT log_index, term, stamp, configuration FROM position"), None)
    if row is None:
        raise Corrupt("meta.no_position", "the database has no recorded log position")
    return SnapshotMeta(
        index=LogIndex(row[0]), term=Term(row[1]), stamp=Stamp(row[2]), configuration=decode_configuration(row[3])
    )


def read_applied_index(path: Path, vfs: str) -> int:
    """Returns the log index that a database has applied, or 0 if it cannot be read."""
    try:
        connection = connect(path, vfs=vfs)
        try:
            return read_position(connection).index
        finally:
            connection.close()
    except apsw.Error, Corrupt:
        return 0


def read_version(connection: apsw.Connection) -> int:
    """Returns the group's active version: the version of the schema and commands that all its replicas use."""
    return _read_integer(connection, "SELECT version FROM position")


def write_position(connection: apsw.Connection, position: SnapshotMeta) -> None:
    connection.execute(
        "UPDATE position SET log_index = ?, term = ?, stamp = ?, configuration = ?",
        (position.index, position.term, position.stamp, encode_configuration(position.configuration)),
    )


def advance_position(connection: apsw.Connection, position: SnapshotMeta) -> None:
    """Stores a log position whose configuration is the stored one."""
    connection.execute(
        "UPDATE position SET log_index = ?, term = ?, stamp = ?", (position.index, position.term, position.stamp)
    )


def _read_integer(connection: apsw.Connection, sql: LiteralString) -> int:
    return int(next(connection.execute(sql))[0])
