"""Stores accounts: the state of a user, access key or bucket that regions replicate and merge.

An account is a CRDT map (`dwd.base.crdt.notes`) whose entries are called notes. Each kind of account has these notes:

* A user has `born`, which is "admin" or "user" and is set when the user is created. It may have `disabled`.
* An access key has `user` = "BIRTH NAME", where NAME is its user and BIRTH is the ID of the edit that created that
  user. It may have `disabled`.
* A bucket has `live` while it exists, `owner`, `at-rest` = "COMPRESSION ENCRYPTION KEY", and `document:KIND` for each
  configuration document. After a merge with another bucket, `merged-into` holds that bucket's identity.
* Users and buckets may also have `quota` = "BYTES OBJECTS".

Setting a note wins over a concurrent removal of it. So if one region disables a key while another enables it, the key
stays disabled.

Deleting a user or key removes its `born` or `user` note. Only a creation sets those notes, so no other concurrent
change can undo the deletion. The account of a deleted resource stays as its tombstone.
"""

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
"""The name prefix of the accounts that replicate a bucket's labels, retentions and holds.

See `dwd.meta.core.control.protections.regions`.
"""
DOCUMENT_ENCODING = "latin-1"
"""The encoding used to store bucket documents as text. It converts arbitrary bytes to text and back."""
PAGE_ACCOUNTS, PAGE_BYTES = 100, 256 * KIB
_SELECT = "SELECT kind, name, identity, notes, changed FROM accounts"


def is_replicated(reader: Reader) -> bool:
    """Returns whether this cluster replicates its users, keys and buckets to other regions."""
    return schema.is_supported(reader) and reader.row("SELECT 1 FROM account_sums") is not None


def find(reader: Reader, kind: AccountKind, name: str, identity: int = 0) -> Account:
    """Returns the account, or an empty one if it does not exist."""
    row = reader.row(f"{_SELECT} WHERE kind = ? AND name = ? AND identity = ?", (kind, name, identity))
    return Account(kind=kind, name=name, identity=identity, notes=UNEDITED) if row is None else _decode_account(row)


def identity_of(reader: Reader, bucket: str) -> int:
    """Returns the federation-wide identity of the local bucket with that name, or 0 if it has none."""
    statement = "SELECT identity FROM bucket_identities WHERE name = ?"
    row = reader.row(statement, (bucket,)) if schema.is_supported(reader) else None
    return 0 if row is None else int(row[0])


def next_edit_id(reader: Reader, at: At) -> Stamp:
    """Returns the ID of the next edit, which consists of a timestamp and a region (a CRDT dot).

    Repeated calls return the same ID until `put` is called.
    """
    ((own, head),) = reader.rows("SELECT own, head FROM account_sums")
    return next_dot(head, at.stamp, own)


def edit(control: Control, old: Account, changes: Mapping[str, str | None], at: At) -> None:
    """Applies a local change to an account. A value of None removes the note."""
    put(control, old, replace(old, notes=edit_notes(old.notes, changes, next_edit_id(control.tx, at))), at)


def put(control: Control, old: Account, new: Account, at: At) -> None:
    """Stores the account, marks it as the most recently changed, and updates the digest of all accounts."""
    tx, changed = control.tx, next_edit_id(control.tx, at)
    names = {note.name for note in new.notes.kept}
    revoked = new.kind is not AccountKind.BUCKET and (DISABLED in names or names <= {QUOTA})
    row = (new.kind, new.name, new.identity, changed, int(revoked), json.dumps(notes_to_json(new.notes)))
    tx.run("INSERT OR REPLACE INTO accounts VALUES (?, ?, ?, ?, ?, 0, ?)", row)
    ((before,),) = tx.rows("SELECT digest FROM account_sums")
    digest = (int.from_bytes(before) - _hash_account(old) + _hash_account(new)) % MODULUS
    tx.run("UPDATE account_sums SET head = ?, digest = ?", (changed, digest.to_bytes(DIGEST_BYTES)))
    update_pending_flag(control, new)


def update_pending_flag(control: Control, account: Account) -> None:
    """Records whether this region still has to create or delete the account's bucket."""
    if account.kind is AccountKind.BUCKET:
        unsettled = bool(account.notes.values(LIVE)) != (identity_of(control.tx, account.name) == account.identity)
        parameters = (int(unsettled), account.kind, account.name, account.identity)
        control.tx.run("UPDATE accounts SET unsettled = ? WHERE kind = ? AND name = ? AND identity = ?", parameters)
    control.touched.add(Part.ACCOUNTS)


def list_accounts(reader: Reader, query: ListAccounts) -> AccountsAnswer:
    """Returns a page of the accounts that changed after `query.after`.

    A bucket's account is preceded by the accounts that hold its protections (labels, retentions and holds). The
    cluster-wide protections come first, and then the bucket's own.
    """
    statement = f"{_SELECT} WHERE revoked = ? AND changed > ? ORDER BY changed"
    changed = reader.rows(statement, (int(query.revoked), query.after)) if is_replicated(reader) else ()
    rows, until, more = _take_page(changed, partial(_read_protections, reader))
    accounts = tuple(map(_decode_account, rows))
    boxes = tuple(_read_sealed_secret(reader, account) for account in accounts)
    return AccountsAnswer(accounts=accounts, boxes=boxes, until=Stamp(until or query.after), more=more)


def summarize_accounts(reader: Reader) -> AccountsSummary:
    """Returns the digest of all accounts, and some of the buckets that this region must still create or delete."""
    if not is_replicated(reader):
        return AccountsSummary(digest=b"", head=Stamp(0), unsettled=())
    ((digest, head),) = reader.rows("SELECT digest, head FROM account_sums")
    rows, _, _ = _take_page(reader.rows(f"{_SELECT} WHERE unsettled = 1 ORDER BY changed DESC"))
    return AccountsSummary(digest=digest, head=head, unsettled=tuple(map(_decode_account, rows)))


def _read_protections(reader: Reader, row: Row) -> list[Row]:
    is_bucket = row[0] == AccountKind.BUCKET
    names = [ALL_BUCKETS] * (is_bucket or row[1].startswith(PROTECTIONS)) + [row[1]] * is_bucket
    statement = f"{_SELECT} WHERE kind = ? AND name = ?"
    return [
        protection for name in names for protection in reader.rows(statement, (AccountKind.USER, PROTECTIONS + name))
    ]


def _take_page(
    rows: Iterable[Row], prerequisites: Callable[[Row], list[Row]] = lambda _: []
) -> tuple[list[Row], int, bool]:
    """Returns one page of account rows, the change timestamp at which the page ends, and whether more rows remain.

    The rows that `prerequisites` returns for a row are placed before that row.
    """
    taken: dict[Row, None] = {}
    size = until = 0
    for row in rows:
        if len(taken) >= PAGE_ACCOUNTS or size > PAGE_BYTES:
            return list(taken), until, True
        for candidate in (*prerequisites(row), row):
            size += 0 if candidate in taken else len(candidate[3])
            taken[candidate] = None
        until = row[4]
    return list(taken), until, False


def _read_sealed_secret(reader: Reader, account: Account) -> bytes:
    statement = "SELECT sealed_secret FROM access_keys WHERE access_key = ?"
    row = reader.row(statement, (account.name,)) if account.kind is AccountKind.KEY else None
    return b"" if row is None else bytes(row[0])


def _decode_account(row: Row) -> Account:
    return Account(kind=AccountKind(row[0]), name=row[1], identity=row[2], notes=notes_from_json(json.loads(row[3])))


def _hash_account(account: Account) -> int:
    if account.notes == UNEDITED:
        return 0
    encoded = json.dumps([account.kind, account.name, account.identity, notes_to_json(account.notes)])
    return int.from_bytes(hashlib.blake2b(encoded.encode(), digest_size=DIGEST_BYTES).digest())
