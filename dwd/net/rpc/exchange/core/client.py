"""The client's state of a stream: queues requests, matches responses to them, and fails them if the stream breaks.

Invariants:
* Every accepted request completes exactly once: by its response, its deadline, `abandon_matching` or the stream's end.
* Requests in flight and the bytes reserved for their responses never exceed `window_bytes`, except for a single larger
  request.
* A request that is canceled while it is queued is not sent.

The stream ends with a protocol error if the peer answers a request that was never sent, or returns more bytes than
requested. A late or duplicate response is dropped.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from enum import Enum
from typing import Protocol

from dwd.base.errors import Busy, Corrupt, DeadlineExceeded, InvalidArgument, Unavailable
from dwd.base.frozen import frozen
from dwd.base.limits import CHUNK_BYTES, MESSAGE_BYTES_MAX
from dwd.base.units import MIB
from dwd.net.rpc.exchange.core.outbox import Outbox

NEVER = float("inf")


class Waiter(Protocol):
    """The handle on which a caller waits for a response. In the daemon it is an asyncio future."""

    def done(self) -> bool:
        """Returns whether the wait has completed or was canceled."""
        ...


@frozen
class ClientLimits:
    """The limits of one stream.

    Beyond `waiting_max` or `queued_bytes_max`, callers get Busy. Beyond `window_bytes`, requests wait in the queue.
    """

    waiting_max: int = 4_096
    """The maximum number of unanswered requests."""
    queued_bytes_max: int = 32 * MIB
    """The most bytes of requests that wait to be sent."""
    window_bytes: int = 64 * MIB
    """The flow control window. It limits the bytes of sent requests plus those reserved for their responses."""
    bundle_bytes: int = CHUNK_BYTES
    """The size at which no more requests are added to a message."""
    answer_slack_bytes: int | None = None
    """How far a response may exceed `answer_bytes`, for headers and errors. None means no limit."""

    @property
    def request_bytes_max(self) -> int:
        return MESSAGE_BYTES_MAX - self.bundle_bytes - MIB // 4


@dataclass(slots=True, eq=False)
class Pending[Q, T, W: "Waiter"]:
    """A request that awaits its response. `tag` is the caller's context for reporting a failure."""

    correlation: int
    request: Q
    size: int
    answer_bytes: int
    deadline: float
    tag: T
    waiter: W
    sent_at: float = NEVER
    """When the request was passed to the transport, or NEVER if it is still queued."""

    @property
    def sent(self) -> bool:
        return self.sent_at != NEVER


class State(Enum):
    OPEN = "open"
    RETIRED = "retired"
    """No more requests follow. The stream ends after its last response."""
    BROKEN = "broken"


class ClientCore[Q, T, W: "Waiter"]:
    """The client's state of one stream, without I/O. Times are seconds on a monotonic clock."""

    def __init__(self, limits: ClientLimits) -> None:
        self._limits = limits
        self._state = State.OPEN
        self._outbox: Outbox[Pending[Q, T, W]] = Outbox(
            entries_max=limits.waiting_max, bytes_max=limits.queued_bytes_max
        )
        self._waiting: dict[int, Pending[Q, T, W]] = {}
        self._next = 1
        self._in_flight_bytes = 0
        self.next_deadline = NEVER
        """A lower bound on the requests' deadlines. Call `expire` at that time."""

    @property
    def state(self) -> State:
        return self._state

    @property
    def waiting(self) -> Iterable[Pending[Q, T, W]]:
        """The unanswered requests, oldest first."""
        return self._waiting.values()

    @property
    def waiting_count(self) -> int:
        return len(self._waiting)

    @property
    def in_flight_bytes(self) -> int:
        """The bytes of sent requests, plus those reserved for their responses."""
        return self._in_flight_bytes

    @property
    def queued(self) -> int:
        """The number of requests that wait to be sent."""
        return self._outbox.entries

    @property
    def is_finished(self) -> bool:
        """Whether the stream may end, because no request is pending and none will follow."""
        return self._state is State.RETIRED and not self._waiting

    def ask(
        self,
        request: Q,
        *,
        size: int,
        answer_bytes: int,
        deadline: float,
        now: float,
        tag: T,
        waiter: W,
        purpose: int = 0,
    ) -> Pending[Q, T, W]:
        """Queues a request.

        If it raises, nothing is queued. It raises Busy, DeadlineExceeded, InvalidArgument (the request exceeds the
        message size) or Unavailable (the stream has ended).
        """
        if self._state is not State.OPEN:
            raise Unavailable("exchange.over", "the stream to the node has ended")
        if deadline <= now:
            raise DeadlineExceeded(
                "exchange.deadline", "the deadline expired before the request was sent to another node"
            )
        if len(self._waiting) >= self._limits.waiting_max or not self._outbox.has_room(size):
            raise Busy("exchange.busy", f"{len(self._waiting)} requests are waiting for one node", hint="retry later")
        if size > self._limits.request_bytes_max:
            raise InvalidArgument("exchange.too_large", f"a request of {size} bytes exceeds the message size limit")
        correlation = self._next
        self._next = correlation + 1
        pending = Pending(correlation, request, size, answer_bytes, deadline, tag, waiter)
        self._waiting[correlation] = pending
        self._outbox.add(pending, size, purpose)
        self.next_deadline = min(self.next_deadline, deadline)
        return pending

    def pop_batch(self, now: float) -> list[tuple[int, Q]]:
        """Dequeues the requests for the next message, and marks them as sent.

        The result is empty if the flow control window is full or no requests are queued.
        """
        taken: list[tuple[int, Q]] = []
        while self._outbox.entries and not taken:
            if self._fill_batch(taken, now):
                break
        return taken

    def _fill_batch(self, taken: list[tuple[int, Q]], now: float) -> bool:
        """Moves sendable requests of one priority into `taken`. Returns whether the flow control window is full."""
        outbox, limits, waiting = self._outbox, self._limits, self._waiting
        queue = outbox.choose_queue()
        size = 0
        while queue and size < limits.bundle_bytes:
            pending = queue[0][0]
            if pending.correlation not in waiting:
                _ = outbox.pop(queue)
                continue
            if pending.waiter.done():
                _ = outbox.pop(queue)
                del waiting[pending.correlation]
                continue
            weight = pending.size + pending.answer_bytes
            if self._in_flight_bytes and self._in_flight_bytes + weight > limits.window_bytes:
                return True
            _ = outbox.pop(queue)
            self._in_flight_bytes += weight
            pending.sent_at = now
            size += pending.size
            taken.append((pending.correlation, pending.request))
        return False

    def match_response(self, correlation: int, size: int) -> Pending[Q, T, W] | None:
        """Returns the request that a response belongs to, if still pending. Raises Corrupt on a protocol error."""
        pending = self._waiting.get(correlation)
        if pending is None:
            if correlation >= self._next:
                raise Corrupt("exchange.never_asked", "the node responded to an unknown request")
            return None
        if pending.sent_at == NEVER:
            raise Corrupt("exchange.never_sent", "the node responded to a request that was not sent")
        slack = self._limits.answer_slack_bytes
        if slack is not None and size > pending.answer_bytes + slack:
            raise Corrupt(
                "exchange.window_violated", f"the node returned {size} bytes, but {pending.answer_bytes} were requested"
            )
        self._remove_pending(pending)
        return pending

    def expire(self, now: float) -> list[Pending[Q, T, W]]:
        """Removes the requests whose deadline has passed, and returns those that were not cancelled."""
        return self._remove_matching(
            lambda entry: entry.deadline <= now or (entry.sent_at == NEVER and entry.waiter.done())
        )

    def abandon_matching(self, chosen: Callable[[Pending[Q, T, W]], bool]) -> list[Pending[Q, T, W]]:
        """Removes and returns the requests for which `chosen` is true, except those that were canceled."""
        return self._remove_matching(lambda pending: not pending.waiter.done() and chosen(pending))

    def retire(self) -> None:
        """Notes that no more requests follow. `is_finished` becomes true after the last response."""
        if self._state is State.OPEN:
            self._state = State.RETIRED

    def mark_broken(self) -> list[Pending[Q, T, W]]:
        """Marks the stream as broken, and returns the requests whose callers are still waiting.

        The peer may have received any request whose `sent` is true.
        """
        self._state = State.BROKEN
        unanswered = [pending for pending in self._waiting.values() if not pending.waiter.done()]
        self._waiting.clear()
        _ = self._outbox.clear()
        self._in_flight_bytes = 0
        self.next_deadline = NEVER
        return unanswered

    def _remove_matching(self, chosen: Callable[[Pending[Q, T, W]], bool]) -> list[Pending[Q, T, W]]:
        dropped = [pending for pending in self._waiting.values() if chosen(pending)]
        for pending in dropped:
            self._remove_pending(pending)
        self.next_deadline = min((pending.deadline for pending in self._waiting.values()), default=NEVER)
        return [pending for pending in dropped if not pending.waiter.done()]

    def _remove_pending(self, pending: Pending[Q, T, W]) -> None:
        del self._waiting[pending.correlation]
        if pending.sent_at != NEVER:
            self._in_flight_bytes -= pending.size + pending.answer_bytes
