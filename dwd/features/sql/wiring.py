"""Builds the SQL of this node. It starts no process before the first query."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Sequence
from contextlib import suppress
from functools import partial

import structlog

from dwd.api.admin.scopes import covers, scope_of_caller
from dwd.api.rest.authentication import Authenticator, ControlTokens
from dwd.api.rest.exchange import Endpoint
from dwd.api.s3.server import S3Server
from dwd.base.errors import DwError
from dwd.features.audit.recording.context import AuditContext
from dwd.features.context import FeatureContext, per_node
from dwd.features.intrusion.wiring import intrusion_worker
from dwd.features.sql.api.servicer import SqlServicer
from dwd.features.sql.api.views import SqlViewsServicer
from dwd.features.sql.core.catalogue import Catalogue
from dwd.features.sql.engine.pool import WorkerPool
from dwd.features.sql.files.object_access import ObjectAccess
from dwd.features.sql.files.query_files import QueryFiles
from dwd.features.sql.files.range_cache import RangeCache
from dwd.features.sql.files.throttle import ReadThrottle
from dwd.features.sql.files.views import Views
from dwd.features.sql.ports import Requester, Sources
from dwd.features.sql.rest.endpoints import sql_endpoints
from dwd.features.sql.rest.pages import Pages
from dwd.features.sql.service.injection_reporter import InjectionReporter
from dwd.features.sql.service.queries import QueryService
from dwd.features.sql.service.settings import CACHE
from dwd.features.sql.service.telemetry import OPEN
from dwd.features.sql.service.usage import Usage
from dwd.features.sql.tables.system_tables import SystemTables
from dwd.runtime.tasks import Tasks

LAST_SAVE_SECONDS = 1.0
"""A node that stops waits this long for control to take its charges."""
_log = structlog.get_logger("dwd.sql")


async def start(context: FeatureContext) -> None:
    await asyncio.to_thread(shutil.rmtree, context.paths.sql, ignore_errors=True)  # spills that a crash has left
    query_service(context)


def sql_servicer(context: FeatureContext) -> SqlServicer:
    return SqlServicer(context, query_service(context))


def views_servicer(context: FeatureContext) -> SqlViewsServicer:
    return SqlViewsServicer(context, query_service(context))


def endpoints(context: FeatureContext) -> Sequence[Endpoint]:
    authenticator = Authenticator(ControlTokens(context.meta.view, context.meta.freshness), context.clock)
    return sql_endpoints(query_service(context), authenticator, Pages())


@per_node
def query_service(context: FeatureContext) -> QueryService:
    meta, clock = context.meta, context.clock
    access = ObjectAccess(
        objects=context.objects, middleware=context.middleware, clock=clock, keep_rate=context.get(S3Server).keep_rate
    )
    yielding, views = ReadThrottle(context.middleware, clock), Views(meta, context.regions.objects, clock)
    recent = RangeCache(clock, lambda: CACHE.of(meta.view.topology(), node=context.node))

    async def sources(asker: Requester) -> Sources:
        visible = await views.visible(asker, partial(covers, scope_of_caller(meta.view, asker.request)))
        tables = SystemTables(context, context.middleware, yielding, asker)
        denied = (*tables.unreadable(), *await views.unreadable(asker, visible))
        user = asker.caller.user or asker.request.who
        return Sources(
            catalogue=Catalogue(tables=tables.tables, views=visible, user=user, unreadable=denied),
            files=QueryFiles(asker, access, yielding, recent),
            tables=tables,
        )

    usage = Usage(meta, meta.view, clock)
    suspicions = InjectionReporter(
        context.get(AuditContext).recorder, meta, intrusion_worker(context).store.allowances, clock
    )
    engine = WorkerPool(context.paths.sql, clock)
    context.stack.callback(suspicions.close_period)
    context.stack.push_async_callback(_save, usage)
    context.stack.push_async_callback(engine.close)
    tasks = Tasks("sql", lambda task, error: _log.error("a task failed", task=task, exc_info=error))
    queries = QueryService(
        node=context.node,
        engine=engine,
        sources=sources,
        stored=meta.view.topology,
        middleware=context.middleware,
        usage=usage,
        suspicions=suspicions,
        tasks=context.stack.push_async_exit(tasks),
        clock=clock,
    )
    context.stack.callback(OPEN.watch(queries.readings))
    context.workers.add(usage)
    context.workers.add(suspicions)
    return queries


async def _save(usage: Usage) -> None:
    with suppress(DwError, TimeoutError):
        async with asyncio.timeout(LAST_SAVE_SECONDS):
            await usage.save()
