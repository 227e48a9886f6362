"""Wraps in-memory data as an upload body."""

from collections.abc import AsyncGenerator

from dwd.base.units import KIB
from dwd.objects.values import Checksum
from dwd.runtime.files import Buffer

PIECE_BYTES = 256 * KIB
"""The chunk size. Code that hashes a body lets other tasks run between chunks."""


class GivenBody:
    """An upload body (`dwd.objects.upload_port.Body`) whose data is in memory. It can be read more than once."""

    def __init__(self, data: Buffer) -> None:
        self._data = data

    @property
    def length(self) -> int | None:
        return len(self._data)

    async def chunks(self) -> AsyncGenerator[Buffer]:
        view = memoryview(self._data)
        for offset in range(0, len(view), PIECE_BYTES):
            yield view[offset : offset + PIECE_BYTES]

    def checksum(self) -> Checksum | None:
        return None
