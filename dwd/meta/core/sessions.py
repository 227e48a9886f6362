"""Implements Raft client sessions, which make a command take effect once even if it is sent twice.

Each command carries `lowest`, the lowest sequence number whose outcome the client has not yet received. A session
stores the outcomes from that number on. Sessions live in memory and in one database row each, which is written once per
batch. Results are encoded as `[count u32]`, then `[sequence u64][length u32][outcome]...` in sequence order.

A delayed registration must not recreate an evicted session, because its commands could then run again. So a
registration carries a log index that the client knew when it chose the session ID. The registration is rejected if any
session was evicted after that index.

Source: Ongaro's thesis, section 6.3. The thesis uses the registration's log index as the session ID. This module uses
random IDs, because they stay distinct when two groups merge.
Invariants: the stored sessions depend only on the log entries, never on how they were batched. An evicted session is
never recreated.
"""

import struct
from collections.abc import Iterable, Mapping

from dwd.base.errors import Busy, Conflict, Corrupt
from dwd.base.ids import LogIndex
from dwd.meta.core.tx import Row, Tx

SESSIONS_MAX = 4_096
SESSION_IDLE_ENTRIES = 10_000_000
"""The number of log entries after which an idle session expires. The next registration then evicts it."""
WINDOW_MAX = 4_096
"""The most unacknowledged commands in a session. The proposer's own limit is lower."""

FORGETTING = 0
"""A reserved session ID. The `used` column of its row holds the log index of the last eviction."""

_STORE = "INSERT INTO sessions VALUES (?1, ?2, ?3, ?4) ON CONFLICT DO UPDATE SET used = ?2, lowest = ?3, results = ?4"
_COUNT = struct.Struct(">I")
_HEAD = struct.Struct(">QI")


class _Session:
    __slots__ = ("lowest", "results", "used")

    def __init__(self, used: int, lowest: int, results: dict[int, bytes]) -> None:
        self.used = used
        self.lowest = lowest
        self.results = results


class Sessions:
    """The session table of one group."""

    def __init__(self) -> None:
        self._sessions: dict[int, _Session] = {}
        self._dirty: set[int] = set()
        self._removed: set[int] = set()
        self._last_eviction = self._last_eviction_written = 0

    def load(self, tx: Tx) -> None:
        self._dirty.clear()
        self._removed.clear()
        self._sessions = {
            session: _Session(used, lowest, _decode(results))
            for session, used, lowest, results in tx.rows("SELECT session, used, lowest, results FROM sessions")
        }
        eviction_row = self._sessions.pop(FORGETTING, None)
        self._last_eviction = self._last_eviction_written = 0 if eviction_row is None else eviction_row.used

    def register(self, session: int, index: LogIndex, *, known: int = 0) -> None:
        """Registers a session. Registering it again is harmless.

        This also evicts idle sessions and, if the table is full, the least recently used session.

        `known` is a log index that had been applied when the client chose the session ID. Raises Conflict
        meta.session_stale if the ID is not registered and any session, possibly this one, was evicted since. The client
        can then retry with a new ID, and pass the error's `index` as `known`.
        """
        if session not in self._sessions and known < self._last_eviction:
            raise Conflict(
                "meta.session_stale",
                "the session registration is stale: sessions have been evicted since it was sent",
                index=int(index),
            )
        for idle in [s for s, row in self._sessions.items() if row.used < index - SESSION_IDLE_ENTRIES]:
            self._remove(idle, index)
        if session not in self._sessions and len(self._sessions) >= SESSIONS_MAX:
            self._remove(min(self._sessions, key=lambda s: (self._sessions[s].used, s)), index)
        present = self._sessions.get(session)
        if present is None:
            self._sessions[session] = _Session(index, 0, {})
        else:
            present.used = index
        self._removed.discard(session)
        self._dirty.add(session)

    def find_outcome(self, session: int, sequence: int, lowest: int, index: LogIndex) -> bytes | None:
        """Returns the stored outcome. On None, the caller must execute the command and then call `store_outcome`.

        Raises Conflict meta.session_expired if the group does not know the session, and so has no valid outcome for
        this sequence number. Raises Conflict meta.sequence_acknowledged if the client has already acknowledged the
        outcome. Raises Busy meta.session_window if too many commands are pending.
        """
        row = self._sessions.get(session)
        if row is None:
            raise Conflict("meta.session_expired", f"session {session:016x} is not known to this group")
        row.used = index
        self._dirty.add(session)
        if lowest > row.lowest:
            row.lowest = lowest
            for old in [s for s in row.results if s < lowest]:
                del row.results[old]
        if sequence < row.lowest:
            raise Conflict("meta.sequence_acknowledged", f"sequence {sequence} was already acknowledged")
        if sequence >= row.lowest + WINDOW_MAX:
            raise Busy("meta.session_window", f"a session can have at most {WINDOW_MAX} pending commands")
        return row.results.get(sequence)

    def store_outcome(self, session: int, sequence: int, outcome: bytes) -> None:
        self._sessions[session].results[sequence] = outcome
        self._dirty.add(session)

    def flush(self, tx: Tx) -> None:
        """Writes the sessions that the batch changed."""
        if self._removed:
            tx.run_many("DELETE FROM sessions WHERE session = ?", [(s,) for s in sorted(self._removed)])
            self._removed.clear()
        if self._last_eviction != self._last_eviction_written:
            tx.run(
                "INSERT OR REPLACE INTO sessions VALUES (?, ?, 0, ?)", (FORGETTING, self._last_eviction, _encode({}))
            )
            self._last_eviction_written = self._last_eviction
        for session in sorted(self._dirty):
            row = self._sessions[session]
            tx.run(_STORE, (session, row.used, row.lowest, _encode(row.results)))
        self._dirty.clear()

    def _remove(self, session: int, index: LogIndex) -> None:
        self._last_eviction = index
        del self._sessions[session]
        self._dirty.discard(session)
        self._removed.add(session)


def merge_sessions(tx: Tx, rows: Iterable[Row]) -> None:
    """Merges another shard's sessions into this shard's. A session that exists in both keeps the outcomes of both."""
    for session, used, lowest, results in rows:
        own = tx.row("SELECT used, lowest, results FROM sessions WHERE session = ?", (session,)) or (0, 0, _encode({}))
        both = _encode(_decode(own[2]) | _decode(results))
        row = (session, max(used, own[0]), max(lowest, own[1]), both)
        tx.run("INSERT OR REPLACE INTO sessions VALUES (?, ?, ?, ?)", row)


def _encode(results: Mapping[int, bytes]) -> bytes:
    pieces = [_COUNT.pack(len(results))]
    for sequence in sorted(results):
        outcome = results[sequence]
        pieces += (_HEAD.pack(sequence, len(outcome)), outcome)
    return b"".join(pieces)


def _decode(encoded: bytes) -> dict[int, bytes]:
    results: dict[int, bytes] = {}
    try:
        (count,) = _COUNT.unpack_from(encoded)
        offset = _COUNT.size
        for _ in range(count):
            sequence, length = _HEAD.unpack_from(encoded, offset)
            offset += _HEAD.size
            results[sequence] = encoded[offset : offset + length]
            offset += length
    except struct.error as error:
        raise Corrupt("meta.session_malformed", "a session's results cannot be read") from error
    return results
