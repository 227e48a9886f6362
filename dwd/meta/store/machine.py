"""Applies one Raft group's log entries to a SQLite database, as a `dwd.raft.ports.StateMachine`.

Invariants:
* a batch of log entries changes the applied log position, the client sessions and the data in one transaction. So after
  a crash the database is at the end of some batch, and the log is applied again from there;
* in-memory state is rolled back with a failed transaction, so a batch can be tried again;
* a database that was found damaged is not used again. Every later call raises Corrupt until a snapshot is installed.
"""

import math
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from time import thread_time

import apsw

from dwd.base.errors import Busy, Corrupt, DwError, InvariantViolation, NoSpace, NotFound, StorageFailed
from dwd.base.frozen import frozen
from dwd.base.ids import AUDIT_GROUP, CONTROL_GROUP, ClusterId, GroupId, LogIndex, group_kind, stamp_ms
from dwd.meta.change_journal import Name, Touched, list_names_in_rows
from dwd.meta.codec import decode_envelope
from dwd.meta.core.apply import AuditCommands, ControlCommands, Engine, ShardCommands
from dwd.meta.core.control.state import Part
from dwd.meta.core.migrations.commands import MigrateRows
from dwd.meta.core.outcome import Outcome
from dwd.meta.core.tx import At
from dwd.meta.core.versions import KNOWN, Versions
from dwd.meta.store import database
from dwd.meta.store.checkpoints import Checkpointer
from dwd.meta.store.database import SqliteTx, translate_db_errors
from dwd.meta.store.generations import Generations
from dwd.meta.store.meter import Meter
from dwd.meta.store.mirrors import Mirrors
from dwd.meta.store.new_database import create_first_database, verify_snapshot
from dwd.meta.store.online_copy import copy_database
from dwd.meta.store.row_hash import DEFINITION
from dwd.meta.store.share_journal import ShareJournal, list_buckets_in_rows
from dwd.meta.store.state_hash import StateHasher
from dwd.raft.core.configuration_codec import decode_configuration
from dwd.raft.core.types import Configuration, Entry, EntryKind, SnapshotMeta
from dwd.raft.ports import Scan, StateHash
from dwd.runtime.failed_syncs import reload_wal
from dwd.runtime.files import Files

SETTLED_ENTRIES = 32
"""How often, in log entries, a batch adds its buffered row changes to the state hash, which replicas compare."""
WALKING_MS = 1_000
"""How long a schema migration counts as running after its latest batch, measured by the log entries' timestamps."""


@dataclass(slots=True, kw_only=True)
class _Open:
    """The open connection and the objects that depend on it."""

    connection: apsw.Connection
    control: ControlCommands | None
    shard: ShardCommands | None
    engine: Engine
    checkpointer: Checkpointer


type _Applied = tuple[SnapshotMeta, list[Outcome | None]]
"""The log position after a batch, and the outcome of each entry."""
Changed = Callable[[frozenset[Part]], None]
"""A callback that runs on the applying thread after a commit changes the control Raft group's state."""


@frozen
class Live:
    """The database file in use. `number` rises when the file is replaced, which makes readers reopen it."""

    path: Path
    number: int
    guest: bool = False
    """Whether another process writes this database."""
    shares: ShareJournal | None = None
    """The buckets that have changed in this file, if it is a shard's and this process follows its log."""


_numbers = count(1)


class SqliteMachine:
    """A group's state machine. Only `position`, `live` and `copy_snapshot` may be called concurrently."""

    def __init__(
        self,
        directory: Path,
        *,
        cluster: ClusterId,
        group: GroupId,
        files: Files,
        vfs: str = "",
        on_changed: Changed | None = None,
        on_rest: Callable[[], None] | None = None,
        versions: Versions = KNOWN,
        meter: Meter | None = None,
        just_made: bool = False,
        started_unix_ms: int = 0,
        wal_bytes_max: Callable[[], float] = lambda: math.inf,
    ) -> None:
        """Opens the database, or creates it at the oldest version. Raises Corrupt, VersionRefused or StorageFailed.

        An empty `vfs` selects SQLite's default. `just_made` skips SQLite's integrity check. `started_unix_ms` is this
        process's start time, or 0 if this process has already written to the database.
        """
        self._cluster = cluster
        self._group = group
        self._files = files
        self._vfs = vfs
        self._wal_bytes_max = wal_bytes_max
        self._on_changed = on_changed
        self._changed_names: set[Name] = set()
        """The buckets, users and keys whose rows have changed since `on_changed` was last called."""
        self._on_rest = on_rest
        self._versions = versions
        self._meter = meter if group_kind(group) == "shard" else None
        self._batch: list[object] = []
        """The commands of the batch that is being applied. They are kept to measure the shard's load."""
        self._walking_until_ms = 0
        self._started_unix_ms = started_unix_ms
        self._generations = Generations(directory, files)
        self.mirrors = Mirrors(directory, files, vfs, lambda: self._connection)
        self._damaged: DwError | None = None
        self._quarantined: str | None = None
        self._applying: tuple[Entry, Configuration] | None = None
        """The entry of the command being applied, and the group's members at its index."""
        self._opened: _Open | None = None
        self._version: int
        with translate_db_errors("opening the database"):
            path = self._generations.live() or create_first_database(
                self._generations, cluster, group, versions.oldest, vfs
            )
            self._recover_files(path)
            connection = database.connect(path, vfs=vfs)
            try:
                database.validate_database(
                    connection, cluster=cluster, group=group, versions=versions, pages=not just_made
                )
                self._load(connection, path)
            except BaseException:
                connection.close()
                raise
        self.stopped_unix_ms = stamp_ms(self._position.stamp) if started_unix_ms else 0
        """The time of the last log entry from before this process started. It rises while the log is replayed."""

    @property
    def live(self) -> Live:
        return self._live

    def position(self) -> SnapshotMeta:
        return self._position

    def version(self) -> int:
        return self._version

    def expects_costly_entries(self) -> bool:
        return stamp_ms(self._position.stamp) < self._walking_until_ms

    def apply(self, entries: Sequence[Entry]) -> Sequence[object]:
        self._require_undamaged()
        began = thread_time()
        self._batch.clear()
        try:
            opened = self._open
            opened.checkpointer.limit_wal()
            position, outcomes = self._apply_in_transaction(opened, entries)
        except Corrupt as error:
            self._damaged = error
            raise
        except StorageFailed as error:
            if self._opened is not None:
                self._opened.checkpointer.record_failure(error)
            raise
        self._position = position
        self._update_stopped_time(entries)
        has_new_schema = self._version != opened.engine.version  # its changes to rows are not reported
        self._version = opened.engine.version
        if self._meter is not None:
            self._meter.applied(self._group, self._batch, sum(len(e.payload) for e in entries), thread_time() - began)
            if (commands := opened.shard) and (losses := commands.shard.trash.losses):
                self._meter.add_losses((self._group, bucket, loss, count) for (bucket, loss), count in losses.items())
                losses.clear()
        self._batch.clear()
        self._applying = None
        self._record_changed_buckets(everything=has_new_schema)
        if opened.control is not None:
            self._notify_changes(everything=has_new_schema)
        return outcomes

    def checkpoint(self) -> LogIndex | None:
        """Checkpoints the WAL. Returns the applied index if it is now durable, or else None."""
        self._require_undamaged()
        checkpointer = self._open.checkpointer
        # Vacuuming empties only a large WAL. A small one could keep the old pages of purged objects forever.
        return self._position.index if checkpointer.run(truncate=not checkpointer.is_wal_large()) else None

    @contextmanager
    def borrow_connection(self, doing: str) -> Iterator[tuple[apsw.Connection, Checkpointer]]:
        """Lends the writer's connection for work that changes no row. A closed database is closed again afterwards."""
        self._require_undamaged()
        was_closed, opened = self._opened is None, self._open
        try:
            with translate_db_errors(doing):
                yield opened.connection, opened.checkpointer
        except StorageFailed as error:
            opened.checkpointer.record_failure(error)
            raise
        if was_closed:
            self.rest()

    def copy_snapshot(self, target: Path) -> SnapshotMeta:
        while True:
            live = self._live
            self._require_undamaged()
            try:
                with translate_db_errors("copying the database"):
                    return copy_database(live.path, target, vfs=self._vfs)
            except Corrupt, StorageFailed:
                if self._live.number == live.number:  # otherwise a snapshot replaced the source
                    raise

    def install_snapshot(self, source: Path, expected: SnapshotMeta) -> None:
        if not self._files.exists(source):
            raise NotFound("meta.no_snapshot", f"{source} does not exist")
        with translate_db_errors("verifying a snapshot"):
            verify_snapshot(source, expected, self._cluster, self._group, self._versions, self._vfs)
        path = self._generations.create_next()
        self._files.rename(source, path)
        connection: apsw.Connection | None = None
        try:
            self._generations.sync(path)
            with translate_db_errors("opening the installed snapshot"):
                connection = database.connect(path, vfs=self._vfs)
                _ = database.read_position(connection)  # now it holds all descriptors that it needs
            self._generations.point_to(path)
        except NoSpace, Busy:
            if connection is not None:
                connection.close()
            self._files.rename(path, source)  # allows a retry
            raise
        with translate_db_errors("opening the installed snapshot"):
            self.close()
            self._load(connection, path)
        self._damaged = None
        self._generations.remove_unused()
        self._notify_changes(everything=True)

    def state_hash(self, index: LogIndex | None = None) -> StateHash | None:
        """Returns the newest state hash, or the hash at `index`. Pass `index` only on the group's work queue."""
        newest = self._hasher.newest
        if index is None or (newest is not None and newest.index == index):
            return newest
        self._require_undamaged()
        with translate_db_errors("looking up a checkpoint"):
            return self._opened_hasher.find_checkpoint(index)

    def scan(self, rows_max: int) -> Scan:
        """Verifies up to `rows_max` rows against the state hash."""
        self._require_undamaged()
        with translate_db_errors("scanning the rows"):
            return self._opened_hasher.scan(rows_max, self._position)

    def quarantine(self, reason: str) -> None:
        self._generations.quarantine(reason)
        self._quarantined = reason

    def quarantined(self) -> str | None:
        """Returns why the replica is quarantined, or None if it is not."""
        return self._quarantined

    def rest(self) -> None:
        """Releases the files of an idle group: empties the WAL and closes the database."""
        if self.mirrors:
            return
        try:
            with translate_db_errors("closing the database"):
                self._close()
        except StorageFailed as error:
            self._damaged = error  # reopening would retry the failed sync
            raise
        if self._on_rest is not None:
            self._on_rest()

    def close(self) -> None:
        with suppress(DwError):  # the WAL stays, and is read from the disk at the next start
            self._close()

    def _close(self) -> None:
        self.mirrors.discard()
        opened, self._opened = self._opened, None
        if opened is not None:
            opened.checkpointer.close()

    @property
    def _open(self) -> _Open:
        """The open database, which is reopened if it was closed while idle."""
        if self._opened is None:
            with translate_db_errors("opening the database"):
                connection = database.connect(self._live.path, vfs=self._vfs)
                self._hasher.attach(connection)
                self._opened = self._build_open_state(connection)
        return self._opened

    @property
    def _opened_hasher(self) -> StateHasher:
        _ = self._open
        return self._hasher

    @property
    def _connection(self) -> apsw.Connection:
        return self._open.connection

    def _recover_files(self, path: Path) -> None:
        self._generations.remove_unused()
        self._generations.delete_leftover_copies()
        reload_wal(self._files, path)

    def _update_stopped_time(self, entries: Sequence[Entry]) -> None:
        if stamp_ms(entries[0].stamp) < self._started_unix_ms:
            self.stopped_unix_ms = max(ms for entry in entries if (ms := stamp_ms(entry.stamp)) < self._started_unix_ms)

    def _load(self, connection: apsw.Connection, path: Path) -> None:
        shares = ShareJournal(database.read_position(connection)) if group_kind(self._group) == "shard" else None
        self._live = Live(path=path, number=next(_numbers), shares=shares)
        self._changed_buckets: set[str] = set()
        """The buckets of a shard whose rows have changed since `_record_changed_buckets` was last called."""
        self._quarantined = self._generations.read_quarantine_reason()
        self._load_state(connection)

    def _load_state(self, connection: apsw.Connection) -> None:
        self._position = database.read_position(connection)
        self._version = database.read_version(connection)
        self._hasher = StateHasher(connection, group=self._group)
        if self._group == CONTROL_GROUP and self._on_changed is not None:
            self._hasher.on_rows = lambda rows: self._changed_names.update(list_names_in_rows(rows))
        elif self._live.shares is not None:
            self._live.shares.skip_to(self._position)
            self._hasher.on_rows = lambda rows: self._changed_buckets.update(list_buckets_in_rows(rows))
        self._hasher.load(self._position, version=self._version)
        self._opened = self._build_open_state(connection)

    def _build_open_state(self, connection: apsw.Connection) -> _Open:
        tx = SqliteTx(connection, self._hasher)
        control = ControlCommands(tx) if self._group == CONTROL_GROUP else None
        shard = None if self._group in {CONTROL_GROUP, AUDIT_GROUP} else ShardCommands(tx)
        commands = control or shard or AuditCommands(tx)
        engine = Engine(tx, commands, self._record_checkpoint, self._hasher.switch_version, versions=self._versions)
        checkpointer = self._opened.checkpointer if self._opened else Checkpointer(connection, self._wal_bytes_max)
        return _Open(connection=connection, control=control, shard=shard, engine=engine, checkpointer=checkpointer)

    def _apply_in_transaction(self, opened: _Open, entries: Sequence[Entry]) -> _Applied:
        try:
            try:
                opened.checkpointer.begin()
                try:
                    applied = self._apply_all(opened, entries)
                    opened.checkpointer.commit()
                except BaseException:
                    self._roll_back()
                    raise
            except apsw.Error as error:
                raise database.as_dw_error(error, "applying") from error
        except NoSpace:
            self._require_undamaged()  # the rollback may have failed
            opened.checkpointer.release_space()
            raise
        return applied

    def _apply_all(self, opened: _Open, entries: Sequence[Entry]) -> _Applied:
        index, configuration = self._position.index, self._position.configuration
        engine = opened.engine
        outcomes: list[Outcome | None] = []
        for entry in entries:
            if entry.index != index + 1:
                raise InvariantViolation("entries must be applied in order", applied=index, entry=entry.index)
            index = entry.index
            match entry.kind:
                case EntryKind.COMMAND:
                    outcomes.append(self._apply_command(engine, entry, configuration))
                    if not len(outcomes) % SETTLED_ENTRIES:
                        self._hasher.settle()
                case EntryKind.CONFIGURATION:
                    configuration = decode_configuration(entry.payload)
                    outcomes.append(None)
                case EntryKind.NOOP:
                    outcomes.append(None)
        position = _position_of(entries[-1], configuration)
        engine.flush()
        if configuration is self._position.configuration:
            database.advance_position(opened.connection, position)
        else:
            database.write_position(opened.connection, position)
        self._hasher.store(position)
        return position, outcomes

    def _apply_command(self, engine: Engine, entry: Entry, configuration: Configuration) -> Outcome:
        self._applying = (entry, configuration)
        try:
            envelope = decode_envelope(entry.payload)
        except Corrupt as error:
            raise InvariantViolation("a committed command cannot be read", index=entry.index) from error
        self._batch.append(envelope.command)
        if type(envelope.command) is MigrateRows:
            self._walking_until_ms = stamp_ms(entry.stamp) + WALKING_MS
        at = At(
            index=entry.index,
            stamp=entry.stamp,
            configuration=configuration,
            origin=envelope.origin,
            trash=envelope.trash,
        )
        return engine.apply(envelope, at)

    def _record_checkpoint(self, definition: int) -> None:
        """Records the state hash for comparison with other replicas, unless its format `definition` is unknown."""
        if definition == DEFINITION and self._applying is not None:
            self._hasher.record(_position_of(*self._applying))

    def _roll_back(self) -> None:
        """Restores the database and memory to their state before the batch. SQLite may already have rolled back."""
        try:
            if self._connection.in_transaction:
                self._connection.execute("ROLLBACK")
            self._hasher.load(self._position, version=self._version)
            self._opened = self._build_open_state(self._connection)
        except apsw.Error as error:
            self._damaged = Corrupt("meta.database_damaged", f"found database corruption ({error}) while rolling back")

    def _require_undamaged(self) -> None:
        if self._damaged is not None:
            raise self._damaged

    def _record_changed_buckets(self, *, everything: bool = False) -> None:
        if self._live.shares is not None:
            self._live.shares.record(self._position, None if everything else self._changed_buckets)
        self._changed_buckets.clear()

    def _notify_changes(self, *, everything: bool = False) -> None:
        control = self._open.control
        if control is None or self._on_changed is None:
            return
        touched = Touched(control.control.touched)
        touched.names = frozenset(self._changed_names)
        control.control.touched.clear()
        self._changed_names.clear()
        if everything:
            self._on_changed(frozenset(Part))
        elif touched or touched.names:
            self._on_changed(touched)


def _position_of(entry: Entry, configuration: Configuration) -> SnapshotMeta:
    return SnapshotMeta(index=entry.index, term=entry.term, stamp=entry.stamp, configuration=configuration)
