"""Accounts: users, access keys and buckets as notes (`dwd.base.crdt.notes`) that regions merge.

    user     born = "admin" or "user", disabled
    key      user = "BIRTH NAME", where BIRTH is the dot of its user's `born`; disabled
    bucket   live, owner, at-rest = "COMPRESSION ENCRYPTION KEY", document:KIND, merged-into = IDENTITY

Users and buckets may have quota = "BYTES OBJECTS".

Setting a note wins over removing it, so a revocation wins over a concurrent enabling. Only a creation sets `born` or
`user`, so no concurrent change undoes a deletion. Accounts of what was deleted stay: they are its tombstones.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from functools import partial

from dwd.base.crdt.clock import next_dot
from dwd.base.crdt.merkle import DIGEST_BYTES, MODULUS
from dwd.base.crdt.notes import UNEDITED, edit_notes, notes_from_json, notes_to_json
from dwd.base.formats.classification import ALL_BUCKETS
from dwd.base.ids import Stamp
from dwd.base.units import KIB
from dwd.meta.core.control.replication import schema
from dwd.meta.core.control.replication.commands import (
    Account,
    AccountKind,
    AccountsAnswer,
    AccountsSummary,
    ListAccounts,
)
from dwd.meta.core.control.state import Control, Part
from dwd.meta.core.tx import At, Reader, Row

BORN, USER, DISABLED = "born", "user", "disabled"
LIVE, OWNER, AT_REST, DOCUMENT = "live", "owner", "at-rest", "document:"
MERGED_INTO = "merged-into"
QUOTA = "quota"
ADMIN = "admin"
PROTECTIONS = "protections/"
"""Begins the names of the accounts that `dwd.meta.core.control.protections.regions` describes."""
DOCUMENT_ENCODING = "latin-1"
"""Converts arbitrary bytes to text and back."""
PAGE_ACCOUNTS, PAGE_BYTES = 100, 256 * KIB
_SELECT = "SELECT kind, name, identity, notes, changed FROM accounts"


def are_shared(reader: Reader) -> bool:
    """Returns whether this cluster is a region that shares accounts."""
    return schema.are_kept(reader) and reader.row("SELECT 1 FROM account_sums") is not None


def find(reader: Reader, kind: AccountKind, name: str, identity: int = 0) -> Account:
    """Returns the account, without notes where there is none."""
    row = reader.row(f"{_SELECT} WHERE kind = ? AND name = ? AND identity = ?", (kind, name, identity))
    return Account(kind=kind, name=name, identity=identity, notes=UNEDITED) if row is None else _account(row)


def identity_of(reader: Reader, bucket: str) -> int:
    """Returns the federation-wide identity of the local bucket with that name, or 0 if it has none."""
    statement = "SELECT identity FROM bucket_identities WHERE name = ?"
    row = reader.row(statement, (bucket,)) if schema.are_kept(reader) else None
    return 0 if row is None else int(row[0])


def upcoming_dot(reader: Reader, at: At) -> Stamp:
    """Returns the dot of the next edit. It stays the same until `put` is called."""
    ((own, head),) = reader.rows("SELECT own, head FROM account_sums")
    return next_dot(head, at.stamp, own)


def edit(control: Control, old: Account, changes: Mapping[str, str | None], at: At) -> None:
    """Notes a change that was made in this region."""
    put(control, old, replace(old, notes=edit_notes(old.notes, changes, upcoming_dot(control.tx, at))), at)


def put(control: Control, old: Account, new: Account, at: At) -> None:
    """Writes the account at the next position."""
    tx, changed = control.tx, upcoming_dot(control.tx, at)
    names = {note.name for note in new.notes.kept}
    revoked = new.kind is not AccountKind.BUCKET and (DISABLED in names or names <= {QUOTA})
    row = (new.kind, new.name, new.identity, changed, int(revoked), json.dumps(notes_to_json(new.notes)))
    tx.run("INSERT OR REPLACE INTO accounts VALUES (?, ?, ?, ?, ?, 0, ?)", row)
    ((before,),) = tx.rows("SELECT digest FROM account_sums")
    digest = (int.from_bytes(before) - _digest(old) + _digest(new)) % MODULUS
    tx.run("UPDATE account_sums SET head = ?, digest = ?", (changed, digest.to_bytes(DIGEST_BYTES)))
    mark_unsettled(control, new)


def mark_unsettled(control: Control, account: Account) -> None:
    """Notes whether a bucket is yet to be made or deleted here."""
    if account.kind is AccountKind.BUCKET:
        unsettled = bool(account.notes.values(LIVE)) != (identity_of(control.tx, account.name) == account.identity)
        which = (int(unsettled), account.kind, account.name, account.identity)
        control.tx.run("UPDATE accounts SET unsettled = ? WHERE kind = ? AND name = ? AND identity = ?", which)
    control.touched.add(Part.ACCOUNTS)


def page(reader: Reader, query: ListAccounts) -> AccountsAnswer:
    """Answers ListAccounts. A bucket travels with the protections of its name, and those with the cluster's."""
    statement = f"{_SELECT} WHERE revoked = ? AND changed > ? ORDER BY changed"
    changed = reader.rows(statement, (int(query.revoked), query.after)) if are_shared(reader) else ()
    rows, until, more = _some(changed, partial(_protections_of, reader))
    found = tuple(map(_account, rows))
    boxes = tuple(_box(reader, account) for account in found)
    return AccountsAnswer(accounts=found, boxes=boxes, until=Stamp(until or query.after), more=more)


def summary(reader: Reader) -> AccountsSummary:
    """Answers SumAccounts."""
    if not are_shared(reader):
        return AccountsSummary(digest=b"", head=Stamp(0), unsettled=())
    ((digest, head),) = reader.rows("SELECT digest, head FROM account_sums")
    rows, _, _ = _some(reader.rows(f"{_SELECT} WHERE unsettled = 1 ORDER BY changed DESC"))
    return AccountsSummary(digest=digest, head=head, unsettled=tuple(map(_account, rows)))


def _protections_of(reader: Reader, row: Row) -> list[Row]:
    is_bucket = row[0] == AccountKind.BUCKET
    names = [ALL_BUCKETS] * (is_bucket or row[1].startswith(PROTECTIONS)) + [row[1]] * is_bucket
    statement = f"{_SELECT} WHERE kind = ? AND name = ?"
    return [found for name in names for found in reader.rows(statement, (AccountKind.USER, PROTECTIONS + name))]


def _some(rows: Iterable[Row], ahead: Callable[[Row], list[Row]] = lambda _: []) -> tuple[list[Row], int, bool]:
    """Returns a page of the rows with those that go `ahead` of them, its last position, and whether there are more."""
    taken: dict[Row, None] = {}
    size = until = 0
    for row in rows:
        if len(taken) >= PAGE_ACCOUNTS or size > PAGE_BYTES:
            return list(taken), until, True
        for one in (*ahead(row), row):
            size += 0 if one in taken else len(one[3])
            taken[one] = None
        until = row[4]
    return list(taken), until, False


def _box(reader: Reader, account: Account) -> bytes:
    statement = "SELECT sealed_secret FROM access_keys WHERE access_key = ?"
    row = reader.row(statement, (account.name,)) if account.kind is AccountKind.KEY else None
    return b"" if row is None else bytes(row[0])


def _account(row: Row) -> Account:
    return Account(kind=AccountKind(row[0]), name=row[1], identity=row[2], notes=notes_from_json(json.loads(row[3])))


def _digest(account: Account) -> int:
    if account.notes == UNEDITED:
        return 0
    told = json.dumps([account.kind, account.name, account.identity, notes_to_json(account.notes)])
    return int.from_bytes(hashlib.blake2b(told.encode(), digest_size=DIGEST_BYTES).digest())
