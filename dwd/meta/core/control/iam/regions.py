"""Replicates IAM entities between regions.

Regions replicate CRDT maps called accounts, whose entries are called notes. Each IAM attribute is one note, and its
last writer wins.

The attributes of a user or access key are in that user's or key's own account. So a key never arrives without its
restrictions. Other entities, such as policies and roles, are stored as user accounts with names that no real user can
have. A region whose control Raft group is below version 19 does not know IAM, but still forwards user accounts.

Such an older region would ignore the restrictions of a user or key. So a restricted user or key also has its `disabled`
note set, with the value LIMITED. Older regions treat that user or key as disabled, while newer regions ignore the
value.
"""

from collections.abc import Iterable

from dwd.base.crdt.notes import Notes
from dwd.meta.core.control.iam import table
from dwd.meta.core.control.iam.entities import CREATED, Entity
from dwd.meta.core.control.replication import accounts
from dwd.meta.core.control.replication.accounts import DISABLED
from dwd.meta.core.control.replication.commands import Account, AccountKind
from dwd.meta.core.control.state import Control
from dwd.meta.core.tx import At, Reader

LIMITED = "limited"
_NOTE = "iam:"
_BIRTHS = {Entity.USER: accounts.BORN, Entity.KEY: accounts.USER}
_PREFIXES = {kind: f"iam/{kind.label}/" for kind in Entity if not kind.has_own_table}


def find_account(reader: Reader, kind: Entity, name: str) -> Account:
    of_kind = AccountKind.KEY if kind is Entity.KEY else AccountKind.USER
    return accounts.find(reader, of_kind, _PREFIXES.get(kind, "") + name)


def was_key_replicated(reader: Reader, name: str) -> bool:
    """Returns whether an access key with this ID is replicated between regions, or ever was."""
    return accounts.is_replicated(reader) and bool(find_account(reader, Entity.KEY, name).notes.seen)


def list_key_accounts(reader: Reader, prefix: str) -> list[Account]:
    """Returns the accounts of the access keys whose IDs start with `prefix`, including deleted ones."""
    statement = "SELECT name FROM accounts WHERE kind = ? AND name >= ? AND name < ? ORDER BY name"
    rows = reader.rows(statement, (AccountKind.KEY, prefix, prefix + "~")) if accounts.is_replicated(reader) else ()
    return [find_account(reader, Entity.KEY, name) for (name,) in list(rows)]


def is_disabled(reader: Reader, notes: Notes) -> bool:
    return any(value != LIMITED or not table.is_supported(reader) for value in notes.values(DISABLED))


def disabled_field(reader: Reader, kind: Entity, name: str, *, disabled: bool) -> dict[str, str | None]:
    """Returns the replicated field that says whether a user or key is disabled."""
    attributes = table.read_attributes(reader, kind, name)
    has_limits = len(attributes) > len(Entity.ROLE.list_referenced(attributes))
    return {DISABLED: "yes" if disabled else LIMITED if has_limits else None}


def build_field_changes(
    reader: Reader, kind: Entity, name: str, only: Iterable[str] | None = None
) -> dict[str, str | None]:
    """Returns the field changes that copy an entity's local attributes to its replicated record.

    If `only` is given, just the attributes that it names are copied.
    """
    attributes = table.read_attributes(reader, kind, name)
    changed = {*attributes, *_extract_attributes(find_account(reader, kind, name).notes)} if only is None else only
    return {_NOTE + key: attributes.get(key) for key in changed}


def replicate_entity(control: Control, kind: Entity, name: str, at: At, only: Iterable[str] | None = None) -> None:
    """Copies a local change of an IAM entity into the record that is replicated to other regions."""
    account, changes = find_account(control.tx, kind, name), build_field_changes(control.tx, kind, name, only)
    if kind.has_own_table:
        changes |= disabled_field(control.tx, kind, name, disabled=is_disabled(control.tx, account.notes))
    accounts.edit(control, account, changes, at)


def start_replication(control: Control, at: At) -> None:
    """Starts replicating the IAM entities, except users and access keys, when a cluster becomes a region."""
    for kind in _PREFIXES:
        for name in table.list_names(control.tx, kind):
            replicate_entity(control, kind, name, at)


def apply_replicated(control: Control, account: Account) -> None:
    """Updates the local IAM table from a replicated record after a merge."""
    kind, name = _identify_entity(account)
    exists = account.notes.values(_BIRTHS.get(kind, _NOTE + CREATED))
    table.write(control, kind, name, _extract_attributes(account.notes) if exists else {})


def list_unapplied(reader: Reader) -> list[Account]:
    """Returns the replicated records whose IAM attributes arrived before the local IAM table existed."""
    statement = """SELECT kind, name FROM accounts WHERE kind != ? AND instr(notes, '"iam:') ORDER BY 1, 2"""
    rows = list(reader.rows(statement, (AccountKind.BUCKET,))) if accounts.is_replicated(reader) else []
    records = (accounts.find(reader, AccountKind(kind), name) for kind, name in rows)
    return [
        record
        for record in records
        if table.read_attributes(reader, *_identify_entity(record)) != _extract_attributes(record.notes)
    ]


def _identify_entity(account: Account) -> tuple[Entity, str]:
    if account.kind is AccountKind.KEY:
        return Entity.KEY, account.name
    kind = next((kind for kind, prefix in _PREFIXES.items() if account.name.startswith(prefix)), Entity.USER)
    return kind, account.name.removeprefix(_PREFIXES.get(kind, ""))


def _extract_attributes(notes: Notes) -> dict[str, str]:
    return {note.name.removeprefix(_NOTE): note.value for note in notes.kept if note.name.startswith(_NOTE)}
