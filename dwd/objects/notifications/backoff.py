"""The pause after a message that a webhook did not take."""

from __future__ import annotations

from dataclasses import dataclass

from dwd.objects.notifications.webhook import Webhook
from dwd.runtime.delivery import Destination

PAUSE_SECONDS_MIN, PAUSE_SECONDS_MAX = 1.0, 300.0


@dataclass(slots=True, kw_only=True)
class WebhookDestination(Destination):
    """A webhook, or one of its queues. The back-off also ends when the remote of the webhook is changed."""

    webhook: Webhook | None = None

    def holds(self, webhook: Webhook | None, now: float) -> bool:
        return self.pause_seconds > 0 and self.webhook == webhook and now < self.due

    def extend(self, webhook: Webhook | None, now: float) -> None:
        self.webhook = webhook
        self.back_off(now, PAUSE_SECONDS_MIN, PAUSE_SECONDS_MAX)
