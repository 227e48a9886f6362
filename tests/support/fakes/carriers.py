"""Carriers in memory: a pair of ends, and one that cuts, doubles, reorders and stalls what passes."""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import Any

from dwd.base.errors import DwError, Unavailable
from dwd.net.rpc.exchange.carrier import Carrier, Opened
from dwd.net.rpc.exchange.core.batches import Scattered

Serve = Callable[[Carrier[Any]], Awaitable[None]]
ROOM = 4
"""Messages one way that are under way; a writer waits for more room."""


@dataclass
class Pipe:
    """One direction."""

    room: int
    messages: deque[Any] = field(default_factory=deque)
    finished: bool = False
    broken: DwError | None = None
    changed: asyncio.Condition = field(default_factory=asyncio.Condition)

    async def put(self, message: Any) -> None:
        async with self.changed:
            await self.changed.wait_for(lambda: self.broken or self.finished or len(self.messages) < self.room)
            if self.broken or self.finished:
                raise self.broken or Unavailable("twin.over", "the stream is over")
            self.messages.append(message)
            self.changed.notify_all()

    async def get(self) -> Any:
        async with self.changed:
            await self.changed.wait_for(lambda: self.broken or self.finished or self.messages)
            if self.broken:
                raise self.broken
            if not self.messages:
                return None
            message = self.messages.popleft()
            self.changed.notify_all()
            return message

    async def finish(self) -> None:
        async with self.changed:
            self.finished = True
            self.changed.notify_all()

    async def break_off(self, reason: DwError) -> None:
        async with self.changed:
            if self.broken is None and not (self.finished and not self.messages):
                self.broken = reason
                self.messages.clear()
            self.changed.notify_all()


class MemoryEnd:
    """One end of a pair. The other end's task is cancelled by `cut`, as a handler of gRPC is."""

    def __init__(self, reads: Pipe, writes: Pipe) -> None:
        self._reads, self._writes = reads, writes
        self.serving: asyncio.Task[None] | None = None
        self._ending: set[asyncio.Task[None]] = set()

    async def read(self) -> Any:
        return await self._reads.get()

    async def write(self, message: Any) -> None:
        await self._writes.put(bytes(message) if isinstance(message, Scattered) else message)

    async def finish(self) -> None:
        await self._writes.finish()

    def cut(self) -> None:
        ending = asyncio.ensure_future(self.end(Unavailable("twin.cut", "the stream was cut")))  # noqa: TID251
        self._ending.add(ending)
        if self.serving is not None:
            self.serving.cancel()

    async def end(self, reason: DwError) -> None:
        for pipe in (self._reads, self._writes):
            await pipe.break_off(reason)


class MemoryWire:
    """A node in memory: whoever opens a stream is served by `serve`, as gRPC serves a call."""

    def __init__(self, serve: Serve, room: int = ROOM) -> None:
        self._serve, self._room = serve, room
        self._tasks: list[asyncio.Task[None]] = []
        self.ends: list[MemoryEnd] = []

    def open(self) -> Opened[Any]:
        there, back = Pipe(self._room), Pipe(self._room)
        mine, its = MemoryEnd(back, there), MemoryEnd(there, back)
        mine.serving = asyncio.ensure_future(self._run(its, back, there))  # noqa: TID251 - a twin's own task
        self._tasks.append(mine.serving)
        self.ends.append(mine)
        return mine

    async def _run(self, its: MemoryEnd, back: Pipe, there: Pipe) -> None:
        reason: DwError = Unavailable("twin.over", "the node closed the stream")
        try:
            await self._serve(its)
            await back.finish()
        except DwError as error:
            await back.break_off(error)
            reason = error
        finally:
            await there.break_off(reason)

    async def close(self) -> None:
        for end in self.ends:
            end.cut()
        await asyncio.gather(*self._tasks, *(task for end in self.ends for task in end._ending), return_exceptions=True)


class Fault(Enum):
    CUT = "cut"
    """The stream ends in place of the message."""
    TWICE = "twice"
    """The message comes twice."""
    LATER = "later"
    """The message comes after the next one."""
    STALL = "stall"
    """The message, and all after it, do not come before `FaultyEnd.go_on`."""


class FaultyEnd:
    """An end whose nth message read or written (from 0) meets a fault. What the faults do to order and number no real
    carrier does: an exchange must survive it all the same.
    """

    def __init__(
        self, inner: Opened[Any], *, reads: Mapping[int, Fault] | None = None, writes: Mapping[int, Fault] | None = None
    ) -> None:
        self._inner = inner
        self._faults = {"read": dict(reads or {}), "write": dict(writes or {})}
        self._count = {"read": 0, "write": 0}
        self._late: dict[str, list[Any]] = {"read": [], "write": []}
        self._ready: deque[Any] = deque()
        self._going = asyncio.Event()

    def go_on(self) -> None:
        self._going.set()

    async def read(self) -> Any:
        while not self._ready:
            message = await self._inner.read()
            if message is None:
                self._ready.extend([*self._late["read"], None])
                self._late["read"].clear()
            else:
                self._ready.extend(await self._meet("read", message))
        return self._ready.popleft()

    async def write(self, message: Any) -> None:
        for each in await self._meet("write", message):
            await self._inner.write(each)

    async def finish(self) -> None:
        for each in self._late["write"]:
            await self._inner.write(each)
        await self._inner.finish()

    def cut(self) -> None:
        self._inner.cut()

    async def _meet(self, way: str, message: Any) -> list[Any]:
        """What passes now, in place of the message."""
        number, self._count[way] = self._count[way], self._count[way] + 1
        late, self._late[way] = self._late[way], []
        match self._faults[way].get(number):
            case Fault.CUT:
                self._inner.cut()
                raise Unavailable("twin.cut", "the stream was cut")
            case Fault.TWICE:
                return [message, message, *late]
            case Fault.LATER:
                self._late[way] = [message]
                return late
            case Fault.STALL:
                await self._going.wait()
                return [message, *late]
            case None:
                return [message, *late]
