"""Maintains a database's state hash, which replicas compare. It is built from one sum of row hashes per table.

SQLite's pre-update hook reports each changed row, including replaced and cascaded ones. So no statement can change a
row without updating its table's sum. Each batch of log entries stores the sums and their log index in its transaction.
If the stored sums are missing or use another hash definition, they are recomputed from the rows.

The two tables in which this module stores sums and checkpoints are not summed. Neither is the table `position`, whose
fields go directly into the digest.

A scan detects corrupt rows. It rehashes a table in its stored order, a few rows at a time between batches, to build a
second sum. A change to a row that the scan has already passed updates both sums. So at the end of the table, the two
sums match unless a row is corrupt.
"""

import hashlib
import struct
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache
from typing import Any, LiteralString

import apsw

from dwd.base.errors import Corrupt
from dwd.base.ids import LogIndex
from dwd.base.sql_text import quote_identifier
from dwd.meta.core.tx import Row
from dwd.meta.store import database
from dwd.meta.store.row_hash import DEFINITION, MODULUS, SUM_BYTES, rows_hash
from dwd.meta.store.stored_order import StoredOrder
from dwd.raft.core.configuration_codec import encode_configuration
from dwd.raft.core.types import EMPTY_CONFIGURATION, SnapshotMeta
from dwd.raft.ports import Scan, StateHash

CHECKPOINTS_KEPT = 16
LOCAL_TABLES = frozenset({"position", "state_hash", "checkpoints"})

_TABLES = """
CREATE TABLE IF NOT EXISTS state_hash (
    only INTEGER PRIMARY KEY CHECK (only = 1),
    log_index INTEGER NOT NULL,        -- the sums are those of the rows at this index
    definition INTEGER NOT NULL,       -- dwd.meta.store.row_hash
    sums BLOB NOT NULL,
    digest BLOB NOT NULL               -- of the sums and of the row in `position`
) STRICT;
CREATE TABLE IF NOT EXISTS checkpoints (
    log_index INTEGER PRIMARY KEY,
    definition INTEGER NOT NULL,
    digest BLOB NOT NULL
) STRICT;
"""
_NAME = struct.Struct(">H")
_HEAD = struct.Struct(">QQQQQ")


@dataclass(slots=True)
class _Progress:
    """The progress of a table scan. `last` is the last row read."""

    table: str
    order: StoredOrder
    last: Row | None = None
    total: int = 0


class StateHasher:
    """Maintains one connection's state hash, on its thread. Call `load` first, and again after a rollback."""

    def __init__(self, connection: apsw.Connection, *, group: int) -> None:
        self._connection = connection
        self._group = group
        self._version = 0
        self._schema: dict[str, str] = {}
        self._sums: dict[str, int] = {}
        self._configuration = (EMPTY_CONFIGURATION, encode_configuration(EMPTY_CONFIGURATION))
        """The configuration in the last digest, and its encoding."""
        self._removed_rows: defaultdict[str, list[Row]] = defaultdict(list)
        self._added_rows: defaultdict[str, list[Row]] = defaultdict(list)
        self._scan: _Progress | None = None
        self._scanned: set[str] = set()
        self._corruption: str | None = None
        self.newest: StateHash | None = None
        self.on_rows: Callable[[dict[str, list[Row]]], None] | None = None
        """Is called with the removed rows by table, and again with the added ones, before they enter the sums."""
        connection.execute(_TABLES)
        connection.preupdate_hook(_make_preupdate_hook(self._removed_rows, self._added_rows))

    def attach(self, connection: apsw.Connection) -> None:
        """Switches to a new connection and keeps the current sums. The database must not have changed in between."""
        self._connection = connection
        connection.preupdate_hook(_make_preupdate_hook(self._removed_rows, self._added_rows))

    # -- kept with every batch ----------------------------------------------------------------------------------

    def load(self, position: SnapshotMeta, *, version: int) -> None:
        """Loads each table's stored sum of row hashes, or recomputes the sums. A scan in progress restarts.

        Raises Corrupt if the stored sums do not belong to `position`. Both are written in one transaction, so they must
        match.
        """
        self._version = version
        self._schema = self._read_schema()
        self._removed_rows.clear()
        self._added_rows.clear()
        self._scan, self._corruption = None, None
        self._scanned.clear()
        row = self._fetch_one("SELECT log_index, definition, sums, digest FROM state_hash")
        if row is not None and row[1] == DEFINITION:
            self._sums = _decode_sums(row[2])
            if (row[0], row[3]) != (position.index, self._compute_digest(position, row[2])):
                raise Corrupt(
                    "meta.position_changed",
                    f"the state hash at index {row[0]} does not match log position {position.index}",
                )
        else:
            self._sums = {name: self._hash_table(name) for name in self._read_schema()}
            sums = _encode_sums(self._sums)
            self._connection.execute(
                "INSERT OR REPLACE INTO state_hash VALUES (1, ?, ?, ?, ?)",
                (position.index, DEFINITION, sums, self._compute_digest(position, sums)),
            )
        newest = self._fetch_one(
            "SELECT log_index, definition, digest FROM checkpoints ORDER BY log_index DESC LIMIT 1"
        )
        self.newest = None if newest is None else _parse_checkpoint(newest)

    def switch_version(self, version: int) -> None:
        """Switches to a new schema version, and recomputes the sums of tables whose schema changed.

        This is needed because SQLite's pre-update hook does not report the rows that a schema change affects.
        """
        schema = self._read_schema()
        for table in self._schema.keys() | schema.keys():
            if self._schema.get(table) != schema.get(table):
                for by_table in (self._removed_rows, self._added_rows, self._sums):
                    by_table.pop(table, None)
                if table in schema:
                    self._sums[table] = self._hash_table(table)
        self._version, self._schema = version, schema
        self._scan = None
        self._scanned.clear()

    def set_group(self, group: int) -> None:
        """Changes the group ID that the digest includes, from the next `store` on."""
        self._group = group

    def store(self, position: SnapshotMeta) -> None:
        """Writes each table's hash sum. Call it in the transaction of the batch that ends at `position`."""
        self.settle()
        sums = _encode_sums(self._sums)
        self._connection.execute(
            "UPDATE state_hash SET log_index = ?, sums = ?, digest = ?",
            (position.index, sums, self._compute_digest(position, sums)),
        )

    def record(self, position: SnapshotMeta) -> None:
        """Stores the current digest as a checkpoint: the state hash at `position`, which other replicas can compare."""
        self.settle()
        checkpoint = StateHash(
            index=position.index, definition=DEFINITION, digest=self._compute_digest(position, _encode_sums(self._sums))
        )
        self._connection.execute(
            "INSERT OR REPLACE INTO checkpoints VALUES (?, ?, ?)",
            (checkpoint.index, checkpoint.definition, checkpoint.digest),
        )
        self._connection.execute(
            "DELETE FROM checkpoints WHERE log_index NOT IN"
            " (SELECT log_index FROM checkpoints ORDER BY log_index DESC LIMIT ?)",
            (CHECKPOINTS_KEPT,),
        )
        self.newest = checkpoint

    def _compute_digest(self, position: SnapshotMeta, sums: bytes) -> bytes:
        """Returns the digest of the group, its version, its log position and all table sums."""
        if position.configuration is not self._configuration[0]:
            self._configuration = (position.configuration, encode_configuration(position.configuration))
        digest = hashlib.sha256(_HEAD.pack(self._group, self._version, position.index, position.term, position.stamp))
        digest.update(self._configuration[1])
        digest.update(sums)
        return digest.digest()

    def find_checkpoint(self, index: LogIndex) -> StateHash | None:
        row = self._fetch_one("SELECT log_index, definition, digest FROM checkpoints WHERE log_index = ?", (index,))
        return None if row is None else _parse_checkpoint(row)

    def settle(self) -> None:
        """Adds the buffered row changes to the sums. Call it often, to keep the buffers small."""
        for rows, sign in ((self._removed_rows, -1), (self._added_rows, 1)):
            if self.on_rows is not None:
                self.on_rows(rows)
            for table, changed in rows.items():
                self._sums[table] = (self._sums.get(table, 0) + sign * rows_hash(changed)) % MODULUS
                if self._scan is not None and self._scan.table == table:
                    self._scan.total += sign * rows_hash([row for row in changed if _is_scanned(self._scan, row)])
            rows.clear()

    def forget(self) -> None:
        """Discards the row changes since the last `settle`, which were rolled back."""
        self._removed_rows.clear()
        self._added_rows.clear()

    # -- the scan -----------------------------------------------------------------------------------------------

    def scan(self, rows_max: int, position: SnapshotMeta) -> Scan:
        """Verifies up to `rows_max` rows of one table. Call it outside a transaction, with the current `position`."""
        if self._scan is None:
            unscanned = sorted(set(self._read_schema()) - self._scanned)
            if not unscanned:
                return self._finish_scan(position)
            self._scan = _Progress(unscanned[0], StoredOrder(self._connection, unscanned[0]))
        scan: _Progress = self._scan
        rows = scan.order.read_page(self._connection, scan.last, rows_max)
        scan.total += rows_hash(rows)
        if len(rows) == rows_max:
            scan.last = rows[-1]
        else:
            if (scan.total - self._sums.get(scan.table, 0)) % MODULUS:
                self._corruption = self._corruption or f"table {scan.table} has corrupt rows"
            self._scanned.add(scan.table)
            self._scan = None
        return Scan(finished=False, rows=len(rows))

    def _finish_scan(self, position: SnapshotMeta) -> Scan:
        corruption, self._corruption = self._corruption, None
        self._scanned.clear()
        if database.read_position(self._connection) != position:
            corruption = corruption or "the stored log position is corrupt"
        sums = _encode_sums(self._sums)
        if self._fetch_one("SELECT sums, digest FROM state_hash") != (sums, self._compute_digest(position, sums)):
            corruption = corruption or "the stored state hash is corrupt"
        return Scan(finished=True, rows=0, found=corruption)

    def _hash_table(self, table: str) -> int:
        rows = self._connection.execute(f"SELECT * FROM {quote_identifier(table)}")
        return rows_hash(rows) % MODULUS

    def _read_schema(self) -> dict[str, str]:
        """Returns the CREATE statement of each hashed table, by name."""
        rows = self._connection.execute(
            "SELECT name, sql FROM sqlite_schema WHERE type = 'table' AND name NOT LIKE 'sqlite\\_%' ESCAPE '\\'"
        )
        return {name: sql for name, sql in rows if name not in LOCAL_TABLES}

    def _fetch_one(self, sql: LiteralString, bindings: tuple[int, ...] = ()) -> Row | None:
        return next(self._connection.execute(sql, bindings), None)


def _make_preupdate_hook(removed: dict[str, list[Row]], added: dict[str, list[Row]]) -> Callable[[Any], None]:
    """Returns the pre-update hook. It only collects rows, because hashing them in bulk takes half the time."""

    def collect(change: Any) -> None:
        table = change.table_name
        if table in LOCAL_TABLES:
            return
        new = change.new
        if new is not None:
            added[table].append(new)
        if change.opcode != apsw.SQLITE_INSERT:
            old = change.old
            if old is not None:
                removed[table].append(old)

    return collect


def _is_scanned(scan: _Progress, row: Row) -> bool:
    """Returns whether the scan has passed the row's key."""
    return scan.last is not None and not scan.order.is_after(row, scan.last)


def _encode_sums(sums: dict[str, int]) -> bytes:
    """Encodes each table's sum as `[length u16][name][sum 32 bytes, little-endian]`. Empty tables are omitted."""
    names = sorted(filter(sums.__getitem__, sums))
    return b"".join([_encode_name(name) + sums[name].to_bytes(SUM_BYTES, "little") for name in names])


@cache
def _encode_name(name: str) -> bytes:
    encoded = name.encode()
    return _NAME.pack(len(encoded)) + encoded


def _decode_sums(encoded: bytes) -> dict[str, int]:
    sums: dict[str, int] = {}
    offset = 0
    while offset < len(encoded):
        (length,) = _NAME.unpack_from(encoded, offset)
        offset += _NAME.size
        name = encoded[offset : offset + length].decode(errors="replace")
        offset += length + SUM_BYTES
        sums[name] = int.from_bytes(encoded[offset - SUM_BYTES : offset], "little")
    return sums


def _parse_checkpoint(row: Row) -> StateHash:
    return StateHash(index=LogIndex(row[0]), definition=row[1], digest=row[2])
