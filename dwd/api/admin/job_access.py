"""Checks who may start and change jobs.

The required role depends on the kind of job, so API methods run these checks after their own access check.
"""

from collections.abc import Collection

from dwd.api.admin.context import AdminContext
from dwd.api.plugins.access import make_role_error
from dwd.api.plugins.registry import JOBS, job_roles
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.core.control.rows import Role
from dwd.runtime import lazy


def require_job_permission(role: Role, kind: str, arguments: Collection[str] = ()) -> None:
    """Checks that the role may manage jobs of `kind`. Raises PermissionDenied.

    Some arguments make a job start a follow-up job. The role must then be allowed to manage that kind too.
    """
    roles = job_roles(kind)
    if role not in roles:
        raise make_role_error(role, f"is not allowed to manage jobs of kind {kind[:64]}", roles)
    for argument, follow_up_kind in JOBS[kind].starts.items() if kind in JOBS else ():
        if argument in arguments:
            require_job_permission(role, follow_up_kind)


async def require_may_start(context: AdminContext, role: Role, kind: str, arguments: Collection[str]) -> None:
    """Checks that the role may start this job, with `require_job_permission` and then the job kind's own check."""
    require_job_permission(role, kind, arguments)
    if kind in JOBS and (check := JOBS[kind].check_start):
        await (await lazy.load(check))(context, role)


async def require_may_change(context: AdminContext, role: Role, job: JobRow) -> None:
    """Checks that the role may pause, resume or cancel this job."""
    require_job_permission(role, job.kind)
    if job.kind in JOBS and (check := JOBS[job.kind].check_change):
        await (await lazy.load(check))(context, role, job)
