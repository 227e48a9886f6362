"""Builds the job that runs runbooks, and the worker that checks the stored ones."""

from dwd.features.backup.context import dr_context
from dwd.features.context import FeatureContext, per_node
from dwd.features.runbooks.api.local_admin import LocalAdmin, ReadOnlyAdmin
from dwd.features.runbooks.context import RunbookContext
from dwd.features.runbooks.inspection import Inspection
from dwd.features.runbooks.journal import Journal
from dwd.features.runbooks.run_job import RunbookKind
from dwd.features.runbooks.watch import RunbookWatch
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.core.control.rows import Role
from dwd.meta.jobs.kinds import JobKind
from dwd.runtime.worker import Worker


@per_node
def runbook_context(context: FeatureContext) -> RunbookContext:
    return RunbookContext.from_dr_context(
        dr_context(context), LocalAdmin(context, context.servicer, context.middleware)
    )


def job_kinds(context: FeatureContext) -> tuple[JobKind, ...]:
    return (RunbookKind(runbook_context(context), context.regions.webhooks),)


def build_workers(context: FeatureContext) -> tuple[Worker, ...]:
    runbooks, admin = runbook_context(context), ReadOnlyAdmin(context, context.servicer)
    return (RunbookWatch(runbooks, lambda: Inspection(runbooks, context.regions.webhooks, admin)),)


async def authorize_run_change(context: FeatureContext, role: Role, job: JobRow) -> None:
    await Journal(runbook_context(context)).require_role(role, job)
