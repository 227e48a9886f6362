"""Builds notifications and queues them. A delivery stays until its channel took it, or an operator dropped it.

Invariants:
* the deliveries of one channel and dedup key are made in order: only the first that is not dead may be tried,
  or the last one where all are dead;
* nothing that was overtaken is sent later. A resolution that arrived ends all deliveries before it.
"""

from __future__ import annotations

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
from dwd.features.alerting.engine.core.values import Alert, Delivery, Posted, number_of

FAILED_RULE = "AlertDeliveryFailed"
ATTEMPTS_MAX = 12
"""With the waits between them that is 9 to 19 minutes."""
BACKOFF_SECONDS_MIN = 1.0
BACKOFF_SECONDS_MAX = 300.0
DEAD_RETRY_MS = 15 * 60 * 1000
"""A dead letter that was never refused is still tried so often, for the network may only be down."""
PER_CHANNEL_MAX = 500
TEXT_CHARACTERS_MAX = 200
POSTED_KEPT_MS = 40 * DAY_MS
REPORT_BYTES_MAX = 220 * KIB
"""A record holds 512 KiB, and writes each byte of an attachment as two."""
MESSAGE_BYTES = 600
DELIVERY_BYTES = 600
"""What the two records take beside the texts that are counted."""
LINES_MAX = 20


def enqueue(draft: Draft, message: Notification, channels: Iterable[str]) -> None:
    """Adds a delivery for each channel. A trigger takes the place of one that still waits, and of its back-off."""
    number = 0
    for channel in channels:
        number = number or draft.next_number("message")
        own = [one for one in draft.deliveries.values() if one.channel == channel]
        last = next((one for one in reversed(own) if one.dedup_key == message.dedup_key), None)
        made = Delivery(
            number=draft.next_number("delivery"),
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
            made = replace(made, attempts=last.attempts, due_steady_ms=last.due_steady_ms, error=last.error)
        elif len(own) >= PER_CHANNEL_MAX:
            _make_room(draft, own)
        draft.deliveries[made.number] = made
        draft.spent_bytes += DELIVERY_BYTES
    if number:
        draft.messages[number] = message
        lines = [(dict(line.labels), line.explanation) for line in message.alerts]
        draft.spent_bytes += MESSAGE_BYTES + len(json.dumps((message.text, lines))) + 100 * len(lines)


def post(draft: Draft, key: str, report: Notification, channels: Sequence[str]) -> int:
    """Enqueues a report once for each key, and returns for how many channels. Raises InvalidArgument."""
    if len(report.text.encode()) + sum(len(one.content) for one in report.attachments) > REPORT_BYTES_MAX:
        message = f"a report must be at most {REPORT_BYTES_MAX // KIB} KiB"
        raise InvalidArgument("alert.report_size", message, hint="omit an attachment")
    if key in draft.posted or not channels:
        return 0
    for old in [one for one in draft.posted.values() if draft.steady_ms - one.steady_ms > POSTED_KEPT_MS]:
        del draft.posted[old.key]
    draft.posted[key] = Posted(key=key, steady_ms=draft.steady_ms)
    enqueue(draft, report, channels)
    return len(channels)


def next_of_each_channel(stored: EngineState, steady_ms: int) -> dict[str, tuple[Delivery, int]]:
    """Returns what each channel is to be sent next, and in how many milliseconds. The most severe goes first."""
    firsts: dict[tuple[str, str], Delivery] = {}
    for delivery in stored.deliveries.values():
        if delivery.stream not in firsts or firsts[delivery.stream].dead:
            firsts[delivery.stream] = delivery
    unrefused = (one for one in firsts.values() if not one.dead or one.due_steady_ms)
    waits = [(one, max(0, due_steady_ms(stored, one) - steady_ms)) for one in unrefused]
    waits.sort(key=lambda pair: (pair[1], *_rank(pair[0])), reverse=True)
    return {delivery.channel: (delivery, wait_ms) for delivery, wait_ms in waits}


def due_steady_ms(stored: EngineState, delivery: Delivery) -> int:
    return max(delivery.due_steady_ms, stored.head.holds.get(delivery.channel, 0))


def settle(draft: Draft, tried: Delivery, message: Notification, outcome: Outcome, rng: Rng) -> None:
    """Notes what came of one attempt."""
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
            for one in list(draft.deliveries.values()):
                overtaken = delivery.action is not Action.ACKNOWLEDGE and one.number < delivery.number
                if one is delivery or (one.stream == delivery.stream and overtaken):
                    del draft.deliveries[one.number]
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
                text = f"Delivery {delivery.name} to {delivery.channel} failed permanently: {error}"
                events.add_event(draft, "dead_letter", text, warning=True)
        case _:
            assert_never(outcome)


def backoff_seconds(attempts: int, rng: Rng) -> float:
    """Returns the wait after so many failures. It doubles, and chance takes up to half of it away."""
    return backoff.jittered(backoff.exponential(attempts - 1, BACKOFF_SECONDS_MIN, BACKOFF_SECONDS_MAX), rng)


def retry(draft: Draft, names: Sequence[str], channel: str, *, by: str) -> list[Delivery]:
    """Makes deliveries due now, with all their attempts. Raises NotFound, InvalidArgument."""
    chosen = _with_their_streams(draft, _named(draft, names, channel))
    for one in chosen:
        draft.deliveries[one.number] = replace(one, attempts=0, due_steady_ms=0, dead=False)
    if dead := sum(one.dead for one in chosen):
        events.add_event(draft, "outbox", f"Retrying {counted(dead, 'dead letter')} from the outbox", by=by)
    return chosen


def drop(draft: Draft, names: Sequence[str], channel: str, *, by: str) -> list[Delivery]:
    """Forgets dead letters. Raises NotFound, InvalidArgument, Conflict."""
    named = _named(draft, names, channel)
    for one in (one for one in named if names and not one.dead):
        raise Conflict("delivery.waits", f"{one.name} is still being retried", hint="only dead letters can be dropped")
    chosen = [one for one in _with_their_streams(draft, named) if one.dead]
    for one in chosen:
        del draft.deliveries[one.number]
    if chosen:
        events.add_event(draft, "outbox", f"Dropped {counted(len(chosen), 'dead letter')} from the outbox", by=by)
    return chosen


def tidy(draft: Draft, channels: Collection[str]) -> None:
    """Forgets the deliveries of channels that were removed, and the holds that are over."""
    for one in [one for one in draft.deliveries.values() if one.channel not in channels]:
        del draft.deliveries[one.number]
    holds = {name: until for name, until in draft.head.holds.items() if name in channels and until > draft.steady_ms}
    if holds != draft.head.holds:
        draft.head = replace(draft.head, holds=holds)


def dead_letters(deliveries: Iterable[Delivery]) -> Counter[str]:
    return Counter(one.channel for one in deliveries if one.dead)


def failed_channels(deliveries: Collection[Delivery], *, above: float) -> ConditionResult:
    """Judges FAILED_RULE. It needs no metric, so it works whatever else does not."""
    errors = {one.channel: one.error for one in deliveries if one.dead}
    return ConditionResult(
        instances=tuple(
            Instance(
                labels=(("channel", channel),),
                value=count,
                explanation=f"{counted(count, 'notification')} could not be delivered: {errors[channel]}.",
            )
            for channel, count in dead_letters(deliveries).items()
            if count > above
        )
    )


def _rank(delivery: Delivery) -> tuple[int, ...]:
    return delivery.dead, -delivery.severity, delivery.attempts, delivery.number


def _resolve_late_trigger(draft: Draft, tried: Delivery, message: Notification) -> None:
    """A deposed leader may deliver a trigger after its successor delivered the resolution. So that is sent again."""
    is_open = any(incident.dedup_key == tried.dedup_key for incident in draft.incidents.values())
    waiting = any(one.stream == tried.stream and not one.dead for one in draft.deliveries.values())
    if tried.action is Action.TRIGGER and not is_open and not waiting:
        enqueue(draft, replace(message, action=Action.RESOLVE, at_unix_ms=draft.unix_ms), (tried.channel,))


def _make_room(draft: Draft, own: Sequence[Delivery]) -> None:
    oldest = next((one for one in own if one.dead), own[0])
    for one in own:
        if one.stream == oldest.stream and one.dead == oldest.dead:
            del draft.deliveries[one.number]
    text = f"The outbox of {oldest.channel} is full; dropped: {oldest.title}"
    events.add_event(draft, "outbox", text, warning=True)


def _named(draft: Draft, names: Sequence[str], channel: str) -> list[Delivery]:
    found = [] if names else list(draft.deliveries.values())
    for name in names:
        if (one := draft.deliveries.get(number_of(name, "d", "a delivery ID"))) is None:
            raise NotFound("delivery.not_found", f"{name} is not in the outbox", hint="see `dwctl alert outbox list`")
        found.append(one)
    return [one for one in found if channel in {"", one.channel}]


def _with_their_streams(draft: Draft, chosen: Iterable[Delivery]) -> list[Delivery]:
    """A trigger that is sent without its resolution would open an incident for ever."""
    streams = {one.stream for one in chosen}
    return [one for one in draft.deliveries.values() if one.stream in streams]


def dedup_key(cluster_id: str, rule: str, number: int = 0) -> str:
    """Names an incident. It is the same on every node, and differs between clusters that share a channel."""
    return f"dwd-{cluster_id[:8]}-{rule}" + (f"-{number}" if number else "")


def about(
    alerts: Sequence[Alert], rule: Rule, action: Action, *, key: str, cluster: str, unix_ms: int, by: str = ""
) -> Notification:
    """The title and the command are those of the first alert. The dispatcher fills in the id of each delivery."""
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
