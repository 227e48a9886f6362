"""Stores notification events in the transaction of the command that caused them, and removes them after delivery.

The outbox has one queue for each bucket and webhook, sorted by position.

Invariants:
* a key's later events always get higher positions, because a position contains the log index. This holds across shard
  splits and merges too;
* after a `flush`, `outbox_queues` has each queue's exact totals, regardless of how log entries were batched.
"""

import json
from typing import NamedTuple

from dwd.base.errors import Corrupt, InvalidArgument, VersionRefused
from dwd.base.header_format import decode_header_parts
from dwd.base.notifications import Event, RequestOrigin, Rule, cursor_name, decode_rules, has_exact_names
from dwd.base.versions import CURRENT
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.outbox import schema
from dwd.meta.core.shard.outbox.commands import PAGE_MAX, OutboxCommand, RemoveEvents, SetSubscription
from dwd.meta.core.shard.outbox.rows import ORDINAL_BITS, ROW_OVERHEAD_BYTES, ObjectChange, encode_details
from dwd.meta.core.tx import At, Tx

CACHED_BUCKETS_MAX = 1_000

_NO_ORIGIN = RequestOrigin()
_BY_ACTION = {"CopyObject": Event.COPIED, "PostObject": Event.POSTED, "Browsing/RestoreObjectVersion": Event.COPIED}
_BY_LIFECYCLE = {Event.DELETED: Event.EXPIRED, Event.MARKED: Event.EXPIRY_MARKED}
_CREATIONS = (Event.PUT, Event.COMPLETED)
_HEAD = "FROM outbox WHERE bucket = ? AND webhook = ? AND (position, key) <= (?, ?)"
_TAGGING = {"PutObjectTagging": Event.TAGGED, "DeleteObjectTagging": Event.UNTAGGED}
"""The event that each tagging request emits, even if the tags do not change. An unchanged ACL emits no event."""


class _Subscription(NamedTuple):
    owner: str
    rules: tuple[Rule, ...]
    exact_names: bool


class Outbox:
    """A shard's outbox of notification events.

    A command reports each of its changes with `add`. After the command, the shard's state machine calls `record` to
    store the events.
    """

    def __init__(self, tx: Tx) -> None:
        self._tx = tx
        self.changes: list[tuple[str, bytes, ObjectChange]] = []
        self._has_rules: dict[str, bool] = {}
        self._subscriptions: dict[str, _Subscription] = {}
        self._sums: dict[tuple[str, str], list[int]] = {}

    def has_rules(self, bucket: str) -> bool:
        """Returns whether the bucket has notification rules."""
        if bucket not in self._has_rules:
            statement = "SELECT 1 FROM subscriptions WHERE bucket = ? AND length(rules) > 0"
            self._has_rules[bucket] = schema.is_supported(self._tx) and self._tx.row(statement, (bucket,)) is not None
        return self._has_rules[bucket]

    def add(self, bucket: str, key: bytes, change: ObjectChange) -> None:
        """Buffers a change to a bucket that has notification rules. The command must not fail after this call."""
        self.changes.append((bucket, key, change))

    def record(self, at: At, *, by_lifecycle: bool) -> None:
        """Writes the current command's buffered changes to the outbox, once for each webhook whose rules match."""
        changes, self.changes = self.changes, []
        for position, (bucket, key, change) in enumerate(changes, at.index << ORDINAL_BITS):
            event, origin = change.event, change.origin or at.origin or _NO_ORIGIN
            owner, rules, exact_names = self._subscriptions.get(bucket) or self._load_subscription(bucket)
            if not exact_names:
                if by_lifecycle and event is Event.DELETED and change.version != CURRENT:
                    continue  # neither 1.1 nor AWS reports the expiry of an old version as a removal
            elif by_lifecycle:
                event = _BY_LIFECYCLE[event]
            elif event in _CREATIONS:
                event = _BY_ACTION.get(origin.action, event)
            wanted: dict[str, list[str]] = {}
            for rule in rules:
                if rule.matches(event, key.decode()):
                    wanted.setdefault(rule.webhook, []).append(rule.rule_id)
            for webhook, ids in wanted.items():
                text = encode_details(event, ids, owner, change, origin)
                row = (bucket, webhook, position, key, at.stamp, text)
                self._tx.run("INSERT INTO outbox VALUES (?, ?, ?, ?, ?, ?)", row)
                self.adjust_totals(bucket, webhook, 1, len(key) + len(text))

    def apply(self, command: OutboxCommand, at: At) -> Receipt:
        """Removes events or sets a subscription. Raises InvalidArgument for a limit that is out of range."""
        if isinstance(command, RemoveEvents):
            return Receipt(index=at.index, stamp=at.stamp, count=self._remove(command))
        self._subscribe(command, at)
        return Receipt(index=at.index, stamp=at.stamp)

    def adjust_totals(self, bucket: str, webhook: str, events: int, content_bytes: int) -> None:
        """Buffers a change to a queue's event count and size. `content_bytes` covers the events' keys and details."""
        sums = self._sums.setdefault((bucket, webhook), [0, 0])
        sums[0] += events
        sums[1] += content_bytes + events * (len(bucket) + len(webhook) + ROW_OVERHEAD_BYTES)

    def flush(self) -> None:
        """Writes the buffered changes to each queue's event count and size."""
        while self._sums:
            queue, (events, size) = self._sums.popitem()
            self._tx.run(
                "INSERT INTO outbox_queues VALUES (?1, ?2, ?3, ?4, ?5)"
                " ON CONFLICT DO UPDATE SET events = events + ?4, bytes = bytes + ?5",
                (*queue, cursor_name(queue[1]), events, size),
            )
            if events <= 0:
                self._tx.run("DELETE FROM outbox_queues WHERE bucket = ? AND webhook = ? AND events = 0", queue)

    def _subscribe(self, command: SetSubscription, at: At) -> None:
        cursors = json.dumps(sorted({cursor_name(rule.webhook) for rule in _decode_rules_or_empty(command.rules)}))
        self._tx.run(
            "INSERT INTO subscriptions VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)"
            " ON CONFLICT DO UPDATE SET revision = ?2, owner = ?5, rules = ?6, cursors = ?7 WHERE revision <= ?2",
            (command.bucket, command.revision, at.index, at.stamp, command.owner, command.rules, cursors),
        )
        self._has_rules.pop(command.bucket, None)
        self._subscriptions.pop(command.bucket, None)

    def _remove(self, command: RemoveEvents) -> int:
        if not 0 < command.limit <= PAGE_MAX:
            raise InvalidArgument("meta.limit", f"a limit of 1 to {PAGE_MAX} events")
        queue = (command.bucket, command.webhook)
        statement = f"SELECT position, key, length(key) + length(details) {_HEAD} ORDER BY position, key LIMIT ?"
        rows = list(self._tx.rows(statement, (*queue, command.position, command.key.encode(), command.limit)))
        if rows:
            self._tx.run(f"DELETE {_HEAD}", (*queue, *rows[-1][:2]))
            self.adjust_totals(*queue, -len(rows), -sum([row[2] for row in rows]))
        return len(rows)

    def _load_subscription(self, bucket: str) -> _Subscription:
        owner, rules = self._tx.row("SELECT owner, rules FROM subscriptions WHERE bucket = ?", (bucket,)) or ("", b"")
        if len(self._subscriptions) >= CACHED_BUCKETS_MAX:
            self._subscriptions.clear()
        loaded = self._subscriptions[bucket] = _Subscription(
            owner, _decode_rules_or_empty(rules), has_exact_names(rules)
        )
        return loaded


def _decode_rules_or_empty(encoded: bytes) -> tuple[Rule, ...]:
    try:
        return decode_rules(encoded)
    except Corrupt:  # the worker logs it; raising it here would stop every replica
        return ()


def list_header_events(
    before: bytes, after: bytes, origin: RequestOrigin | None, *, version: int, size: int, etag: str
) -> list[ObjectChange]:
    """Returns the notification events for a change to an object's stored headers, such as new tags or a new ACL.

    Unreadable headers give no events, because a shard accepts any bytes as headers.
    """
    try:
        old, new = decode_header_parts(before).more, decode_header_parts(after).more
    except Corrupt, VersionRefused:
        return []
    events = []
    if origin is not None and origin.action in _TAGGING:
        events.append(_TAGGING[origin.action])
    elif old.get("tags") != new.get("tags"):
        events.append(Event.TAGGED if new.get("tags") else Event.UNTAGGED)
    if old.get("access") != new.get("access"):
        events.append(Event.ACL_SET)
    if old.get("class") != new.get("class"):
        events.append(Event.TRANSITIONED)
    was, until = old.get("restored", 0), new.get("restored", 0)
    if was != until:  # an archived object can be read at once, so its restore is complete when it begins
        events += [Event.RESTORE_BEGUN, Event.RESTORED] if until else [Event.RESTORE_EXPIRED]
    storage_class = new.get("class", "")
    if not isinstance(storage_class, str) or type(until) is not int:
        return []
    return [ObjectChange(event, version, size, etag, storage_class, until) for event in events]
