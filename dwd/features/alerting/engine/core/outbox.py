"""Builds alert notifications, and keeps them in a stored queue (the outbox) until they are delivered.

A *delivery* is one message for one channel. It stays queued until the channel accepts it or an operator drops it,
unless it is superseded, the channel is deleted, or the channel's queue overflows. A delivery that was refused, or
failed too often, is a *dead letter*. A *trigger* message opens or updates an incident, and a *resolution* closes it.
All messages of an incident have the same deduplication key.

Invariants:
* Deliveries with the same channel and deduplication key are made in order. Only the first one that is not a dead letter
  may be tried. If all are dead letters, only the last may be tried.
* A superseded notification is never sent. Delivering an incident's resolution cancels its earlier deliveries.
"""

import json
from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from typing import assert_never

from dwd.base import backoff
from dwd.base.clock import Rng
from dwd.base.errors import Conflict, InvalidArgument, NotFound
from dwd.base.units import DAY_MS, KIB, counted
from dwd.features.alerting.channels.core.notification import (
    Action,
    AlertLine,
    Delivered,
    Notification,
    Outcome,
    Refused,
    Retry,
)
from dwd.features.alerting.core.conditions.condition import ConditionResult, Instance
from dwd.features.alerting.core.rule import Rule
from dwd.features.alerting.engine.core import events
from dwd.features.alerting.engine.core.engine_state import Draft, EngineState
from dwd.features.alerting.engine.core.values import Alert, Delivery, Posted, parse_prefixed_id

FAILED_RULE = "AlertDeliveryFailed"
ATTEMPTS_MAX = 12
"""The number of attempts before a delivery becomes a dead letter. With back-off, they take 9 to 19 minutes."""
BACKOFF_SECONDS_MIN = 1.0
BACKOFF_SECONDS_MAX = 300.0
DEAD_RETRY_MS = 15 * 60 * 1000
"""How often a dead letter is retried, in case the network was down. One that the vendor refused is not retried."""
PER_CHANNEL_MAX = 500
TEXT_CHARACTERS_MAX = 200
POSTED_KEPT_MS = 40 * DAY_MS
REPORT_BYTES_MAX = 220 * KIB
"""The size limit of a report. It must fit in a stored record of 512 KiB, where each attachment byte takes two."""
MESSAGE_BYTES = 600
DELIVERY_BYTES = 600
"""The fixed overhead of a message record and a delivery record, without their texts."""
REMOVAL_BYTES = 150
"""What a command needs to delete a delivery and its message."""
LINES_MAX = 20


def enqueue(draft: Draft, message: Notification, channels: Iterable[str]) -> None:
    """Adds a delivery for each channel. A new trigger replaces its incident's queued one, and inherits its back-off."""
    number = 0
    for channel in channels:
        number = number or draft.allocate_number("message")
        channel_queue = [queued for queued in draft.deliveries.values() if queued.channel == channel]
        last = next((queued for queued in reversed(channel_queue) if queued.dedup_key == message.dedup_key), None)
        delivery = Delivery(
            number=draft.allocate_number("delivery"),
            channel=channel,
            message=number,
            dedup_key=message.dedup_key,
            action=message.action,
            severity=message.severity,
            title=message.title[:TEXT_CHARACTERS_MAX],
            queued_unix_ms=draft.unix_ms,
        )
        if last is not None and not last.dead and last.action is message.action is Action.TRIGGER:
            del draft.deliveries[last.number]
            delivery = replace(delivery, attempts=last.attempts, due_steady_ms=last.due_steady_ms, error=last.error)
        elif len(channel_queue) >= PER_CHANNEL_MAX:
            _evict_oldest_deliveries(draft, channel_queue)
        draft.deliveries[delivery.number] = delivery
        draft.spent_bytes += DELIVERY_BYTES
    if number:
        draft.messages[number] = message
        lines = [(dict(line.labels), line.explanation) for line in message.alerts]
        draft.spent_bytes += MESSAGE_BYTES + len(json.dumps((message.text, lines))) + 100 * len(lines)


def enqueue_report(draft: Draft, key: str, report: Notification, channels: Sequence[str]) -> int:
    """Queues a report for the channels, unless a report with this `key` was already queued.

    Returns the number of deliveries added. Raises InvalidArgument if the report is too large.
    """
    if len(report.text.encode()) + sum(len(file.content) for file in report.attachments) > REPORT_BYTES_MAX:
        message = f"a report must be at most {REPORT_BYTES_MAX // KIB} KiB"
        raise InvalidArgument("alert.report_size", message, hint="omit an attachment")
    if key in draft.posted or not channels:
        return 0
    for old in [entry for entry in draft.posted.values() if draft.steady_ms - entry.steady_ms > POSTED_KEPT_MS]:
        del draft.posted[old.key]
    draft.posted[key] = Posted(key=key, steady_ms=draft.steady_ms)
    enqueue(draft, report, channels)
    return len(channels)


def find_next_deliveries(stored: EngineState, steady_ms: int) -> dict[str, tuple[Delivery, int]]:
    """Returns each channel's next delivery, and the milliseconds until it is due.

    Among the deliveries that are due, the most severe goes first.
    """
    firsts: dict[tuple[str, str], Delivery] = {}
    for delivery in stored.deliveries.values():
        if delivery.stream not in firsts or firsts[delivery.stream].dead:
            firsts[delivery.stream] = delivery
    unrefused = (delivery for delivery in firsts.values() if not delivery.dead or delivery.due_steady_ms)
    waits = [(delivery, max(0, due_steady_ms(stored, delivery) - steady_ms)) for delivery in unrefused]
    waits.sort(key=lambda pair: (pair[1], *_make_sort_key(pair[0])), reverse=True)
    return {delivery.channel: (delivery, wait_ms) for delivery, wait_ms in waits}


def due_steady_ms(stored: EngineState, delivery: Delivery) -> int:
    return max(delivery.due_steady_ms, stored.head.holds.get(delivery.channel, 0))


def settle(draft: Draft, tried: Delivery, message: Notification, outcome: Outcome, rng: Rng) -> None:
    """Records the outcome of one delivery attempt."""
    if isinstance(outcome, Retry) and outcome.after_seconds:
        until = draft.steady_ms + int(outcome.after_seconds * 1000)
        draft.head = replace(draft.head, holds={**draft.head.holds, tried.channel: until})
    delivery = draft.deliveries.get(tried.number)
    if delivery is None:
        if not isinstance(outcome, Refused):
            _resolve_late_trigger(draft, tried, message)
        return
    attempts = delivery.attempts + 1
    match outcome:
        case Delivered():
            for queued in list(draft.deliveries.values()):
                superseded = delivery.action is not Action.ACKNOWLEDGE and queued.number < delivery.number
                if queued is delivery or (queued.stream == delivery.stream and superseded):
                    del draft.deliveries[queued.number]
        case Retry() if attempts < ATTEMPTS_MAX:
            due = draft.steady_ms + int(backoff_seconds(attempts, rng) * 1000)
            error = outcome.reason[:TEXT_CHARACTERS_MAX]
            draft.deliveries[delivery.number] = replace(delivery, attempts=attempts, due_steady_ms=due, error=error)
        case Retry() | Refused():
            error = outcome.reason[:TEXT_CHARACTERS_MAX]
            due = draft.steady_ms + DEAD_RETRY_MS if isinstance(outcome, Retry) else 0
            dead = replace(delivery, attempts=attempts, due_steady_ms=due, error=error, dead=True)
            draft.deliveries[delivery.number] = dead
            if not delivery.dead:
                verdict = "keeps failing" if isinstance(outcome, Retry) else "failed permanently"
                text = f"Delivery {delivery.name} to {delivery.channel} {verdict}: {error}"
                events.add_event(draft, "dead_letter", text, warning=True)
        case _:
            assert_never(outcome)


def backoff_seconds(attempts: int, rng: Rng) -> float:
    """Returns the exponential back-off after `attempts` failures. Jitter shortens it by up to half."""
    return backoff.add_jitter(backoff.exponential(attempts - 1, BACKOFF_SECONDS_MIN, BACKOFF_SECONDS_MAX), rng)


def retry(draft: Draft, names: Sequence[str], channel: str, *, by: str) -> list[Delivery]:
    """Makes deliveries due now, and resets their attempt counts. Raises NotFound, InvalidArgument."""
    chosen = _include_related_deliveries(draft, _find_deliveries(draft, names, channel))
    for delivery in chosen:
        draft.deliveries[delivery.number] = replace(delivery, attempts=0, due_steady_ms=0, dead=False)
    if dead := sum(delivery.dead for delivery in chosen):
        events.add_event(draft, "outbox", f"Retrying {counted(dead, 'dead letter')} from the outbox", by=by)
    return chosen


def drop_dead_letters(draft: Draft, names: Sequence[str], channel: str, *, by: str) -> list[Delivery]:
    """Deletes dead letters from the outbox, and returns them. Raises NotFound, InvalidArgument or Conflict."""
    named = _find_deliveries(draft, names, channel)
    for delivery in (delivery for delivery in named if names and not delivery.dead):
        raise Conflict(
            "delivery.waits", f"{delivery.name} is still being retried", hint="only dead letters can be dropped"
        )
    chosen = [delivery for delivery in _include_related_deliveries(draft, named) if delivery.dead]
    for delivery in chosen:
        del draft.deliveries[delivery.number]
    if chosen:
        events.add_event(draft, "outbox", f"Dropped {counted(len(chosen), 'dead letter')} from the outbox", by=by)
    return chosen


def remove_obsolete(draft: Draft, channels: Collection[str]) -> None:
    """Removes the deliveries of deleted channels, and expired Retry-After pauses."""
    for delivery in [delivery for delivery in draft.deliveries.values() if delivery.channel not in channels]:
        if draft.is_full():
            break
        del draft.deliveries[delivery.number]
        draft.spent_bytes += REMOVAL_BYTES
    holds = {name: until for name, until in draft.head.holds.items() if name in channels and until > draft.steady_ms}
    if holds != draft.head.holds:
        draft.head = replace(draft.head, holds=holds)


def count_dead_letters(deliveries: Iterable[Delivery]) -> Counter[str]:
    return Counter(delivery.channel for delivery in deliveries if delivery.dead)


def evaluate_delivery_failures(deliveries: Collection[Delivery], *, above: float) -> ConditionResult:
    """Evaluates FAILED_RULE from the outbox alone, so it works even if metrics do not."""
    errors = {delivery.channel: delivery.error for delivery in deliveries if delivery.dead}
    return ConditionResult(
        instances=tuple(
            Instance(
                labels=(("channel", channel),),
                value=count,
                explanation=f"{counted(count, 'notification')} could not be delivered: {errors[channel]}.",
            )
            for channel, count in count_dead_letters(deliveries).items()
            if count > above
        )
    )


def _make_sort_key(delivery: Delivery) -> tuple[int, ...]:
    return delivery.dead, -delivery.severity, delivery.attempts, delivery.number


def _resolve_late_trigger(draft: Draft, tried: Delivery, message: Notification) -> None:
    """Queues another resolution if a trigger was sent for an incident that is already closed.

    A deposed leader's trigger may have reached the vendor after the new leader's resolution.
    """
    is_open = any(incident.dedup_key == tried.dedup_key for incident in draft.incidents.values())
    waiting = any(queued.stream == tried.stream and not queued.dead for queued in draft.deliveries.values())
    if tried.action is Action.TRIGGER and not is_open and not waiting:
        enqueue(draft, replace(message, action=Action.RESOLVE, at_unix_ms=draft.unix_ms), (tried.channel,))


def _evict_oldest_deliveries(draft: Draft, channel_queue: Sequence[Delivery]) -> None:
    oldest = next((delivery for delivery in channel_queue if delivery.dead), channel_queue[0])
    for delivery in channel_queue:
        if delivery.stream == oldest.stream and delivery.dead == oldest.dead:
            del draft.deliveries[delivery.number]
    text = f"The outbox of {oldest.channel} is full; dropped: {oldest.title}"
    events.add_event(draft, "outbox", text, warning=True)


def _find_deliveries(draft: Draft, names: Sequence[str], channel: str) -> list[Delivery]:
    deliveries = [] if names else list(draft.deliveries.values())
    for name in names:
        if (delivery := draft.deliveries.get(parse_prefixed_id(name, "d", "a delivery ID"))) is None:
            raise NotFound("delivery.not_found", f"{name} is not in the outbox", hint="see `dwctl alert outbox list`")
        deliveries.append(delivery)
    return [delivery for delivery in deliveries if channel in {"", delivery.channel}]


def _include_related_deliveries(draft: Draft, chosen: Iterable[Delivery]) -> list[Delivery]:
    """Returns all deliveries with the same channel and deduplication key as a chosen one.

    They are retried or dropped together, because a trigger sent without its resolution would leave an incident open
    forever.
    """
    streams = {delivery.stream for delivery in chosen}
    return [delivery for delivery in draft.deliveries.values() if delivery.stream in streams]


def dedup_key(cluster_id: str, rule: str, number: int = 0) -> str:
    """Returns an incident's deduplication key.

    The key is the same on every node, and differs between clusters that share a channel.
    """
    return f"dwd-{cluster_id[:8]}-{rule}" + (f"-{number}" if number else "")


def build_notification(
    alerts: Sequence[Alert],
    rule: Rule,
    action: Action,
    *,
    key: str,
    cluster: str,
    region: str,
    unix_ms: int,
    by: str = "",
) -> Notification:
    """Builds a notification with the first alert's title and command. The dispatcher fills in the delivery ID."""
    first, more = alerts[0], len(alerts) - 1
    labels = first.all_labels()
    for name, value in first.labels:
        if not all((name, value) in alert.labels for alert in alerts):
            del labels[name]
    return Notification(
        action=action,
        dedup_key=key,
        delivery_id="",
        cluster=cluster,
        region=region,
        title=rule.summary_of(first.labels) + (f" (and {more:,} more)" if more else ""),
        severity=first.severity,
        at_unix_ms=unix_ms,
        text=f"{rule.meaning} {rule.impact}",
        labels=labels,
        alerts=tuple(
            AlertLine(rule=a.rule, labels=dict(a.labels), explanation=a.explanation, since_unix_ms=a.since_unix_ms)
            for a in alerts[:LINES_MAX]
        ),
        alerts_left_out=max(0, len(alerts) - LINES_MAX),
        command=rule.command_of(first.labels),
        runbook=rule.runbook,
        by=by,
    )
