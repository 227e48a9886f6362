"""Merges another region's state of one object version with the local state. Each state is a CRDT register.

A slot (`Slot`) identifies the version, by its key and version ID.

Invariants:
* the result depends only on the two registers, so merges may be repeated and reordered;
* data that loses against a concurrent write is kept as a hidden version, a conflict record. The record has its own
  slot, and replicates to all regions like any other version;
* a remote write can replace a locked version only if the writing region knew of the lock.
"""

from dataclasses import replace

from dwd.base import gates
from dwd.base.crdt.clock import check_clock_skew, covers
from dwd.base.crdt.notes import UNEDITED, merge_notes
from dwd.base.crdt.register import Register, merge
from dwd.base.crdt.resolutions import has_missed_edits, is_conditional, origin_of
from dwd.base.errors import Conflict, InvalidArgument, InvariantViolation, PermissionDenied, Unavailable
from dwd.base.ids import Stamp, stamp_ms
from dwd.base.versions import LATEST, NULL_VERSION, UNLOCKED, Versioning, conflict_version_id, is_hidden_version
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import quotas, versions
from dwd.meta.core.shard.outbox import pending_events
from dwd.meta.core.shard.replication import bucket_setup, conflict_records, entries, inbound, slots, version_notes
from dwd.meta.core.shard.replication.commands import MergeRemote
from dwd.meta.core.shard.replication.conflict_commands import KEEP_EDITS_VERSION
from dwd.meta.core.shard.replication.rows import HERE, Content, SharedEntry, Slot
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.tx import At, has_version


def merge_remote(shard: Shard, command: MergeRemote, at: At) -> Receipt:
    """Applies MergeRemote, or raises one of its errors before the first write."""
    bucket, slot, remote = command.bucket, Slot(key=command.key, name=command.slot), command.register
    horizon = _validate_merge(shard, command, at)
    old, version = entries.find(shard.tx, bucket, slot), slots.find(shard.tx, bucket, slot)
    local = None if old is None else old.register
    if local is None and version is not None:
        local = bucket_setup.initial_register(shard, bucket, version.stamp)
    merged = merge(local, remote)
    if local is not None and merged.rank == local.rank:
        if merged != local and not local.deleted:
            if version_notes.lock_of(merged.notes) != UNLOCKED:
                _require_versioning(command)
            _apply_edits(shard, command, merged, old, version, at)
        return Receipt(index=at.index, stamp=at.stamp, existed=True)

    if local is None and remote.deleted and remote.dot <= horizon:
        # The tombstone deletes nothing. Storing it again would circulate it between regions forever.
        return Receipt(index=at.index, stamp=at.stamp, existed=True)
    if local is None and not remote.deleted and command.vouched < horizon:
        raise make_maybe_deleted_error()
    content = None if remote.deleted else _validate_content(shard, command, version, at)
    if local is not None and version is not None and not is_hidden_version(slot.name):
        _require_unlocked(version, local, remote, at)

    keep_as = 0
    if local is not None and not is_hidden_version(slot.name):
        keep_as = conflict_records.record_losing_write(shard, bucket, slot, local, remote, version, at)
    incoming = None if content is None else (content, inbound.attach_data(shard, command, content, at))
    slots.replace_version(shard, bucket, slot, incoming, at, versioning=command.versioning, keep_as=keep_as)
    pending_events.delay_replicated_event(shard, bucket, slot.key.encode(), remote.dot)
    size, etag = (0, "") if content is None else (content.size, content.etag)
    entries.put(shard, bucket, slot, remote, at, old=old, size=size, etag=etag, source=command.source)
    _propagate_edits(shard, command, local, at)
    if remote.ruling is not None or is_hidden_version(slot.name):
        conflict_records.undo_resolution(shard, bucket, slot.key, command.versioning, at)
    has_raced = (
        is_conditional(remote)
        and slot.name == remote.dot
        and has_version(shard.tx, gates.RESERVATIONS)
        and conflict_records.record_racing_version(shard, bucket, slot, remote, at)
    )
    return Receipt(index=at.index, stamp=at.stamp, existed=content is None, more=bool(keep_as) or has_raced)


def make_maybe_deleted_error() -> Conflict:
    """Returns the error for a remote version that may have been deleted.

    This region has garbage collected tombstones since the version was last known to exist. One of them may have
    recorded the version's deletion.
    """
    return Conflict(
        "geo.maybe_deleted",
        "the version is older than deletions that a region has forgotten, and may be one of them",
        hint="delete it where it is left, or force it in if it is to exist",
    )


def make_locked_error() -> PermissionDenied:
    return PermissionDenied(
        "objects.locked",
        "the version was deleted in one region and is locked in another",
        hint="it goes there too once its retention and legal hold are over",
    )


def _validate_merge(shard: Shard, command: MergeRemote, at: At) -> Stamp:
    """Validates the command, and returns the timestamp of the bucket's newest garbage-collected tombstone."""
    shard.check_key_writable(command.bucket, command.key.encode(), command.bucket_epoch)
    row = shard.tx.row("SELECT horizon FROM shares WHERE bucket = ? AND created = ?", (command.bucket, command.created))
    if row is None:
        raise entries.make_not_replicated_error(command.bucket)
    if command.slot != NULL_VERSION and command.slot <= LATEST:
        raise InvalidArgument("geo.malformed", f"{command.slot} is no name of a version")
    if not LATEST < command.register.client_dot <= command.register.dot:
        raise InvalidArgument("geo.malformed", f"{command.register.dot} is no dot")
    version_notes.check(b"" if command.content is None else command.content.headers, command.register.notes)
    check_clock_skew(command.register.newest, at.stamp)
    return Stamp(row[0])


def _propagate_edits(shard: Shard, command: MergeRemote, replaced: Register | None, at: At) -> None:
    """Preserves the metadata edits of a write that was just replaced.

    The edits are merged into the write's conflict record, and into any object that a merge hook built from that write.
    """
    if replaced is None or replaced.notes == UNEDITED or command.slot != NULL_VERSION:
        return
    if not has_version(shard.tx, KEEP_EDITS_VERSION):
        return
    remote, names = command.register, [conflict_version_id(replaced.dot)]
    if remote.notes != UNEDITED and origin_of(remote) == origin_of(replaced) and has_missed_edits(remote, replaced):
        names.append(NULL_VERSION)
    for name in names:
        slot = Slot(key=command.key, name=name)
        old, version = entries.find(shard.tx, command.bucket, slot), slots.find(shard.tx, command.bucket, slot)
        if old is None or version is None:
            continue
        merged = replace(old.register, notes=merge_notes(old.register.notes, replaced.notes))
        if merged != old.register:
            _apply_edits(shard, replace(command, slot=name), merged, old, version, at)


def _apply_edits(
    shard: Shard,
    command: MergeRemote,
    merged: Register,
    old: SharedEntry | None,
    version: versions.Version | None,
    at: At,
) -> None:
    if version is None:
        raise InvariantViolation("an entry references a missing version", bucket=command.bucket)
    slot, content = Slot(key=command.key, name=command.slot), version.content
    if merged.notes != UNEDITED:
        lock = version_notes.lock_of(merged.notes)
        slots.set_metadata(
            shard,
            command.bucket,
            slot,
            version,
            version_notes.apply_notes_to_headers(content.headers, merged.notes),
            lock,
            at,
        )
    source = command.source if merged == command.register else HERE
    entries.put(shard, command.bucket, slot, merged, at, old=old, size=content.size, etag=content.etag, source=source)


def _validate_content(shard: Shard, command: MergeRemote, found: versions.Version | None, at: At) -> Content:
    """Validates the remote version's data, timestamp and quota, and returns its metadata."""
    content, key = command.content, command.key.encode()
    if content is None:
        raise inbound.make_content_needed_error()
    inbound.check(shard, command, content, at)
    if is_hidden_version(command.slot):
        return content
    if command.slot not in {NULL_VERSION, content.modified} or content.modified <= LATEST:
        raise InvalidArgument("geo.malformed", "a version is named by the stamp that it was written at")
    check_clock_skew(content.modified, at.stamp)
    if command.slot != NULL_VERSION or content.marker or content.lock != UNLOCKED:
        _require_versioning(command)
    for name in (content.modified, NULL_VERSION):
        existing = versions.find(shard.tx, command.bucket, key, name)
        if existing is not None and existing.stamp == content.modified and existing.name != command.slot:
            raise Conflict(
                "geo.stamp_taken", "another version of the key has the same stamp", hint="delete one of them"
            )
    if not content.marker:
        replaced = None if found is None else found.content
        quotas.check(shard, command.bucket, key, content.size, replaced, Versioning.OFF, command.room)
    return content


def _require_versioning(command: MergeRemote) -> None:
    if command.versioning is Versioning.OFF:
        raise Unavailable("geo.settings_behind", f"the region has not heard yet that {command.bucket} keeps versions")


def _require_unlocked(found: versions.Version, here: Register, there: Register, at: At) -> None:
    """Raises PermissionDenied if a remote write would replace a locked version.

    Locks that the writing region knew of are not checked again, because it has checked them. The exception is a lock in
    compliance mode, which no region may override.
    """
    now = stamp_ms(at.stamp)
    locking = [here.dot, *(note.dot for note in here.notes.kept if note.name in version_notes.OF_LOCKS)]
    known = all(covers(there.vector, dot) for dot in locking)
    binding = (
        replace(found.lock, hold=False).forbids_deletion(now, bypass=True)
        or version_notes.compliance_until(here.notes) > now
    )
    if binding or (found.lock.forbids_deletion(now) and not known):
        raise make_locked_error()
