"""Detects on every node that the control Raft group has lost its quorum, and sends the alert about that directly.

Other alerts go through a queue (the outbox) that is stored in the control group. That is impossible without a quorum.

To limit duplicates, the nodes have a fixed order, voters first. The first reachable node is the *speaker*, which
notifies every channel. The other voters send the alert too, in case the speaker cannot reach a channel. They use only
channels that merge messages with the same deduplication key.

A leader that cannot write to the control group sends the same alert to every channel. The other nodes still see a
leader, so they do not notice that failure.
"""

import asyncio
import math
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Protocol

import structlog

from dwd.base.clock import Clock, Rng
from dwd.base.errors import DwError
from dwd.features.alerting.channels.core.notification import Action, Delivered, Retry
from dwd.features.alerting.channels.ports import ChannelPort
from dwd.features.alerting.engine.core import outage, outbox, policies
from dwd.features.alerting.engine.core.engine_state import EngineState
from dwd.features.alerting.engine.core.incidents import AlertContext
from dwd.features.alerting.engine.core.outage import QUORUM_RULE, Outage
from dwd.features.alerting.engine.core.overrides import effective_rules
from dwd.features.alerting.engine.core.silences import Muter
from dwd.features.alerting.engine.dispatcher import send
from dwd.features.alerting.engine.store import EngineStore
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import UNTIL_CHANGE, Progress

START_SECONDS = 60.0
"""How long a newly started node waits for a leader before it may report a quorum loss."""
STILL_SECONDS = 10.0
"""The longest gap between two quorum checks that can count as time without a leader.

After a longer gap, the node assumes that it was stalled. It cannot know whether there was a leader meanwhile.
"""
SPEAKER_SECONDS = 30.0
"""How often a node checks whether it has become responsible for notifying every channel."""

_log = structlog.get_logger("dwd.alerting")


class Quorum(Protocol):
    """This node's view of the control group."""

    @property
    def node(self) -> str:
        """The name of this node."""
        ...

    def is_led(self) -> bool:
        """Returns whether the control group has a leader from which this node has recently heard."""
        ...

    def votes(self) -> bool:
        """Returns whether this node is a voter of the control group."""
        ...

    async def is_speaker(self) -> bool:
        """Returns whether this node must notify every channel.

        That is the case if all nodes before it in the fixed node order are unreachable.
        """
        ...


class OutageStore(Protocol):
    """Persists an outage across a restart. Both calls raise DwError."""

    async def load(self) -> Outage | None: ...

    async def keep(self, known: Outage | None) -> None:
        """Saves the outage, or deletes the saved outage if `known` is None."""
        ...


@dataclass(slots=True, kw_only=True)
class _Sending:
    """This node's progress in sending the alert for the current outage. Times are monotonic."""

    speaker: bool = False
    asked: float = float("-inf")
    attempts: dict[str, int] = field(default_factory=dict)
    due: dict[str, float] = field(default_factory=dict)
    """When each channel's next attempt is due. It is infinite during an attempt, and once the alert is delivered."""
    delivered: dict[str, float] = field(default_factory=dict)


class QuorumLossNotifier:
    """The worker that sends the quorum loss alert, and queues its resolution afterward."""

    name = "alerting.quorum"
    idle_seconds = 2.0

    def __init__(
        self,
        store: EngineStore,
        channels: ChannelPort,
        tasks: Tasks,
        *,
        quorum: Quorum,
        why_unwritable: Callable[[], str],
        outage_file: OutageStore,
        config: Callable[[], AlertContext],
        clock: Clock,
        rng: Rng,
        quiet_at: Callable[[], float] = lambda: -math.inf,
    ) -> None:
        """Creates the worker.

        `quiet_at` returns the monotonic time at which this node last confirmed that it was idle and stable. The control
        group had a leader at that time.
        """
        self._store, self._channels, self._tasks, self._quorum = store, channels, tasks, quorum
        self._outage_file, self._config, self._clock, self._rng = outage_file, config, clock, rng
        self._why_unwritable, self._quiet_at = why_unwritable, quiet_at
        self._led_at = self._looked_at = clock.monotonic()
        self._was_led = self._loaded = False
        self._sending = _Sending()
        self._in_flight: set[asyncio.Task[None]] = set()
        self.outage: Outage | None = None

    @property
    def quiet_seconds(self) -> float:
        """How long the worker may sleep in an idle cluster. It is 0 during an outage."""
        return 0.0 if self.outage is not None else UNTIL_CHANGE

    async def work(self) -> Progress:
        """Raises the alert while the control group is leaderless or unwritable, and resolves it afterward."""
        if not self._loaded:
            self._loaded = True
            self.outage = await self._outage_file.load()
        self._led_at = max(self._led_at, self._quiet_at())
        looked_at, self._looked_at = max(self._looked_at, self._quiet_at()), self._clock.monotonic()
        if self._looked_at - looked_at > STILL_SECONDS:
            self._led_at += self._looked_at - looked_at
        if (write_error := self._why_unwritable()) or not self._quorum.is_led():
            await self._raise_alarm(write_error)
            return Progress.IDLE
        self._led_at, self._was_led = self._clock.monotonic(), True
        if (current := self.outage) is not None and not self._in_flight:  # the resolution comes after every trigger
            await self._store.change(lambda draft: outage.end_outage(draft, self._config(), current))
            self.outage, self._sending = None, _Sending()
            await self._outage_file.keep(None)
        return Progress.IDLE

    async def _raise_alarm(self, write_error: str) -> None:
        try:
            config, stored = self._config(), await self._store.read(nearby=True)
        except DwError:  # it has no copy of control, and so no channels
            return
        now, unix_ms = self._clock.monotonic(), self._clock.unix_ms()
        rule = effective_rules(config.rules, stored.tunings).get(QUORUM_RULE)
        # Until the state was written, control may be too old for the outbox, and the incident would not end.
        if rule is None or not stored.head.steady_ms:
            return
        waited = now - self._led_at - max(rule.for_seconds, 0.0 if self._was_led else START_SECONDS)
        if waited < 0:
            return
        since = unix_ms - int((now - self._led_at) * 1000)
        current = self.outage or outage.begin_outage(
            rule, self._quorum.node, write_error, since_unix_ms=since, unix_ms=unix_ms
        )
        self._sending.speaker |= bool(write_error)
        due = await self._find_due_channels(current, config, stored, int(waited * 1000))
        current = replace(current, told=tuple(dict.fromkeys((*current.told, *due))))
        if current != self.outage:
            self.outage = current
            with suppress(DwError):  # a full disk is a likely cause of the outage, and must not keep it secret
                await self._outage_file.keep(current)
        for channel in due:
            self._sending.due[channel] = float("inf")
            task = self._tasks.spawn(self._send_trigger(current, config, channel), name=f"{self.name}/{channel}")
            self._in_flight.add(task)
            task.add_done_callback(self._in_flight.discard)

    async def _find_due_channels(
        self, current: Outage, config: AlertContext, stored: EngineState, waited_ms: int
    ) -> Sequence[str]:
        alert, sending, now = current.alert, self._sending, self._clock.monotonic()
        if Muter((), stored.silences.values(), config.rules, self._clock.unix_ms()).find_mute_reason(alert):
            return ()
        policy = policies.policy_for(alert, policies.sort_policies(stored.policies))
        routed = policies.choose_channels(policy, alert, config.channels, waited_ms)
        repeat_seconds = policies.repeat_seconds(policy)
        for channel in config.channels:
            if channel.kind.tracks_incidents and now - sending.delivered.get(channel.name, now) >= repeat_seconds:
                del sending.delivered[channel.name], sending.due[channel.name]
        waiting = [
            channel
            for channel in config.channels
            if channel.name in routed and sending.due.get(channel.name, 0.0) <= now
        ]
        if waiting and not sending.speaker and now - sending.asked >= SPEAKER_SECONDS:
            sending.asked, sending.speaker = now, await self._quorum.is_speaker()
        return [
            channel.name
            for channel in waiting
            if sending.speaker or (channel.kind.tracks_incidents and self._quorum.votes())
        ]

    async def _send_trigger(self, current: Outage, config: AlertContext, channel: str) -> None:
        """Sends the alert to one channel, and schedules a retry if that fails.

        Retries continue throughout the outage, because there is no dead-letter queue.
        """
        message = outage.build_outage_notification(current, config, Action.TRIGGER, self._clock.unix_ms())
        outcome = await send(self._channels, channel, message)
        if isinstance(outcome, Delivered):
            self._sending.delivered[channel] = self._clock.monotonic()
            return
        _log.warning(
            "failed to deliver the alert for control group quorum loss",
            channel=channel,
            error=outcome.reason,
            hint="run `dwctl alert test`",
        )
        attempts = self._sending.attempts[channel] = self._sending.attempts.get(channel, 0) + 1
        minimum_wait = outcome.after_seconds if isinstance(outcome, Retry) else outbox.BACKOFF_SECONDS_MAX
        self._sending.due[channel] = self._clock.monotonic() + max(
            minimum_wait, outbox.backoff_seconds(attempts, self._rng)
        )
