"""Prefixes each message on an unencrypted data connection between nodes (a bulk socket) with a CRC32C.

TCP's own checksum misses many errors.
"""

from dwd.base.checksum import crc32c
from dwd.base.errors import Unavailable
from dwd.net.rpc.exchange.core.batches import Scattered, get_buffers
from dwd.net.rpc.exchange.socket_carrier import SocketCarrier
from dwd.runtime.files import Buffer

_CRC_BYTES = 4


class Checksummed:
    """A stream that adds a checksum to each message. `read` raises Unavailable for a damaged message."""

    def __init__(self, inner: SocketCarrier) -> None:
        self._inner = inner

    async def read(self) -> Buffer | None:
        framed = await self._inner.read()
        if framed is None:
            return None
        message = memoryview(framed)[_CRC_BYTES:]
        if crc32c(message).to_bytes(_CRC_BYTES) != framed[:_CRC_BYTES]:
            raise Unavailable("bulk.checksum", "a message was corrupted in transit", hint="check the network")
        return message

    async def write(self, message: Buffer | Scattered) -> None:
        crc = 0
        for piece in get_buffers(message):
            crc = crc32c(piece, crc)
        await self._inner.write(message, prefix=crc.to_bytes(_CRC_BYTES))

    async def finish(self) -> None:
        """Closes the sending side of the underlying stream."""
        await self._inner.finish()

    def cut(self) -> None:
        """Aborts the stream in both directions."""
        self._inner.cut()
