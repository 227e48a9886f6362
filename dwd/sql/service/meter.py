"""Counts what a query reads while it reads it. So a query that fails, or whose client leaves, is charged too."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from dataclasses import replace
from typing import cast

from dwd.sql.core.catalogue import File
from dwd.sql.ports import Sources


class _Meter:
    """Implements `Files` and `Tables`."""

    def __init__(self, sources: Sources, count: Callable[[int], None]) -> None:
        self._sources, self._count = sources, count

    async def find(self, pattern: str) -> tuple[File, ...]:
        return await self._sources.files.find(pattern)

    async def read(self, path: str, offset: int, length: int) -> bytes:
        data = await self._sources.files.read(path, offset, length)
        self._count(len(data))
        return data

    async def scan(self, request: bytes) -> AsyncGenerator[bytes, None]:
        async with aclosing(cast("AsyncGenerator[bytes, None]", self._sources.tables.scan(request))) as pages:
            async for page in pages:
                self._count(len(page))
                yield page


def metered(sources: Sources, count: Callable[[int], None]) -> Sources:
    """Returns the same sources, which tell `count` the size of all that they give. It raises to end the query."""
    meter = _Meter(sources, count)
    return replace(sources, files=meter, tables=meter)
