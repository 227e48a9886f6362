"""Delivers the alert notifications in the outbox, which is the stored queue of unsent messages.

It runs on the leader of the control Raft group, which stores the outbox. Each channel has at most one attempt in
progress, in its own task. So a channel that hangs blocks no other channel.

Hazard: a leader may die after a vendor accepted a message, but before that is recorded. The next leader then sends the
message again. The repeat has the same deduplication key and delivery id, so the receiver can recognize it.
"""

import asyncio
from collections.abc import Callable
from dataclasses import replace

import structlog

from dwd.base.clock import Rng
from dwd.features.alerting.channels.core.notification import Delivered, Notification, Outcome, Retry
from dwd.features.alerting.channels.ports import ChannelPort
from dwd.features.alerting.engine.core import outbox
from dwd.features.alerting.engine.core.engine_state import Tenure
from dwd.features.alerting.engine.store import EngineStore
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import UNTIL_CHANGE, Progress

IDLE_SECONDS = 30.0
UNWRITTEN_SECONDS = 5.0
"""A channel's minimum back-off after an attempt whose outcome could not be written to the control group."""

_log = structlog.get_logger("dwd.alerting")


class NotificationDispatcher:
    """The worker that sends the outbox's notifications.

    Wake it after each evaluation that leaves deliveries queued, and from the `on_done` callback.
    """

    name = "alerting.outbox"

    def __init__(
        self,
        store: EngineStore,
        channels: ChannelPort,
        tasks: Tasks,
        *,
        tenure: Callable[[], Tenure | None],
        on_done: Callable[[], None],
        rng: Rng,
    ) -> None:
        self._store, self._channels, self._tasks, self._tenure, self._rng = store, channels, tasks, tenure, rng
        self._busy: set[str] = set()
        self._accepted: dict[str, int] = {}
        """Maps each channel to a delivery that succeeded, but whose success is not yet stored in the control group."""
        self._last_error: Exception | None = None
        self.idle_seconds = IDLE_SECONDS
        self._on_done = on_done

    @property
    def quiet_seconds(self) -> float:
        """How long the worker may sleep in an idle cluster. It is 0 while deliveries are queued."""
        return 0.0 if self._store.last_state.deliveries else UNTIL_CHANGE

    async def work(self) -> Progress:
        """Starts the delivery attempts that are due. Raises any control group error from an earlier attempt."""
        error, self._last_error, self.idle_seconds = self._last_error, None, IDLE_SECONDS
        if (tenure := self._tenure()) is None:
            return Progress.IDLE
        if error is not None:
            raise error
        stored = await self._store.read(nearby=True)
        for channel, (_, wait_ms) in outbox.find_next_deliveries(stored, tenure.steady_ms()).items():
            if channel in self._busy or not tenure.is_current(stored.head):
                continue
            if wait_ms:
                self.idle_seconds = min(self.idle_seconds, wait_ms / 1000)
            else:
                _ = self._tasks.spawn(self._attempt_delivery(channel, tenure), name=f"{self.name}/{channel}")
                self._busy.add(channel)
        return Progress.IDLE

    async def _attempt_delivery(self, channel: str, tenure: Tenure) -> None:
        try:
            await self._deliver_next(channel, tenure)
        except Exception as error:  # noqa: BLE001 - `work` raises it; on this task it would end the node
            self._last_error = error
        finally:
            self._busy.discard(channel)
        self._on_done()

    async def _deliver_next(self, channel: str, tenure: Tenure) -> None:
        """Sends a channel's next delivery. It reads from the quorum first, so that a deposed leader sends nothing."""
        stored = await self._store.read()
        own = {number: queued for number, queued in stored.deliveries.items() if queued.channel == channel}
        due = outbox.find_next_deliveries(replace(stored, deliveries=own), tenure.steady_ms())
        delivery, wait_ms = due.get(channel, (None, 0))
        if delivery is None or wait_ms or not tenure.is_current(stored.head):
            return
        if (message := await self._store.read_message(delivery.message)) is None:
            return
        outcome: Outcome = Delivered()
        if self._accepted.get(channel) != delivery.number:
            outcome = await send(self._channels, channel, replace(message, delivery_id=delivery.delivery_id))
        if isinstance(outcome, Delivered):
            self._accepted[channel] = delivery.number
        try:
            await self._store.change(
                lambda draft: outbox.settle(draft, delivery, message, outcome, self._rng), tenure=tenure
            )
        except Exception:  # the back-off is not written either, as when the disks are full
            await asyncio.sleep(max(UNWRITTEN_SECONDS, outcome.after_seconds if isinstance(outcome, Retry) else 0))
            raise
        self._accepted.pop(channel, None)


async def send(channels: ChannelPort, channel: str, message: Notification) -> Outcome:
    """Makes one delivery attempt. Never raises: an unexpected exception becomes a `Retry` outcome."""
    try:
        return await channels.send(channel, message)
    except Exception as error:  # noqa: BLE001 - a bug in one vendor's code must end neither the node nor the others
        _log.exception("unexpected error in an alert channel", channel=channel)
        return Retry(reason=f"unexpected {type(error).__name__}; see the log")
