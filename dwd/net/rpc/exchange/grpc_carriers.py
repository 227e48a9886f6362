"""Adapts gRPC streams to `Carrier`, the interface for reading and writing whole messages.

There are adapters for outgoing bidirectional calls, outgoing one-way calls and incoming calls. The gRPC method's
serializers determine the message type. Without serializers, messages are bytes.
Hazard: gRPC raises CancelledError both when this task is canceled and when the peer cancels the call. Only
`Task.cancelling` tells the two cases apart.
"""

import asyncio
from collections.abc import Awaitable
from contextlib import suppress
from typing import TYPE_CHECKING, Any

import grpc

from dwd.base.errors import DwError, Unavailable
from dwd.net.rpc.errors import to_dw_error
from dwd.net.rpc.exchange.core.batches import Scattered

if TYPE_CHECKING:  # generic in the stubs only
    StreamStream = grpc.aio.StreamStreamCall[Any, Any]
    StreamUnary = grpc.aio.StreamUnaryCall[Any, Any]
    Context = grpc.aio.ServicerContext[Any, Any]

_ENDS = (grpc.RpcError, grpc.aio.BaseError, asyncio.InvalidStateError, asyncio.CancelledError)


class _Outgoing[Message]:
    """The sending half of a call to another node."""

    def __init__(self, call: StreamStream | StreamUnary) -> None:
        self._call: Any = call
        self._has_written = False

    async def connected(self, seconds: float) -> None:
        """Waits up to `seconds` for the call to connect. Raises Unavailable if it does not."""
        try:
            await self._await_connected(_await_translating_errors(self._call.wait_for_connection()), seconds)
        except BaseException:
            self.cut()
            raise

    async def write(self, message: Message | Scattered) -> None:
        try:
            if self._has_written:
                await self._call.write(_flatten(message))
            else:
                await self._await_connected(self._call.write(_flatten(message)), None)
                self._has_written = True
        except _ENDS as error:
            raise _translate_write_error(error) from error

    async def finish(self) -> None:
        """Closes the sending side of the gRPC call."""
        await _await_translating_errors(self._call.done_writing())

    def cut(self) -> None:
        """Aborts the stream by canceling the gRPC call."""
        _ = self._call.cancel()

    async def _await_connected(self, step: Awaitable[object], seconds: float | None) -> None:
        """Awaits an operation that needs the connection, and raises Unavailable if the call is canceled or times out.

        gRPC itself does not wake such an operation if the channel closes during its handshake.
        """
        limit = asyncio.timeout(seconds)

        def expire_if_canceled(_: object) -> None:
            if self._call.cancelled():
                with suppress(RuntimeError):  # the wait is over
                    limit.reschedule(0)

        try:
            async with limit:
                self._call.add_done_callback(expire_if_canceled)
                _ = await step
        except TimeoutError as error:
            raise Unavailable("rpc.unreachable", "timed out connecting to the node") from error


class GrpcStream[Message](_Outgoing[Message]):
    """A bidirectional streaming call to another node."""

    async def read(self) -> Message | None:
        try:
            message: Any = await self._call.read()
        except _ENDS as error:
            raise _translate_call_error(error) from error
        return None if message is grpc.aio.EOF else message


class GrpcOneWay[Message](_Outgoing[Message]):
    """A client-streaming call to another node, which responds only when it ends the stream."""

    async def read(self) -> Message | None:
        """Waits for the call to end, and returns None."""
        _ = await _await_translating_errors(self._call)
        return None


class GrpcServed[Message]:
    """The server side of a call from another node. It ends when the handler returns or raises.

    Hazard: gRPC delivers the end of a call only after all earlier messages. A peer that has stopped reading therefore
    never learns that the call has ended. gRPC keeps such a call, and one buffered message, until the connection closes.
    """

    def __init__(self, context: Context) -> None:
        self._context = context

    async def read(self) -> Message | None:
        try:
            message: Any = await self._context.read()
        except _ENDS as error:
            raise _translate_call_error(error) from error
        return None if message is grpc.aio.EOF else message

    async def write(self, message: Message | Scattered) -> None:
        try:
            await self._context.write(_flatten(message))
        except _ENDS as error:
            raise _translate_write_error(error) from error


def _flatten[Message](message: Message | Scattered) -> Message | bytes:
    return bytes(message) if isinstance(message, Scattered) else message


async def _await_translating_errors(step: Awaitable[Any]) -> Any:
    try:
        return await step
    except _ENDS as error:
        raise _translate_call_error(error) from error


def _translate_call_error(error: BaseException) -> BaseException:
    """Converts the exception that ended a call to a DwError. The current task's own cancellation is unchanged."""
    if isinstance(error, asyncio.CancelledError):
        task = asyncio.current_task()
        if task is not None and task.cancelling():
            return error
        return Unavailable("rpc.cancelled", "the call was cancelled")
    if isinstance(error, grpc.RpcError):
        return to_dw_error(error, sent=False)
    return Unavailable("rpc.over", f"the call has ended: {error}")


def _translate_write_error(error: BaseException) -> BaseException:
    """Converts the exception as `_translate_call_error` does, but reports an unclassified failure as Unavailable."""
    ended = _translate_call_error(error)
    return Unavailable("rpc.over", ended.message) if type(ended) is DwError else ended
