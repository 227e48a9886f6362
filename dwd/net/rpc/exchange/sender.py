"""Sends one-way messages to a peer, in order and at most once, over a stream that is reopened when it breaks.

Invariants: queued messages of one priority are sent in order, once or not at all. If the stream breaks or cannot be
opened, the queued messages are dropped. The caller is responsible for sending them again.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Sequence

from dwd.base.errors import DwError, Unavailable
from dwd.base.frozen import frozen
from dwd.base.units import MIB
from dwd.net.rpc.exchange.carrier import Opened
from dwd.net.rpc.exchange.core.outbox import Outbox
from dwd.net.rpc.exchange.watch import StallWatch
from dwd.runtime.tasks import Tasks

BACKOFF_SECONDS = (0.02, 0.05, 0.1, 0.2)


@frozen
class SenderLimits:
    """The limits of the send queue. Messages beyond them are dropped."""

    queued_max: int = 4_096
    queued_bytes_max: int = 16 * MIB
    bundle_bytes: int = 4 * MIB
    """The size at which no more items are added to a message."""
    stall_seconds: float = 5.0
    """How long a peer may go without reading before it counts as disconnected."""
    finish_seconds: float = 0.2
    """After a route change, how long to wait for the old stream to close before opening the new one."""


class OneWaySender[P, Message]:
    """The sender to one peer. It belongs to one event loop. Its constructor takes these callbacks:

    * `connect` opens a stream.
    * `join` builds a message from queued items.
    * `moved` returns whether the route to the peer has changed.
    * `broken` is called whenever the stream breaks or cannot be opened. It gets the reason and the number of items
      dropped.
    * `pause` returns the seconds to wait after each message, so that items accumulate into a batch.
    """

    def __init__(
        self,
        connect: Callable[[], Awaitable[Opened[Message]]],
        join: Callable[[Sequence[P]], Message],
        *,
        moved: Callable[[], bool],
        broken: Callable[[DwError, int], None],
        pause: Callable[[], float] = float,
        limits: SenderLimits | None = None,
    ) -> None:
        self._connect, self._join = connect, join
        self._moved, self._broken, self._pause = moved, broken, pause
        self._limits = limits or SenderLimits()
        self._outbox: Outbox[P] = Outbox(entries_max=self._limits.queued_max, bytes_max=self._limits.queued_bytes_max)
        self._send_forced = False
        self._wake = asyncio.Event()
        self._carrier: Opened[Message] | None = None
        self._end_reason: DwError | None = None
        """Why the current stream ended."""

    @property
    def queued(self) -> int:
        """The number of items that wait to be sent."""
        return self._outbox.entries

    def tell(self, parcel: P, size: int, purpose: int = 0) -> bool:
        """Queues an item of about `size` bytes. Drops it and returns False if the queue is full."""
        if not self._outbox.has_room(size):
            return False
        self._outbox.add(parcel, size, purpose)
        self._wake.set()
        return True

    def force_send(self) -> None:
        """Sends a message even if the queue is empty."""
        self._send_forced = True
        self._wake.set()

    async def run(self, tasks: Tasks) -> None:
        """Keeps the stream open while there is something to send. The owner runs this as a task, and cancels it."""
        failures = 0
        while True:
            await self._wake.wait()
            reason: DwError
            self._carrier, self._end_reason = None, None
            try:
                self._carrier = await self._connect()
                failures = 0
                if await self._send_until_ended(self._carrier, tasks):
                    continue
                reason = self._end_reason or Unavailable("exchange.lost", "lost the connection to the node")
            except DwError as error:
                reason = self._end_reason or error
            self._drop_queued(reason)
            await asyncio.sleep(BACKOFF_SECONDS[min(failures, len(BACKOFF_SECONDS) - 1)])
            failures += 1

    async def _send_until_ended(self, carrier: Opened[Message], tasks: Tasks) -> bool:
        """Sends until the stream ends, and returns whether it ended because the route changed.

        After a route change, the items that are still queued go to the next stream.
        """
        watch = StallWatch(self._limits.stall_seconds, lambda reason: self._abort_carrier(carrier, reason))
        reading = tasks.spawn(self._wait_for_end(carrier), name="read")
        try:
            while self._end_reason is None:
                if not self._outbox.entries and not self._send_forced:
                    self._wake.clear()
                    await self._wake.wait()
                elif self._moved():
                    await self._close_gracefully(carrier, reading)
                    return True
                else:
                    await watch.write(carrier, self._pop_batch())
                    if seconds := self._pause():
                        await asyncio.sleep(seconds)
            return self._moved()
        finally:
            watch.stop()
            reading.cancel()
            carrier.cut()

    async def _wait_for_end(self, carrier: Opened[Message]) -> None:
        """Waits for the stream to end. The peer sends nothing."""
        reason: DwError = Unavailable("exchange.lost", "the node closed the stream")
        try:
            while await carrier.read() is not None:
                pass
        except DwError as error:
            reason = error
        finally:
            self._abort_carrier(carrier, reason)

    def _abort_carrier(self, carrier: Opened[Message], reason: DwError) -> None:
        """Aborts the stream `carrier`. If it is still the current stream, records why it ended."""
        carrier.cut()
        if carrier is self._carrier and self._end_reason is None:
            self._end_reason = reason
            self._wake.set()

    async def _close_gracefully(self, carrier: Opened[Message], reading: asyncio.Task[None]) -> None:
        """Ends the stream, and waits briefly for the peer to read everything. Callers resend any lost items."""
        with contextlib.suppress(DwError, TimeoutError):
            async with asyncio.timeout(self._limits.finish_seconds):
                await carrier.finish()
                _ = await asyncio.wait({reading})

    def _pop_batch(self) -> Message:
        outbox = self._outbox
        self._send_forced = False
        items: list[P] = []
        before = outbox.bytes
        queue = outbox.choose_queue()
        while queue and before - outbox.bytes < self._limits.bundle_bytes:
            items.append(outbox.pop(queue))
        return self._join(items)

    def _drop_queued(self, reason: DwError) -> None:
        dropped = self._outbox.clear()
        self._wake.clear()
        self._broken(reason, dropped)
