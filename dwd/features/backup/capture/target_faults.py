"""Detects that a backup repository's storage (the target) is full or not mounted, and prunes a full repository."""

import structlog

from dwd.base.errors import DwError
from dwd.features.backup.catalogue.entries import PRUNE_KIND, prune_schedule_name
from dwd.features.backup.context import DrContext
from dwd.features.backup.repository.targets.port import is_target_full
from dwd.features.backup.schedules import schedules

_log = structlog.get_logger("dwd.dr")

_ABSENT = frozenset({"repository.none", "repository.unmounted"})


def is_target_unwritable(error: DwError) -> bool:
    """Returns whether the error says that the target is full or not mounted."""
    return is_target_full(error) or error.code in _ABSENT


async def start_prune(dr: DrContext, repo: str) -> None:
    """Starts the scheduled prune early. Without a schedule it does nothing, and leaves deletion to operators."""
    if await schedules(dr).find(prune_schedule_name(repo)) is None:
        return
    try:
        await dr.jobs.start(PRUNE_KIND, {"repo": repo}, asked_by="full target", deadline=dr.deadline())
    except DwError as error:
        if error.retryable:
            raise
        _log.warning(
            "cannot prune a full repository", repo=repo, reason=error.message, hint="free space in the repository"
        )
