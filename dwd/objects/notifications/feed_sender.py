"""Sends one webhook the changes of shards that have no outbox yet, and what was left when they got one.

It has a cursor in the change feed of each shard, as release 1.1 has. The feed keeps only the latest state of a key, and
nothing about requests.
"""

from __future__ import annotations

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
from dwd.meta.core.shard.cursors import NO_BUCKET, decode_place, encode_place
from dwd.meta.core.shard.outbox.commands import Subscription
from dwd.meta.core.shard.outbox.rows import Details
from dwd.meta.core.shard.queries import ChangesAnswer, ChangesPage
from dwd.meta.core.shard.rows import Change
from dwd.objects.notifications.core.records import ObjectEvent, message
from dwd.objects.notifications.outboxes import TOLD, subscriptions
from dwd.objects.notifications.webhook import Poster, Webhook

PAGE = 200
"""Changes looked at, and told, at a time."""
KEPT_SECONDS = 60.0
"""A cursor is kept at least so often, also where nobody wanted to hear anything: it must not fall behind the deletions
that shards remember.
"""

_log = structlog.get_logger("dwd.notifying")


@dataclass(slots=True, kw_only=True)
class _Place:
    """How far the changes of a shard were told."""

    index: LogIndex
    stamp: Stamp
    """All writes up to this stamp were delivered. If one appears again, only its metadata has changed."""
    latest: Stamp
    """The newest that was told. In a backlog older ones may still come: described since, they moved behind it."""
    kept: LogIndex
    kept_at: float
    """What the shard knows of it, and since when on the monotonic clock."""
    settled: LogIndex | None = None
    """The index that was applied here when nothing was left to send."""
    gaps: bool = False
    """Deletions that are to be told were forgotten."""


class FeedSender:
    """One webhook. `name` is the one that rules give it."""

    def __init__(self, *, meta: MetaClient, clock: Clock, poster: Poster, region: str, name: str) -> None:
        self._meta, self._clock, self._poster = meta, clock, poster
        self._region, self._remote = region, name.partition("/")[0]
        self._cursor = cursor_name(name)
        self._places: dict[GroupId, _Place] = {}
        self.finished: set[GroupId] = set()
        """The shards whose feed has nothing more for the webhook, so that their outbox may be sent."""

    def keep(self, led: Collection[GroupId]) -> None:
        """Forgets what it knows of shards that are led elsewhere."""
        self._places = {group: place for group, place in self._places.items() if group in led}
        self.finished.intersection_update(led)

    async def send(self, group: GroupId, webhook: Webhook, rules: Mapping[str, Sequence[Rule]]) -> bool:
        """Sends a page of a shard without an outbox, and returns whether there may be more. `rules` are by bucket."""
        self.finished.discard(group)
        return await self._send_page(group, webhook, rules, {})

    async def finish(self, group: GroupId, webhook: Webhook, rules: Mapping[str, Sequence[Rule]]) -> bool:
        """Does the same for the changes from before the shard's subscriptions. At their end it removes the cursor."""
        query = GetCursor(bucket=NO_BUCKET, name=self._cursor)
        if (await self._meta.read_group(group, query, deadline=self._soon())).value:
            recorded = await subscriptions(self._meta, group, deadline=self._soon())
            more = await self._send_page(group, webhook, rules, recorded)
            if more or any(group in self._meta.holders(bucket) for bucket in rules.keys() - recorded.keys()):
                return more
            await self._keep(group, b"")
        self._places.pop(group, None)
        self.finished.add(group)
        return False

    async def forget(self, led: Collection[GroupId]) -> None:
        """Forgets a webhook that no rule uses. If it is configured again, it receives only later events."""
        for group in set(led) - self.finished:
            await self._keep(group, b"")

    async def _send_page(
        self,
        group: GroupId,
        webhook: Webhook,
        rules: Mapping[str, Sequence[Rule]],
        recorded: Mapping[str, Subscription],
    ) -> bool:
        position = self._meta.position(group)
        place = self._places.get(group)
        if place is None:
            place = self._places[group] = await self._find(group)
        told, more = False, False
        if place.settled != position:
            page = await self._page(group, place)
            changes = [one for one in page.changes if _is_due(one, place.stamp, recorded.get(one.bucket))]
            wanted = [event for one in changes if (event := self._wanted(one, rules.get(one.bucket, ())))]
            if wanted:
                await self._poster.post(webhook, message(wanted, self._region))
                TOLD.add(len(wanted))
            told, more = bool(wanted), page.more
            place.index = page.next_after
            place.latest = max(place.latest, *(change.stamp for change in page.changes), Stamp(0))
            if not more:
                place.stamp, place.settled, place.gaps = place.latest, position, False
        if place.index > place.kept and (told or self._clock.monotonic() >= place.kept_at + KEPT_SECONDS):
            await self._keep(group, encode_place(place.index, place.stamp))
            place.kept, place.kept_at = place.index, self._clock.monotonic()
        return more

    def _wanted(self, change: Change, rules: Sequence[Rule]) -> ObjectEvent | None:
        event = _event(change)
        if not (rule_ids := [rule.rule_id for rule in rules if rule.wants(event, change.key)]):
            return None
        row = self._meta.view.bucket(change.bucket)
        details = Details(event, rule_ids, "" if row is None else row.owner, change.version, change.size, change.etag)
        return ObjectEvent(change.bucket, change.key, change.changed, change.stamp, details)

    async def _page(self, group: GroupId, place: _Place) -> ChangesAnswer:
        """Reads the changes after the cursor. Writes are always available; deletions are forgotten after a day."""
        try:
            return await self._changes(group, place)
        except Conflict as error:
            if error.code != "meta.feed_truncated" or place.gaps:
                raise
            _log.error("webhook was unreachable for too long: it will miss old deletions", remote=self._remote)
            place.gaps = True
            return await self._changes(group, place)

    async def _changes(self, group: GroupId, place: _Place) -> ChangesAnswer:
        query = ChangesPage(after=place.index, limit=PAGE, gaps=place.gaps)
        return await self._meta.read_group(group, query, deadline=self._soon())

    async def _find(self, group: GroupId) -> _Place:
        """Finds the webhook's cursor in the shard. A new webhook starts at the current time by the shard's own clock,
        which stamps every command.
        """
        query = GetCursor(bucket=NO_BUCKET, name=self._cursor)
        kept = (await self._meta.read_group(group, query, deadline=self._soon())).value
        if kept:
            index, stamp = _decode(kept)
        else:
            now = await self._keep(group, b"")
            index, stamp = now.index, now.stamp
            await self._keep(group, encode_place(index, stamp))
        return _Place(index=index, stamp=stamp, latest=stamp, kept=index, kept_at=self._clock.monotonic())

    async def _keep(self, group: GroupId, value: bytes) -> Receipt:
        command = SetCursor(bucket=NO_BUCKET, name=self._cursor, value=value)
        return await self._meta.shard(group, command, deadline=self._soon())

    def _soon(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS


def _decode(value: bytes) -> tuple[LogIndex, Stamp]:
    """Raises Corrupt."""
    place = decode_place(value)
    if place is None:
        raise Corrupt("notifying.cursor_damaged", "the cursor of a webhook is corrupt")
    return place


def _is_due(change: Change, told: Stamp, recorded: Subscription | None) -> bool:
    """A change of headers alone, after `told`, is no event. What the outbox has recorded is sent from there."""
    if recorded is not None and change.changed > recorded.since_index and change.stamp > recorded.since_stamp:
        return False
    return change.deleted or change.stamp > told


def _event(change: Change) -> Event:
    if change.deleted:
        return Event.DELETED if change.version == CURRENT else Event.MARKED
    return Event.COMPLETED if change.part_count else Event.PUT
