"""A running query. A session reads its result part by part, across messages, and another connection may cancel it."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator

from dwd.base.errors import DwError
from dwd.features.sql.core.answers import Part, Progress
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.ports import Answer


class RunningQuery:
    """A query that starts at the first call of `part`. Call `stop` in any case."""

    def __init__(self, answer: Answer) -> None:
        self._parts = _parts_of(answer)
        self._waiting: asyncio.Timeout | None = None
        self._cancelled = False

    async def part(self) -> Part | DwError:
        """Returns the next part, or the error that ended the query. The query's own deadline bounds the wait."""
        try:
            if not self._cancelled:
                async with asyncio.timeout(None) as self._waiting:
                    return await anext(self._parts)
        except DwError as error:
            return error
        except TimeoutError:
            if not self._cancelled:
                raise
        finally:
            self._waiting = None
        return Failure.CANCELLED.error("the query was cancelled at the client's request")

    def cancel(self) -> None:
        if not self._cancelled and self._waiting is not None:
            self._waiting.reschedule(asyncio.get_running_loop().time())
        self._cancelled = True

    async def stop(self) -> None:
        """Stops the query, and returns once it no longer counts against the concurrency limit."""
        await self._parts.aclose()


async def _parts_of(answer: Answer) -> AsyncGenerator[Part, None]:
    async with answer as parts:
        async for part in parts:
            if not isinstance(part, Progress):
                yield part
