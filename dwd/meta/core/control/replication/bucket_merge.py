"""Applies MergeBuckets, which joins two buckets that different regions created under the same name.

One bucket's account is closed with a note of the other's identity. Each region that has that bucket then switches to
the other identity, and its shards offer all objects again. No object row changes.
"""

from __future__ import annotations

from dwd.base.crdt.notes import Notes
from dwd.base.errors import Conflict
from dwd.meta.core.control.documents import ENABLED, OBJECT_LOCK, VERSIONING
from dwd.meta.core.control.replication import accounts
from dwd.meta.core.control.replication.accounts import DOCUMENT, LIVE, MERGED_INTO, OWNER
from dwd.meta.core.control.replication.commands import AccountKind, MergeBuckets
from dwd.meta.core.control.replication.local_changes import NOTIFICATION
from dwd.meta.core.control.replication.merge import show_bucket
from dwd.meta.core.control.rows import BucketState, Standing
from dwd.meta.core.control.state import Control, Part
from dwd.meta.core.tx import At

_VERSIONING, _OBJECT_LOCK = DOCUMENT + VERSIONING, DOCUMENT + OBJECT_LOCK


def merge_buckets(control: Control, command: MergeBuckets, at: At) -> None:
    """Applies MergeBuckets, or raises one of its errors before the first write."""
    tx, name = control.tx, command.name
    ending, staying = (accounts.find(tx, AccountKind.BUCKET, name, one) for one in (command.identity, command.into))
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
        accounts.mark_unsettled(control, ending)
    changes = _taken_over(ending.notes, staying.notes)
    if staying.notes.values(MERGED_INTO):
        changes |= {LIVE: "yes", MERGED_INTO: None}
    if changes:
        accounts.edit(control, staying, changes, at)
    staying = accounts.find(tx, AccountKind.BUCKET, name, command.into)
    accounts.mark_unsettled(control, staying)
    if accounts.identity_of(tx, name) == command.into:
        owner = staying.notes.values(OWNER)[-1]
        tx.run("INSERT OR IGNORE INTO users VALUES (?, 0, ?, ?)", (owner, Standing.DISABLED, at.stamp))
        tx.run("UPDATE buckets SET owner = ?1 WHERE name = ?2 AND owner != ?1", (owner, name))
        if tx.changed():  # the former owner must not hear of the new owner's objects
            tx.run("DELETE FROM bucket_documents WHERE bucket = ? AND kind = ?", (name, NOTIFICATION))
        tx.run("UPDATE buckets SET epoch = ? WHERE name = ? AND state = ?", (at.index, name, BucketState.ACTIVE))
        show_bucket(control, staying, at)
        control.touched |= {Part.USERS, Part.BUCKETS, Part.QUOTAS}


def _taken_over(ending: Notes, staying: Notes) -> dict[str, str | None]:
    """Returns the settings that can never be removed, where the staying bucket lacks them. Enabled versioning wins."""
    changes: dict[str, str | None] = {}
    for note in (_VERSIONING, _OBJECT_LOCK):
        theirs, own = ending.values(note)[-1:], staying.values(note)[-1:]
        if theirs and theirs != own and (not own or (note == _VERSIONING and theirs[0] == ENABLED.decode())):
            changes[note] = theirs[0]
    return changes
