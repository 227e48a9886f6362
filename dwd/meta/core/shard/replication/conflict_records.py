"""Stores the writes and deletions that lost a conflict between regions (`dwd.base.crdt.resolutions`).

A losing write is kept as a hidden version, called a conflict record. A losing deletion is kept as a hidden tombstone,
called a trace. Every change is identified by its timestamp and region, together called a dot. `conflict_version_id`
derives the hidden version's ID from that dot.

Resolving a conflict turns its record into a tombstone with a new dot. That tombstone still lists the writes that the
losing writer had seen.
"""

from collections.abc import Iterator
from dataclasses import replace

from dwd.base.crdt import merkle, resolutions
from dwd.base.crdt.register import Register, overwrites_unseen
from dwd.base.ids import stamp_ms
from dwd.base.versions import LATEST, NULL_VERSION, Versioning, conflict_version_id, is_hidden_version
from dwd.meta.core.shard import objects
from dwd.meta.core.shard.replication import entries, slots
from dwd.meta.core.shard.replication.conflict_commands import REPLACEMENTS_VERSION
from dwd.meta.core.shard.replication.rows import Content, SharedEntry, Slot
from dwd.meta.core.shard.restore.commands import PLACEMENTS_MAX
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.shard.versions import Version
from dwd.meta.core.tx import At, Reader, has_version

SUCCESSORS_MAX = 64
"""The most later conflict records of a key that are read to check whether a write was superseded."""
_LATER = (
    f"SELECT {entries.COLUMNS} FROM entries"
    " WHERE bucket = ? AND leaf = ? AND key = ? AND slot > ? ORDER BY slot LIMIT ?"
)


def record_losing_write(
    shard: Shard, bucket: str, slot: Slot, here: Register, there: Register, found: Version | None, at: At
) -> int:
    """Records a conflict if a remote write replaces a local write or deletion that the remote writer had not seen.

    `here` is the local state, and `there` is the remote state.

    Returns the version ID under which to keep the losing data, or 0 if it need not be kept.
    """
    if found is not None and not found.marker:
        # The resolving region also recorded the winner that it replaced, but that may lack edits or never arrive.
        is_put_aside = resolutions.replaces_client_write(there, here) and has_version(shard.tx, REPLACEMENTS_VERSION)
        is_kept = overwrites_unseen(there, here) or is_put_aside
        return add_record(shard, bucket, slot.key, here, there, found, at) if is_kept else 0
    trace = resolutions.build_deletion_trace(here, there) if slot.name == NULL_VERSION else None
    beside = Slot(key=slot.key, name=conflict_version_id(here.dot))
    if trace is not None and entries.find(shard.tx, bucket, beside) is None:
        entries.put(shard, bucket, beside, trace, at, old=None)
    return 0


def add_record(shard: Shard, bucket: str, key: str, loser: Register, winner: Register, found: Version, at: At) -> int:
    """Adds the replication entry (CRDT state) of a new conflict record.

    Returns the version ID under which to store the record's data, or 0 if the record already exists.
    """
    slot, content = Slot(key=key, name=conflict_version_id(loser.dot)), found.content
    if entries.find(shard.tx, bucket, slot) is not None:
        return 0
    entries.put(
        shard,
        bucket,
        slot,
        replace(loser, lost_to=winner.client_dot),
        at,
        old=None,
        size=content.size,
        etag=content.etag,
    )
    return slot.name


def record_racing_version(shard: Shard, bucket: str, slot: Slot, register: Register, at: At) -> bool:
    """Records a conflict if a conditional write that has just arrived as a new version has raced with another one.

    Both versions stay. The record repeats the earlier one, whose writer was told that it had won. Returns whether a
    record was added.
    """
    key, start = slot.key.encode(), max(resolutions.read_followed_version(register), LATEST)
    rows = list(shard.tx.rows(_LATER, (bucket, merkle.leaf_of(key), key, start, SUCCESSORS_MAX)))
    for other in map(entries.decode_entry, rows):
        if other.register.deleted or is_hidden_version(other.slot.name):
            continue
        loser, winner = sorted((register, other.register), key=lambda one: one.dot)
        found = slots.find(shard.tx, bucket, Slot(key=slot.key, name=loser.dot))
        if not resolutions.have_raced(loser, winner) or found is None or found.marker:
            continue
        if name := add_record(shard, bucket, slot.key, loser, winner, found, at):
            data = objects.share_data(shard, found.content, found.content.headers, inline_id=-at.index * PLACEMENTS_MAX)
            content = Content(size=data.size, etag=data.etag, modified=loser.dot)
            slots.insert(shard, bucket, Slot(key=slot.key, name=name), content, data, at)
            return True
    return False


def is_superseded(reader: Reader, bucket: str, key: str, register: Register) -> bool:
    """Returns whether a client overwrote or deleted this write, and that later change then lost a conflict itself."""
    return any(_find_successors(reader, bucket, key, register))


def is_deleted(reader: Reader, bucket: str, key: str, loser: Register, winner: Register | None) -> bool:
    """Returns whether a client deleted the key after seeing the conflicting version `loser`.

    The deletion counts even if it later lost a conflict or was overwritten.
    """
    origin = resolutions.origin_of(loser)
    if (
        winner is not None
        and resolutions.has_seen(winner, origin)
        and (winner.deleted or resolutions.follows_deletion(winner, origin))
    ):
        return True
    later = _find_successors(reader, bucket, key, loser)
    return any(_is_losing_deletion(entry) or resolutions.follows_deletion(entry.register, origin) for entry in later)


def undo_resolution(shard: Shard, bucket: str, key: str, versioning: Versioning, at: At) -> None:
    """Undoes an automatic conflict resolution that restored a version which a client had deleted.

    The restored data becomes a conflict record again.
    """
    slot = Slot(key=key, name=NULL_VERSION)
    old = entries.find(shard.tx, bucket, slot)
    if old is None or not resolutions.holds_restored_version(old.register):
        return
    version = slots.find(shard.tx, bucket, slot)
    if version is None or not any(map(_is_losing_deletion, _find_successors(shard.tx, bucket, key, old.register))):
        return
    if version.lock.forbids_deletion(stamp_ms(at.stamp)):
        return
    tombstone = resolutions.build_resolution(old.register, entries.next_change_id(shard, bucket, at), deleted=True)
    keep_as = add_record(shard, bucket, key, old.register, tombstone, version, at)
    slots.replace_version(shard, bucket, slot, None, at, versioning=versioning, keep_as=keep_as)
    entries.put(shard, bucket, slot, tombstone, at, old=old)


def _find_successors(reader: Reader, bucket: str, key: str, register: Register) -> Iterator[SharedEntry]:
    origin, raw = resolutions.origin_of(register), key.encode()
    rows = list(reader.rows(_LATER, (bucket, merkle.leaf_of(raw), raw, conflict_version_id(origin), SUCCESSORS_MAX)))
    return (entry for entry in map(entries.decode_entry, rows) if resolutions.has_seen(entry.register, origin))


def _is_losing_deletion(entry: SharedEntry) -> bool:
    return entry.register.deleted and entry.slot.name == conflict_version_id(entry.register.dot)
