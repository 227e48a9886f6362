"""Forwards a TCP connection, and delays, slows or holds back its bytes. Tests and `dwctl dev` inject faults with it.

Invariants: bytes arrive in order, or the connection ends. Each connection buffers a bounded number of bytes.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import closing
from dataclasses import dataclass

PIECE_BYTES_MAX = 256 * 1024
PIECES_PER_SECOND = 50
"""A rate-limited link splits data into this many chunks per second."""
Pieces = asyncio.Queue[tuple[float, bytes]]
Hold = Callable[[], Awaitable[None]]
"""A hook awaited before each chunk and before the end of the stream. An OSError ends the connection."""


@dataclass(slots=True, kw_only=True)
class Shaper:
    """The delay and rate limit of one direction of a link.

    All connections of the link share `bytes_per_second`. A rate of 0 means no limit.
    """

    delay_seconds: float = 0.0
    bytes_per_second: int = 0
    read_ahead: int = 0
    """The number of chunks per connection that may queue behind the one being written."""
    carried_bytes: int = 0
    free_at: float = 0.0

    async def read_chunks(self, reader: asyncio.StreamReader, pieces: Pieces) -> None:
        """Reads at the limited rate and queues each chunk with its delivery time. An empty chunk marks the end."""
        loop = asyncio.get_running_loop()
        while data := await reader.read(PIECE_BYTES_MAX):
            while data:
                rate = self.bytes_per_second
                size = rate // PIECES_PER_SECOND + 1 if rate else len(data)
                piece, data = data[:size], data[size:]
                if rate:
                    self.free_at = max(self.free_at, loop.time()) + len(piece) / rate
                    await asyncio.sleep(self.free_at - loop.time())
                await pieces.put((loop.time() + self.delay_seconds, piece))
                if not self.read_ahead:
                    await pieces.join()
        await pieces.put((0.0, b""))

    async def deliver(self, pieces: Pieces, writer: asyncio.StreamWriter, hold: Hold) -> None:
        """Writes each queued chunk at its delivery time. Raises EOFError after the last chunk."""
        loop = asyncio.get_running_loop()
        while True:
            due, piece = await pieces.get()
            if due > loop.time():
                await asyncio.sleep(due - loop.time())
            await hold()
            if not piece:
                raise EOFError
            writer.write(piece)
            self.carried_bytes += len(piece)
            await writer.drain()
            pieces.task_done()


async def forward(
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
    address: tuple[str, int],
    out: tuple[Shaper, Hold],
    back: tuple[Shaper, Hold],
) -> None:
    """Proxies an accepted connection to `address` until either side disconnects. The caller then closes `writer`."""
    try:
        far_reader, far_writer = await asyncio.open_connection(*address, limit=PIECE_BYTES_MAX)
        with closing(far_writer):
            async with asyncio.TaskGroup() as tasks:
                for (shaper, hold), source, sink in ((out, reader, far_writer), (back, far_reader, writer)):
                    pieces: Pieces = asyncio.Queue(shaper.read_ahead)
                    tasks.create_task(shaper.read_chunks(source, pieces))
                    tasks.create_task(shaper.deliver(pieces, sink, hold))
    except* OSError, EOFError:
        pass  # the other end learns it from its connection, which closes
