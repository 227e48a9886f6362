"""Checks who may start and change jobs. The methods that take a kind of job call this after their own access check."""

from __future__ import annotations

from collections.abc import Collection

from dwd.api.admin.context import AdminContext
from dwd.api.plugins.access import denied
from dwd.api.plugins.registry import JOBS, job_roles
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.core.control.rows import Role
from dwd.runtime import lazy


def require_job(role: Role, kind: str, arguments: Collection[str] = ()) -> None:
    """Raises PermissionDenied when an operator of this role has no say over jobs of `kind`, or over one that
    the arguments would have started later.
    """
    roles = job_roles(kind)
    if role not in roles:
        raise denied(role, f"is not allowed to manage jobs of kind {kind[:64]}", roles)
    for argument, later in JOBS[kind].starts.items() if kind in JOBS else ():
        if argument in arguments:
            require_job(role, later)


async def require_start(context: AdminContext, role: Role, kind: str, arguments: Collection[str]) -> None:
    """Raises as `require_job` does, and what the kind's own check raises."""
    require_job(role, kind, arguments)
    if kind in JOBS and (check := JOBS[kind].check_start):
        await (await lazy.load(check))(context, role)


async def require_change(context: AdminContext, role: Role, job: JobRow) -> None:
    """Does the same for pausing, resuming and cancelling."""
    require_job(role, job.kind)
    if job.kind in JOBS and (check := JOBS[job.kind].check_change):
        await (await lazy.load(check))(context, role, job)
