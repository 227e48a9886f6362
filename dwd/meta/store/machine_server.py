"""Runs, in a helper process, the shard state machines that the daemon delegates to it (see `delegating_machine`).

Requests and replies are lists of byte strings:

    request   [operation u8, machine u64] [argument]...
    entries   [index u64, term u64, stamp u64, kind u8]... as one argument, then each payload
    reply     [empty] [result]..., or [an error, encoded by dwd.base.wire]

Invariant: this process writes only to the database file that is in use. Only the daemon creates, replaces or removes
database files.
"""

import math
import struct
from collections.abc import Sequence
from enum import IntEnum, auto
from pathlib import Path
from typing import assert_never, cast

from dwd.base import wire
from dwd.base.errors import DwError, InvariantViolation
from dwd.base.frozen import frozen
from dwd.base.ids import ClusterId, GroupId, LogIndex
from dwd.base.json_form import from_json, to_json
from dwd.meta.core.outcome import Outcome, encode_outcome
from dwd.meta.store.machine import SqliteMachine
from dwd.meta.store.meter import Meter
from dwd.meta.store.vacuum import vacuum_in_place
from dwd.raft.core.types import Entry, EntryKind
from dwd.runtime.files import Files

HEAD = struct.Struct(">BQ")
ENTRY = struct.Struct(">QQQB")
WAL_LIMIT = struct.Struct(">d")
APPLIED = struct.Struct(">QQ")
"""The header of an APPLY reply.

It has the shard's current schema version, and the time (Unix ms) until which a migration counts as running.
"""

_KINDS = {int(kind): kind for kind in EntryKind}


class Operation(IntEnum):
    OPEN = auto()
    APPLY = auto()
    CHECKPOINT = auto()
    STATE_HASH = auto()
    SCAN = auto()
    VACUUM = auto()
    REST = auto()
    CLOSE = auto()


@frozen
class OpenRequest:
    directory: Path
    cluster: ClusterId
    group: GroupId


class _DelegatedMachine(SqliteMachine):
    def _recover_files(self, path: Path) -> None:
        """Does nothing, because the daemon has recovered the files and may be using them."""

    def _record_changed_buckets(self, *, everything: bool = False) -> None:
        """Does nothing, because `apply_encoded` passes them on to the daemon's journal."""

    def apply_encoded(self, heads: bytes, payloads: Sequence[bytes]) -> list[bytes]:
        """Applies encoded log entries and returns the parts of the reply.

        The parts are the APPLIED struct, the new state hash (empty if unchanged), the names of the changed buckets
        (separated by zero bytes), and one outcome per entry.
        """
        entries = [
            Entry(index=index, term=term, stamp=stamp, kind=_KINDS[kind], payload=payload)
            for (index, term, stamp, kind), payload in zip(ENTRY.iter_unpack(heads), payloads, strict=True)
        ]
        earlier_hash = self.state_hash()
        outcomes = cast("Sequence[Outcome | None]", self.apply(entries))
        buckets = "\0".join(self._changed_buckets).encode()
        self._changed_buckets.clear()
        return [
            APPLIED.pack(self._version, self._walking_until_ms),
            _encode(None if self.state_hash() is earlier_hash else self.state_hash()),
            buckets,
            *(b"" if outcome is None else encode_outcome(outcome) for outcome in outcomes),
        ]


class MachineServer:
    """Handles the daemon's requests on any thread. Each state machine has at most one request in flight."""

    def __init__(self, files: Files, vfs: str = "") -> None:
        self.meter = Meter()
        self._files, self._vfs = files, vfs
        self._machines: dict[int, _DelegatedMachine] = {}
        self._wal_bytes_max = math.inf

    def handle(self, request: Sequence[bytes]) -> list[bytes]:
        """Runs a request and returns the reply. Expected errors are encoded in the reply.

        Any exception that this method raises means a bug, and the caller must end this process. The daemon then runs
        the request itself, so the bug surfaces there.
        """
        operation, number = HEAD.unpack(request[0])
        try:
            return [b"", *self._run(Operation(operation), number, request[1:])]
        except InvariantViolation:
            raise
        except DwError as error:
            return [wire.encode(error)]

    def _run(self, operation: Operation, number: int, arguments: Sequence[bytes]) -> list[bytes]:
        machines = self._machines
        match operation:
            case Operation.APPLY:
                (self._wal_bytes_max,) = WAL_LIMIT.unpack(arguments[0])
                return machines[number].apply_encoded(arguments[1], arguments[2:])
            case Operation.CHECKPOINT:
                return [b"%d" % (machines[number].checkpoint() is not None)]
            case Operation.STATE_HASH:
                return [_encode(machines[number].state_hash(LogIndex(int(arguments[0]))))]
            case Operation.SCAN:
                return [_encode(machines[number].scan(int(arguments[0])))]
            case Operation.VACUUM:
                urgent, spare_bytes = map(int, arguments)
                return [_encode(vacuum_in_place(machines[number], urgent=bool(urgent), spare_bytes=spare_bytes))]
            case Operation.OPEN:
                machines[number] = self._open(from_json(OpenRequest, arguments[0]))
            case Operation.REST:
                machines[number].rest()
            case Operation.CLOSE:
                machines.pop(number).rest()  # unlike `close`, it reports a failed sync
            case _:
                assert_never(operation)
        return []

    def _open(self, request: OpenRequest) -> _DelegatedMachine:
        return _DelegatedMachine(
            request.directory,
            cluster=request.cluster,
            group=request.group,
            files=self._files,
            vfs=self._vfs,
            meter=self.meter,
            just_made=True,  # the daemon has checked the pages
            wal_bytes_max=lambda: self._wal_bytes_max,
        )


def _encode(value: object) -> bytes:
    return b"" if value is None else to_json(value)
