"""Runs SQL queries on a node. Every query takes the same steps, whichever API it came from.

The service confirms the caller's credential, applies the request middleware, and delays a caller who has failed too
often. It then waits for a slot (a place under the concurrency limit), runs the query in the engine, and records it.
Invariants: every query is recorded once, in the audit log and the history, before the API gets its outcome. These
records never contain a literal from the query text or the value of a parameter.
"""

import asyncio
import math
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterable
from contextlib import aclosing, asynccontextmanager
from dataclasses import replace
from functools import partial

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Busy, DwError, InvalidArgument, InvariantViolation, NotFound, PermissionDenied
from dwd.base.ids import NodeId
from dwd.base.settings.declaration import Stored
from dwd.base.units import format_bytes
from dwd.features.sql.core.answers import Batch, Head, Part, Summary
from dwd.features.sql.core.errors import Failure, shutting_down_error, sqlstate
from dwd.features.sql.core.findings import InjectionFinding
from dwd.features.sql.core.penalties import PAUSE_SECONDS_MAX, Penalties
from dwd.features.sql.core.statements import Mode, Statement
from dwd.features.sql.ports import Engine, Requester, Sources
from dwd.features.sql.service import settings
from dwd.features.sql.service.history import Entry, State
from dwd.features.sql.service.injection_reporter import InjectionReporter
from dwd.features.sql.service.open_query import OpenQuery
from dwd.features.sql.service.query_queue import QueryQueue
from dwd.features.sql.service.settings import WatchAction
from dwd.features.sql.service.shapes import keep_leading_keyword, redact_statement
from dwd.features.sql.service.unsent import EVICTED, UnsentRows
from dwd.features.sql.service.usage import Usage
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Effect
from dwd.runtime.observability import sampling, tracing
from dwd.runtime.observability.metrics import Audience, counter, histogram
from dwd.runtime.observability.tracing import Attribute, Recording
from dwd.runtime.tasks import Tasks

ACTION = "sql:Query"
LOOK_SECONDS = 1.0
"""The interval between rechecks of a running query's credential, deadline and settings."""
HISTORY_MAX = 1_000
INJECTION_WEIGHT = 4
"""A query rejected as SQL injection counts as this many failures."""
_CLIENT_ERRORS = (InvalidArgument, NotFound, PermissionDenied)
_AFTER_PARSING = frozenset(
    failure.code
    for failure in (Failure.NO_SUCH_TABLE, Failure.NO_SUCH_COLUMN, Failure.NO_SUCH_FUNCTION, Failure.INVALID_QUERY)
)
_log = structlog.get_logger("dwd.sql")
SCANNED = counter(
    "dwd.sql.scanned", "Bytes read by queries from objects and system tables", "By", needed_by=Audience.OWNERS
)
DELAYED = counter(
    "dwd.sql.delayed",
    "Queries delayed or rejected because their user had too many failed queries",
    "{query}",
    needed_by=Audience.ON_CALL,
)
_QUERIES = counter(
    "dwd.sql.queries",
    "Finished queries, by outcome: done, failed, refused or cancelled",
    "{query}",
    labels=("door", "outcome"),
    needed_by=Audience.ON_CALL,
)
_SECONDS = histogram(
    "dwd.sql.seconds", "Duration of completed queries, including wait time", "s", needed_by=Audience.ON_CALL
)


class QueryService:
    """Admits, runs and records this node's queries. It implements `dwd.features.sql.ports.Queries`.

    `stored` returns the cluster's settings, and `tasks` owns the query tasks.
    """

    def __init__(
        self,
        *,
        node: NodeId,
        engine: Engine,
        sources: Callable[[Requester], Awaitable[Sources]],
        stored: Callable[[], Stored],
        middleware: Middleware,
        usage: Usage,
        reporter: InjectionReporter,
        tasks: Tasks,
        clock: Clock,
        spare_bytes: int | None = None,
    ) -> None:
        self._node, self._engine, self._sources, self._stored = node, engine, sources, stored
        self._middleware, self._injections, self._tasks, self._clock = middleware, reporter, tasks, clock
        self.usage = usage
        self._slots = QueryQueue(
            lambda: (settings.choose_slots(stored(), node, spare_bytes), settings.USER_SLOTS.effective_value(stored()))
        )
        self._penalties, self._unsent = Penalties(), UnsentRows(clock)
        self._open: dict[OpenQuery, asyncio.Task[None]] = {}
        self.history: deque[Entry] = deque(maxlen=HISTORY_MAX)
        """The most recently finished queries."""

    @asynccontextmanager
    async def run(self, requester: Requester, statement: Statement) -> AsyncIterator[AsyncIterator[Part]]:
        request = requester.request.create_sibling(ACTION, Effect.QUERY)
        entry = Entry(
            id=request.id,
            user=request.who,
            door=request.door.value,
            address=request.address,
            shape=redact_statement(statement.text, parsed=False),
            began_unix_ms=self._clock.unix_ms(),
        )
        run = OpenQuery(replace(requester, request=request), statement, entry, self._clock.monotonic())
        task = self._open[run] = self._tasks.spawn(self._run_and_record(run), name="query")
        try:
            async with aclosing(self._unsent.track_parts(run)) as parts:
                yield parts
        finally:
            if not task.done():
                run.stop(Failure.CANCELLED.error("the client abandoned the query"))
                await asyncio.wait({task})

    async def stream_messages[T](
        self, requester: Requester, statement: Statement, split: Callable[[Part], Iterable[T]]
    ) -> AsyncGenerator[T]:
        """Runs a query and yields its result as the messages that `split` produces.

        To free the rows that a slow client has not fetched, the node cancels the task that holds them. Use this method
        if canceling the API handler's task would not report an error to its client. A separate task then holds
        each result part, and the handler holds only one message at a time.

        Raises Busy if the unsent rows are freed in this way.
        """
        outbox = asyncio.Queue[tuple[T] | Exception | None]()

        async def produce() -> None:
            try:
                async with self.run(requester, statement) as parts:
                    async for part in parts:
                        for message in split(part):
                            outbox.put_nowait((message,))
                            await outbox.join()
                outbox.put_nowait(None)
            except asyncio.CancelledError as cause:
                outbox.put_nowait(Failure.BUSY.error(EVICTED) if EVICTED in cause.args else shutting_down_error())
            except Exception as error:  # noqa: BLE001 - the handler raises it
                outbox.put_nowait(_to_client_error(error, requester.request.id).with_traceback(None))

        task = self._tasks.spawn(produce(), name="rows")
        try:
            while (item := await outbox.get()) is not None:
                if isinstance(item, Exception):
                    raise item
                yield item[0]
                outbox.task_done()
        finally:
            task.cancel()
            await asyncio.wait({task})

    def list_open(self) -> list[Entry]:
        """Returns the queued and running queries."""
        return [replace(run.entry, seconds=self._clock.monotonic() - run.began) for run in self._open]

    def readings(self) -> list[tuple[float, dict[str, str]]]:
        """Returns the numbers of running and waiting queries, with their metric labels."""
        running = self._slots.running
        return [(running, {"state": State.RUNNING.value}), (len(self._open) - running, {"state": State.WAITING.value})]

    async def cancel(self, query: str, *, user: str = "") -> Entry | None:
        """Cancels the query with this id and returns its entry, or None. If `user` is given, it must own the query."""
        for run, task in self._open.items():
            if run.entry.id == query and user in {"", run.entry.user}:
                run.stop(Failure.CANCELLED.error("the query was cancelled"))
                await asyncio.wait({task})
                return run.entry
        return None

    async def _run_and_record(self, run: OpenQuery) -> None:
        trace = sampling.begin_request(self._clock)
        outcome: Summary | DwError = shutting_down_error()
        try:
            async with run.cancel_on_stop():
                outcome = await self._admit_and_execute(run)
        except Exception as error:  # noqa: BLE001 - any error must reach this caller and spare the others
            outcome = _to_client_error(error, run.entry.id)
        finally:
            del self._open[run]
            run.end(outcome)
            self._record(run, outcome)
            record_finished(run.entry, trace, own_fault=not isinstance(outcome, (Summary, Busy, *_CLIENT_ERRORS)))

    async def _admit_and_execute(self, run: OpenQuery) -> Summary:
        await self._check_may_continue(run)
        await self._middleware.admit(run.requester.request)
        self._check_daily_limit(run)
        watch = self._tasks.spawn(self._recheck_periodically(run), name="watch")
        try:
            waiting = tracing.begin_span("sql.wait")
            await self._delay_after_failures(run.entry)
            async with self._slots.hold_slot(
                run.entry.user, wait_seconds=settings.QUEUE_TIME.effective_value(self._stored())
            ):
                if waiting is not None:
                    waiting.end()
                with tracing.span("sql.run"):
                    return await self._execute(run)
        finally:
            watch.cancel()

    async def _execute(self, run: OpenQuery) -> Summary:
        entry, statement, limits = run.entry, run.statement, settings.limits_of(self._stored(), self._node)
        entry.state = State.RUNNING
        # The engine ends a query on time unless its client has stopped reading.
        run.deadline = self._clock.monotonic() + limits.timeout_seconds_for(statement) + LOOK_SECONDS
        self.usage.charge(entry.user, queries=statement.mode is not Mode.DESCRIBE)
        sources = replace(await self._sources(run.requester), charge=partial(self._charge, run))
        async with self._engine.run(
            statement, sources, limits, judge=partial(self._handle_injection_findings, run)
        ) as parts:
            async for part in parts:
                if isinstance(part, Summary):
                    entry.rows = part.rows
                    return replace(part, notices=(*sources.list_notices(), *part.notices))
                if isinstance(part, Head):
                    entry.shape = redact_statement(statement.text, parsed=True)
                await run.send_part(part)
                if isinstance(part, Batch):
                    entry.rows += part.rows
        raise InvariantViolation("the engine finished a result without a summary")

    async def _recheck_periodically(self, run: OpenQuery) -> None:
        try:
            while True:
                await asyncio.sleep(LOOK_SECONDS)
                await self._check_may_continue(run)
                await self._middleware.check_again(run.requester.request)
        except Exception as error:  # noqa: BLE001 - a query that cannot be watched does not go on
            run.stop(_to_client_error(error, run.entry.id))

    async def _check_may_continue(self, run: OpenQuery) -> None:
        """Raises if the query has timed out, its credential is no longer valid, or SQL is disabled."""
        if self._clock.monotonic() >= run.deadline:
            raise Failure.TIMEOUT.error("the query timed out before its client had fetched the rows")
        await run.requester.confirm()
        if not settings.ENABLED.effective_value(self._stored(), node=self._node):
            raise Failure.DISABLED.error("SQL is disabled on this node")

    async def _delay_after_failures(self, entry: Entry) -> None:
        if (allowed := settings.FAILURES.effective_value(self._stored())) is None:
            return
        if seconds := self._penalties.reserve_start(
            entry.user, entry.address, self._clock.monotonic(), allowed=allowed
        ):
            DELAYED.add()
            if seconds > PAUSE_SECONDS_MAX:
                error = Failure.TOO_MANY_FAILURES.error("too many of your queries have failed recently")
                error.fields["retry_after_seconds"] = math.ceil(seconds)
                raise error
            await asyncio.sleep(seconds)

    def _charge(self, run: OpenQuery, size: int) -> None:
        run.entry.scanned_bytes += size
        self.usage.charge(run.entry.user, scanned_bytes=size)
        SCANNED.add(size)
        self._check_daily_limit(run)

    def _check_daily_limit(self, run: OpenQuery) -> None:
        allowance = settings.DAILY_BYTES.effective_value(self._stored())
        if allowance is not None and self.usage.bytes_today(run.entry.user) > allowance:
            raise Failure.ALLOWANCE.error(
                f"your queries have reached the daily read limit of {format_bytes(allowance)}"
            )

    def _handle_injection_findings(self, run: OpenQuery, findings: tuple[InjectionFinding, ...]) -> None:
        techniques = run.entry.techniques = tuple(dict.fromkeys(item.technique for item in findings))
        if not findings or self._injections.is_exempt(run.requester.request):
            return
        answer, in_text = settings.ANSWER.effective_value(self._stored()), any(not item.parameter for item in findings)
        refused = answer is WatchAction.REFUSE_ALL or (answer is WatchAction.REFUSE and in_text)
        self._injections.report(run.requester.request, findings, refused=refused)
        if refused:
            place = "the text" if in_text else "a parameter"
            raise Failure.INJECTION.error(f"{place} of the query looks like SQL injection: {', '.join(techniques)}")

    def _record(self, run: OpenQuery, outcome: Summary | DwError) -> None:
        entry, request = run.entry, run.requester.request
        entry.seconds, entry.state = self._clock.monotonic() - run.began, State.DONE
        if isinstance(outcome, DwError):
            # The audit log reduces a flood of refusals to a count.
            request.refused = request.refused or isinstance(outcome, Busy)
            request.fail(outcome)
            entry.code, entry.state = outcome.code, State.REFUSED if request.refused else State.FAILED
            if outcome.code in _AFTER_PARSING:
                entry.shape = redact_statement(run.statement.text, parsed=True)
            elif outcome.code == Failure.SYNTAX.code:
                entry.shape = keep_leading_keyword(entry.shape)
            if outcome.code == Failure.CANCELLED.code:
                entry.state = State.CANCELLED
            elif isinstance(outcome, _CLIENT_ERRORS):
                self._penalize(entry)
        request.target, request.size = entry.shape, entry.scanned_bytes
        request.notes += f"mode={run.statement.mode} parameters={len(run.statement.parameters)} rows={entry.rows}"
        if entry.techniques:
            request.notes += f" suspicious={','.join(entry.techniques)}"
        self._middleware.finish(request)
        self.history.append(entry)

    def _penalize(self, entry: Entry) -> None:
        if (allowed := settings.FAILURES.effective_value(self._stored())) is not None:
            weight = INJECTION_WEIGHT if entry.code == Failure.INJECTION.code else 1
            self._penalties.record_failure(
                entry.user, entry.address, self._clock.monotonic(), allowed=allowed, weight=weight
            )


def record_finished(entry: Entry, trace: Recording | None, *, own_fault: bool) -> None:
    """Counts a finished query and ends its trace. `own_fault` marks a server-side failure."""
    _QUERIES.add(1, door=entry.door, outcome=entry.state.value)
    if entry.state is State.DONE:
        _SECONDS.record(entry.seconds)
    if trace is not None:
        attributes: dict[str, Attribute] = {
            "dwd.door": entry.door,
            "dwd.error": entry.code,
            "dwd.sql.rows": entry.rows,
            "dwd.sql.scanned_bytes": entry.scanned_bytes,
        }
        error = entry.code if own_fault else ""
        sampling.end_request(
            trace, "sql.query", attributes, request_id=entry.id, error=error, body_bytes=entry.scanned_bytes
        )


def _to_client_error(error: Exception, query: str) -> DwError:
    """Returns the error to send to the caller, with its SQLSTATE. A bug is logged and replaced by a generic error."""
    if not isinstance(error, DwError) or isinstance(error, InvariantViolation):
        _log.error("query failed with an internal error", query=query, exc_info=error)
        return Failure.INTERNAL.error(f"internal error on the node; search its log for the ID {query}")
    error.fields["sqlstate"] = sqlstate(error)
    return error
