"""Tells one webhook what changed in the shards led here.

It has a cursor in each shard, moved once it took what came before. So nothing is skipped and the order of a key is
kept; what was taken just before a node died may come twice.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, Corrupt
from dwd.base.ids import GroupId, LogIndex, Stamp, stamp_ms
from dwd.base.versions import CURRENT
from dwd.meta.client import MetaClient
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.aging_commands import GetCursor, SetCursor
from dwd.meta.core.shard.cursors import NAME_CHARACTERS_MAX, NO_BUCKET, decode_place, encode_place
from dwd.meta.core.shard.queries import ChangesAnswer, ChangesPage
from dwd.meta.core.shard.rows import Change
from dwd.notifying.core.records import Happening, message
from dwd.notifying.core.rules import Event, Rule
from dwd.notifying.webhook import Poster, Webhook
from dwd.objects.core.version_names import version_name
from dwd.observability.metrics import Audience, counter
from dwd.s3protocol.dates import iso_date

CALL_SECONDS = 10.0
PAGE = 200
"""Changes looked at, and told, at a time."""
TURN_SECONDS = 5.0
"""After so long the other webhooks may go on: a slow one with many shards tells the rest of them in its next turn."""
KEPT_SECONDS = 60.0
"""A cursor is kept at least so often, also where nobody wanted to hear anything: it must not fall behind the deletions
that shards remember.
"""

_TOLD = counter("dwd.notifying.told", "Events that webhooks took", "{event}", needed_by=Audience.OWNERS)
_log = structlog.get_logger("dwd.notifying")


@dataclass(slots=True, kw_only=True)
class _Place:
    """How far the changes of a shard were told."""

    index: LogIndex
    stamp: Stamp
    """All that was written up to then was told: where it comes again, it was only described anew."""
    latest: Stamp
    """The newest that was told. In a backlog older ones may still come: described since, they moved behind it."""
    kept: LogIndex
    kept_at: float
    """What the shard knows of it, and since when on the monotonic clock."""
    settled: LogIndex | None = None
    """What was applied here when there was nothing more to tell."""
    gaps: bool = False
    """Deletions that are to be told were forgotten."""


class Messenger:
    """One webhook. `name` is the one that rules give it."""

    def __init__(self, *, meta: MetaClient, clock: Clock, poster: Poster, region: str, name: str) -> None:
        self._meta, self._clock, self._poster = meta, clock, poster
        self._region, self._name = region, name
        self._cursor = _cursor(name)
        self._places: dict[GroupId, _Place] = {}
        self._last = GroupId(0)
        """The shard whose turn it was."""

    async def tell(self, webhook: Webhook, rules: Mapping[str, Sequence[Rule]], led: Collection[GroupId]) -> bool:
        """Tell a page of each shard, of fewer where that takes long; whether there may be more. `rules`: by bucket."""
        self._places = {group: place for group, place in self._places.items() if group in led}
        more, until = False, self._clock.monotonic() + TURN_SECONDS
        for group in sorted(led, key=lambda one: (one <= self._last, one)):
            if self._clock.monotonic() >= until:
                return True
            self._last = group
            more |= await self._tell(group, webhook, rules)
        return more

    async def forget(self, led: Collection[GroupId]) -> None:
        """Nobody wants to tell the webhook anything any more: should it be named again, it hears of what comes then."""
        for group in led:
            await self._keep(group, b"")

    async def _tell(self, group: GroupId, webhook: Webhook, rules: Mapping[str, Sequence[Rule]]) -> bool:
        position = self._meta.position(group)
        place = self._places.get(group)
        if place is None:
            place = self._places[group] = await self._find(group)
        told, more = False, False
        if place.settled != position:
            page = await self._page(group, place)
            wanted = _wanted(page.changes, place.stamp, rules)
            if wanted:
                await self._poster.post(webhook, message(wanted, self._region))
                _TOLD.add(len(wanted))
            told, more = bool(wanted), page.more
            place.index = page.next_after
            place.latest = max(place.latest, *(change.stamp for change in page.changes), Stamp(0))
            if not more:
                place.stamp, place.settled, place.gaps = place.latest, position, False
        if place.index > place.kept and (told or self._clock.monotonic() >= place.kept_at + KEPT_SECONDS):
            await self._keep(group, encode_place(place.index, place.stamp))
            place.kept, place.kept_at = place.index, self._clock.monotonic()
        return more

    async def _page(self, group: GroupId, place: _Place) -> ChangesAnswer:
        """What changed behind the place. What was written is always there; deletions are forgotten after a day."""
        try:
            return await self._changes(group, place)
        except Conflict as error:
            if error.code != "meta.feed_truncated" or place.gaps:
                raise
            _log.error("a webhook was away too long: it does not hear of old deletions", webhook=self._name)
            place.gaps = True
            return await self._changes(group, place)

    async def _changes(self, group: GroupId, place: _Place) -> ChangesAnswer:
        query = ChangesPage(after=place.index, limit=PAGE, gaps=place.gaps)
        return await self._meta.read_group(group, query, deadline=self._soon())

    async def _find(self, group: GroupId) -> _Place:
        """Where the webhook stands in the shard. A new one hears of what happens from now on: by the shard's own clock,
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


def _cursor(webhook: str) -> str:
    """The name of its cursor, which has room for NAME_CHARACTERS_MAX: a long path is there by its digest."""
    return webhook if len(webhook) <= NAME_CHARACTERS_MAX else hashlib.sha256(webhook.encode()).hexdigest()


def _decode(value: bytes) -> tuple[LogIndex, Stamp]:
    """Raises Corrupt."""
    place = decode_place(value)
    if place is None:
        raise Corrupt("notifying.cursor_damaged", "the cursor of a webhook cannot be read")
    return place


def _wanted(
    changes: Sequence[Change], told: Stamp, rules: Mapping[str, Sequence[Rule]]
) -> list[tuple[Rule, Happening]]:
    """What is to be told, in order of the log. What was `told` and then only described anew is no event."""
    return [
        (rule, _happening(change))
        for change in changes
        if change.deleted or change.stamp > told
        for rule in rules.get(change.bucket, ())
        if rule.wants(_event(change), change.key)
    ]


def _event(change: Change) -> Event:
    if change.deleted:
        return Event.DELETED if change.version == CURRENT else Event.MARKED
    return Event.COMPLETED if change.part_count else Event.PUT


def _happening(change: Change) -> Happening:
    return Happening(
        event=_event(change),
        bucket=change.bucket,
        key=change.key,
        at=iso_date(stamp_ms(change.stamp)),
        sequence=change.changed,
        size=change.size,
        etag=change.etag,
        version=version_name(change.version),
    )
