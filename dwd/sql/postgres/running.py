"""A query in a task of its own. Its deadline can so end it while its portal is suspended and the session does more."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import structlog

from dwd.base.errors import DwError
from dwd.runtime.tasks import CLOSE_SECONDS, Tasks
from dwd.sql.core.answers import Part, Progress, Summary
from dwd.sql.core.errors import Failure
from dwd.sql.ports import Answer

_log = structlog.get_logger("dwd.sql")


class Running:
    """It holds one part ahead of the client. The summary comes only once the query has given its slot back."""

    def __init__(self, start: Callable[[], Answer], tasks: Tasks) -> None:
        self._parts = asyncio.Queue[Part | DwError](1)
        self._cancelled = False
        self._task = tasks.spawn(self._pump(start), name="query")

    async def part(self) -> Part | DwError:
        """Returns the next part, or the error that ended the query. The query's own deadline bounds the wait."""
        return await self._parts.get()

    def cancel(self) -> None:
        if not self._cancelled:
            self._cancelled = True
            self._task.cancel()
            if self._parts.full():
                self._parts.get_nowait()
            self._parts.put_nowait(Failure.CANCELLED.error("the query was cancelled at the client's request"))

    async def stop(self) -> None:
        self.cancel()
        await asyncio.wait([self._task], timeout=CLOSE_SECONDS)

    async def _pump(self, start: Callable[[], Answer]) -> None:
        last: Summary | DwError = Failure.INTERNAL.error("the query ended without a result")
        try:
            async with start() as parts:
                async for part in parts:
                    if isinstance(part, Summary):
                        last = part
                    elif not isinstance(part, Progress):
                        await self._parts.put(part)
        except DwError as error:
            last = error
        except Exception:  # noqa: BLE001 - the client gets an answer, and other sessions go on
            _log.exception("a query failed by a bug")
            last = Failure.INTERNAL.error("the query failed")
        if not self._cancelled:
            await self._parts.put(last)
