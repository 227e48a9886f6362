"""Stores records, the small named values of other packages, in the control Raft group from its version 13 on.

The table `records` maps each path to a revision, a body and an optional encrypted secret (`sealed`).

Other packages keep settings and histories here through `dwd.meta.records`. Nothing is deleted automatically, so each
package must trim its own history.
"""

from collections.abc import Sequence

from dwd.base import gates
from dwd.base.errors import Busy, Conflict, InvalidArgument
from dwd.base.formats.audit.copies import COPIES, AuditCopy
from dwd.meta.core.control.events import table as events
from dwd.meta.core.control.events.table import record_event
from dwd.meta.core.control.keyring_version import require_current_key
from dwd.meta.core.control.records.commands import ABSENT, ListRecords, RecordRow, RecordsAnswer, SetRecord, SetRecords
from dwd.meta.core.control.replication.record_accounts import replicate_record
from dwd.meta.core.control.state import Control, Part, check_blob, check_name
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.tx import At, Reader, Tx, has_table, has_version

VERSION = gates.RECORDS
TOGETHER_VERSION = gates.RECORD_TRANSACTIONS
"""The first version of the control group in which one command can change several records."""
RECORDS_MAX = 200_000
_TRASH_FIRST, _TRASH_END = "trash.bucket/", "trash.configuration0"
"""The paths of deleted buckets (`dwd.meta.trash.buckets`). The room on the disks limits those, and no count."""
PAGE_MAX = 1_000
PAGE_BYTES = 512 * 1024
"""The size limit of a page. The record that exceeds the limit is the last one on the page."""
_TABLE = """
CREATE TABLE records (
    path TEXT PRIMARY KEY,
    revision INTEGER NOT NULL,         -- log index of the last change
    body BLOB NOT NULL,
    sealed BLOB NOT NULL               -- a secret under the cluster's keys; empty without one
) STRICT, WITHOUT ROWID
"""


def upgrade(tx: Tx) -> None:
    """Creates the record table in the control group. Does nothing in other groups."""
    if has_table(tx, "jobs"):
        tx.run(_TABLE)


def is_supported(reader: Reader) -> bool:
    return has_version(reader, VERSION)


def set_record(control: Control, command: SetRecord, at: At) -> Receipt:
    """Stores or deletes one record. Any DwError is raised before the first write."""
    (existed,) = _apply_record_changes(control, (command,), at)
    return Receipt(index=at.index, stamp=at.stamp, existed=existed)


def set_records(control: Control, command: SetRecords, at: At) -> Receipt:
    """Changes several records and adds the events. Any DwError is raised before the first write."""
    if len({record.path for record in command.records}) < len(command.records):
        raise InvalidArgument("meta.record_twice", "one command changes a record once")
    for event in command.events:
        events.validate_event(event)
    _ = _apply_record_changes(control, command.records, at)
    for event in command.events:
        _ = record_event(control, event, at, None)
    return Receipt(index=at.index, stamp=at.stamp)


def store_audit_copy(tx: Tx, copy: AuditCopy, at: At) -> None:
    """Stores the copy without marking the records as changed, because no cache or watcher depends on it."""
    tx.run("INSERT OR REPLACE INTO records VALUES (?, ?, ?, x'')", (COPIES + copy.name, at.index, copy.event))


def list_records(reader: Reader, query: ListRecords) -> RecordsAnswer:
    """Returns one page of the records whose paths begin with the query's prefix, in path order."""
    records: list[RecordRow] = []
    limit, size = max(1, min(query.limit, PAGE_MAX)), 0
    statement = "SELECT path, revision, body, sealed FROM records WHERE path >= ? AND path != ? ORDER BY path"
    rows = reader.rows(statement, (max(query.prefix, query.after), query.after)) if is_supported(reader) else ()
    for path, revision, body, sealed in rows:
        if not path.startswith(query.prefix):
            break
        if len(records) == limit or size > PAGE_BYTES:
            return RecordsAnswer(records=tuple(records), more=True)
        records.append(RecordRow(path=path, revision=revision, body=body, sealed=sealed))
        size += len(body) + len(sealed)
    return RecordsAnswer(records=tuple(records), more=False)


def find_record(reader: Reader, path: str) -> RecordRow | None:
    statement = "SELECT revision, body, sealed FROM records WHERE path = ?"
    row = reader.row(statement, (path,)) if is_supported(reader) else None
    return None if row is None else RecordRow(path=path, revision=row[0], body=row[1], sealed=row[2])


def find_last_record(reader: Reader, prefix: str) -> RecordRow | None:
    statement = "SELECT path FROM records WHERE path >= ? AND path < ? ORDER BY path DESC LIMIT 1"
    row = reader.row(statement, (prefix, prefix + "\U0010ffff"))
    return None if row is None else find_record(reader, row[0])


def list_paths(reader: Reader, prefix: str) -> list[str]:
    statement = "SELECT path FROM records WHERE path >= ? AND path < ? ORDER BY path"
    return [path for (path,) in reader.rows(statement, (prefix, prefix + "\U0010ffff"))] if is_supported(reader) else []


def count_records(reader: Reader, kind: str) -> int:
    statement = "SELECT count(*) FROM records WHERE path > ? AND path < ?"
    ((count,),) = reader.rows(statement, (f"{kind}/", f"{kind}/\U0010ffff"))
    return int(count)


def _apply_record_changes(control: Control, changes: Sequence[SetRecord], at: At) -> list[bool]:
    """Validates all changes, then applies them. Returns for each whether its record existed."""
    tx, before = control.tx, [_validate_change(control, change) for change in changes]
    _require_room(tx, changes, before)
    for change, sealed in zip(changes, before, strict=True):
        if change.body:
            row = (change.path, at.index, change.body, (sealed or b"") if change.sealed is None else change.sealed)
            tx.run("INSERT OR REPLACE INTO records VALUES (?, ?, ?, ?)", row)
        else:
            tx.run("DELETE FROM records WHERE path = ?", (change.path,))
        replicate_record(control, change.path, at)
    control.touched.add(Part.RECORDS)
    return [sealed is not None for sealed in before]


def _require_room(tx: Tx, changes: Sequence[SetRecord], before: Sequence[bytes | None]) -> None:
    """Raises Busy if the changes would exceed RECORDS_MAX."""
    counts_trash = not has_version(tx, gates.UNCOUNTED_TRASH)
    added = sum(
        bool(change.body) - (sealed is not None)
        for change, sealed in zip(changes, before, strict=True)
        if counts_trash or not _TRASH_FIRST <= change.path < _TRASH_END
    )
    if added <= 0:
        return
    ((count,),) = tx.rows("SELECT count(*) FROM records")  # SQLite counts a table by pages, but a range by rows
    if count + added > RECORDS_MAX and not counts_trash:
        query = "SELECT (SELECT count(*) FROM records WHERE path < ?) + (SELECT count(*) FROM records WHERE path >= ?)"
        ((count,),) = tx.rows(query, (_TRASH_FIRST, _TRASH_END))
    if count + added > RECORDS_MAX:
        raise Busy("meta.records", f"control keeps {RECORDS_MAX} records", hint="prune old backups")


def _validate_change(control: Control, change: SetRecord) -> bytes | None:
    """Validates a change, and returns the record's current secret, or None if the record does not exist."""
    path = change.path
    check_name(path, "the name of a record")
    check_blob(change.body, change.sealed or b"")
    require_current_key(control, change.sealed or b"")
    row = control.tx.row("SELECT revision, sealed FROM records WHERE path = ?", (path,))
    if change.expected not in {None, row[0] if row else ABSENT}:
        raise Conflict(
            "meta.record_changed",
            f"{path} was changed meanwhile",
            hint="look at it anew, then try again",  # stored text
        )
    return bytes(row[1]) if row else None
