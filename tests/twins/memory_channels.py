"""Channels that send nothing: they note what they are given, and answer what a test tells them to."""

from __future__ import annotations

from dwd.alerting.channels.core.channel import Channel
from dwd.alerting.channels.core.notification import Delivered, Notification, Outcome, Refused


class MemoryChannels:
    """A `ChannelPort`. `attempts` has every call, and `sent` those that were delivered."""

    def __init__(self, *channels: Channel) -> None:
        self.channels = {channel.name: channel for channel in channels}
        self.attempts: list[tuple[str, Notification]] = []
        self.sent: list[tuple[str, Notification]] = []
        self._answers: dict[str, list[Outcome]] = {}

    def answer(self, channel: str, *outcomes: Outcome) -> None:
        """Sets the next answers of a channel. After them it delivers again."""
        self._answers[channel] = list(outcomes)

    def known(self) -> tuple[Channel, ...]:
        return tuple(self.channels[name] for name in sorted(self.channels))

    async def send(self, channel: str, notification: Notification) -> Outcome:
        self.attempts.append((channel, notification))
        if channel not in self.channels:
            return Refused(reason=f"there is no channel {channel!r}")
        outcome = self._answers[channel].pop(0) if self._answers.get(channel) else Delivered()
        if isinstance(outcome, Delivered):
            self.sent.append((channel, notification))
        return outcome
