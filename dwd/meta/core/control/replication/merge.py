"""Merges an account from another region into this region's copy, and updates the user, key and bucket tables to match.

An account is a CRDT map that holds the replicated state of one user, access key or bucket. Accounts may arrive in any
order. An access key stays disabled until its user arrives. If a bucket's owner has not arrived, or was deleted in
another region, the owner is stored as a disabled user.

This module does not delete buckets, because that involves their shards. `dwd.regions.accounts` deletes them.
"""

import re
from dataclasses import replace

from dwd.base import gates
from dwd.base.crdt.clock import covers
from dwd.base.crdt.notes import Notes, merge_notes
from dwd.base.errors import Conflict, InvalidArgument
from dwd.base.formats.classification import CLASSIFICATION
from dwd.base.ids import Stamp
from dwd.base.policy import Criticality, Tier
from dwd.meta.core.control import api_tokens, documents, quotas
from dwd.meta.core.control.commands import Holder
from dwd.meta.core.control.documents import ENABLED, OBJECT_LOCK, VERSIONING
from dwd.meta.core.control.iam import regions as iam
from dwd.meta.core.control.iam import table as iam_table
from dwd.meta.core.control.iam.entities import Entity
from dwd.meta.core.control.keyring_version import require_current_key
from dwd.meta.core.control.protections import regions as protections
from dwd.meta.core.control.replication import accounts, named_keys, record_accounts
from dwd.meta.core.control.replication.accounts import (
    ADMIN,
    AT_REST,
    BORN,
    DOCUMENT,
    LIVE,
    MERGED_INTO,
    OWNER,
    USER,
)
from dwd.meta.core.control.replication.commands import Account, AccountKind, MergeAccount, MergeBuckets
from dwd.meta.core.control.replication.local_changes import NOTIFICATION, REGIONAL_DOCUMENTS
from dwd.meta.core.control.rows import BucketState, Standing
from dwd.meta.core.control.state import Control, Part, check_name
from dwd.meta.core.tx import At, has_version

_FORMS = {
    accounts.QUOTA: re.compile(r"[0-9]{1,19} [0-9]{1,19}"),
    USER: re.compile(r"[0-9]{1,18} .+"),
    AT_REST: re.compile(r"1?[0-9] [012] .*"),
    DOCUMENT + VERSIONING: re.compile("enabled|suspended"),
}
_ANY_DOCUMENT = re.compile(r"[\x00-\xff]+")
_VERSIONING, _OBJECT_LOCK = DOCUMENT + VERSIONING, DOCUMENT + OBJECT_LOCK


def merge_account(control: Control, command: MergeAccount, at: At) -> None:
    """Merges an account from another region, and updates the local rows to match.

    The errors listed in MergeAccount are raised before the first write.
    """
    theirs = command.account
    old = accounts.find(control.tx, theirs.kind, theirs.name, theirs.identity)
    new = replace(old, notes=merge_notes(old.notes, theirs.notes))
    _validate_account(new)
    require_current_key(control, command.box)

    if new != old:
        accounts.put(control, old, new, at)
    if new.kind is not AccountKind.BUCKET:
        iam.apply_replicated(control, new)
    match new.kind:
        case AccountKind.USER if new.name.startswith(accounts.PROTECTIONS) and protections.is_replicated(control.tx):
            protections.apply_account(control, old, new, at)
        case AccountKind.USER if new.name.startswith(named_keys.PREFIX) and named_keys.is_replicated(control.tx):
            named_keys.reconcile(control, new.name.removeprefix(named_keys.PREFIX), at, new_box=command.box)
        case AccountKind.USER:
            _update_user_row(control, old, new, at)
        case AccountKind.KEY if record_accounts.is_record(new) and record_accounts.is_replicated(control.tx):
            record_accounts.update_row(control, new, command, at)
        case AccountKind.KEY:
            _update_key_row(control, new, _resolve_key_conflict(control, old, new, command), at)
        case AccountKind.BUCKET:
            _create_bucket_row(control, new, command, at)
            if accounts.identity_of(control.tx, new.name) == new.identity:
                update_bucket_row(control, new, at)


def _validate_account(account: Account) -> None:
    check_name(account.name, "the name of an account")
    is_bucket = account.kind is AccountKind.BUCKET
    is_valid = not is_bucket or bool(account.notes.values(OWNER) and account.notes.values(AT_REST))
    for note in account.notes.kept:
        form = _FORMS.get(note.name, _ANY_DOCUMENT if note.name.startswith(DOCUMENT) else None)
        is_valid = is_valid and (form is None or form.fullmatch(note.value) is not None)
    if not is_valid or is_bucket != (account.identity > 0):
        raise InvalidArgument("geo.malformed", f"the account of {account.name} cannot be read")


def _update_user_row(control: Control, old: Account, user: Account, at: At) -> None:
    tx, births = control.tx, user.notes.values(BORN)
    if any(note.name == BORN and note not in user.notes.kept for note in old.notes.kept):
        api_tokens.delete_tokens_of(control, user.name)  # even if the name has been reused
        quotas.delete_quota(control, Holder.USER, user.name)
    if births or tx.row("SELECT 1 FROM buckets WHERE owner = ?", (user.name,)):
        standing = Standing.ENABLED if births and not iam.is_disabled(tx, user.notes) else Standing.DISABLED
        tx.run(
            "INSERT INTO users VALUES (?1, ?2, ?3, ?4) ON CONFLICT DO UPDATE SET admin = ?2, standing = ?3",
            (user.name, int(set(births) == {ADMIN}), standing, at.stamp),
        )
    else:
        tx.run("DELETE FROM users WHERE name = ?", (user.name,))
    for (key,) in list(tx.rows("SELECT access_key FROM access_keys WHERE user = ?", (user.name,))):
        _update_key_row(control, accounts.find(tx, AccountKind.KEY, key), b"", at)
    control.touched |= {Part.USERS, Part.QUOTAS}


def _resolve_key_conflict(control: Control, old: Account, new: Account, command: MergeAccount) -> bytes:
    """Returns the secret that came with the command, or empty bytes if the received access key lost a conflict.

    Two regions can import the same key ID at once. The later import wins, and determines the secret and the user.
    """
    if not iam_table.is_supported(control.tx):
        return command.box
    before, after, theirs = (
        [note for note in account.notes.kept if note.name == USER][-1:] for account in (old, new, command.account)
    )
    if before != after:
        control.tx.run("DELETE FROM access_keys WHERE access_key = ?", (new.name,))
    return command.box if theirs == after else b""


def _update_key_row(control: Control, key: Account, box: bytes, at: At) -> None:
    """Updates an access key's row to match its replicated state.

    If the key's user is deleted and a new user gets the same name, the new user does not inherit the key.
    """
    tx = control.tx
    control.touched.add(Part.USERS)
    birth, _, name = (key.notes.values(USER) or ("0 ",))[-1].partition(" ")
    user = accounts.find(tx, AccountKind.USER, name).notes
    user_exists = any((note.name, note.dot) == (BORN, int(birth)) for note in user.kept)
    if not name or (not user_exists and covers(user.seen, Stamp(int(birth)))):
        tx.run("DELETE FROM access_keys WHERE access_key = ?", (key.name,))
        iam_table.write(control, Entity.KEY, key.name, {})
        return
    iam.apply_replicated(
        control, key
    )  # a key that arrived before the table existed must not be enabled without its limits
    standing = Standing.ENABLED if user_exists and not iam.is_disabled(tx, key.notes) else Standing.DISABLED
    tx.run("UPDATE access_keys SET standing = ? WHERE access_key = ?", (standing, key.name))
    if not tx.changed() and box:
        tx.run("INSERT INTO access_keys VALUES (?, ?, ?, ?, ?)", (key.name, name, box, standing, at.stamp))


def _create_bucket_row(control: Control, bucket: Account, command: MergeAccount, at: At) -> None:
    """Creates the local row for a replicated bucket, unless the bucket is deleted or its name is taken.

    A different local bucket with the same name is never treated as the replicated bucket.
    """
    tx, owner = control.tx, bucket.notes.values(OWNER)[-1]
    if not (bucket.notes.values(LIVE) and command.box) or accounts.identity_of(tx, bucket.name):
        return
    tx.run("INSERT OR IGNORE INTO users VALUES (?, 0, ?, ?)", (owner, Standing.DISABLED, at.stamp))
    values = (bucket.name, owner, command.profile, BucketState.ACTIVE, at.index, at.stamp, command.box)
    tx.run(
        "INSERT INTO buckets VALUES (?, ?, ?, ?, ?, ?, 0, 0, '', ?, ?, ?, 0)",
        (*values, Tier.CLUSTER, Criticality.NORMAL),
    )
    tx.run("INSERT INTO bucket_identities VALUES (?, ?)", (bucket.name, bucket.identity))
    accounts.update_pending_flag(control, bucket)
    control.touched |= {Part.USERS, Part.BUCKETS}


def update_bucket_row(control: Control, bucket: Account, at: At) -> None:
    """Updates a bucket's configuration documents and settings to match its account.

    The latest of concurrent documents wins. Object lock wins over a concurrent suspension of versioning.

    Once protections are replicated, the classification document is skipped here. Each label, retention and hold in it
    is then merged separately.
    """
    tx, name, before = control.tx, bucket.name, control.tx.changes()
    wanted = {
        note.name.removeprefix(DOCUMENT): note.value.encode(accounts.DOCUMENT_ENCODING)
        for note in bucket.notes.kept
        if note.name.startswith(DOCUMENT)
    }
    current = {entry.kind: entry.document for entry in documents.documents(tx, name).documents}
    by_entries = protections.is_replicated(tx)
    if OBJECT_LOCK in wanted or (by_entries and OBJECT_LOCK in current):
        wanted[VERSIONING] = ENABLED
    for by_kind in (wanted, current) if by_entries else ():
        by_kind.pop(CLASSIFICATION, None)
    for kind in sorted(current.keys() - wanted.keys() - REGIONAL_DOCUMENTS - {VERSIONING, OBJECT_LOCK}):
        tx.run("DELETE FROM bucket_documents WHERE bucket = ? AND kind = ?", (name, kind))
    for kind, document in sorted(wanted.items() - current.items()):
        tx.run("INSERT OR REPLACE INTO bucket_documents VALUES (?, ?, ?, ?)", (name, kind, document, at.stamp))
    compression, encryption, named_key = bucket.notes.values(AT_REST)[-1].split(" ", 2)
    tx.run(
        "UPDATE buckets SET compression = ?2, encryption = ?3, named_key = ?4"
        " WHERE name = ?1 AND (compression, encryption, named_key) != (?2, ?3, ?4)",
        (name, int(compression), int(encryption), named_key),
    )
    if has_version(tx, gates.BUCKET_OWNERS):
        _update_owner(control, bucket, at)
    if tx.changes() != before:
        tx.run("UPDATE buckets SET epoch = ? WHERE name = ? AND state = ?", (at.index, name, BucketState.ACTIVE))
        control.touched.add(Part.BUCKETS)
    if by_entries:
        protections.update_classification(control, name, at)


def _update_owner(control: Control, bucket: Account, at: At) -> None:
    """Applies the latest change of the owner, and removes a deleted user who was kept only as that bucket's owner."""
    tx, owner = control.tx, bucket.notes.values(OWNER)[-1]
    if (row := tx.row("SELECT owner FROM buckets WHERE name = ? AND owner != ?", (bucket.name, owner))) is None:
        return
    tx.run("INSERT OR IGNORE INTO users VALUES (?, 0, ?, ?)", (owner, Standing.DISABLED, at.stamp))
    tx.run("UPDATE buckets SET owner = ? WHERE name = ?", (owner, bucket.name))
    former = accounts.find(tx, AccountKind.USER, row[0])
    _update_user_row(control, former, former, at)


def merge_buckets(control: Control, command: MergeBuckets, at: At) -> None:
    """Joins two buckets that different regions created under the same name.

    The replicated state of the bucket `command.identity` is marked as merged into `command.into`. Each region that has
    the first bucket then switches to the surviving identity, and its shards offer all objects for replication again. No
    object row changes.

    Raises the errors of MergeBuckets before the first write.
    """
    tx, name = control.tx, command.name
    ending, staying = (
        accounts.find(tx, AccountKind.BUCKET, name, identity) for identity in (command.identity, command.into)
    )
    if ending == staying or not (ending.notes.values(OWNER) and staying.notes.values(OWNER)):
        raise Conflict("geo.no_clash", f"this region does not know two such buckets named {name}")
    is_here = accounts.identity_of(tx, name) == command.identity
    if is_here and not tx.row("SELECT 1 FROM buckets WHERE name = ? AND state = ?", (name, BucketState.ACTIVE)):
        raise Conflict("geo.no_clash", f"bucket {name} is being deleted")

    if is_here:
        tx.run("UPDATE bucket_identities SET identity = ? WHERE name = ?", (command.into, name))
    if ending.notes.values(LIVE) or not ending.notes.values(MERGED_INTO):
        accounts.edit(control, ending, {LIVE: None, MERGED_INTO: str(command.into)}, at)
    else:
        accounts.update_pending_flag(control, ending)
    changes = _collect_inherited_settings(ending.notes, staying.notes)
    if staying.notes.values(MERGED_INTO):
        changes |= {LIVE: "yes", MERGED_INTO: None}
    if changes:
        accounts.edit(control, staying, changes, at)
    staying = accounts.find(tx, AccountKind.BUCKET, name, command.into)
    accounts.update_pending_flag(control, staying)
    if accounts.identity_of(tx, name) == command.into:
        owner = staying.notes.values(OWNER)[-1]
        tx.run("INSERT OR IGNORE INTO users VALUES (?, 0, ?, ?)", (owner, Standing.DISABLED, at.stamp))
        tx.run("UPDATE buckets SET owner = ?1 WHERE name = ?2 AND owner != ?1", (owner, name))
        if tx.changed():  # the former owner must not hear of the new owner's objects
            tx.run("DELETE FROM bucket_documents WHERE bucket = ? AND kind = ?", (name, NOTIFICATION))
        tx.run("UPDATE buckets SET epoch = ? WHERE name = ? AND state = ?", (at.index, name, BucketState.ACTIVE))
        update_bucket_row(control, staying, at)
        control.touched |= {Part.USERS, Part.BUCKETS, Part.QUOTAS}


def _collect_inherited_settings(ending: Notes, staying: Notes) -> dict[str, str | None]:
    """Returns the settings that the surviving bucket (`staying`) inherits from the merged bucket (`ending`).

    These are versioning and object lock, which cannot be undone. Enabled versioning wins over suspended versioning.
    """
    changes: dict[str, str | None] = {}
    for note in (_VERSIONING, _OBJECT_LOCK):
        theirs, own = ending.values(note)[-1:], staying.values(note)[-1:]
        if theirs and theirs != own and (not own or (note == _VERSIONING and theirs[0] == ENABLED.decode())):
            changes[note] = theirs[0]
    return changes
