"""Bounds the memory of large XML and JSON bodies, which must arrive whole before they can be parsed."""

import asyncio
from collections.abc import AsyncIterator

from dwd.base.errors import Busy
from dwd.base.units import KIB, MIB
from dwd.runtime.files import Buffer

UNCOUNTED_BYTES = 256 * KIB
"""The largest body that does not count against the memory limit. Such a body is never dropped to free memory."""
BUFFERED_BYTES_MAX = 64 * MIB


class _Document:
    def __init__(self, began: float) -> None:
        self.began = began
        self.data = bytearray()
        self.is_dropped = False


class DocumentBuffers:
    """Buffers incoming documents. When their total size exceeds the limit, the slowest ones are dropped."""

    def __init__(self, limit: int = BUFFERED_BYTES_MAX) -> None:
        self.limit = limit
        self._large: set[_Document] = set()

    @property
    def used(self) -> int:
        return sum(len(document.data) for document in self._large)

    async def read(self, chunks: AsyncIterator[Buffer], bytes_max: int) -> bytes | None:
        """Returns the document, or None if it is longer than `bytes_max`. Raises Busy if it was dropped."""
        loop = asyncio.get_running_loop()
        document = _Document(loop.time())
        try:
            async for chunk in chunks:
                if document.is_dropped:
                    break
                if len(document.data) + len(chunk) > bytes_max:
                    return None
                document.data += chunk
                del chunk
                if len(document.data) > UNCOUNTED_BYTES:
                    self._large.add(document)
                    self._drop_slowest(loop.time())
            if document.is_dropped:
                raise Busy("budget.queue_full", "too many large request bodies are arriving", hint="retry later")
            return bytes(document.data)
        finally:
            self._drop(document)

    def _drop_slowest(self, now: float) -> None:
        while self.used > self.limit:
            self._drop(min(self._large, key=lambda document: len(document.data) / max(1.0, now - document.began)))

    def _drop(self, document: _Document) -> None:
        self._large.discard(document)
        document.data, document.is_dropped = bytearray(), True


DOCUMENTS = DocumentBuffers()
"""All listeners of a process share these buffers."""
