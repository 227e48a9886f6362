"""Delivers bucket notifications to one webhook from the metadata shards that this node leads.

Each shard queues the webhook's events by bucket. A message is one HTTP request with a batch of events from one queue.

Invariant: a message starts at the head of its queue, and events are removed only after the webhook has accepted them. A
message may be delivered twice. Apart from such duplicates, the events of a key arrive in order, even if the shard's
leader changes.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from http import HTTPStatus

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Unavailable
from dwd.base.ids import GroupId, stamp_ms
from dwd.base.limits import CALL_SECONDS
from dwd.base.notifications import KIND, Rule, decode_rules
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.outbox.commands import PeekQueue, RemoveEvents
from dwd.meta.core.shard.outbox.rows import ORDINAL_BITS, decode_details
from dwd.meta.core.shard.queries import HeadObject
from dwd.objects.core.headers import decode_headers
from dwd.objects.notifications.core.minio_records import encode_minio_message
from dwd.objects.notifications.core.records import ObjectEvent, encode_event_message
from dwd.objects.notifications.feed_sender import FeedSender
from dwd.objects.notifications.outboxes import DROPPED, TOLD
from dwd.objects.notifications.webhook import Poster, Webhook
from dwd.objects.values import ObjectHeaders
from dwd.runtime.delivery import Destination

PAUSE_SECONDS_MIN, PAUSE_SECONDS_MAX = 1.0, 300.0
MESSAGE_EVENTS_MAX = 200
TURN_SECONDS = 5.0
"""The time limit of one delivery round for a webhook. The remaining queues are sent in the next round."""
SMALLER_SECONDS = 300.0
"""How long smaller messages are sent after an HTTP 413 response."""
SKEW_MS_MAX = 60_000
"""The allowed clock skew when an event's timestamp is compared with its bucket's creation time.

A shard timestamps the event, but the control Raft group timestamps the bucket. If the two timestamps are closer than
this, they do not prove which came first.
"""
_REFUSALS = frozenset({400, 403, 409, 413, 422, 500})
"""The HTTP statuses that pause only one queue instead of the whole webhook, because a single event may cause them."""

Queue = tuple[GroupId, str]
"""Identifies one of a webhook's event queues by shard and bucket name."""

_FEED = ""
"""The placeholder bucket name with which a `Queue` refers to a shard's change feed (see `feed_sender`)."""
_log = structlog.get_logger("dwd.notifying")


@dataclass(slots=True, kw_only=True)
class WebhookDestination(Destination):
    """The backoff state of a webhook or one of its queues. Changing the webhook's configuration ends the backoff."""

    webhook: Webhook | None = None

    def is_backing_off(self, webhook: Webhook | None, now: float) -> bool:
        return self.pause_seconds > 0 and self.webhook == webhook and now < self.due

    def extend_backoff(self, webhook: Webhook | None, now: float) -> None:
        self.webhook = webhook
        self.back_off(now, PAUSE_SECONDS_MIN, PAUSE_SECONDS_MAX)


class Sender:
    """Delivers events to the webhook `name`."""

    def __init__(self, *, meta: MetaClient, clock: Clock, poster: Poster, region: str, name: str) -> None:
        self._meta, self._clock, self._poster = meta, clock, poster
        self._region, self._name = region, name
        self.feed = FeedSender(meta=meta, clock=clock, poster=poster, region=region, name=name)
        self._message_events, self._smaller_until = MESSAGE_EVENTS_MAX, 0.0
        self._pauses: dict[Queue, WebhookDestination] = {}
        self.refusal: Unavailable | None = None
        """The last error that paused a single queue, or None if no queue is paused."""
        self._last: Queue = (GroupId(0), _FEED)

    async def send(
        self, webhook: Webhook, rules: Mapping[str, Sequence[Rule]], led: Collection[GroupId], queues: Collection[Queue]
    ) -> bool:
        """Sends one message from each queue until TURN_SECONDS have passed. Returns whether there may be more."""
        self.feed.keep(led)
        self._pauses = {queue: self._pauses[queue] for queue in queues if queue in self._pauses}
        self.refusal = self.refusal if self._pauses else None
        more, until = False, self._clock.monotonic() + TURN_SECONDS
        due = [*((group, _FEED) for group in led), *(queue for queue in queues if queue[0] in led)]
        for group, bucket in sorted(due, key=lambda queue: (queue <= self._last, queue)):
            if self._clock.monotonic() >= until:
                return True
            self._last = (group, bucket)
            if group not in self.feed.finished:
                more |= await self.feed.send_remaining_page(group, webhook, rules)
            if bucket != _FEED and group in self.feed.finished:
                more |= await self._send(group, bucket, webhook)
        return more

    async def discard_unwanted(self, queues: Collection[Queue], *, remote_exists: bool) -> None:
        """Empties a failing webhook's queues for the buckets whose rules no longer use the webhook.

        `remote_exists` says whether the webhook is still configured. While it is, the events of a deleted bucket are
        kept, even if the bucket's name is reused.
        """
        for group, bucket in queues:
            if await self._is_wanted(group, bucket, remote_exists=remote_exists):
                continue
            end = (self._meta.position(group) + 1) << ORDINAL_BITS
            await self._meta.refresh_view(
                deadline=self._new_deadline()
            )  # the shard may have got new rules before this node
            if not await self._is_wanted(group, bucket, remote_exists=remote_exists):
                _log.info("events discarded: their webhook is failing and no rule uses it", bucket=bucket)
                command = RemoveEvents(bucket=bucket, webhook=self._name, position=end)
                while (await self._meta.shard(group, command, deadline=self._new_deadline())).count == command.limit:
                    continue

    async def _is_wanted(self, group: GroupId, bucket: str, *, remote_exists: bool) -> bool:
        view = self._meta.view
        if (row := view.bucket(bucket)) is None:
            return remote_exists
        if any(rule.webhook == self._name for rule in decode_rules(view.documents(bucket).get(KIND, b""))):
            return True
        query = PeekQueue(bucket=bucket, webhook=self._name, limit=1)
        head = await self._meta.read_group(group, query, deadline=self._new_deadline())
        return remote_exists and any(event.stamp < row.created for event in head.events)

    async def _send(self, group: GroupId, bucket: str, webhook: Webhook) -> bool:
        now, pause = self._clock.monotonic(), self._pauses.get((group, bucket))
        if pause is not None and pause.is_backing_off(webhook, now):
            return False
        limit = self._message_events if now < self._smaller_until else MESSAGE_EVENTS_MAX
        query = PeekQueue(bucket=bucket, webhook=self._name, limit=limit)
        head = await self._meta.read_group(group, query, deadline=self._new_deadline())
        if not head.events:
            return False
        events = queued = [
            ObjectEvent(bucket, row.key, row.position >> ORDINAL_BITS, row.stamp, decode_details(row.details))
            for row in head.events
        ]
        if len(self._filter_permitted(bucket, events)) < len(events):
            await self._meta.refresh_view(deadline=self._new_deadline())
            events = self._filter_permitted(bucket, events)
        try:
            sent = await self._post(webhook, events) if events else 0
        except Unavailable as error:
            status, now = error.fields.get("status"), self._clock.monotonic()
            if status == HTTPStatus.REQUEST_ENTITY_TOO_LARGE and len(events) > 1 and not webhook.as_minio:
                self._message_events, self._smaller_until = len(events) // 2, now + SMALLER_SECONDS
                return True
            if status in _REFUSALS:
                self._pauses.setdefault((group, bucket), WebhookDestination()).extend_backoff(webhook, now)
                self.refusal = error
            raise
        self._pauses.pop((group, bucket), None)
        TOLD.add(sent)
        unsent = events[sent] if sent < len(events) else None
        done = next((index for index, event in enumerate(queued) if event is unsent), len(queued))
        if withheld := done - sent:
            DROPPED.add(withheld)
            _log.error(
                "events dropped: they may belong to the new owner of the bucket name", bucket=bucket, events=withheld
            )
        last = head.events[done - 1]
        command = RemoveEvents(bucket=bucket, webhook=self._name, position=last.position, key=last.key)
        await self._meta.shard(group, command, deadline=self._new_deadline())
        return head.more or unsent is not None

    async def _post(self, webhook: Webhook, events: Sequence[ObjectEvent]) -> int:
        """Posts events from the start of the list, and returns how many were accepted. Raises if none was."""
        if not webhook.as_minio:
            await self._poster.post(webhook, encode_event_message(events, self._region))
            return len(events)
        until = self._clock.monotonic() + TURN_SECONDS
        for sent, event in enumerate(events):
            try:
                headers = await read_event_headers(self._meta, event, deadline=self._new_deadline())
                await self._poster.post(webhook, encode_minio_message(event, self._region, headers))
            except Unavailable:
                if not sent:
                    raise
                return sent
            if self._clock.monotonic() >= until:
                return sent + 1
        return len(events)

    def _filter_permitted(self, bucket: str, events: list[ObjectEvent]) -> list[ObjectEvent]:
        """Drops events that could reveal a new bucket owner's objects to the former owner.

        After a bucket is merged or created again, a shard may briefly keep the former owner's rules, and create events
        for that owner's webhook. An admin's change of the owner keeps the rules.
        """
        if (row := self._meta.view.bucket(bucket)) is None:
            return events
        earlier_unix_ms = stamp_ms(row.created) - SKEW_MS_MAX
        return [
            event
            for event in events
            if self._meta.view.has_owned(event.details.owner, row) or stamp_ms(event.stamp) < earlier_unix_ms
        ]

    def _new_deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS


async def read_event_headers(meta: MetaClient, event: ObjectEvent, *, deadline: float) -> ObjectHeaders | None:
    """Returns the metadata of the event's object, or None if it has since been deleted or replaced."""
    if not event.details.etag or meta.view.bucket(event.bucket) is None:
        return None
    query = HeadObject(bucket=event.bucket, key=event.key, version=event.details.version)
    row = (await meta.read(query, deadline=deadline)).object
    if row is None or row.etag != event.details.etag or row.modified > event.stamp:
        return None
    return decode_headers(row.headers)
