"""Stores replication entries. An entry is the CRDT register of one version in a replicated bucket.

The entries, in the order of their changes, form the bucket's replication feed. The column `history` holds most of the
`Register` as a JSON array. A dot is the timestamp and region that identify a change.

    always                               version vector, lost_to, edits seen, [[note name, dot, value], ...]
    then, after a conflict resolution    [winner, seen, origin], the fields of `Register.ruling`
    then, for a closed conflict record   optionally [suffix, dot] of `Register.replacement`; release 1.1 ignores it

Invariants:
* every change gets the next position in the feed;
* the digest of a leaf in the bucket's Merkle tree is the sum of its entries' digests.
"""

import json

from dwd.base.crdt import merkle
from dwd.base.crdt.clock import next_dot
from dwd.base.crdt.notes import notes_from_json, notes_to_json
from dwd.base.crdt.register import Register, Replacement, Ruling
from dwd.base.errors import Unavailable
from dwd.base.ids import RegionId, Stamp
from dwd.meta.core.shard.replication.conflict_commands import REPLACEMENTS_VERSION
from dwd.meta.core.shard.replication.rows import HERE, SharedEntry, Slot
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.tx import At, Reader, Row, Tx, has_version

COLUMNS = "key, slot, dot, deleted, history, size, etag, changed, since, source"
_FIND = f"SELECT {COLUMNS} FROM entries WHERE bucket = ? AND leaf = ? AND key = ? AND slot = ?"


def find(reader: Reader, bucket: str, slot: Slot) -> SharedEntry | None:
    """Returns the replication entry of one version of a key, or None."""
    key = slot.key.encode()
    row = reader.row(_FIND, (bucket, merkle.leaf_of(key), key, slot.name))
    return None if row is None else decode_entry(row)


def decode_entry(row: Row) -> SharedEntry:
    """Decodes a row of COLUMNS into a replication entry."""
    key, name, dot, deleted, history, size, etag, changed, since, source = row
    return SharedEntry(
        slot=Slot(key=key.decode(), name=name),
        register=_decode_register(dot, history, deleted=bool(deleted)),
        size=size,
        etag=etag,
        changed=changed,
        since=since,
        source=source,
    )


def make_not_replicated_error(bucket: str) -> Unavailable:
    """Returns the error for a replication request that arrives before the shard has begun to replicate the bucket."""
    return Unavailable("geo.not_shared", f"bucket {bucket} is not ready for other regions yet", hint="try again soon")


def next_change_id(shard: Shard, bucket: str, at: At, *, above: int = 0) -> Stamp:
    """Returns the dot (timestamp and region) of the bucket's next change. It stays the same until `put` is called."""
    (head,) = shard.tx.row("SELECT head FROM shares WHERE bucket = ?", (bucket,)) or (0,)
    return next_dot(max(head, above), at.stamp, shard.own_region_if_replicated(bucket))


def put(
    shard: Shard,
    bucket: str,
    slot: Slot,
    register: Register,
    at: At,
    *,
    old: SharedEntry | None,
    size: int = 0,
    etag: str = "",
    source: RegionId = HERE,
) -> None:
    """Stores a replication entry at the end of the bucket's feed, replacing `old`, and updates the Merkle tree."""
    tx, key = shard.tx, slot.key.encode()
    leaf = merkle.leaf_of(key)
    since = changed = next_change_id(shard, bucket, at, above=register.newest)
    digest, versions = merkle.digest_of(key, slot.name, register, etag), int(not register.deleted)
    if old is not None:
        digest -= merkle.digest_of(key, slot.name, old.register, old.etag)
        versions -= not old.register.deleted
        if tx.row("SELECT 1 FROM feeds WHERE bucket = ? AND cursor < ?", (bucket, old.changed)):
            since = old.since  # or a key that is written all the time would never seem to lag
    written = (register.dot, int(register.deleted), _encode_history(tx, register))
    tx.run(
        "INSERT OR REPLACE INTO entries VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        (bucket, leaf, key, slot.name, *written, size, etag, changed, since, source),
    )
    tx.run("UPDATE shares SET head = ? WHERE bucket = ?", (changed, bucket))
    add_to_leaf(tx, bucket, leaf, digest, versions)


def subtract_from_leaf(tx: Tx, bucket: str, entry: SharedEntry) -> None:
    """Subtracts a removed entry from the digest and version count of its Merkle leaf."""
    key = entry.slot.key.encode()
    digest = merkle.digest_of(key, entry.slot.name, entry.register, entry.etag)
    add_to_leaf(tx, bucket, merkle.leaf_of(key), -digest, -int(not entry.register.deleted))


def add_to_leaf(tx: Tx, bucket: str, leaf: int, digest: int, versions: int) -> None:
    row = tx.row("SELECT digest, versions FROM leaves WHERE bucket = ? AND leaf = ?", (bucket, leaf)) or (b"", 0)
    if row[1] + versions:
        total = ((int.from_bytes(row[0]) + digest) % merkle.MODULUS).to_bytes(merkle.DIGEST_BYTES)
        tx.run("INSERT OR REPLACE INTO leaves VALUES (?, ?, ?, ?)", (bucket, leaf, total, row[1] + versions))
    else:
        tx.run("DELETE FROM leaves WHERE bucket = ? AND leaf = ?", (bucket, leaf))


def _encode_history(reader: Reader, register: Register) -> str:
    parts = [register.vector, register.lost_to, *notes_to_json(register.notes)]
    if ruling := register.ruling:
        parts.append((ruling.winner, ruling.seen, ruling.origin))
        if (replacement := register.replacement) and has_version(reader, REPLACEMENTS_VERSION):
            parts.append((replacement.suffix, replacement.dot))
    return json.dumps(parts, separators=(",", ":")) if any(parts) else ""


def _decode_register(dot: Stamp, history: str, *, deleted: bool) -> Register:
    if not history:
        return Register(dot=dot, deleted=deleted)
    vector, lost_to, edits, live_notes, *extras = json.loads(history)
    ruling = next((Ruling(winner=winner, seen=tuple(seen), origin=origin) for winner, seen, origin in extras), None)
    replacement = Replacement(suffix=extras[1][0], dot=extras[1][1]) if len(extras) > 1 else None
    notes = notes_from_json([edits, live_notes])
    return Register(
        dot=dot,
        vector=tuple(vector),
        deleted=deleted,
        notes=notes,
        lost_to=lost_to,
        ruling=ruling,
        replacement=replacement,
    )
