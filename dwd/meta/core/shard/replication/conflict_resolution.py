"""Applies CloseConflict, which resolves a write conflict between regions and stores the result as a local write.

The write that lost the conflict is kept as a hidden version, called a conflict record, until this command closes it.

Invariants:
* one transaction releases the record's data and writes its replacement, so after a crash both or neither happened;
* the losing version is never decrypted here, so it can be chosen even if it uses a customer-provided key;
* if automatic resolution chooses the losing version, the former winner becomes a conflict record itself.
"""

from dataclasses import replace

from dwd.base.crdt.clock import region_of
from dwd.base.crdt.notes import UNEDITED, edit_notes
from dwd.base.crdt.register import Register, Replacement
from dwd.base.crdt.resolutions import build_resolution, origin_of
from dwd.base.errors import Busy, Conflict, InvalidArgument, NotFound
from dwd.base.versions import NULL_VERSION, UNLOCKED, Versioning, conflict_version_id
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import blocks, objects, quotas, versions
from dwd.meta.core.shard.replication import conflict_records, entries, read_conflicts, slots, version_notes
from dwd.meta.core.shard.replication.conflict_commands import (
    DECISIONS_MAX,
    KEEP_EDITS_VERSION,
    REPLACEMENTS_VERSION,
    CloseConflict,
    ConflictRecord,
    Keep,
)
from dwd.meta.core.shard.replication.rows import Content, Slot
from dwd.meta.core.shard.state import Shard, check_key_envelope, check_metadata
from dwd.meta.core.tx import At, Tx, has_version


def make_no_conflict_error(bucket: str) -> NotFound:
    """Returns the error for a conflict that is already resolved, or whose record has not reached this region yet."""
    hint = f"`dwctl geo conflict list {bucket}` shows the open ones, `dwctl geo conflict log {bucket}` the decided ones"
    return NotFound("geo.no_such_conflict", "no such conflict is open in this region", hint=hint)


def make_changed_error() -> Conflict:
    """Returns the error for resolving a conflict whose object has changed since the conflict was inspected."""
    return Conflict(
        "geo.conflict_changed",
        "the object was changed after the conflict was looked at",
        hint="look again with `dwctl geo conflict show`",
    )


def close_conflict(shard: Shard, command: CloseConflict, at: At) -> Receipt:
    """Applies CloseConflict, or raises one of its errors before the first write."""
    bucket, key = command.bucket, command.key.encode()
    shard.check_local_write(bucket, key + command.suffix.encode(), command.bucket_epoch)
    slot = Slot(key=command.key, name=conflict_version_id(command.dot))
    record, version = read_conflicts.find(shard.tx, bucket, slot), slots.find(shard.tx, bucket, slot)
    if record is None or version is None:
        raise make_no_conflict_error(bucket)
    _validate_decision(command, record)
    replacement = _find_earlier_copy(shard.tx, command, version.content)
    if command.keep is not Keep.CURRENT and replacement is None:
        replacement = Replacement(suffix=command.suffix, dot=entries.next_change_id(shard, bucket, at))
        _write_chosen_object(shard, command, record, version.content, at)
    slots.remove_version(shard, bucket, slot, version, at)
    closed = build_resolution(record.loser, entries.next_change_id(shard, bucket, at), deleted=True)
    closed = replace(closed, replacement=replacement)
    entries.put(shard, bucket, slot, closed, at, old=entries.find(shard.tx, bucket, slot))
    _record_decision(shard.tx, command, record, at)
    return Receipt(index=at.index, stamp=at.stamp)


def _validate_decision(command: CloseConflict, record: ConflictRecord) -> None:
    keep = command.keep
    if bool(command.suffix) != (keep is Keep.BOTH) or (command.merged is not None) != (keep is Keep.MERGED):
        raise InvalidArgument("geo.malformed", "keeping both sides takes a suffix, and merging takes an object")
    if keep is not Keep.BOTH and record.current_stamp != command.seen:
        raise make_changed_error()
    if _needs_resolution_write(command) and (
        command.versioning is Versioning.ENABLED or record.has_later_version or record.is_overtaken
    ):
        raise make_changed_error()
    if keep is Keep.CURRENT and record.is_early:
        raise Busy(
            "geo.winner_under_way",
            "the write that won has not come to this region yet",
            hint="wait for it, decide in its region, or keep the loser or both",  # stored text
        )


def _find_earlier_copy(tx: Tx, command: CloseConflict, lost: objects.Present) -> Replacement | None:
    """Finds an existing copy of the losing version under the key `command.key + command.suffix`.

    Another region may have sent that copy, and then failed before it sent the tombstone that closes the conflict.
    """
    if not (command.automatic and command.suffix and has_version(tx, REPLACEMENTS_VERSION)):
        return None
    entry = entries.find(tx, command.bucket, Slot(key=command.key + command.suffix, name=NULL_VERSION))
    if entry is None or (entry.size, entry.etag) != (lost.size, lost.etag):
        return None
    return Replacement(suffix=command.suffix, dot=entry.register.dot)


def _needs_resolution_write(command: CloseConflict) -> bool:
    return command.automatic and command.keep in {Keep.LOSER, Keep.MERGED}


def _write_chosen_object(
    shard: Shard, command: CloseConflict, record: ConflictRecord, lost: objects.Present, at: At
) -> None:
    bucket, key = command.bucket, (command.key + command.suffix).encode()
    new, old = _build_object(shard.tx, command, lost), objects.find(shard.tx, bucket, key)
    fresh = () if command.merged is None or command.merged.block is None else (command.merged.block,)
    if command.suffix and old is not None:
        raise Conflict("geo.conflict_key_taken", "the key with that suffix exists", hint="choose another --suffix")
    if sum(source is not None for source in (new.inline, new.blocks, new.manifest)) != 1:
        raise InvalidArgument("geo.malformed", "an object is either inline or in blocks")
    check_metadata(size=new.size, etag=new.etag, headers=new.headers, checksum=new.checksum)
    check_key_envelope(new.sealing)
    versions.check(shard, command.versioning, command.lock)
    blocks.check_new(shard, fresh, at)
    quotas.check(shard, bucket, key, new.size, old, command.versioning, command.room)

    if fresh:
        blocks.add(shard, fresh, bucket, key, "")
    else:
        objects.add_data_reference(shard, new)
    if _needs_resolution_write(command) and record.current is not None:
        restored = record.loser if command.keep is Keep.LOSER else None
        ruling = build_resolution(record.current, entries.next_change_id(shard, bucket, at), restored=restored)
        if command.keep is Keep.MERGED and has_version(shard.tx, KEEP_EDITS_VERSION):
            # The result continues the winner's notes, so that edits of the winner in other regions merge into it.
            notes = record.current.notes
            if notes == UNEDITED:
                notes = edit_notes(notes, version_notes.encode_note_values(new.headers, UNLOCKED), record.current.dot)
            ruling = replace(ruling, notes=notes)
        _write_resolution(shard, command, ruling, new, at)
    else:
        versions.write(shard, bucket, key, new, old, at, versioning=command.versioning, lock=command.lock)


def _build_object(tx: Tx, command: CloseConflict, lost: objects.Present) -> objects.NewObject:
    inline, sealing, merged = command.inline, command.sealing, command.merged
    if command.keep is Keep.LOSER:
        (inline,) = tx.row("SELECT data FROM inline_data WHERE id = ?", (lost.inline_id,)) or (None,)
        sealing = lost.sealing
    facts = merged or lost
    new = objects.NewObject(
        size=facts.size,
        etag=facts.etag,
        headers=facts.headers,
        checksum="",
        part_count=0,
        sealing=sealing,
        inline=inline,
    )
    if merged is not None:
        return replace(new, blocks=None if merged.block is None else merged.block.block)
    return replace(new, checksum=lost.checksum, part_count=lost.part_count, blocks=lost.blocks, manifest=lost.manifest)


def _write_resolution(shard: Shard, command: CloseConflict, ruling: Register, new: objects.NewObject, at: At) -> None:
    bucket, slot = command.bucket, Slot(key=command.key, name=NULL_VERSION)
    old, version = entries.find(shard.tx, bucket, slot), slots.find(shard.tx, bucket, slot)
    keep_as = 0
    if command.keep is Keep.LOSER and old is not None and version is not None and not version.marker:
        keep_as = conflict_records.add_record(shard, bucket, slot.key, old.register, ruling, version, at)
    content = Content(size=new.size, etag=new.etag, modified=ruling.client_dot)
    slots.replace_version(shard, bucket, slot, (content, new), at, versioning=command.versioning, keep_as=keep_as)
    entries.put(shard, bucket, slot, ruling, at, old=old, size=new.size, etag=new.etag)


def _record_decision(tx: Tx, command: CloseConflict, record: ConflictRecord, at: At) -> None:
    bucket = command.bucket
    (last,) = tx.row("SELECT number FROM decisions WHERE bucket = ? ORDER BY number DESC LIMIT 1", (bucket,)) or (0,)
    decided = (command.key.encode(), command.dot, int(command.keep), command.who, at.stamp, command.suffix)
    regions = (0 if side is None else region_of(origin_of(side)) for side in (record.loser, record.current))
    tx.run("INSERT INTO decisions VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)", (bucket, last + 1, *decided, *regions))
    tx.run("DELETE FROM decisions WHERE bucket = ? AND number <= ?", (bucket, last + 1 - DECISIONS_MAX))
