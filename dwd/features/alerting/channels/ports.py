"""The interface through which the alert engine lists channels and sends its queued notifications."""

from typing import Protocol

from dwd.features.alerting.channels.core.channel import Channel
from dwd.features.alerting.channels.core.notification import Notification, Outcome

SEND_SECONDS = 10.0
"""The timeout of one attempt, from name resolution to the end of the response."""


class ChannelPort(Protocol):
    """Lists the stored channels, and sends notifications through them.

    The channels are read from this node's replica of the control Raft group. Neither method therefore needs a quorum,
    or causes Raft traffic in an idle group.
    """

    def known(self) -> tuple[Channel, ...]:
        """Returns the channels sorted by name. Raises Unavailable without a local control group replica."""
        ...

    async def send(self, channel: str, notification: Notification) -> Outcome:
        """Makes one delivery attempt within SEND_SECONDS. Never raises DwError: a removed channel yields `Refused`."""
        ...
