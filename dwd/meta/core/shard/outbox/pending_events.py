"""Delays the notifications of a strong (linearizable) bucket until Paxos has decided and ordered its writes.

A local write that Paxos has not decided yet is called a draft. Its event is emitted when Paxos accepts the draft, not
when the write becomes visible. An accepted write may never become visible here, because this region may learn of a
later write first.

If a write from another region arrives while the key has a draft, that write's event is delayed too. Paxos may order the
draft first, and the events must follow that order.
"""

import json
from dataclasses import asdict

from dwd.base.notifications import Event, RequestOrigin
from dwd.meta.core.shard.outbox import schema
from dwd.meta.core.shard.outbox.rows import ObjectChange
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.shard.strong.rows import Decree, Fate

_OF_KEY = "FROM outbox_drafts WHERE bucket = ? AND key = ?"


def delay_draft_event(shard: Shard, bucket: str, key: bytes, dot: int, change: ObjectChange) -> None:
    """Holds back the event of a local write that Paxos has not decided yet (a draft)."""
    shard.tx.run("INSERT OR REPLACE INTO outbox_drafts VALUES (?, ?, 0, ?, ?)", (bucket, key, dot, _encode(change)))


def delay_replicated_event(shard: Shard, bucket: str, key: bytes, dot: int) -> None:
    """Holds back the event of a just-replicated write, if Paxos has yet to decide a local write of the same key."""
    if shard.outbox.changes and bucket in shard.strong_buckets() and _has_drafts(shard, bucket, key):
        *_, change = shard.outbox.changes.pop()
        shard.tx.run(f"DELETE {_OF_KEY} AND replicated = 1", (bucket, key))
        shard.tx.run("INSERT INTO outbox_drafts VALUES (?, ?, 1, ?, ?)", (bucket, key, dot, _encode(change)))


def emit_decided_events(shard: Shard, bucket: str, key: bytes, decree: Decree) -> bool:
    """Emits the delayed events of the writes that the chosen Paxos value `decree` confirms.

    Returns whether it emitted an event for the write that `decree` makes current.
    """
    if not shard.outbox.has_rules(bucket):
        return False
    drafts = {
        dot: _decode(text)
        for dot, text in shard.tx.rows(f"SELECT dot, change {_OF_KEY} AND replicated = 0", (bucket, key))
    }
    done = {
        verdict.draft: drafts[verdict.draft]
        for verdict in decree.verdicts
        if _took_effect(drafts.get(verdict.draft), verdict.fate)
    }
    last = done.pop(decree.draft, None)
    changes = list(done.values())
    if held := shard.tx.row(f"SELECT dot, change {_OF_KEY} AND replicated = 1 AND dot <= ?", (bucket, key, decree.dot)):
        shard.tx.run(f"DELETE {_OF_KEY} AND replicated = 1", (bucket, key))
        if held[0] == decree.dot:
            last = last or _decode(held[1])
        elif not changes:  # otherwise its place among them is unknown, and a later write has replaced it anyway
            changes.append(_decode(held[1]))
    for change in changes if last is None else (*changes, last):
        shard.outbox.add(bucket, key, change)
    return last is not None


def discard_draft_event(shard: Shard, bucket: str, key: bytes, dot: int) -> None:
    """Deletes the delayed event of a draft (an undecided local write) that is being discarded.

    If the key has no other drafts, this emits the delayed event of a replicated write, if there is one.
    """
    if not schema.is_supported(shard.tx):
        return
    shard.tx.run(f"DELETE {_OF_KEY} AND replicated = 0 AND dot = ?", (bucket, key, dot))
    was_last = shard.tx.changed() and not _has_drafts(shard, bucket, key)
    if was_last and (held := shard.tx.row(f"SELECT change {_OF_KEY}", (bucket, key))):
        shard.tx.run(f"DELETE {_OF_KEY}", (bucket, key))
        shard.outbox.add(bucket, key, _decode(held[0]))


def _has_drafts(shard: Shard, bucket: str, key: bytes) -> bool:
    return shard.tx.row(f"SELECT 1 {_OF_KEY} AND replicated = 0", (bucket, key)) is not None


def _took_effect(change: ObjectChange | None, fate: Fate) -> bool:
    if change is None:
        return False
    return fate is Fate.DONE_ON_OBJECT or (fate is Fate.DONE_ON_NOTHING and change.event is not Event.DELETED)


def _encode(change: ObjectChange) -> str:
    origin = asdict(change.origin or RequestOrigin())
    return json.dumps([change.event, change.version, change.size, change.etag, origin])


def _decode(text: str) -> ObjectChange:
    event, version, size, etag, origin = json.loads(text)
    return ObjectChange(Event(event), version, size, etag, origin=RequestOrigin(**origin))
