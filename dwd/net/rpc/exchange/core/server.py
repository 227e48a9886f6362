"""The server's state of a stream: decides which requests may start, and queues their responses.

A flow control window bounds the memory that a peer can occupy. It counts unanswered requests, the bytes reserved for
their responses, and unsent responses. While the window is full, no request starts and nothing is read. So a peer that
does not read its responses blocks only itself.

Invariants:
* Requests start in arrival order, and each is answered once, whatever its outcome.
* At most `window_bytes` are held, with two exceptions. A single request may be larger than the window. One message may
  also be read before the server sees that the window is full.

The stream ends with a protocol error if the peer reuses the correlation id of a running request.
"""

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum

from dwd.base.errors import Corrupt
from dwd.base.frozen import frozen
from dwd.base.limits import CHUNK_BYTES, MESSAGE_BYTES_MAX
from dwd.base.units import MIB


@frozen
class ServerLimits:
    """The limits of one served stream.

    Requests beyond `requests_max` are rejected. While `window_bytes` are in use, the server stops reading from the
    peer.
    """

    requests_max: int = 4_096
    """The most requests that are running or waiting to run."""
    window_bytes: int = 64 * MIB
    bundle_bytes: int = CHUNK_BYTES
    """The size at which no more responses are added to a message."""

    @property
    def answer_bytes_max(self) -> int:
        return MESSAGE_BYTES_MAX - self.bundle_bytes - MIB // 4


@dataclass(slots=True, eq=False)
class Call[R]:
    """A request of the peer. `answer_bytes` are reserved for its response."""

    correlation: int
    request: R
    size: int
    answer_bytes: int
    answered: bool = False


class State(Enum):
    OPEN = "open"
    FINISHING = "finishing"
    """The peer sends no more requests. The stream ends after the last response."""
    ENDED = "ended"


class ServerCore[R, A]:
    """The server's state of one stream, without I/O."""

    def __init__(self, limits: ServerLimits) -> None:
        self._limits = limits
        self._state = State.OPEN
        self._backlog: deque[Call[R]] = deque()
        self._open: dict[int, Call[R]] = {}
        """The unanswered requests, including the backlog."""
        self._answers: deque[tuple[int, A, int]] = deque()
        self._held = 0
        self._sending: int | None = None
        """The size of the message that the transport has not yet accepted, or None if there is no such message."""

    @property
    def state(self) -> State:
        return self._state

    @property
    def held_bytes(self) -> int:
        """The bytes held for the peer's requests and responses, including those reserved for responses."""
        return self._held

    @property
    def unanswered_count(self) -> int:
        """The number of unanswered requests."""
        return len(self._open)

    @property
    def can_read(self) -> bool:
        """Whether the next message may be read."""
        return self._state is State.OPEN and not self._backlog and self._held < self._limits.window_bytes

    @property
    def is_finished(self) -> bool:
        """Whether the stream has ended, or may end because no more requests follow and every response was sent."""
        if self._state is State.OPEN:
            return False
        return self._state is State.ENDED or not (self._open or self._answers or self._sending is not None)

    def add_requests(self, requests: Sequence[tuple[int, R, int, int]]) -> list[Call[R]]:
        """Registers the requests of one received message.

        Each is given as (correlation ID, request, size, bytes reserved for the response). Returns the requests that
        exceed `requests_max`, which the caller must reject. Raises Corrupt if a correlation ID is already in use.
        """
        refused: list[Call[R]] = []
        for correlation, request, size, answer_bytes in requests:
            if correlation in self._open:
                raise Corrupt("exchange.asked_twice", "the node used the same correlation ID for two requests")
            if len(self._open) >= self._limits.requests_max:
                call = Call(correlation, request, size, 0)
                refused.append(call)
            else:
                call = Call(correlation, request, size, answer_bytes)
                self._backlog.append(call)
            self._open[correlation] = call
            self._held += size
        return refused

    def start(self) -> list[Call[R]]:
        """Returns the requests to start now: the oldest waiting ones whose responses fit the window."""
        started: list[Call[R]] = []
        backlog, window = self._backlog, self._limits.window_bytes
        has_other_work = bool(self._answers) or self._sending is not None or len(self._open) > len(backlog)
        while backlog:
            call = backlog[0]
            if has_other_work and self._held + call.answer_bytes > window:
                break
            has_other_work = True
            _ = backlog.popleft()
            self._held += call.answer_bytes
            started.append(call)
        return started

    def answer(self, call: Call[R], answer: A, size: int) -> bool:
        """Queues a response. Drops it and returns False if the request was answered before or the stream has ended."""
        if call.answered or self._state is State.ENDED:
            return False
        call.answered = True
        del self._open[call.correlation]
        self._held += size - call.size - call.answer_bytes
        self._answers.append((call.correlation, answer, size))
        return True

    def pop_batch(self) -> list[tuple[int, A]]:
        """Dequeues the responses for the next message. Call `sent` once the transport has accepted that message."""
        taken: list[tuple[int, A]] = []
        size = 0
        answers, bundle_bytes = self._answers, self._limits.bundle_bytes
        while answers and size < bundle_bytes:
            correlation, answer, weight = answers.popleft()
            taken.append((correlation, answer))
            size += weight
        if taken:
            self._sending = size + (self._sending or 0)
        return taken

    def sent(self) -> None:
        """Records that the responses from `pop_batch` were sent, which frees their share of the flow control window."""
        self._held -= self._sending or 0
        self._sending = None

    def finish(self) -> None:
        """Notes that the peer sends no more requests."""
        if self._state is State.OPEN:
            self._state = State.FINISHING

    def end(self) -> None:
        """Ends the stream. Open requests are never answered."""
        self._state = State.ENDED
        self._backlog.clear()
        self._open.clear()
        self._answers.clear()
        self._held = 0
        self._sending = None
