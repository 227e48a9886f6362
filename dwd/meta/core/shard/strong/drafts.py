"""Stores drafts, which are uncommitted writes to a strongly consistent bucket, together with their data.

The regions use Paxos to decide whether each draft is committed.

Invariants:
* a draft has no replication entry, so ordinary replication never sends it. No client can address it either;
* only `publish_value` turns a draft into an object, and only for a chosen Paxos value;
* a proposed draft is deleted only once a chosen Paxos value has decided it, or the bucket config under which it was
  proposed has ended.
"""

from dataclasses import replace

from dwd.base.crdt.register import Register
from dwd.base.errors import InvalidArgument
from dwd.base.ids import Stamp
from dwd.base.notifications import Event
from dwd.base.strong_buckets import strong_changing_error
from dwd.base.versions import CURRENT, NULL_VERSION, Versioning, draft_stamp, draft_version_id
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import objects
from dwd.meta.core.shard.outbox import pending_events
from dwd.meta.core.shard.outbox.rows import ObjectChange, make_creation_change
from dwd.meta.core.shard.replication import entries, inbound, slots, version_notes
from dwd.meta.core.shard.replication.commands import STEP_ROWS, MergeRemote
from dwd.meta.core.shard.replication.rows import HERE, Content, SharedEntry, Slot
from dwd.meta.core.shard.rows import Room
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.shard.strong import bucket_configs
from dwd.meta.core.shard.strong.rows import Decree
from dwd.meta.core.tx import At, Reader

COUNTED_MAX = 1000
"""The most drafts that are counted against a bucket's quota."""
_NOTHING = objects.NewObject(size=0, etag="", headers=b"", checksum="", part_count=0)


def write(shard: Shard, bucket: str, key: str, new: objects.NewObject | None, at: At, *, by: bytes = b"") -> int:
    """Stores a local write as a draft, and returns its version ID. If `new` is None, the write is a deletion.

    `by` are headers that name who deletes.
    """
    dot = entries.next_change_id(shard, bucket, at)
    shard.tx.run("UPDATE shares SET head = ? WHERE bucket = ?", (dot, bucket))
    slot, draft = (
        Slot(key=key, name=draft_version_id(dot)),
        new or replace(_NOTHING, headers=by if shard.trash.is_supported else b""),
    )
    content = Content(size=draft.size, etag=draft.etag, modified=dot, marker=new is None)
    slots.insert(shard, bucket, slot, content, draft, at)
    if shard.outbox.has_rules(bucket):
        change = (
            make_creation_change(CURRENT, new.size, new.etag, new.part_count)
            if new
            else ObjectChange(Event.DELETED, CURRENT)
        )
        pending_events.delay_draft_event(shard, bucket, key.encode(), dot, change._replace(origin=at.origin))
    return slot.name


def remaining_quota(reader: Reader, bucket: str, key: str, room: Room) -> Room:
    """Returns the quota that is left after reserving space for the undecided writes (drafts) of other keys.

    The space is reserved because a write cannot be refused once Paxos has chosen it.
    """
    largest: dict[bytes, int] = {}
    statement = "SELECT key, size, marker FROM drafts WHERE bucket = ? ORDER BY key, stamp DESC LIMIT ?"
    for draft_key, size, marker in reader.rows(statement, (bucket, COUNTED_MAX)):
        if not marker:
            largest[draft_key] = max(size, largest.get(draft_key, 0))
    largest.pop(key.encode(), None)
    more_bytes = more_objects = 0
    for draft_key, size in largest.items():
        old = objects.find(reader, bucket, draft_key)
        more_bytes += size if old is None else max(size - old.size, 0)
        more_objects += old is None
    return Room(bytes=room.bytes - more_bytes, objects=room.objects - more_objects)


def receive(shard: Shard, command: MergeRemote, at: At) -> Receipt:
    """Stores an undecided write (draft) that another region sent, unless this region already has it."""
    bucket, slot, content = command.bucket, Slot(key=command.key, name=command.slot), command.content
    shard.check_key_writable(bucket, slot.key.encode(), command.bucket_epoch)
    if not bucket_configs.config_epoch_of(shard, bucket):
        raise strong_changing_error(bucket)
    if slots.find(shard.tx, bucket, slot) is not None:
        return Receipt(index=at.index, stamp=at.stamp, existed=True)
    if content is None or content.marker:
        raise InvalidArgument("geo.malformed", "a draft travels with its object")
    version_notes.check(content.headers, command.register.notes)
    inbound.check(shard, command, content, at)
    slots.insert(shard, bucket, slot, content, inbound.attach_data(shard, command, content, at), at)
    return Receipt(index=at.index, stamp=at.stamp)


def read_as_entry(reader: Reader, bucket: str, slot: Slot) -> SharedEntry | None:
    """Builds a replication entry for a draft, so that it can be sent to other regions like an object version.

    Returns None if the draft does not exist.
    """
    draft, dot = slots.find(reader, bucket, slot), draft_stamp(slot.name)
    if draft is None:
        return None
    size, etag = draft.content.size, draft.content.etag
    return SharedEntry(slot=slot, register=Register(dot=dot), size=size, etag=etag, changed=dot, since=dot, source=HERE)


def publish_value(shard: Shard, bucket: str, key: str, decree: Decree, at: At, *, notifies: bool) -> bool:
    """Makes a chosen Paxos value visible, unless replication already delivered it or a later one.

    Returns False if the value's object data is not in this region.
    """
    slot = Slot(key=key, name=NULL_VERSION)
    old = entries.find(shard.tx, bucket, slot)
    if not decree.draft or (old is not None and old.register.dot >= decree.dot):
        return True
    new, coming = _NOTHING, None
    draft = slots.find(shard.tx, bucket, Slot(key=key, name=draft_version_id(decree.draft)))
    by = draft.content.headers if draft else b""
    if decree.etag is not None:
        if draft is None or draft.marker:
            return False
        new = objects.share_data(shard, draft.content, draft.content.headers)
        coming = (Content(size=new.size, etag=new.etag, modified=decree.dot), new)
    # If versioning was enabled while the bucket became strong, the feed keeps the null version among the others.
    versioned = shard.tx.row("SELECT 1 FROM versions WHERE bucket = ? AND key = ?", (bucket, key.encode()))
    versioning = Versioning.SUSPENDED if versioned else Versioning.OFF
    slots.replace_version(shard, bucket, slot, coming, at, versioning=versioning, keep_as=0, notifies=notifies, by=by)
    register = Register(dot=decree.dot, vector=decree.vector, deleted=coming is None)
    entries.put(shard, bucket, slot, register, at, old=old, size=new.size, etag=new.etag)
    return True


def drop_decided(shard: Shard, bucket: str, key: str, decree: Decree, at: At) -> None:
    """Deletes the key's drafts whose outcome is recorded in `decree`, the value that Paxos chose.

    Drafts that are too old to be decided are deleted too. Call `publish_value` first, because it needs the winning
    draft.
    """
    statement = "SELECT stamp FROM drafts WHERE bucket = ? AND key = ? ORDER BY stamp LIMIT ?"
    for (name,) in list(shard.tx.rows(statement, (bucket, key.encode(), STEP_ROWS))):
        if decree.is_decided_or_expired(draft_stamp(name)):
            drop(shard, bucket, key, draft_stamp(name), at)


def drop(shard: Shard, bucket: str, key: str, draft: Stamp, at: At) -> None:
    """Discards a draft, if it exists here."""
    slot = Slot(key=key, name=draft_version_id(draft))
    if draft > 0 and (version := slots.find(shard.tx, bucket, slot)):
        slots.remove_version(shard, bucket, slot, version, at)
        pending_events.discard_draft_event(shard, bucket, key.encode(), draft)
