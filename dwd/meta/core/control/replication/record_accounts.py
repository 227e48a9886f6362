"""Replicates the records whose paths start with PREFIX between regions. Features use `dwd.meta.replicated.records`.

Each record has an account, which keeps the bodies of all concurrent writes. The record's row joins them, oldest first,
and readers merge the values. A deletion is a write of an empty body. A body has these lines:

    secret ID       only if the record has a secret; each write chooses a new ID
    JSON            one line for each value

The secret travels beside the account, like that of an access key. A region below version 22 forwards the account, but
not the secret.

Invariants:
* A row has the secret of its latest value. It stays as it is until that secret arrives.
* A write wins over a concurrent deletion, unless it has a secret and the deletion is later.
"""

from dataclasses import replace

from dwd.base import gates
from dwd.base.crdt.clock import next_dot, region_of
from dwd.base.crdt.notes import edit_notes
from dwd.meta.core.control.replication import accounts
from dwd.meta.core.control.replication.accounts import DISABLED
from dwd.meta.core.control.replication.commands import Account, AccountKind, AccountsAnswer, MergeAccount
from dwd.meta.core.control.state import Control, Part
from dwd.meta.core.tx import At, Reader, has_version

FOLDER = "replicated"
PREFIX = f"{FOLDER}/"
SECRET_LINE = b"secret "
_BODY = "body"


def is_record(account: Account) -> bool:
    return account.kind is AccountKind.KEY and account.name.startswith(PREFIX)


def is_replicated(reader: Reader) -> bool:
    return has_version(reader, gates.REPLICATED_RECORDS) and accounts.is_replicated(reader)


def replicate_record(control: Control, path: str, at: At) -> None:
    """Copies a local change of a record into its account. Ignores paths that do not start with PREFIX."""
    if not path.startswith(PREFIX):
        return
    control.touched.add(Part.USERS)  # cached credentials may depend on the record
    if is_replicated(control.tx):
        old, now = _find_account(control.tx, path), accounts.next_edit_id(control.tx, at)
        dot = next_dot(max(old.notes.seen, default=0), now, region_of(now))  # later than all, whatever the clocks say
        body, _ = _read_row(control.tx, path)
        changes = {_BODY: body.decode(accounts.DOCUMENT_ENCODING), DISABLED: "yes"}  # sent with the revocations, first
        accounts.put(control, old, replace(old, notes=edit_notes(old.notes, changes, dot)), at)


def start_replication(control: Control, at: At) -> None:
    """Starts replicating the existing records. It is called when the cluster becomes a region of a federation."""
    for path in list_paths(control.tx):
        replicate_record(control, path, at)


def update_row(control: Control, merged: Account, command: MergeAccount, at: At) -> None:
    """Updates a record's row after a merge of its account. A row that has no account yet gets one."""
    tx, path = control.tx, merged.name
    if not (latest := _list_bodies(merged)[-1:]):
        if _read_row(tx, path)[0]:
            replicate_record(control, path, at)
        return
    body, sealed = _join_bodies(merged), _read_secret(tx, merged)
    if body == _read_row(tx, path)[0]:
        return
    if latest[0].startswith(SECRET_LINE) and not sealed:
        if not command.box or _list_bodies(command.account)[-1:] != latest:
            return
        sealed = command.box
    if body:
        tx.run("INSERT OR REPLACE INTO records VALUES (?, ?, ?, ?)", (path, at.index, body, sealed))
    else:
        tx.run("DELETE FROM records WHERE path = ?", (path,))
    control.touched |= {Part.RECORDS, Part.USERS}


def add_secrets(reader: Reader, page: AccountsAnswer) -> AccountsAnswer:
    """Adds the encrypted secrets of records to a page of accounts.

    Below version 22 it adds none, because the node that asked may not know how to decrypt them.
    """
    if not is_replicated(reader):
        return page
    pairs = zip(page.accounts, page.boxes, strict=True)
    return replace(page, boxes=tuple(_read_secret(reader, item) if is_record(item) else box for item, box in pairs))


def list_paths(reader: Reader) -> list[str]:
    """Returns the paths of the records that have a row or an account."""
    statement = (
        "SELECT path FROM records WHERE path >= ?1 AND path < ?2"
        " UNION SELECT name FROM accounts WHERE kind = ?3 AND name >= ?1 AND name < ?2 ORDER BY 1"
    )
    rows = reader.rows(statement, (PREFIX, PREFIX + "\U0010ffff", AccountKind.KEY)) if is_replicated(reader) else ()
    return [path for (path,) in rows]


def find_unapplied(reader: Reader, path: str) -> Account | None:
    """Returns the record's account if its row differs, because it came before the upgrade or without its secret."""
    account = _find_account(reader, path)
    return None if _join_bodies(account) == _read_row(reader, path)[0] else account


def _find_account(reader: Reader, path: str) -> Account:
    return accounts.find(reader, AccountKind.KEY, path)


def _list_bodies(account: Account) -> list[bytes]:
    return [value.encode(accounts.DOCUMENT_ENCODING, "replace") for value in account.notes.values(_BODY)]


def _join_bodies(account: Account) -> bytes:
    bodies = _list_bodies(account)
    return b"".join(body for body in bodies if bodies[-1] or not body.startswith(SECRET_LINE))


def _read_row(reader: Reader, path: str) -> tuple[bytes, bytes]:
    body, sealed = reader.row("SELECT body, sealed FROM records WHERE path = ?", (path,)) or (b"", b"")
    return bytes(body), bytes(sealed)


def _read_secret(reader: Reader, account: Account) -> bytes:
    """Returns the row's encrypted secret if it belongs to the account's latest write."""
    (body, sealed), latest = _read_row(reader, account.name), b"".join(_list_bodies(account)[-1:])
    return sealed if latest.startswith(SECRET_LINE) and body.endswith(latest) else b""
