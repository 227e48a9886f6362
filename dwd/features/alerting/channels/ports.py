"""What the outbox needs of channels."""

from __future__ import annotations

from typing import Protocol

from dwd.features.alerting.channels.core.channel import Channel
from dwd.features.alerting.channels.core.notification import Notification, Outcome

SEND_SECONDS = 10.0
"""What one attempt may take, from resolving the name to the end of the answer."""


class ChannelPort(Protocol):
    """The channels as this node's copy of control has them. Neither call needs a quorum, or wakes control."""

    def known(self) -> tuple[Channel, ...]:
        """Returns them by name. Raises Unavailable while this node has no copy of control."""
        ...

    async def send(self, channel: str, notification: Notification) -> Outcome:
        """Makes one attempt, within SEND_SECONDS. It raises no DwError: a channel that is gone gives `Refused`."""
        ...
