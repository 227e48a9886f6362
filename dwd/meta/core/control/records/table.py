"""Keeps records: from version 13 of control on.

    records   path | revision, body, sealed

Other packages keep settings and histories here through `dwd.meta.records`. Each of them trims its own history.
"""

from __future__ import annotations

from dwd.base.errors import Busy, Conflict
from dwd.meta.core.control.records.commands import ABSENT, ListRecords, RecordRow, RecordsAnswer, SetRecord
from dwd.meta.core.control.sealed import require_present
from dwd.meta.core.control.state import Control, Part, check_blob, check_name
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.tx import At, Reader, Tx, has_table, has_version

VERSION = 13
RECORDS_MAX = 200_000
PAGE_MAX = 1_000
PAGE_BYTES = 512 * 1024
"""A page ends with the record that takes it past this."""
_TABLE = """
CREATE TABLE records (
    path TEXT PRIMARY KEY,
    revision INTEGER NOT NULL,         -- log index of the last change
    body BLOB NOT NULL,
    sealed BLOB NOT NULL               -- a secret under the cluster's keys; empty without one
) STRICT, WITHOUT ROWID
"""


def upgrade(tx: Tx) -> None:
    """Makes the table of control; shards have none."""
    if has_table(tx, "jobs"):
        tx.run(_TABLE)


def are_kept(reader: Reader) -> bool:
    return has_version(reader, VERSION)


def set_record(control: Control, command: SetRecord, at: At) -> Receipt:
    """Raises the DwError the command earned, before its first write."""
    path, tx = command.path, control.tx
    check_name(path, "the name of a record")
    check_blob(command.body, command.sealed or b"")
    require_present(control, command.sealed or b"")
    revision, sealed = tx.row("SELECT revision, sealed FROM records WHERE path = ?", (path,)) or (ABSENT, b"")
    if command.expected not in {None, revision}:
        raise Conflict("meta.record_changed", f"{path} was changed meanwhile", hint="look at it anew, then try again")
    if not command.body:
        tx.run("DELETE FROM records WHERE path = ?", (path,))
    elif revision == ABSENT and (tx.row("SELECT count(*) FROM records") or (0,))[0] >= RECORDS_MAX:
        raise Busy("meta.records", f"control keeps {RECORDS_MAX} records", hint="prune old backups")
    else:
        row = (path, at.index, command.body, sealed if command.sealed is None else command.sealed)
        tx.run("INSERT OR REPLACE INTO records VALUES (?, ?, ?, ?)", row)
    control.touched.add(Part.RECORDS)
    return Receipt(index=at.index, stamp=at.stamp, existed=revision != ABSENT)


def page(reader: Reader, query: ListRecords) -> RecordsAnswer:
    """Answers ListRecords."""
    found: list[RecordRow] = []
    limit, size = max(1, min(query.limit, PAGE_MAX)), 0
    statement = "SELECT path, revision, body, sealed FROM records WHERE path >= ? AND path != ? ORDER BY path"
    rows = reader.rows(statement, (max(query.prefix, query.after), query.after)) if are_kept(reader) else ()
    for path, revision, body, sealed in rows:
        if not path.startswith(query.prefix):
            break
        if len(found) == limit or size > PAGE_BYTES:
            return RecordsAnswer(records=tuple(found), more=True)
        found.append(RecordRow(path=path, revision=revision, body=body, sealed=sealed))
        size += len(body) + len(sealed)
    return RecordsAnswer(records=tuple(found), more=False)
