"""Serves one authenticated PostgreSQL client.

It passes each client message to the session's state machine, and performs the actions that the state machine returns.

Invariant: a session ends when its key or token is no longer valid, or when it has been idle for too long.
"""

import asyncio
import secrets
import zoneinfo
from collections.abc import AsyncGenerator, Callable, Mapping
from dataclasses import field
from functools import cache

from dwd.base.clock import Clock
from dwd.base.errors import DwError, Unavailable
from dwd.base.formats.compliance import PURPOSE_HEADER
from dwd.base.frozen import frozen
from dwd.features.sql.core.answers import Part, Progress
from dwd.features.sql.core.errors import Failure, shutting_down_error
from dwd.features.sql.ports import Answer, Queries, Requester
from dwd.features.sql.postgres.core.frontend import FUNCTION_CALL, MESSAGE_BYTES_MAX, QUERY, SYNC, TERMINATE, Frame
from dwd.features.sql.postgres.core.portals import Run, Steps, Stop
from dwd.features.sql.postgres.core.session import Session
from dwd.features.sql.postgres.core.settings import PURPOSE
from dwd.features.sql.postgres.link import Link
from dwd.features.sql.postgres.ports import Accounts
from dwd.features.sql.postgres.sign_in import SignedInClient

RUNS_MAX = 4
"""The limit on a session's unfinished queries. Each suspended portal holds a batch of rows."""
STEPS_A_TURN = 32
"""The number of protocol steps after which a session yields to the event loop.

This keeps a long pipeline or script from blocking other work.
"""
STEP_BYTES = 64
"""The number of message bytes that count as one extra step, because messages are parsed on the event loop."""


class RunningQuery:
    """A query that starts at the first call of `next_part`. The caller must always call `stop`."""

    def __init__(self, answer: Answer) -> None:
        self._parts = _stream_parts(answer)
        self._waiting: asyncio.Timeout | None = None
        self._cancelled = False

    async def next_part(self) -> Part | DwError:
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


@cache
def _time_zones() -> Mapping[str, str]:
    """Returns time zones by lowercase name.

    It omits aliases of UTC, and abbreviations such as CET, which PostgreSQL and DuckDB may interpret differently.
    """
    names = zoneinfo.available_timezones() - {"Etc/UTC", "Etc/GMT"}
    return {name.lower(): name for name in names if "/" in name}


@frozen
class SessionContext:
    """The dependencies that all sessions of a node share."""

    queries: Queries
    accounts: Accounts
    clock: Clock
    logoff_seconds: Callable[[], float]
    """Returns how long a session may go without a query. It is infinite unless a compliance framework sets a limit."""
    time_zones: Mapping[str, str] = field(default_factory=_time_zones)
    turn: asyncio.Lock = field(default_factory=asyncio.Lock)
    """A lock that busy sessions hold while they yield to the event loop.

    It makes them resume one at a time, so that their work does not pile up in one loop iteration.
    """


class SessionHandler:
    def __init__(self, link: Link, visitor: SignedInClient, means: SessionContext) -> None:
        self.who = visitor.request.who
        self._link, self._client, self._context = link, visitor, means
        self._runs: dict[Run, RunningQuery] = {}
        self._current: RunningQuery | None = None
        self._needs_recheck = self._leaving = self._cancelled = False
        self._answered = True
        """Whether the last message was of a type that is answered with ReadyForQuery."""
        self._steps = 0
        self._expires_unix_ms = visitor.expires_unix_ms
        self._heard_at = self._queried_at = means.clock.monotonic()

    async def serve(self, settings: Mapping[str, str], idle_seconds: float) -> None:
        """Serves until the client ends the session. Raises a DwError to send to the client, or TimeoutError."""
        session = Session(settings, self._context.time_zones)
        try:
            await self._link.send(session.encode_ready())
            while (frame := await self._receive_frame(idle_seconds)).kind != TERMINATE:
                self._cancelled = False
                await self._perform_steps(session.receive(frame))
                self._current, self._heard_at = None, self._context.clock.monotonic()
                self._answered = frame.kind in {QUERY, SYNC, FUNCTION_CALL}
        finally:
            for running in self._runs.values():
                await running.stop()

    def cancel(self) -> None:
        """Cancels the query that the client is waiting for.

        If no query is running, it cancels the next query that the client's current message starts.
        """
        self._cancelled = True
        if self._current is not None:
            self._current.cancel()

    def request_recheck(self) -> None:
        """Makes the session check whether its key or token is still valid."""
        self._needs_recheck = True
        self._link.wake()

    def close_when_idle(self) -> None:
        """Ends the session once it is idle: every message is answered, and no result is partly read."""
        self._leaving = True
        self._link.wake()

    async def _receive_frame(self, idle_seconds: float) -> Frame:
        while True:
            await self._require_credential()
            # A pool's pings keep a connection open, but do not count as user activity for logoff.
            ends_at = min(self._heard_at + idle_seconds, self._queried_at + self._context.logoff_seconds())
            if (left := ends_at - self._context.clock.monotonic()) <= 0:
                raise Failure.IDLE.error("the session was idle for too long")
            if (frame := self._link.inbox.take_frame(MESSAGE_BYTES_MAX)) is not None:
                await self._yield_periodically(1 + len(frame.body) // STEP_BYTES)
                return frame
            if self._leaving and self._answered and not self._runs and not len(self._link.inbox):
                raise shutting_down_error()
            await self._link.wait(min(left, self._seconds_until_expiry()))

    async def _perform_steps(self, steps: Steps[None]) -> None:
        reply: Part | DwError | None = None
        while True:
            try:
                step = steps.throw(reply) if isinstance(reply, DwError) else steps.send(reply)
            except StopIteration:
                return
            reply = None
            await self._yield_periodically(1)
            if isinstance(step, bytes):
                await self._require_credential()  # a portal may hold rows of a query that has already ended
                await self._link.send(step)
            elif isinstance(step, Stop):
                if step.run in self._runs:
                    await self._runs.pop(step.run).stop()
            else:
                reply = await self._fetch_part(step)

    async def _fetch_part(self, run: Run) -> Part | DwError:
        await self._link.flush()
        if run not in self._runs:
            if len(self._runs) == RUNS_MAX:
                return Failure.BUSY.error(f"the session has {RUNS_MAX} unfinished results", hint="close one first")
            try:
                requester = await self._authenticate(run.statement.settings.get(PURPOSE, ""))
            except DwError as error:
                return error
            self._runs[run] = RunningQuery(self._context.queries.run(requester, run.statement))
        self._current = self._runs[run]
        if self._cancelled:
            self._current.cancel()
        part = await self._current.next_part()
        self._queried_at = self._context.clock.monotonic()
        if isinstance(part, DwError):
            await self._runs.pop(run).stop()
        return part

    async def _require_credential(self) -> None:
        """Checks the key or token again if it has expired or may have changed. Raises a DwError to end the session."""
        while self._needs_recheck or self._seconds_until_expiry() <= 0:
            self._needs_recheck = False
            try:
                await self._authenticate("")
            except Unavailable:  # each query checks again
                if self._seconds_until_expiry() <= 0:
                    raise

    def _seconds_until_expiry(self) -> float:
        return (self._expires_unix_ms - self._context.clock.unix_ms()) / 1_000

    async def _authenticate(self, purpose: str) -> Requester:
        first = self._client.request
        request = first.create_sibling(first.action, first.effect)
        request.id, request.headers = secrets.token_hex(8), {PURPOSE_HEADER: purpose} if purpose else {}
        identity = await self._context.accounts.identify(request, self._client.secret)
        self._expires_unix_ms = identity.expires_unix_ms
        return identity.requester

    async def _yield_periodically(self, steps: int) -> None:
        self._steps += steps
        if self._steps >= STEPS_A_TURN:
            self._steps = 0
            async with self._context.turn:
                await asyncio.sleep(0)


async def _stream_parts(answer: Answer) -> AsyncGenerator[Part]:
    async with answer as parts:
        async for part in parts:
            if not isinstance(part, Progress):
                yield part
