"""Carries calls between a daemon and a child process over an unnamed pair of Unix sockets.

    request    [verb u8][subject u64][seconds left f64][traced u8][payload], big-endian
    answer     [0][payload] or [1][an error, as dwd.base.wire encodes it]; either may be preceded by
               [2][length u32][spans, as dwd.runtime.observability.tracing encodes them]

`verb` is the type of the call. `subject` says what the call is about: the ID of a Raft group, or the number of a
client's request. Calls from the daemon and calls from the child use separate pairs of sockets.
"""

import struct
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import nullcontext, suppress
from enum import IntEnum, auto
from functools import partial
from typing import Any

import structlog

from dwd.base import wire
from dwd.base.clock import Clock
from dwd.base.errors import Busy, DwError, InvariantViolation, OutcomeUnknown, Unavailable
from dwd.base.frozen import frozen
from dwd.base.units import MIB
from dwd.net.rpc.exchange.client import RpcClient
from dwd.net.rpc.exchange.core.batches import Pieces, ScatteringCodec, count_bytes
from dwd.net.rpc.exchange.core.client import ClientLimits, Pending
from dwd.net.rpc.exchange.core.server import Call, ServerLimits
from dwd.net.rpc.exchange.server import ServerStream
from dwd.net.rpc.exchange.socket_carrier import SocketCarrier
from dwd.runtime.files import Buffer
from dwd.runtime.observability import tracing
from dwd.runtime.tasks import Tasks

CALL_SECONDS = 30.0
GRACE_SECONDS = 1.0
"""How long a caller keeps waiting after its deadline.

The other process knows the call's outcome, so its late response is more useful than a local timeout.
"""
STALL_SECONDS = 3_600.0
"""The stream stall timeout. It is long because the supervisor already detects hung processes."""
CALLS_MAX = 8_192
WINDOW_BYTES = 256 * MIB

_HEAD = struct.Struct(">BQd??")
_SPANS = struct.Struct(">BI")
_TRACED = 2
_DONE, _FAILED = b"\0", b"\1"
_log = structlog.get_logger("dwd.node")


class Verb(IntEnum):
    """The type of a call between processes.

    The daemon calls PULSE, DRAIN and PINS. METHOD is for generic method calls (`methods.py`). Gateway workers make all
    other calls.
    """

    PULSE = auto()
    DRAIN = auto()
    READ_ROUND = auto()
    PROPOSE = auto()
    ANSWER = auto()
    CONFIRM = auto()
    KEEP_RATE = auto()
    PASS_ON = auto()
    NEXT = auto()
    FEED = auto()
    BREAK_BODY = auto()
    DROP = auto()
    METHOD = auto()
    ADMIT = auto()
    RELEASE = auto()
    PINS = auto()
    WAKE = auto()
    REFRESH = auto()


_MUTATING_VERBS = frozenset({Verb.PROPOSE, Verb.PASS_ON, Verb.NEXT, Verb.RELEASE})
_SPAN_NAMES = {verb: f"daemon.{verb.name.lower()}" for verb in (Verb.PROPOSE, Verb.ANSWER)}
"""The span name of each type of call that is traced.

READ_ROUND, which asks for a Raft read index, is not traced because one such call serves many client requests. The calls
that forward an S3 request to the daemon are not traced either, because each request takes many of them.
"""


@frozen(kw_only=False)
class IpcCall:
    """The input of a handler. The deadline is on the handler's own monotonic clock."""

    subject: int
    payload: bytes
    deadline: float


type Handlers = Mapping[Verb, Callable[[IpcCall], Awaitable[bytes]]]


class IpcClient:
    """Sends calls to another process. The task in the attribute `over` ends when that process is gone."""

    def __init__(self, carrier: SocketCarrier, clock: Clock, tasks: Tasks) -> None:
        self._clock = clock
        limits = ClientLimits(waiting_max=CALLS_MAX, queued_bytes_max=WINDOW_BYTES, window_bytes=WINDOW_BYTES)
        self._rpc: RpcClient[Pieces, memoryview, Verb, Buffer] = RpcClient(
            lambda: carrier,
            ScatteringCodec(),
            clock,
            unanswered=_make_no_answer_error,
            limits=limits,
            stall_seconds=STALL_SECONDS,
        )
        self.over = tasks.spawn(self._rpc.run(tasks), name="line")

    async def call(
        self, verb: Verb, subject: int = 0, payload: Buffer = b"", *, deadline: float | None = None
    ) -> bytes:
        """Sends a call to the other process and returns the response.

        Raises the handler's error, Busy, Unavailable or OutcomeUnknown.
        """
        now = self._clock.monotonic()
        seconds = CALL_SECONDS if deadline is None else deadline - now
        traced = tracing.span("gateway.call_daemon") if verb in _SPAN_NAMES else nullcontext()
        with traced as span:
            is_detailed = span is not None and span.trace.is_detailed
            request = (_HEAD.pack(verb, subject, seconds, span is not None, is_detailed), payload)
            until = now + seconds + GRACE_SECONDS
            answer = await self._rpc.ask(request, size=count_bytes(request), deadline=until, tag=verb)
        if span is not None and answer[0] == _TRACED:
            end = _SPANS.size + _SPANS.unpack_from(answer)[1]
            span.attach_remote_spans(bytes(answer[_SPANS.size : end]))
            answer = answer[end:]
        if answer[0]:
            raise wire.decode(bytes(answer[1:]))
        return bytes(answer[1:])


async def serve_ipc_calls(carrier: SocketCarrier, handlers: Handlers, clock: Clock, tasks: Tasks) -> None:
    """Serves an `IpcClient` until its process exits. Handlers start in the order of their calls."""

    async def run_handler(request: memoryview) -> Pieces:
        verb, subject, seconds, traced, is_detailed = _HEAD.unpack_from(request)
        ipc_call = IpcCall(subject, bytes(request[_HEAD.size :]), clock.monotonic() + seconds)
        if not traced:
            return _DONE, await handlers[verb](ipc_call)
        recording = tracing.Recording(clock, _SPAN_NAMES[verb], is_detailed=is_detailed)
        try:
            with recording:
                pieces: Pieces = (_DONE, await handlers[verb](ipc_call))
        except DwError as error:
            pieces = _Rules().refusal(request, error)
        spans = recording.encode()
        return _SPANS.pack(_TRACED, len(spans)), spans, *pieces

    def handle(calls: Sequence[Call[memoryview]], stream: ServerStream[memoryview, Pieces, Buffer]) -> None:
        for call in calls:
            stream.respond_in_task(call, partial(run_handler, call.request))

    limits = ServerLimits(requests_max=CALLS_MAX, window_bytes=WINDOW_BYTES)
    try:
        with suppress(Unavailable):
            await ServerStream(
                carrier, ScatteringCodec(), _Rules(), handle, limits=limits, stall_seconds=STALL_SECONDS
            ).run(tasks)
    finally:
        carrier.cut()


def log_if_bug(task: str, error: BaseException) -> None:
    """Logs a task that failed because of a bug. The code that awaits the task handles its other errors."""
    if isinstance(error, InvariantViolation) or not isinstance(error, DwError):
        _log.error("a task between the daemon and one of its processes failed", task=task, exc_info=error)


class _Rules:
    def answer_bytes(self, _: memoryview) -> int:
        """Returns 0, so that no memory is reserved for the response."""
        return 0

    def size(self, answer: Pieces) -> int:
        return count_bytes(answer)

    def refusal(self, request: memoryview, error: Exception) -> Pieces:
        """Encodes an error response. A bug is logged and reported as an internal error."""
        if isinstance(error, InvariantViolation) or not isinstance(error, DwError):
            log_if_bug(Verb(request[0]).name, error)
            error = (OutcomeUnknown if request[0] == Verb.PROPOSE else DwError)("gateway.failed", "internal error")
        return _FAILED, wire.encode(error)

    def too_many(self) -> DwError:
        """Returns the error for a call that exceeds the limit on pending requests."""
        return Busy(
            "gateway.daemon_busy", "too many requests are waiting for this node's daemon", hint="retry the request"
        )


def _make_no_answer_error(pending: Pending[Pieces, Verb, Any], cause: DwError) -> DwError:
    error_class = OutcomeUnknown if pending.sent and pending.tag in _MUTATING_VERBS else Unavailable
    return error_class(
        "gateway.no_answer", f"a process on this node did not respond: {cause.message}", hint="try another node"
    )
