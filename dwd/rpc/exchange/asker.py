"""Asking one peer over one stream: a request costs a future and its share of a message, no task and no timer.

All requests of a turn of the event loop leave in one message. One timer a stream sweeps deadlines. A broken stream
stays broken: `dwd.rpc.exchange.links` opens the next.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from typing import Generic, TypeAlias, TypeVar

from dwd.base.clock import Clock
from dwd.base.errors import DeadlineExceeded, DwError, Unavailable
from dwd.rpc.exchange.carrier import Codec, Message, Opened
from dwd.rpc.exchange.core.asking import NEVER, Asked, Asking, AskLimits, State
from dwd.rpc.exchange.watch import StallWatch
from dwd.runtime.tasks import Tasks

Q = TypeVar("Q")
A = TypeVar("A")
T = TypeVar("T")

STALL_SECONDS = 10.0
"""A peer that takes nothing for this long is treated as gone."""
SWEEP_SECONDS_MIN = 0.01
"""Between two sweeps of a stream; a deadline is noticed that much late."""

Request: TypeAlias = Asked[Q, T, asyncio.Future[A]]
Unanswered: TypeAlias = Callable[[Request[Q, T, A], DwError], DwError]
Heard: TypeAlias = Callable[[Request[Q, T, A] | None], None]


class Asker(Generic[Q, A, T, Message]):
    """Owned by one event loop.

    `connect` opens the carrier when `run` begins. `unanswered(request, why)` makes the error of a request that gets no
    answer, from whether it was `sent` and its `tag`. `heard`, if given, is told of each answer before its caller is;
    None: an answer that nobody waits for. `pause` gives the seconds for which requests gather after a message.
    """

    def __init__(
        self,
        connect: Callable[[], Opened[Message]],
        codec: Codec[Q, A, Message],
        clock: Clock,
        *,
        unanswered: Unanswered[Q, T, A],
        limits: AskLimits | None = None,
        heard: Heard[Q, T, A] | None = None,
        stall_seconds: float = STALL_SECONDS,
        pause: Callable[[], float] = float,
    ) -> None:
        self._connect, self._codec, self._clock = connect, codec, clock
        self._unanswered, self._heard, self._pause = unanswered, heard, pause
        self._loop = asyncio.get_running_loop()
        self._core: Asking[Q, T, asyncio.Future[A]] = Asking(limits or AskLimits())
        self._over: asyncio.Future[DwError] = self._loop.create_future()
        self._wake: asyncio.Future[None] | None = None
        self._sweep: asyncio.TimerHandle | None = None
        self._sweep_at = NEVER
        self._watch = StallWatch(stall_seconds, self.end)
        self._silent_looks = 0

    @property
    def ended(self) -> bool:
        """Whether the stream is over."""
        return self._over.done()

    @property
    def waiting(self) -> Iterable[Request[Q, T, A]]:
        """The requests without an answer, the oldest first. Those whose callers went away are among them until their
        answers come.
        """
        return self._core.waiting

    def ask(
        self, request: Q, *, size: int, deadline: float, tag: T, answer_bytes: int = 0, purpose: int = 0
    ) -> asyncio.Future[A]:
        """Queue a request; the future has its answer, or what `unanswered` makes of the lack of one.

        `size` and `answer_bytes` (of the request, and reserved for its answer) are what the window counts. Cancelling
        the future is allowed: what was not sent then never is. Raises Busy, DeadlineExceeded, InvalidArgument,
        Unavailable: nothing was queued.
        """
        future: asyncio.Future[A] = self._loop.create_future()
        now = self._clock.monotonic()
        _ = self._core.ask(
            request,
            size=size,
            answer_bytes=answer_bytes,
            deadline=deadline,
            now=now,
            tag=tag,
            waiter=future,
            purpose=purpose,
        )
        if deadline < self._sweep_at:
            self._sweep_later(deadline, now)
        self._wake_up()
        return future

    def look(self) -> int:
        """Returns how many calls in a row have found requests waiting, and no message since the call before."""
        self._silent_looks = self._silent_looks + 1 if any(True for _ in self._core.waiting) else 0
        return self._silent_looks

    def give_up(self, chosen: Callable[[Request[Q, T, A]], bool], why: DwError) -> None:
        """Fail the requests for which `chosen` holds."""
        self._fail(self._core.give_up(chosen), why)
        self._end_if_finished()

    def retire(self) -> None:
        """Nobody asks through this stream any more: it ends with its last answer."""
        self._core.retire()
        self._end_if_finished()

    def end(self, reason: DwError) -> None:
        """Break the stream off: everything that waits is told."""
        if not self._over.done():
            self._over.set_result(reason)
        self._fail(self._core.break_off(), reason)
        if self._sweep is not None:
            self._sweep.cancel()
        self._watch.stop()

    async def run(self, tasks: Tasks) -> None:
        """Carry the stream until it ends. A task of the owner's, which gives two more for reading and writing."""
        reason: DwError = Unavailable("exchange.closed", "the connection to the node was closed")
        carrier: Opened[Message] | None = None
        started: list[asyncio.Task[None]] = []
        try:
            carrier = self._connect()
            started = [
                tasks.spawn(self._read(carrier), name="read"),
                tasks.spawn(self._write(carrier), name="write"),
            ]
            reason = await self._over
        except DwError as error:
            reason = error
        finally:
            self.end(reason)
            for task in started:
                task.cancel()
            if carrier is not None:
                carrier.cut()

    async def _read(self, carrier: Opened[Message]) -> None:
        reason: DwError = Unavailable("exchange.lost", "the connection to the node broke")
        try:
            while (message := await carrier.read()) is not None:
                self._deliver(message)
        except DwError as error:
            reason = error
        finally:
            self.end(reason)

    def _deliver(self, message: Message) -> None:
        core, heard, self._silent_looks = self._core, self._heard, 0
        for correlation, answer, size in self._codec.split(message):
            asked = core.answered(correlation, size)
            if heard is not None:
                heard(asked)
            if asked is not None and not asked.waiter.done():
                asked.waiter.set_result(answer)
        if core.queued:
            self._wake_up()
        self._end_if_finished()

    async def _write(self, carrier: Opened[Message]) -> None:
        reason: DwError = Unavailable("exchange.lost", "the connection to the node broke")
        core = self._core
        try:
            while True:
                entries = core.take(self._clock.monotonic())
                if entries:
                    await self._watch.write(carrier, self._codec.join(entries))
                    if seconds := self._pause():
                        await asyncio.sleep(seconds)
                else:
                    self._end_if_finished()
                    self._wake = self._loop.create_future()
                    await self._wake
        except DwError as error:
            reason = error
        finally:
            self.end(reason)

    def _wake_up(self) -> None:
        wake, self._wake = self._wake, None
        if wake is not None and not wake.done():
            wake.set_result(None)

    def _sweep_later(self, at: float, now: float) -> None:
        if self._sweep is not None:
            self._sweep.cancel()
        self._sweep_at = at
        self._sweep = self._loop.call_later(max(at - now, SWEEP_SECONDS_MIN), self._sweep_now)

    def _sweep_now(self) -> None:
        self._sweep, self._sweep_at = None, NEVER
        now = self._clock.monotonic()
        late = self._core.expire(now)
        self._fail(late, DeadlineExceeded("exchange.deadline", "the node did not answer in time"))
        if self._core.next_deadline != NEVER:
            self._sweep_later(self._core.next_deadline, now)
        if late:
            self._wake_up()
        self._end_if_finished()

    def _fail(self, requests: Iterable[Request[Q, T, A]], why: DwError) -> None:
        for asked in requests:
            if not asked.waiter.done():
                asked.waiter.set_exception(self._unanswered(asked, why))

    def _end_if_finished(self) -> None:
        if self._core.finished:
            self.end(Unavailable("exchange.retired", "the stream was retired"))

    @property
    def state(self) -> State:
        return self._core.state
