"""Builds this node's SQL query service at first use. No worker process starts before the first query."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

import structlog

from dwd.api.admin.scopes import is_bucket_in_scope, scope_of_caller
from dwd.api.rest.authentication import Authenticator, ControlTokens
from dwd.api.rest.exchange import Endpoint
from dwd.api.s3.server import S3Server
from dwd.base.errors import DwError, NotFound
from dwd.base.limits import SHARD_PROCESS_BYTES
from dwd.features.audit.recording.context import AuditContext
from dwd.features.context import FeatureContext, per_node
from dwd.features.diagnosis.core.machine import Machine
from dwd.features.intrusion.wiring import intrusion_worker
from dwd.features.sql.api.servicer import SqlServicer
from dwd.features.sql.api.views import SqlViewsServicer
from dwd.features.sql.core.catalogue import Catalogue
from dwd.features.sql.core.frames import Protection
from dwd.features.sql.engine.pool import WorkerPool
from dwd.features.sql.files.object_access import ObjectAccess
from dwd.features.sql.files.query_files import QueryFiles
from dwd.features.sql.files.range_cache import RangeCache
from dwd.features.sql.files.throttle import ReadThrottle
from dwd.features.sql.files.views import Views
from dwd.features.sql.points import SQL_TABLES
from dwd.features.sql.ports import Requester, Sources
from dwd.features.sql.rest.endpoints import sql_endpoints
from dwd.features.sql.rest.pages import Pages
from dwd.features.sql.service.injection_reporter import InjectionReporter
from dwd.features.sql.service.queries import QueryService
from dwd.features.sql.service.settings import CACHE
from dwd.features.sql.service.usage import Usage
from dwd.features.sql.startup import BUILT
from dwd.features.sql.tables.system_tables import SystemTables
from dwd.runtime.config.installation import Installation
from dwd.runtime.resources import count_spare_bytes
from dwd.runtime.tasks import Tasks

LAST_SAVE_SECONDS = 1.0
"""How long a stopping node waits to save its SQL usage counters in the control Raft group."""
_log = structlog.get_logger("dwd.sql")


def workers(context: FeatureContext) -> tuple[Usage, InjectionReporter]:
    """Returns the SQL feature's background workers. The query service must already be built."""
    return context.get(Usage), context.get(InjectionReporter)


def add_sandbox_facts(context: FeatureContext, machine: Machine) -> Machine:
    active = context.get(WorkerPool).protections
    missing = tuple(protection.value for protection in Protection if protection not in active) if active else ()
    return replace(machine, missing_sql_protections=missing)


def sql_servicer(context: FeatureContext) -> SqlServicer:
    return SqlServicer(context, query_service(context))


async def views_servicer(context: FeatureContext) -> SqlViewsServicer:
    _ = await SQL_TABLES.load_active(context)  # loads them off the event loop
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
    throttle, views = ReadThrottle(context.middleware, clock), Views(meta, context.regions.objects, clock)
    recent = RangeCache(clock, lambda: CACHE.effective_value(meta.view.topology(), node=context.node))

    async def build_sources(requester: Requester) -> Sources:
        _ = await SQL_TABLES.load_active(context)  # loads them off the event loop
        visible = await views.list_visible(
            requester, partial(is_bucket_in_scope, scope_of_caller(meta.view, requester.request))
        )
        tables = SystemTables(context, throttle, requester)
        denied = (*tables.list_unreadable(), *await views.list_unreadable(requester, visible))
        user = requester.caller.user or requester.request.who
        return Sources(
            catalogue=Catalogue(tables=tables.tables, views=visible, user=user, unreadable=denied),
            files=QueryFiles(requester, access, throttle, recent),
            tables=tables,
            list_notices=tables.notices.copy,
        )

    usage = Usage(meta, meta.view, clock)
    reporter = InjectionReporter(
        context.get(AuditContext).recorder, meta, intrusion_worker(context).store.allowances, clock
    )
    engine = WorkerPool(context.paths.sql, clock)
    context.stack.callback(reporter.close_period)
    context.stack.push_async_callback(_save, usage)
    context.stack.push_async_callback(engine.close)
    tasks = Tasks("sql", lambda task, error: _log.error("a task failed", task=task, exc_info=error))
    installation = context.get(Installation)
    queries = QueryService(
        node=context.node,
        engine=engine,
        sources=build_sources,
        stored=meta.view.topology,
        middleware=context.middleware,
        usage=usage,
        reporter=reporter,
        tasks=context.stack.push_async_exit(tasks),
        clock=clock,
        spare_bytes=count_spare_bytes(installation.gateway_workers, installation.device_processes)
        - installation.shard_processes * SHARD_PROCESS_BYTES,
    )
    context.components.update({BUILT: queries, Usage: usage, InjectionReporter: reporter, WorkerPool: engine})
    for worker in workers(context):
        with suppress(NotFound):  # the node does not run its workers yet
            context.workers.wake(worker.name)
    return queries


async def _save(usage: Usage) -> None:
    with suppress(DwError, TimeoutError):
        async with asyncio.timeout(LAST_SAVE_SECONDS):
            await usage.save()
