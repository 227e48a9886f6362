"""Applies a shard's log entries in a separate helper process, called a shard process.

If no shard process is available, the daemon applies the entries itself. The daemon also takes the database back to
install a snapshot, split the shard or rewrite the file. The next batch delegates the database again.

Invariants:
* the database has one writer. The daemon opens it only after the shard process has closed it or has exited;
* a commit survives the exit of the process that made it, so applying resumes from the log position in the database;
* if a shard process exits after a commit but before replying, `apply` returns empty outcomes for those entries. The
  sender then retries, and gets the real outcome from its stored client session;
* a database whose write or sync has failed is not opened again, by any process.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Protocol

import apsw

from dwd.base import wire
from dwd.base.errors import Busy, Corrupt, DwError, NoSpace, StorageFailed
from dwd.base.ids import LogIndex
from dwd.base.json_form import from_json, to_json
from dwd.meta.store import database
from dwd.meta.store.machine import SqliteMachine, _Open
from dwd.meta.store.machine_server import APPLIED, ENTRY, HEAD, WAL_LIMIT, OpenRequest, Operation
from dwd.meta.store.vacuum import VacuumResult, vacuum
from dwd.raft.core.configuration_codec import decode_configuration
from dwd.raft.core.types import Entry, EntryKind, SnapshotMeta
from dwd.raft.ports import Scan, StateHash


class MachineProcess(Protocol):
    """A process that runs a `MachineServer`.

    `machines` identifies the state machines delegated to it, each by the number of its database file (`Live.number`).
    """

    machines: set[int]

    def call(self, request: Sequence[bytes]) -> list[bytes] | None:
        """Blocks for the reply. Returns None only once the process has exited."""
        ...


ChooseProcess = Callable[[int], MachineProcess | None]
"""A function that picks a shard process, given a state machine's `Live.number`. Returns None if none is available."""


class DelegatingMachine(SqliteMachine):
    """A state machine that delegates its work to a shard process.

    The creator must set `choose_process`, which picks that process. For delegated entries, `apply` returns encoded
    outcomes.
    """

    choose_process: ChooseProcess
    _process: MachineProcess | None = None
    _is_stale = False
    """Whether a shard process may have written to the database since this process loaded it."""
    _has_lost_reply = False
    """Whether a shard process exited without replying.

    The database may then contain one more batch than `apply` has reported.
    """

    def apply(self, entries: Sequence[Entry]) -> Sequence[object]:
        self._require_undamaged()
        if self._process is None and not self._has_lost_reply and not self.mirrors:
            self._delegate()
        if self._process is not None:
            if (outcomes := self._apply_remotely(entries)) is not None:
                return outcomes
            self._has_lost_reply = True
        self._reclaim_database()
        lost = sum(entry.index <= self._position.index for entry in entries) if self._has_lost_reply else 0
        self._has_lost_reply = lost > 0
        results = super().apply(entries[lost:]) if entries[lost:] else ()
        self._has_lost_reply = entries[-1].index < self._position.index  # a retried batch can be shorter
        self._update_stopped_time(entries)
        return [*[b""] * lost, *results]

    def checkpoint(self) -> LogIndex | None:
        if self._has_lost_reply:
            raise Busy("raft.checkpoint_held_up", "an interrupted batch has to be applied first", group=self._group)
        if (reply := self._call(Operation.CHECKPOINT)) is None:
            return super().checkpoint()
        return self._position.index if int(reply[0]) else None

    def state_hash(self, index: LogIndex | None = None) -> StateHash | None:
        newest = super().state_hash()
        if index is None or (newest is not None and newest.index == index):
            return newest
        if (reply := self._call(Operation.STATE_HASH, b"%d" % index)) is None:
            return super().state_hash(index)
        return from_json(StateHash, reply[0]) if reply[0] else None

    def scan(self, rows_max: int) -> Scan:
        """Verifies up to `rows_max` rows against the state hash, in the shard process if there is one."""
        reply = self._call(Operation.SCAN, b"%d" % rows_max)
        return super().scan(rows_max) if reply is None else from_json(Scan, reply[0])

    def vacuum(self, *, urgent: bool, spare_bytes: int) -> VacuumResult:
        """Runs one vacuum step, in the shard process if possible."""
        if self._has_lost_reply:
            return VacuumResult(is_postponed=True)
        if self.quarantined() is None:
            reply = self._call(Operation.VACUUM, b"%d" % urgent, b"%d" % spare_bytes)
            if reply is not None and reply[0]:
                return from_json(VacuumResult, reply[0])
        return vacuum(self, urgent=urgent, spare_bytes=spare_bytes, vfs=self._vfs)

    def install_snapshot(self, source: Path, expected: SnapshotMeta) -> None:
        with suppress(Corrupt):
            self._end_delegation()
        super().install_snapshot(source, expected)
        self._has_lost_reply = False

    def rest(self) -> None:
        """Closes the idle database, both in the shard process and in this process."""
        _ = self._call(Operation.REST)
        super().rest()

    def close(self) -> None:
        with suppress(DwError):
            self._end_delegation()
        super().close()

    @property
    def _open(self) -> _Open:
        """The open database, after this process has become its writer again."""
        self._reclaim_database()
        return super()._open

    def _apply_remotely(self, entries: Sequence[Entry]) -> list[bytes] | None:
        heads = b"".join([ENTRY.pack(entry.index, entry.term, entry.stamp, entry.kind) for entry in entries])
        payloads = [entry.payload for entry in entries]
        if (reply := self._call(Operation.APPLY, WAL_LIMIT.pack(self._wal_bytes_max()), heads, *payloads)) is None:
            return None
        last, configuration = entries[-1], self._position.configuration
        for entry in entries:
            if entry.kind is EntryKind.CONFIGURATION:
                configuration = decode_configuration(entry.payload)
        self._position = SnapshotMeta(index=last.index, term=last.term, stamp=last.stamp, configuration=configuration)
        earlier_version = self._version
        self._version, self._walking_until_ms = APPLIED.unpack(reply[0])
        self._changed_buckets.update(filter(None, reply[2].decode().split("\0")))
        self._record_changed_buckets(everything=self._version != earlier_version)
        if reply[1]:
            self._hasher.newest = from_json(StateHash, reply[1])
        self._update_stopped_time(entries)
        return reply[3:]

    def _delegate(self) -> None:
        if (process := self.choose_process(self._live.number)) is None:
            return
        self._process = process
        try:
            super().rest()
            self._is_stale = True
            request = OpenRequest(directory=self._live.path.parents[1], cluster=self._cluster, group=self._group)
            _ = self._call(Operation.OPEN, to_json(request))
        except DwError:
            self._detach_process()
            raise

    def _reclaim_database(self) -> None:
        """Makes this process the database's writer again. The call can be retried after Busy or NoSpace."""
        if not self._is_stale:
            return
        self._end_delegation()
        self._require_undamaged()
        applied = self._position.index
        with database.translate_db_errors("opening the database"):
            connection = database.connect(self._live.path, vfs=self._vfs)
            try:
                self._load_state(connection)
            except BaseException:
                connection.close()
                raise
        if self._position.index < applied:
            self._damaged = StorageFailed(
                "meta.database_failed", "the database has lost commits", hint="check the disk"
            )
            raise self._damaged

    def _load_state(self, connection: apsw.Connection) -> None:
        super()._load_state(connection)
        self._is_stale = False

    def _end_delegation(self) -> None:
        try:
            _ = self._call(Operation.CLOSE)
        finally:
            self._detach_process()

    def _detach_process(self) -> None:
        if self._process is not None:
            self._process.machines.discard(self._live.number)
            self._process = None

    def _call(self, operation: Operation, *arguments: bytes) -> list[bytes] | None:
        """Runs the operation in the shard process and re-raises its errors.

        Returns None if no process has the database, or if that process was lost.
        """
        reply = self._process.call([HEAD.pack(operation, self._live.number), *arguments]) if self._process else None
        if reply is None:
            self._detach_process()
            return None
        if not reply[0]:
            return reply[1:]
        error = wire.decode(reply[0])
        if isinstance(error, (Corrupt, StorageFailed)) and not isinstance(error, NoSpace):
            self._damaged = error
        raise error
