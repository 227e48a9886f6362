"""Installs the audit hook in a node's middleware, and starts the workers of the audit log."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

from dwd.base.clock import Clock
from dwd.features.audit.recording import metrics
from dwd.features.audit.recording.context import AuditContext
from dwd.features.audit.recording.copies import AuditCopies
from dwd.features.audit.recording.core.space import Limit
from dwd.features.audit.recording.hook.jobs import record_job_start
from dwd.features.audit.recording.hook.levels import Levels
from dwd.features.audit.recording.hook.request_auditor import RequestAuditor
from dwd.features.audit.recording.ports import AuditLog
from dwd.features.audit.recording.quota import Quota
from dwd.features.audit.retention.guard import install_archive_guard
from dwd.features.audit.spools import wait_for_spool
from dwd.features.context import FeatureContext
from dwd.meta.disk.shortages import DiskShortages
from dwd.meta.store.databases import Databases
from dwd.meta.view import ControlView
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Audit
from dwd.runtime.worker import Worker


def start(context: FeatureContext) -> None:
    meta, clock, middleware = context.meta, context.clock, context.middleware
    disk = partial(context.files.free_bytes, context.paths.data)
    quota = Quota(node=context.node, meta=meta, databases=context.get(Databases), disk=disk, clock=clock)
    context.stack.callback(metrics.FULL.watch(lambda: [(int(quota.limit()), {})]))
    context.workers.add(quota)
    hook = install_audit_hook(middleware, context.get(AuditContext).recorder, meta.view, clock, quota.limit)
    context.workers.add(context.stack.enter_context(hook))
    copies = AuditCopies(meta, context.get(AuditContext).recorder, context.get(AuditContext).reader, clock)
    middleware.copy_record = copies.copy_record
    middleware.observers.append(copies.observe)
    context.workers.add(copies)
    install_archive_guard(middleware, meta.view)
    middleware.admin_checks.append(partial(record_job_start, middleware))
    survey = context.survival.assessor.survey
    survey.before_removal = partial(wait_for_spool, survey, context.get(AuditContext).recorder)


def workers(context: FeatureContext) -> tuple[Worker, ...]:
    return context.get(AuditContext).founder, context.get(AuditContext).root_signer


def add_status(context: FeatureContext, reply: Any) -> None:
    status = context.get(AuditContext).recorder.status()
    reply.node.audit_lost, reply.node.audit_behind_seconds = status.lost, status.behind_seconds
    if status.stalled:
        reply.node.audit_waiting = status.waiting


@contextmanager
def install_audit_hook(
    middleware: Middleware, audit: AuditLog, view: ControlView, clock: Clock, refused: Callable[[], Limit]
) -> Iterator[RequestAuditor]:
    """Reports requests to the audit log while the context is open.

    Yields the `RequestAuditor`, a worker that periodically records the counts of refused requests.
    """
    shortages = DiskShortages(view)
    auditor, levels = RequestAuditor(audit, clock, refused, lambda: bool(shortages.by_node())), Levels()
    middleware.witness = auditor
    middleware.quotas.append(auditor.require_space)
    middleware.observers.append(auditor.observe)
    middleware.add_demand(
        lambda request: levels.get_level(view.topology(), request.bucket),
        lambda bucket: levels.get_level(view.topology(), bucket) is not Audit.OFF,
    )
    try:
        yield auditor
    finally:
        auditor.close_period()
