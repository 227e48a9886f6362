"""Records local changes to users, keys and buckets for replication to other regions.

Each resource has an account, a CRDT map of its state. The account is updated in the same transaction as the resource.
"""

from dwd.base.formats.bucket_owners import decode_owner
from dwd.base.formats.classification import CLASSIFICATION
from dwd.base.ids import RegionId
from dwd.base.replication import SEEDED
from dwd.meta.core.control import commands, documents
from dwd.meta.core.control.commands import SetBucketDocument
from dwd.meta.core.control.iam import regions as iam
from dwd.meta.core.control.iam import table as iam_table
from dwd.meta.core.control.iam.entities import Entity
from dwd.meta.core.control.protections import regions as protections
from dwd.meta.core.control.protections.stored import try_decode
from dwd.meta.core.control.replication import accounts, named_keys, record_accounts
from dwd.meta.core.control.replication.accounts import ADMIN, AT_REST, BORN, DOCUMENT, LIVE, OWNER, USER
from dwd.meta.core.control.replication.commands import AccountKind
from dwd.meta.core.control.rows import BoxKind, Standing
from dwd.meta.core.control.state import Control, Part
from dwd.meta.core.tx import At

NOTIFICATION = "notification"
REGIONAL_DOCUMENTS = frozenset({NOTIFICATION, SEEDED})
"""The kinds of bucket documents that are not replicated.

A webhook is configured in one region only. That region notifies the webhook of the writes made in every region.
"""
Changes = dict[str, str | None]


def start_replication(control: Control, own: RegionId, at: At) -> None:
    """Creates accounts for the existing users, keys and buckets when the cluster becomes a region."""
    control.tx.run("INSERT INTO account_sums VALUES (1, ?, 0, x'')", (own,))
    for statement, record_creation in (
        ("SELECT name FROM users ORDER BY 1", _record_new_user),
        ("SELECT access_key FROM access_keys ORDER BY 1", _record_new_access_key),
        ("SELECT name FROM buckets ORDER BY 1", _record_new_bucket),
    ):
        for (name,) in list(control.tx.rows(statement)):
            record_creation(control, name, at)
    iam.start_replication(control, at)
    named_keys.start_replication(control, at)
    record_accounts.start_replication(control, at)


def list_implied_commands(control: Control, command: commands.ControlCommand) -> list[commands.ControlCommand]:
    """Returns the additional commands that `command` implies, for replication to other regions.

    Deleting a user also deletes every access key under that user name. This includes keys that belong to a different
    user with the same name.
    """
    if not isinstance(command, commands.DeleteUser) or not accounts.is_replicated(control.tx):
        return []
    keys = control.tx.rows("SELECT access_key FROM access_keys WHERE user = ? ORDER BY 1", (command.name,))
    return [commands.DeleteAccessKey(access_key=key) for (key,) in keys]


def record_local_change(control: Control, command: commands.ControlCommand, at: At) -> None:  # noqa: C901 - a table
    """Records the effect of a just-applied command in the replicated accounts."""
    if not accounts.is_replicated(control.tx):
        return
    match command:
        case commands.CreateUser():
            _record_new_user(control, command.name, at)
        case commands.SetUserState():
            _edit_account(
                control,
                AccountKind.USER,
                command.name,
                _encode_status(control, Entity.USER, command.name, command.standing),
                at,
            )
        case commands.DeleteUser():
            _edit_account(
                control,
                AccountKind.USER,
                command.name,
                {BORN: None, **_encode_attributes_and_status(control, Entity.USER, command.name)},
                at,
            )
        case commands.CreateAccessKey():
            _record_new_access_key(control, command.access_key, at)
        case commands.SetAccessKeyState():
            changes = _encode_status(control, Entity.KEY, command.access_key, command.standing)
            _edit_account(control, AccountKind.KEY, command.access_key, changes, at)
        case commands.DeleteAccessKey():
            _edit_account(
                control,
                AccountKind.KEY,
                command.access_key,
                {USER: None, **_encode_attributes_and_status(control, Entity.KEY, command.access_key)},
                at,
            )
        case commands.CreateBucket():
            _record_new_bucket(control, command.name, at)
        case commands.SetBucketAtRest():
            _edit_account(
                control, AccountKind.BUCKET, command.name, {AT_REST: _encode_at_rest(control, command.name)}, at
            )
        case SetBucketDocument() if _is_replicated_as_document(control, command):
            _record_document(control, command, at)
        case commands.FinishDeleteBucket():
            _record_bucket_deletion(control, command.name, at)
        case _:
            _record_named_key_change(control, command, at)


def _record_document(control: Control, command: SetBucketDocument, at: At) -> None:
    changes = _encode_document(command.kind, command.document)
    if documents.changes_owner(control.tx, command):
        changes[OWNER] = decode_owner(command.document)
    _edit_account(control, AccountKind.BUCKET, command.bucket, changes, at)


def _record_named_key_change(control: Control, command: commands.ControlCommand, at: At) -> None:
    if isinstance(command, commands.CreateNamedKey):
        named_keys.reconcile(control, command.name, at, is_new=True)
    elif isinstance(command, commands.SetNamedKeyState):
        named_keys.replicate_key_state(control, command.name, command.standing, at)
    elif isinstance(command, commands.RewrapBoxes):  # this is how a key moves to Vault
        for change in command.boxes:
            if change.kind is BoxKind.NAMED_KEY:
                named_keys.reconcile(control, change.name, at)


def _is_replicated_as_document(control: Control, command: SetBucketDocument) -> bool:
    if command.kind == CLASSIFICATION and protections.is_replicated(control.tx):
        return try_decode(command.document) is None
    return command.kind not in REGIONAL_DOCUMENTS


def _record_new_user(control: Control, name: str, at: At) -> None:
    ((admin, standing),) = control.tx.rows("SELECT admin, standing FROM users WHERE name = ?", (name,))
    _edit_account(
        control,
        AccountKind.USER,
        name,
        {
            BORN: ADMIN if admin else USER,
            accounts.QUOTA: None,
            **_encode_attributes_and_status(control, Entity.USER, name, standing),
        },
        at,
    )


def _record_new_access_key(control: Control, name: str, at: At) -> None:
    ((user, standing),) = control.tx.rows("SELECT user, standing FROM access_keys WHERE access_key = ?", (name,))
    if not accounts.find(control.tx, AccountKind.USER, user).notes.values(BORN):
        _record_new_user(control, user, at)  # a deleted user, whose row remains because it owns buckets
    birth = min(note.dot for note in accounts.find(control.tx, AccountKind.USER, user).notes.kept if note.name == BORN)
    _edit_account(
        control,
        AccountKind.KEY,
        name,
        {USER: f"{birth} {user}", **_encode_attributes_and_status(control, Entity.KEY, name, standing)},
        at,
    )


def _record_new_bucket(control: Control, name: str, at: At) -> None:
    ((owner,),) = control.tx.rows("SELECT owner FROM buckets WHERE name = ?", (name,))
    changes: Changes = {LIVE: "yes", OWNER: owner, AT_REST: _encode_at_rest(control, name)}
    for entry in documents.documents(control.tx, name).documents:
        if entry.kind not in REGIONAL_DOCUMENTS:
            changes |= _encode_document(entry.kind, entry.document)
    control.tx.run("INSERT INTO bucket_identities VALUES (?, ?)", (name, accounts.next_edit_id(control.tx, at)))
    control.touched.add(Part.BUCKETS)
    _edit_account(control, AccountKind.BUCKET, name, changes, at)


def _record_bucket_deletion(control: Control, name: str, at: At) -> None:
    account = accounts.find(control.tx, AccountKind.BUCKET, name, accounts.identity_of(control.tx, name))
    control.tx.run("DELETE FROM bucket_identities WHERE name = ?", (name,))
    if account.notes.values(LIVE):
        accounts.edit(control, account, {LIVE: None}, at)
    else:
        accounts.update_pending_flag(control, account)


def _edit_account(control: Control, kind: AccountKind, name: str, changes: Changes, at: At) -> None:
    identity = accounts.identity_of(control.tx, name) if kind is AccountKind.BUCKET else 0
    accounts.edit(control, accounts.find(control.tx, kind, name, identity), changes, at)


def _encode_status(control: Control, kind: Entity, name: str, standing: int) -> Changes:
    return iam.disabled_field(control.tx, kind, name, disabled=standing != Standing.ENABLED)


def _encode_attributes_and_status(
    control: Control, kind: Entity, name: str, standing: int = Standing.ENABLED
) -> Changes:
    """Returns the account entries for the attributes and status of a just-created or just-deleted user or key."""
    attributes = iam.build_field_changes(control.tx, kind, name) if iam_table.is_supported(control.tx) else {}
    return attributes | _encode_status(control, kind, name, standing)


def _encode_document(kind: str, document: bytes) -> Changes:
    return {DOCUMENT + kind: document.decode(accounts.DOCUMENT_ENCODING) or None}


def _encode_at_rest(control: Control, bucket: str) -> str:
    (row,) = control.tx.rows("SELECT compression, encryption, named_key FROM buckets WHERE name = ?", (bucket,))
    return " ".join(map(str, row))
