"""Makes gRPC calls with a deadline, and converts their errors to DwError."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager

import grpc

from dwd.base.errors import DeadlineExceeded, OutcomeUnknown, Unavailable
from dwd.net.rpc.errors import to_dw_error

OVERDUE_SECONDS = 0.25
"""How long after its deadline a call is canceled locally.

If a connection loses every packet, gRPC can keep a call open until that connection times out.
"""


async def call[Question, Answer](
    method: grpc.aio.UnaryUnaryMultiCallable[Question, Answer],
    request: Question,
    *,
    seconds: float,
    mutation: bool,
    metadata: tuple[tuple[str, str], ...] | None = None,
) -> Answer:
    """Makes a unary call. Raises DwError, or OutcomeUnknown if the peer may have applied a `mutation`.

    `seconds` is the time remaining. If none remains, it raises DeadlineExceeded without sending.
    """
    if seconds <= 0:
        raise DeadlineExceeded("rpc.deadline", "the deadline expired before another node was called")
    try:
        async with asyncio.timeout(seconds + OVERDUE_SECONDS):
            with translate_grpc_errors(sent=mutation):
                return await method(request, timeout=seconds, metadata=metadata)
    except TimeoutError:
        if mutation:
            raise OutcomeUnknown("rpc.outcome_unknown", "the call was interrupted: timed out") from None
        raise DeadlineExceeded("rpc.deadline", "the call timed out") from None


@contextmanager
def translate_grpc_errors(*, sent: bool) -> Iterator[None]:
    """Converts gRPC errors in the `with` block to DwError. Use it around reads and writes of a stream.

    Set `sent` if the request may have changed the peer's state. An interrupted call then raises OutcomeUnknown.
    """
    try:
        yield
    except grpc.RpcError as error:
        raise to_dw_error(error, sent=sent) from error
    except asyncio.CancelledError:
        if (task := asyncio.current_task()) is None or task.cancelling():
            raise
        # gRPC cancels the calls of a channel that is closed, as one is when its node is reached by another route.
        if sent:
            raise OutcomeUnknown("rpc.outcome_unknown", "the call was interrupted: the connection was closed") from None
        raise Unavailable("rpc.cancelled", "the call was interrupted: the connection was closed") from None
