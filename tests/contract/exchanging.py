"""Both sides of an exchange whose requests say how they are to be answered."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from typing import Any

from dwd.base import wire
from dwd.base.errors import Busy, DwError, Unavailable
from dwd.net.rpc.exchange.carrier import Carrier, Opened
from dwd.net.rpc.exchange.client import RpcClient
from dwd.net.rpc.exchange.core.batches import Pieces, ScatteringCodec, count_bytes
from dwd.net.rpc.exchange.core.client import ClientLimits, Pending
from dwd.net.rpc.exchange.core.server import Call, ServerLimits
from dwd.net.rpc.exchange.server import ServerStream
from dwd.runtime.clock import SystemClock
from dwd.runtime.tasks import Tasks

ANSWER, HOLD, RAISE, NEVER = range(4)
HEAD_BYTES = 5


def request(how: int, answer_bytes: int, more: int = 0) -> list[bytes]:
    return [bytes([how]), answer_bytes.to_bytes(4), bytes(more)]


class Answers:
    """`Rules` of the service."""

    def answer_bytes(self, asked: memoryview) -> int:
        return int.from_bytes(asked[1:5]) if len(asked) >= HEAD_BYTES else 0

    def size(self, answer: Pieces) -> int:
        return count_bytes(answer)

    def refusal(self, asked: memoryview, error: Exception) -> Pieces:
        told = error if isinstance(error, DwError) else DwError("test.bug", repr(error))
        return [b"\1", wire.encode(told)]

    def too_many(self) -> DwError:
        return Busy("test.too_many", "too many requests")


class Service:
    """Serves streams; `gate` lets go what was held."""

    def __init__(self, limits: ServerLimits | None = None, *, stall_seconds: float = 30.0) -> None:
        self._limits, self._stall_seconds = limits, stall_seconds
        self.gate: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.started = 0
        self.messages = 0
        self.streams: list[ServerStream[memoryview, Pieces, bytes]] = []
        self.ended: list[BaseException | None] = []

    async def serve(self, carrier: Carrier[bytes]) -> None:
        stream: ServerStream[memoryview, Pieces, bytes] = ServerStream(
            carrier, ScatteringCodec(), Answers(), self._handle, limits=self._limits, stall_seconds=self._stall_seconds
        )
        self.streams.append(stream)
        reason: BaseException | None = None
        try:
            async with Tasks("test", _failed) as tasks:
                await stream.run(tasks)
        except BaseException as error:
            reason = error
            raise
        finally:
            self.ended.append(reason)

    def _handle(self, calls: Sequence[Call[memoryview]], stream: ServerStream[Any, Any, Any]) -> None:
        self.started += len(calls)
        self.messages += 1
        for call in calls:
            how, size = call.request[0], int.from_bytes(call.request[1:5])
            if how == ANSWER:
                stream.answer(call, [b"\0", bytes(size)])
            elif how == HOLD:
                self.gate.add_done_callback(lambda _, call=call, size=size: stream.answer(call, [b"\0", bytes(size)]))
            elif how == RAISE:
                stream.respond_in_task(call, self._raise)

    async def _raise(self) -> Pieces:
        raise ValueError("a bug")


Tag = str
Peer = RpcClient[Pieces, memoryview, Tag, bytes]


def unanswered(asked: Pending[Any, Tag, Any], why: DwError) -> DwError:
    return Unavailable("test.unanswered", f"{asked.tag}: {why.message}", sent=asked.sent, why=why.code)


@asynccontextmanager
async def asking(
    connect: Callable[[], Opened[Any]], limits: ClientLimits | None = None, **more: Any
) -> AsyncIterator[Peer]:
    async with Tasks("test", _failed) as tasks:
        peer: Peer = RpcClient(connect, ScatteringCodec(), SystemClock(), unanswered=unanswered, limits=limits, **more)
        _ = tasks.spawn(peer.run(tasks), name="run")
        yield peer


def soon(seconds: float = 20.0) -> float:
    return SystemClock().monotonic() + seconds


def ask(
    peer: Peer, how: int, answer_bytes: int = 10, *, more: int = 0, deadline: float | None = None, tag: str = "t"
) -> asyncio.Future[memoryview]:
    pieces = request(how, answer_bytes, more)
    return peer.ask(pieces, size=count_bytes(pieces), answer_bytes=answer_bytes, deadline=deadline or soon(), tag=tag)


def _failed(task: str, error: BaseException) -> None:
    raise AssertionError(f"{task}: {error!r}") from error
