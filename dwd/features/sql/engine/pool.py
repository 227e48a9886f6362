"""Implements a node's query `Engine` as a pool of worker processes (ADR 0124).

Every query gets a fresh process, forked from a template process. Two spare workers are kept ready.
Invariants:
* A node that runs no queries has no query process and no timer.
* If a query is canceled before its worker is ready, the unused worker returns to the pool. A stream of canceled queries
  therefore cannot use up workers faster than the template can fork them.
"""

import asyncio
import shutil
from collections import deque
from collections.abc import AsyncIterator
from contextlib import ExitStack, aclosing, asynccontextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.units import GIB
from dwd.features.sql.core.answers import Part
from dwd.features.sql.core.errors import Failure, shutting_down_error
from dwd.features.sql.core.frames import Protection, WorkerTask
from dwd.features.sql.core.statements import Limits, Statement
from dwd.features.sql.engine.execution import Execution, Judge, worker_start_error
from dwd.features.sql.engine.source_server import SourceServer
from dwd.features.sql.engine.template import Template, Worker
from dwd.features.sql.ports import Sources
from dwd.runtime.tasks import Tasks

IDLE_SECONDS = 300.0
SPARES = 2
"""The number of unused workers to keep ready.

With two, the pool can delay forking a replacement until a query has ended, so the fork does not slow that query.
"""
START_SECONDS = 30.0
"""The timeout for forking a worker. A template process that exceeds it is considered hung, and is replaced."""
KEPT_FREE_BYTES = 2 * GIB
"""The disk space that spill files must leave free, because the same disk holds the node's metadata."""

_log = structlog.get_logger("dwd.sql")


class WorkerPool:
    """Runs queries in worker processes. The caller must limit concurrency.

    The pool owns `directory` and uses it for spill files. With `low_priority`, workers yield to all other processes.
    """

    def __init__(
        self, directory: Path, clock: Clock, *, low_priority: bool = True, idle_seconds: float = IDLE_SECONDS
    ) -> None:
        self.protections: frozenset[Protection] = frozenset()
        """The sandbox protections that were active in the last worker."""
        self._directory = directory
        self._clock = clock
        self._low_priority = low_priority
        self._idle_seconds = idle_seconds
        self._template: Template | None = None
        self._spares: deque[Worker] = deque()
        self._runs: set[Execution] = set()
        self._idle: asyncio.TimerHandle | None = None
        self._retiring: set[asyncio.Task[None]] = set()
        self._tasks = Tasks("sql.engine", lambda name, error: _log.error("a task failed", task=name, exc_info=error))
        self._closed = False

    @asynccontextmanager
    async def run(
        self, statement: Statement, sources: Sources, limits: Limits, *, judge: Judge
    ) -> AsyncIterator[AsyncIterator[Part]]:
        """Runs the statement in a worker, and yields its stream of results. See `dwd.features.sql.ports.Engine`."""
        order = WorkerTask(
            statement=replace(statement, parameters=dict(statement.parameters)),
            catalogue=sources.catalogue,
            limits=replace(
                limits,
                seconds=limits.timeout_seconds_for(statement),
                temporary_bytes=min(limits.temporary_bytes, self._measure_spill_space()),
            ),
        )
        with ExitStack() as stack:
            stack.callback(self._stop_template_when_idle)
            template, worker = self._acquire_worker()
            run = Execution(
                worker, order, SourceServer(sources, limits.scanned_bytes), self._clock, partial(template.end, worker)
            )
            self._runs.add(run)
            stack.callback(self._unregister_run, run)
            stack.callback(self._release_worker, template, worker, run)
            try:
                run.start(judge)
                async with aclosing(run.iter_parts()) as parts:
                    yield parts
            except DwError as error:
                if run.ready is None and await template.died_of_illegal_instruction():
                    raise Failure.WORKER_LOST.error(
                        "this node's processor lacks instructions that DuckDB needs",
                        hint="use a node with AVX2; give a virtual machine the CPU type `host` or `x86-64-v3`",
                    ) from error
                raise
            finally:
                await run.close()  # as a stack callback, it would leave rows in a reference cycle if canceled

    async def close(self) -> None:
        """Ends all queries and all processes."""
        self._closed = True
        for run in self._runs:
            run.end(shutting_down_error())
        self._stop_template()
        if self._retiring:
            await asyncio.wait(self._retiring)
        await self._tasks.close()

    def _measure_spill_space(self) -> int:
        """Returns the bytes available for spill files, assuming that every running query uses its full allowance."""
        promised = sum(run.limits.temporary_bytes for run in self._runs)
        for directory in (self._directory, self._directory.parent):  # the first template makes the directory
            with suppress(OSError):
                return max(0, shutil.disk_usage(directory).free - KEPT_FREE_BYTES - promised)
        return 0

    def _acquire_worker(self) -> tuple[Template, Worker]:
        """Returns the template process and an unused worker. Replaces the template first if it is dead or hung."""
        if self._closed:
            raise shutting_down_error()
        if self._idle is not None:
            self._idle.cancel()
        now = self._clock.monotonic()
        hangs = any(spare.line.is_idle and now - spare.ordered_at >= START_SECONDS for spare in self._spares)
        if hangs:
            _log.warning(
                "replacing the unresponsive process that forks query processes", hint="report it if it repeats"
            )
        if self._template is not None and (hangs or not self._template.alive):
            self._stop_template()
        try:
            template = self._template = self._template or Template(self._directory, low_priority=self._low_priority)
            while self._spares and self._spares[0].line.hung_up:
                template.discard(self._spares.popleft())
            worker = self._spares.popleft() if self._spares else template.fork(now)
        except OSError as error:
            _log.error("cannot start a query process", reason=error.strerror)
            raise worker_start_error() from None
        self._fork_spare(template, below=1)
        return template, worker

    def _fork_spare(self, template: Template, *, below: int) -> None:
        if len(self._spares) < below and template is self._template:
            with suppress(OSError):  # the next query forks for itself, and reports it
                self._spares.append(template.fork(self._clock.monotonic()))

    def _release_worker(self, template: Template, worker: Worker, run: Execution) -> None:
        if run.engaged or template is not self._template:
            template.discard(worker)
            self._fork_spare(template, below=SPARES)
        else:
            self._spares.appendleft(worker)

    def _unregister_run(self, run: Execution) -> None:
        self._runs.remove(run)
        if run.ready is not None and run.ready.protections != self.protections:
            self.protections = run.ready.protections
            missing = set(Protection) - self.protections
            _log.info(
                "queries run in a sandbox", has=" ".join(sorted(self.protections)), lacks=" ".join(sorted(missing))
            )

    def _stop_template_when_idle(self) -> None:
        if self._template is not None and not self._template.alive:
            self._stop_template()
        elif not self._runs and self._template is not None:
            self._idle = asyncio.get_running_loop().call_later(self._idle_seconds, self._stop_template)

    def _stop_template(self) -> None:
        if self._idle is not None:
            self._idle.cancel()
        template, self._template = self._template, None
        if template is None:
            return
        while self._spares:
            template.discard(self._spares.pop())
        template.hang_up()
        closing = self._tasks.spawn(template.close(), name="retire")
        self._retiring.add(closing)
        closing.add_done_callback(self._retiring.discard)
