"""Sends requests to one peer over one stream, without creating a task or a timer for each request.

All requests from one event loop iteration are sent in one message. One timer per stream checks the deadlines. A broken
stream is never reconnected: `dwd.net.rpc.exchange.links` opens a new one.
"""

import asyncio
from collections.abc import Callable, Iterable

from dwd.base.clock import Clock
from dwd.base.errors import DeadlineExceeded, DwError, Unavailable
from dwd.net.rpc.exchange.carrier import Codec, Opened
from dwd.net.rpc.exchange.core.client import NEVER, ClientCore, ClientLimits, Pending, State
from dwd.net.rpc.exchange.watch import StallWatch
from dwd.runtime.tasks import Tasks

STALL_SECONDS = 10.0
"""How long a peer may go without reading before it counts as disconnected."""
SWEEP_SECONDS_MIN = 0.01
"""The shortest interval between two checks of deadlines. An expired deadline may go unnoticed for this long."""

type Request[Q, T, A] = Pending[Q, T, asyncio.Future[A]]
type Unanswered[Q, T, A] = Callable[[Request[Q, T, A], DwError], DwError]
type Heard[Q, T, A] = Callable[[Request[Q, T, A] | None], None]


class RpcClient[Q, A, T, Message]:
    """Sends requests over one stream and matches the responses to them. It belongs to one event loop.

    `connect` opens the stream when `run` begins. `unanswered(request, why)` builds the error for a request that got no
    response, using the request's `sent` and `tag`.

    The optional `heard` is called for each response, before the caller sees it. Its argument is the matching request,
    or None if nobody waits for the response. `pause` returns the seconds to wait after each message, so that requests
    accumulate into a batch.
    """

    def __init__(
        self,
        connect: Callable[[], Opened[Message]],
        codec: Codec[Q, A, Message],
        clock: Clock,
        *,
        unanswered: Unanswered[Q, T, A],
        limits: ClientLimits | None = None,
        heard: Heard[Q, T, A] | None = None,
        stall_seconds: float = STALL_SECONDS,
        pause: Callable[[], float] = float,
    ) -> None:
        self._connect, self._codec, self._clock = connect, codec, clock
        self._unanswered, self._heard, self._pause = unanswered, heard, pause
        self._loop = asyncio.get_running_loop()
        self._core: ClientCore[Q, T, asyncio.Future[A]] = ClientCore(limits or ClientLimits())
        self._end_reason: asyncio.Future[DwError] = self._loop.create_future()
        self._wake: asyncio.Future[None] | None = None
        self._sweep: asyncio.TimerHandle | None = None
        self._sweep_at = NEVER
        self._watch = StallWatch(stall_seconds, self.end)
        self._silent_polls = 0
        self.has_answered = False

    @property
    def ended(self) -> bool:
        """Whether the stream has ended."""
        return self._end_reason.done()

    @property
    def waiting(self) -> Iterable[Request[Q, T, A]]:
        """The unanswered requests, oldest first. Cancelled ones are included until their responses arrive."""
        return self._core.waiting

    def ask(
        self, request: Q, *, size: int, deadline: float, tag: T, answer_bytes: int = 0, purpose: int = 0
    ) -> asyncio.Future[A]:
        """Queues a request, and returns a future of its response or of the error that `unanswered` builds.

        Flow control counts the request's `size` and the `answer_bytes` reserved for its response. If the future is
        cancelled, an unsent request is never sent. Raises Busy, DeadlineExceeded, InvalidArgument or Unavailable
        without queueing anything.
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
            self._schedule_expiry(deadline, now)
        self._wake_writer()
        return future

    def look(self) -> int:
        """Polls for an unresponsive peer, and returns the number of consecutive polls that found it silent.

        The peer is silent if requests are pending and it has sent no message since the previous poll.
        """
        self._silent_polls = self._silent_polls + 1 if any(True for _ in self._core.waiting) else 0
        return self._silent_polls

    def fail_matching(self, chosen: Callable[[Request[Q, T, A]], bool], why: DwError) -> None:
        """Fails the requests for which `chosen` returns true."""
        self._fail(self._core.abandon_matching(chosen), why)
        self._end_if_finished()

    def retire(self) -> None:
        """Stops accepting requests, and ends the stream once the pending ones are finished."""
        self._core.retire()
        self._end_if_finished()

    def end(self, reason: DwError) -> None:
        """Aborts the stream, and fails all pending requests."""
        if not self._end_reason.done():
            self._end_reason.set_result(reason)
        self._fail(self._core.mark_broken(), reason)
        if self._sweep is not None:
            self._sweep.cancel()
        self._watch.stop()

    async def run(self, tasks: Tasks) -> None:
        """Runs the stream until it ends. Run it as a task. It spawns a reader task and a writer task in `tasks`."""
        reason: DwError = Unavailable("exchange.closed", "the connection to the node was closed")
        carrier: Opened[Message] | None = None
        started: list[asyncio.Task[None]] = []
        try:
            carrier = self._connect()
            started = [
                tasks.spawn(self._read(carrier), name="read"),
                tasks.spawn(self._write(carrier), name="write"),
            ]
            reason = await self._end_reason
        except DwError as error:
            reason = error
        finally:
            self.end(reason)
            for task in started:
                task.cancel()
            if carrier is not None:
                carrier.cut()

    async def _read(self, carrier: Opened[Message]) -> None:
        reason: DwError = Unavailable("exchange.lost", "lost the connection to the node")
        try:
            while (message := await carrier.read()) is not None:
                self._deliver(message)
        except DwError as error:
            reason = error
        finally:
            self.end(reason)

    def _deliver(self, message: Message) -> None:
        core, heard, self._silent_polls, self.has_answered = self._core, self._heard, 0, True
        for correlation, answer, size in self._codec.split(message):
            pending = core.match_response(correlation, size)
            if heard is not None:
                heard(pending)
            if pending is not None and not pending.waiter.done():
                pending.waiter.set_result(answer)
        if core.queued:
            self._wake_writer()
        self._end_if_finished()

    async def _write(self, carrier: Opened[Message]) -> None:
        reason: DwError = Unavailable("exchange.lost", "lost the connection to the node")
        core = self._core
        try:
            while True:
                entries = core.pop_batch(self._clock.monotonic())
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

    def _wake_writer(self) -> None:
        wake, self._wake = self._wake, None
        if wake is not None and not wake.done():
            wake.set_result(None)

    def _schedule_expiry(self, deadline: float, now: float) -> None:
        if self._sweep is not None:
            self._sweep.cancel()
        self._sweep_at = deadline
        self._sweep = self._loop.call_later(max(deadline - now, SWEEP_SECONDS_MIN), self._expire_requests)

    def _expire_requests(self) -> None:
        self._sweep, self._sweep_at = None, NEVER
        now = self._clock.monotonic()
        late = self._core.expire(now)
        self._fail(late, DeadlineExceeded("exchange.deadline", "the node did not respond in time"))
        if self._core.next_deadline != NEVER:
            self._schedule_expiry(self._core.next_deadline, now)
        if late:
            self._wake_writer()
        self._end_if_finished()

    def _fail(self, requests: Iterable[Request[Q, T, A]], why: DwError) -> None:
        for pending in requests:
            if not pending.waiter.done():
                pending.waiter.set_exception(self._unanswered(pending, why))

    def _end_if_finished(self) -> None:
        if self._core.is_finished:
            self.end(Unavailable("exchange.retired", "the stream was retired"))

    @property
    def state(self) -> State:
        return self._core.state
