"""Tells whether restores are in use, without importing their code."""

from typing import Any

from dwd.api.plugins.feature import has_records
from dwd.runtime import portable


def starts_from_backup(context: Any) -> bool:
    return portable.exists(context.paths.restore_order)


def is_restore_running(context: Any) -> bool:
    jobs = context.meta.view.live_jobs()
    return bool(jobs) and any(job.kind == "backup.restore" for job in jobs)


def needs_sweeping(context: Any) -> bool:
    return has_restores(context) or has_records("restore.list")(context)


def needs_notices(context: Any) -> bool:
    """Returns whether other regions have to be told of this region's restores, or that those are over."""
    view = context.meta.view
    federation = view.topology_or_none() and view.federation()
    return bool(federation) and (has_restores(context) or has_records("replicated/restore.notice")(context))


def has_restores(context: Any) -> bool:
    """Returns whether a restore is running, pending, unfinished or incomplete.

    Also returns True while restored records, such as backup policies, wait to be activated.
    """
    kinds = ("restore.attempt", "restore.pending", "restore.paused", "restore.incomplete")
    return is_restore_running(context) or has_records(*kinds)(context)
