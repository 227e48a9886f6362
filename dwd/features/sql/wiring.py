"""Builds the SQL of this node. It starts no process before the first query."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from functools import partial

import structlog

from dwd.api.admin.context import AdminContext
from dwd.api.admin.scopes import covers, scope_of_caller
from dwd.api.s3.server import S3Server
from dwd.base.errors import DwError
from dwd.features.sql.core.catalogue import Catalogue
from dwd.features.sql.engine.pool import WorkerPool
from dwd.features.sql.files.object_access import ObjectAccess
from dwd.features.sql.files.query_files import QueryFiles
from dwd.features.sql.files.range_cache import RangeCache
from dwd.features.sql.files.throttle import ReadThrottle
from dwd.features.sql.files.views import Views
from dwd.features.sql.ports import Requester, Sources
from dwd.features.sql.service.injection_reporter import InjectionReporter
from dwd.features.sql.service.queries import QueryService
from dwd.features.sql.service.settings import CACHE
from dwd.features.sql.service.telemetry import OPEN
from dwd.features.sql.service.usage import Usage
from dwd.features.sql.tables.system_tables import SystemTables
from dwd.node.background import Background
from dwd.runtime.tasks import Tasks

LAST_SAVE_SECONDS = 1.0
"""A node that stops waits this long for control to take its charges."""
_log = structlog.get_logger("dwd.sql")


@asynccontextmanager
async def query_service(background: Background, context: AdminContext, s3: S3Server) -> AsyncIterator[QueryService]:
    """Yields what the doors call. Its queries end with the block."""
    node_context, meta, clock = background.node_context, context.meta, context.clock
    access = ObjectAccess(
        objects=context.objects, middleware=node_context.middleware, clock=clock, keep_rate=s3.keep_rate
    )
    yielding, views = ReadThrottle(node_context.middleware, clock), Views(meta, context.regions.objects, clock)
    recent = RangeCache(clock, lambda: CACHE.of(meta.view.topology(), node=context.node))

    async def sources(asker: Requester) -> Sources:
        visible = await views.visible(asker, partial(covers, scope_of_caller(meta.view, asker.request)))
        tables = SystemTables(context, node_context.middleware, yielding, asker)
        denied = (*tables.unreadable(), *await views.unreadable(asker, visible))
        user = asker.caller.user or asker.request.who
        return Sources(
            catalogue=Catalogue(tables=tables.tables, views=visible, user=user, unreadable=denied),
            files=QueryFiles(asker, access, yielding, recent),
            tables=tables,
        )

    usage = Usage(meta, meta.view, clock)
    suspicions = InjectionReporter(background.metadata.trail, meta, context.monitor.store.allowances, clock)
    await asyncio.to_thread(shutil.rmtree, node_context.paths.sql, ignore_errors=True)  # spills that a crash has left
    engine = WorkerPool(node_context.paths.sql, clock)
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
            middleware=node_context.middleware,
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
