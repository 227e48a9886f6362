"""Sends bucket notifications to one webhook by reading the change feeds of the metadata shards.

A change feed lists a shard's changed keys in log order, and the webhook has a cursor in each feed. Events normally come
from the shard's outbox instead, which is its queue of undelivered events. Release 1.1 had no outboxes, so the feed
supplies the changes made before a shard got its outbox. Feed events are less complete: the feed keeps only the latest
state of a key, and nothing about the request.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, Corrupt
from dwd.base.ids import GroupId, LogIndex, Stamp
from dwd.base.limits import CALL_SECONDS
from dwd.base.notifications import Event, Rule, cursor_name
from dwd.base.versions import CURRENT
from dwd.meta.client import MetaClient
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.commands import GetCursor, SetCursor
from dwd.meta.core.shard.cursors import NO_BUCKET, decode_feed_position, encode_feed_position
from dwd.meta.core.shard.outbox.commands import Subscription
from dwd.meta.core.shard.outbox.rows import Details
from dwd.meta.core.shard.queries import ChangesAnswer, ChangesPage
from dwd.meta.core.shard.rows import Change
from dwd.objects.notifications.core.minio_records import encode_minio_message
from dwd.objects.notifications.core.records import ObjectEvent, encode_event_message
from dwd.objects.notifications.outboxes import TOLD, read_subscriptions
from dwd.objects.notifications.webhook import Poster, Webhook

PAGE = 200
"""The number of changes read and sent at a time."""
KEPT_SECONDS = 60.0
"""The longest time for which a cursor that has advanced stays unsaved, even if no event was sent.

A shard's feed forgets old deletions. If the saved cursor fell behind them, the sender would wrongly report lost events.
"""

_log = structlog.get_logger("dwd.notifying")


@dataclass(slots=True, kw_only=True)
class _FeedCursor:
    """The delivery position in one shard's change feed."""

    index: LogIndex
    stamp: Stamp
    """The timestamp up to which all writes were delivered.

    If such a write reappears in the feed, only its metadata has changed.
    """
    latest: Stamp
    """The newest write timestamp read so far. It becomes `stamp` only when the sender reaches the end of the feed.

    Until then, an older write may still follow, because a metadata change moves a write to the end of the feed.
    """
    kept: LogIndex
    kept_at: float
    """When the index `kept` was saved in the shard, on the monotonic clock."""
    settled: LogIndex | None = None
    """The shard's locally applied log index when the sender last caught up with the feed."""
    gaps: bool = False
    """Whether undelivered deletions have expired from the feed."""


class FeedSender:
    """Sends events from the shards' change feeds to the webhook `name`."""

    def __init__(self, *, meta: MetaClient, clock: Clock, poster: Poster, region: str, name: str) -> None:
        self._meta, self._clock, self._poster = meta, clock, poster
        self._region, self._remote = region, name.partition("/")[0]
        self._cursor = cursor_name(name)
        self._places: dict[GroupId, _FeedCursor] = {}
        self.finished: set[GroupId] = set()
        """The shards whose change feed has been fully sent to the webhook.

        Events from a shard's outbox may be sent only once the shard is in this set.
        """

    def keep(self, led: Collection[GroupId]) -> None:
        """Drops the state of shards that this node no longer leads."""
        self._places = {group: cursor for group, cursor in self._places.items() if group in led}
        self.finished.intersection_update(led)

    async def send_remaining_page(self, group: GroupId, webhook: Webhook, rules: Mapping[str, Sequence[Rule]]) -> bool:
        """Sends a page of changes that predate the shard's outbox, and returns whether there may be more.

        Removes the cursor after the last page.
        """
        query = GetCursor(bucket=NO_BUCKET, name=self._cursor)
        if (await self._meta.read_group(group, query, deadline=self._new_deadline())).value:
            recorded = await read_subscriptions(self._meta, group, deadline=self._new_deadline())
            more = await self._send_page(group, webhook, rules, recorded)
            if more or any(group in self._meta.holders(bucket) for bucket in rules.keys() - recorded.keys()):
                return more
            await self._save_cursor(group, b"")
        self._places.pop(group, None)
        self.finished.add(group)
        return False

    async def delete_cursors(self, led: Collection[GroupId]) -> None:
        """Deletes the feed cursors of a webhook that no rule uses.

        If the webhook is configured again, it receives only later events.
        """
        for group in set(led) - self.finished:
            await self._save_cursor(group, b"")

    async def _send_page(
        self,
        group: GroupId,
        webhook: Webhook,
        rules: Mapping[str, Sequence[Rule]],
        recorded: Mapping[str, Subscription],
    ) -> bool:
        position = self._meta.position(group)
        cursor = self._places.get(group)
        if cursor is None:
            cursor = self._places[group] = await self._load_cursor(group)
        has_sent, more = False, False
        if cursor.settled != position:
            page = await self._read_changes(group, cursor)
            changes = [
                change
                for change in page.changes
                if _must_send_from_feed(change, cursor.stamp, recorded.get(change.bucket))
            ]
            events = [
                event
                for change in changes
                if (event := self._build_matching_event(change, rules.get(change.bucket, ())))
            ]
            if events:
                await self._post(webhook, events)
            has_sent, more = bool(events), page.more
            cursor.index = page.next_after
            cursor.latest = max(cursor.latest, *(change.stamp for change in page.changes), Stamp(0))
            if not more:
                cursor.stamp, cursor.settled, cursor.gaps = cursor.latest, position, False
        if cursor.index > cursor.kept and (has_sent or self._clock.monotonic() >= cursor.kept_at + KEPT_SECONDS):
            await self._save_cursor(group, encode_feed_position(cursor.index, cursor.stamp))
            cursor.kept, cursor.kept_at = cursor.index, self._clock.monotonic()
        return more

    def _build_matching_event(self, change: Change, rules: Sequence[Rule]) -> ObjectEvent | None:
        event = classify_change(change)
        if not (rule_ids := [rule.rule_id for rule in rules if rule.matches(event, change.key)]):
            return None
        row = self._meta.view.bucket(change.bucket)
        details = Details(event, rule_ids, "" if row is None else row.owner, change.version, change.size, change.etag)
        return ObjectEvent(change.bucket, change.key, change.changed, change.stamp, details)

    async def _read_changes(self, group: GroupId, cursor: _FeedCursor) -> ChangesAnswer:
        """Reads the changes after the cursor. Writes are always available; deletions are forgotten after a day."""
        try:
            return await self._query_changes(group, cursor)
        except Conflict as error:
            if error.code != "meta.feed_truncated" or cursor.gaps:
                raise
            _log.error("webhook was unreachable for too long: it will miss old deletions", remote=self._remote)
            cursor.gaps = True
            return await self._query_changes(group, cursor)

    async def _query_changes(self, group: GroupId, cursor: _FeedCursor) -> ChangesAnswer:
        query = ChangesPage(after=cursor.index, limit=PAGE, gaps=cursor.gaps)
        return await self._meta.read_group(group, query, deadline=self._new_deadline())

    async def _load_cursor(self, group: GroupId) -> _FeedCursor:
        """Loads the webhook's cursor from the shard, or creates it.

        A new cursor starts at the current time on the shard's clock, because that clock timestamps every command.
        """
        query = GetCursor(bucket=NO_BUCKET, name=self._cursor)
        saved = (await self._meta.read_group(group, query, deadline=self._new_deadline())).value
        if saved:
            index, stamp = _decode_cursor(saved)
        else:
            receipt = await self._save_cursor(group, b"")
            index, stamp = receipt.index, receipt.stamp
            await self._save_cursor(group, encode_feed_position(index, stamp))
        return _FeedCursor(index=index, stamp=stamp, latest=stamp, kept=index, kept_at=self._clock.monotonic())

    async def _post(self, webhook: Webhook, events: Sequence[ObjectEvent]) -> None:
        if webhook.as_minio:
            for event in events:
                await self._poster.post(webhook, encode_minio_message(event, self._region))
        else:
            await self._poster.post(webhook, encode_event_message(events, self._region))
        TOLD.add(len(events))

    async def _save_cursor(self, group: GroupId, value: bytes) -> Receipt:
        command = SetCursor(bucket=NO_BUCKET, name=self._cursor, value=value)
        return await self._meta.shard(group, command, deadline=self._new_deadline())

    def _new_deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS


def _decode_cursor(value: bytes) -> tuple[LogIndex, Stamp]:
    """Returns the log index and timestamp of a saved cursor. Raises Corrupt."""
    cursor = decode_feed_position(value)
    if cursor is None:
        raise Corrupt("notifying.cursor_damaged", "the cursor of a webhook is corrupt")
    return cursor


def _must_send_from_feed(change: Change, delivered: Stamp, recorded: Subscription | None) -> bool:
    """Returns whether the change must be sent from the feed.

    A change that the outbox has recorded is skipped. So is a write whose timestamp is at most `delivered`: it was
    already sent, and reappears only because its metadata changed.
    """
    if recorded is not None and change.changed > recorded.since_index and change.stamp > recorded.since_stamp:
        return False
    return change.deleted or change.stamp > delivered


def classify_change(change: Change) -> Event:
    if change.deleted:
        return Event.DELETED if change.version == CURRENT else Event.MARKED
    return Event.COMPLETED if change.part_count else Event.PUT
