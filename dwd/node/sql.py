"""Builds the SQL of this node. It starts no process before the first query."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from functools import partial

import structlog

from dwd.admin.context import AdminContext
from dwd.admin.scopes import covers, scope_of_caller
from dwd.admin.sql.tables.scanning import SystemTables
from dwd.base.errors import DwError
from dwd.gateway.server import S3Server
from dwd.node.background import Background
from dwd.runtime.tasks import Tasks
from dwd.sql.core.catalogue import Catalogue
from dwd.sql.engine.pool import WorkerPool
from dwd.sql.files.object_access import ObjectAccess
from dwd.sql.files.query_files import QueryFiles
from dwd.sql.files.recent import RecentRanges
from dwd.sql.files.views import Views
from dwd.sql.files.yielding import Yielding
from dwd.sql.ports import Asker, Sources
from dwd.sql.service.queries import QueryService
from dwd.sql.service.settings import CACHE
from dwd.sql.service.suspicions import Suspicions
from dwd.sql.service.telemetry import OPEN
from dwd.sql.service.usage import Usage

LAST_SAVE_SECONDS = 1.0
"""A node that stops waits this long for control to take its charges."""
_log = structlog.get_logger("dwd.sql")


@asynccontextmanager
async def serving_sql(background: Background, context: AdminContext, s3: S3Server) -> AsyncIterator[QueryService]:
    """Yields what the doors call. Its queries end with the block."""
    essentials, meta, clock = background.essentials, context.meta, context.clock
    access = ObjectAccess(objects=context.objects, seam=essentials.seam, clock=clock, keep_rate=s3.keep_rate)
    yielding, views = Yielding(essentials.seam, clock), Views(meta, context.regions.objects, clock)
    recent = RecentRanges(clock, lambda: CACHE.of(meta.view.topology(), node=context.node))

    async def sources(asker: Asker) -> Sources:
        visible = await views.visible(asker, partial(covers, scope_of_caller(meta.view, asker.request)))
        tables = SystemTables(context, essentials.seam, yielding, asker)
        denied = (*tables.unreadable(), *await views.unreadable(asker, visible))
        user = asker.caller.user or asker.request.who
        return Sources(
            catalogue=Catalogue(tables=tables.tables, views=visible, user=user, unreadable=denied),
            files=QueryFiles(asker, access, yielding, recent),
            tables=tables,
        )

    usage = Usage(meta, meta.view, clock)
    suspicions = Suspicions(background.metadata.trail, meta, context.monitor.store.allowances, clock)
    await asyncio.to_thread(shutil.rmtree, essentials.paths.sql, ignore_errors=True)  # spills that a crash has left
    engine = WorkerPool(essentials.paths.sql, clock)
    async with AsyncExitStack() as stack:
        stack.callback(suspicions.close_period)
        stack.push_async_callback(_save, usage)
        stack.push_async_callback(engine.close)
        tasks = Tasks("sql", lambda task, error: _log.error("a task failed", task=task, exc_info=error))
        queries = QueryService(
            node=context.node,
            engine=engine,
            sources=sources,
            stored=meta.view.topology,
            seam=essentials.seam,
            usage=usage,
            suspicions=suspicions,
            tasks=await stack.enter_async_context(tasks),
            clock=clock,
        )
        stack.callback(OPEN.watch(queries.readings))
        background.workers.add(usage)
        background.workers.add(suspicions)
        yield queries


async def _save(usage: Usage) -> None:
    with suppress(DwError, TimeoutError):
        async with asyncio.timeout(LAST_SAVE_SECONDS):
            await usage.save()
