"""Sends notifications through the stored channels, and imports the vendors' code only on first use."""

from dwd.base.clock import Clock
from dwd.base.errors import DwError, NotFound
from dwd.features.alerting.channels.core.channel import Channel
from dwd.features.alerting.channels.core.notification import Notification, Outcome, Refused, Retry
from dwd.features.alerting.channels.store import ChannelStore
from dwd.runtime import lazy


class ChannelSender:
    """Sends notifications through the stored channels. This is the daemon's implementation of `ChannelPort`."""

    def __init__(self, store: ChannelStore, clock: Clock) -> None:
        self._store, self._clock = store, clock

    def known(self) -> tuple[Channel, ...]:
        """Returns the channels in the local replica, sorted by name."""
        return self._store.list_local()

    async def send(self, channel: str, notification: Notification) -> Outcome:
        try:
            settings, secrets = self._store.decrypt_cached(channel)
            deliver = await lazy.load("dwd.features.alerting.channels.sender:deliver")
        except NotFound as error:
            return Refused(reason=error.message, hint=error.hint)
        except DwError as error:  # the keyring or the copy of control may be a moment behind
            return Retry(reason=error.message)
        outcome: Outcome = await deliver(settings, secrets, notification, clock=self._clock)
        return outcome
