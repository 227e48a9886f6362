"""Records this region's writes to a replicated bucket, so that they can be sent to other regions.

The record is the version's replication entry, a CRDT register. It is stored in the same transaction as the write.

Each write is also reported to `shard.trackers`. A running restore job uses those trackers to detect that a client has
changed a version.
"""

from dataclasses import replace

from dwd.base.crdt.notes import UNEDITED, edit_notes
from dwd.base.crdt.register import overwrite
from dwd.base.crdt.resolutions import build_expiry_tombstone, mark_for_deletion
from dwd.base.ids import stamp_ms
from dwd.base.versions import NULL_VERSION, Lock
from dwd.meta.core.shard.replication import entries, version_notes
from dwd.meta.core.shard.replication.conflict_commands import LOSER_DELETED_VERSION
from dwd.meta.core.shard.replication.rows import Slot
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.tx import At, has_version

Description = tuple[bytes, Lock]
"""The headers and the lock of a version."""


def make_version_time(shard: Shard, bucket: str, at: At) -> At:
    """Returns the log index and timestamp for a new version.

    In a replicated bucket, the timestamp also encodes this region's ID, which makes it unique across regions.
    """
    return (
        At(index=at.index, stamp=entries.next_change_id(shard, bucket, at))
        if shard.own_region_if_replicated(bucket)
        else at
    )


def record_write(shard: Shard, bucket: str, key: bytes, name: int, at: At, *, size: int = 0, etag: str = "") -> None:
    """Records a new version or delete marker. `at` comes from `make_version_time`."""
    shard.trackers.record_change(bucket, key, name)
    if shard.own_region_if_replicated(bucket):
        slot = Slot(key=key.decode(), name=name)
        old = entries.find(shard.tx, bucket, slot)
        register = overwrite(None if old is None else old.register, at.stamp)
        entries.put(shard, bucket, slot, register, at, old=old, size=size, etag=etag)


def record_deletion(shard: Shard, bucket: str, key: bytes, name: int, at: At, *, expired: bool = False) -> None:
    """Records a version's deletion with a tombstone.

    `expired` means that a lifecycle rule deleted the version. The tombstone is then ordered directly after that
    version, so that a newer write in another region wins over it.
    """
    shard.trackers.record_change(bucket, key, name, deleted=True)
    if shard.own_region_if_replicated(bucket):
        slot = Slot(key=key.decode(), name=name)
        old = entries.find(shard.tx, bucket, slot)
        dot = entries.next_change_id(shard, bucket, at)
        current = None if old is None else old.register
        if current is not None and name == NULL_VERSION and has_version(shard.tx, LOSER_DELETED_VERSION):
            current = mark_for_deletion(current)
        register = (
            build_expiry_tombstone(current, dot)
            if expired and current is not None
            else overwrite(current, dot, deleted=True)
        )
        entries.put(shard, bucket, slot, register, at, old=old)


def record_edit(
    shard: Shard,
    bucket: str,
    key: bytes,
    name: int,
    at: At,
    *,
    before: Description,
    after: Description,
    repeated: tuple[str, ...] = (),
) -> None:
    """Records a change to a version's headers or lock. Fields in `repeated` count as written even if unchanged."""
    shard.trackers.record_change(bucket, key, name)
    slot = Slot(key=key.decode(), name=name)
    old = entries.find(shard.tx, bucket, slot) if shard.own_region_if_replicated(bucket) else None
    if old is None:
        return  # no other region has the version: AdoptVersions will replicate its current state
    old_values, new_values = version_notes.encode_note_values(*before), version_notes.encode_note_values(*after)
    changes = {
        note: new_values.get(note)
        for note in {*old_values, *new_values}
        if note in repeated or old_values.get(note) != new_values.get(note)
    }
    if not changes:
        return
    notes = old.register.notes
    if version_notes.RETENTION in changes:
        changes[version_notes.COMPLIANCE] = version_notes.make_compliance_note(notes, stamp_ms(at.stamp))
    if notes == UNEDITED:
        notes = edit_notes(notes, old_values, old.register.dot)
    notes = edit_notes(notes, changes, entries.next_change_id(shard, bucket, at))
    entries.put(shard, bucket, slot, replace(old.register, notes=notes), at, old=old, size=old.size, etag=old.etag)


def compliance_until(shard: Shard, bucket: str, key: str, name: int) -> int:
    """Returns the time (Unix ms) until which any region has put the version under compliance retention, or 0."""
    entry = entries.find(shard.tx, bucket, Slot(key=key, name=name)) if shard.own_region_if_replicated(bucket) else None
    return 0 if entry is None else version_notes.compliance_until(entry.register.notes)
