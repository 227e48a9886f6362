"""The pause after a message that a webhook did not take."""

from __future__ import annotations

from dataclasses import dataclass

from dwd.objects.notifications.webhook import Webhook

PAUSE_SECONDS_MIN, PAUSE_SECONDS_MAX = 1.0, 300.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Pause:
    """Lasts `until` then on the monotonic clock, or until the remote of the webhook is changed."""

    webhook: Webhook | None
    until: float
    seconds: float

    def holds(self, webhook: Webhook | None, now: float) -> bool:
        return self.webhook == webhook and now < self.until


def next_pause(last: Pause | None, webhook: Webhook | None, now: float) -> Pause:
    """Doubles the `last` pause, up to the maximum."""
    seconds = PAUSE_SECONDS_MIN if last is None else min(PAUSE_SECONDS_MAX, 2 * last.seconds)
    return Pause(webhook=webhook, until=now + seconds, seconds=seconds)
