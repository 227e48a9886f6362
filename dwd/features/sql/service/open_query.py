"""Passes a query's result from the task that runs it to the API handler that sends it.

Each query runs in its own task, because the handler may be blocked on a slow client. The query can therefore be stopped
at any time, which frees its worker process and its place under the concurrency limit.
Invariants: the handler gets either a summary or an error. It gets no more result parts once the query is stopped.
"""

import asyncio
import math
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import asynccontextmanager

from dwd.base.errors import DwError
from dwd.features.sql.core.answers import Part, Summary
from dwd.features.sql.core.statements import Statement
from dwd.features.sql.ports import Requester
from dwd.features.sql.service.history import Entry


class OpenQuery:
    """A queued or running query. Times are monotonic seconds.

    `requester.request` represents the query itself for auditing, rather than the API call that carried the query.
    """

    def __init__(self, requester: Requester, statement: Statement, entry: Entry, now: float) -> None:
        self.requester, self.statement, self.entry = requester, statement, entry
        self.began = now
        self.deadline = math.inf
        self._offered: Part | None = None
        self._outcome: Summary | DwError | None = None
        self._news, self._taken = asyncio.Event(), asyncio.Event()
        self._stopped_by: DwError | None = None
        self._scope: asyncio.Timeout | None = None

    async def parts(self) -> AsyncGenerator[Part]:
        """Yields the parts to the API handler. Raises the error that ended the query."""
        while self._outcome is None:
            part, self._offered = self._offered, None
            if part is None:
                self._news.clear()
                await self._news.wait()
            else:
                self._taken.set()
                yield part
        if isinstance(self._outcome, DwError):
            try:
                raise self._outcome
            finally:
                self._outcome = self._stopped_by = None  # the traceback refers to this query, and to the API's rows
        yield self._outcome

    async def send_part(self, part: Part) -> None:
        """Offers a part and waits until the API handler has taken it."""
        if self._stopped_by is not None:
            raise self._stopped_by
        self._offered = part
        self._taken.clear()
        self._news.set()
        await self._taken.wait()

    def end(self, outcome: Summary | DwError) -> None:
        for error in (outcome, self._stopped_by):
            if isinstance(error, DwError):  # its frames hold rows, in a cycle that only a full collection would free
                error.__traceback__ = error.__context__ = None
        self._outcome, self._offered = outcome, None
        self._news.set()

    def stop(self, error: DwError) -> None:
        """Makes `cancel_on_stop` raise `error` immediately. Only the first call has an effect."""
        if self._stopped_by is None:
            self._stopped_by, self._offered = error, None
            if self._scope is not None:
                self._scope.reschedule(asyncio.get_running_loop().time())

    @asynccontextmanager
    async def cancel_on_stop(self) -> AsyncIterator[None]:
        """Cancels the body of the `async with` block when `stop(error)` is called, and raises that error."""
        try:
            if self._stopped_by is None:
                async with asyncio.timeout(None) as self._scope:
                    yield
        except TimeoutError:
            if self._stopped_by is None:
                raise
        finally:
            self._scope = None
        if self._stopped_by is not None:
            raise self._stopped_by
