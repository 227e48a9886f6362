"""The record of each restore: the instant that it brings back, and in the end its proof."""

from __future__ import annotations

from dataclasses import field

from dwd.base.errors import NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import JobId, Stamp, job_name
from dwd.features.backup.context import DrContext
from dwd.features.backup.repository.core.content_root import EMPTY_ROOT
from dwd.meta.records import Records, numbered

KEPT_MAX = 200


@frozen
class Proof:
    """Accounts for every chosen version. The two roots are equal exactly when all of them are `proven`."""

    proven: int = 0
    """The cluster has them, and their rows and bytes were read back."""
    proven_bytes: int = 0
    spared: int = 0
    """Clients wrote, edited or deleted them during the restore."""
    kept: int = 0
    """Something else was in their place before the restore, and stays."""
    left_out: int = 0
    """They are conflict records."""
    unsaved: int = 0
    """The backup lacks their bytes. `unsaved_names` are the first few."""
    unsaved_names: tuple[str, ...] = ()
    repaired: int = 0
    """They were there but unreadable, and got their bytes again. Each also counts as proven or kept."""
    saved_root: str = EMPTY_ROOT
    restored_root: str = EMPTY_ROOT


@frozen
class Earlier:
    """The attempts at the same restore that did not finish. `started` is when the first of them was asked for."""

    jobs: tuple[JobId, ...] = ()
    tracker: JobId | None = None
    """It has the deletions since the first of them."""
    started: Stamp | None = None
    settled: int = 0
    """They made all saved buckets up to this stamp. One of those that is missing was deleted since."""
    accounts: bool = False
    """They brought the accounts back too."""
    ran: tuple[tuple[Stamp, Stamp], ...] = ()
    """When each was asked for, and when it ended."""


@frozen
class Restoration:
    """`recovered` is the instant whose state comes back. `notes` tell what differs from the saved settings."""

    job: JobId
    repo: str
    backup: str
    recovered: Stamp
    started: Stamp
    notes: tuple[str, ...] = ()
    proof: Proof | None = None
    manifest_root: str = ""
    """The manifest's content root, where the whole of a backup was asked for."""
    ended_unix_ms: int = 0
    remaining: tuple[str, ...] = ()
    """What operators still have to do."""
    accounts: bool = False
    settled: bool = False
    """All settings are restored."""
    taken_over: str = ""
    """The result of the take-over that followed."""
    deleted_locked: int = 0
    """So many of the spared versions are gone, though the lock that was saved with them has not ended."""
    earlier: Earlier = field(default_factory=Earlier)


def restorations(dr: DrContext) -> Records[Restoration]:
    """Returns the records, named `numbered(job)`."""
    return dr.records("backup.restored", Restoration)


async def record_of(dr: DrContext, job: JobId) -> Restoration:
    """Raises NotFound unless the job is a restore that has chosen its instant."""
    kept = await restorations(dr).find(numbered(job))
    if kept is None:
        message = f"no restore record found for job {job_name(job)}"
        raise NotFound("restore.no_record", message, hint="run `dwctl job list --all`")
    return kept.value


async def trim(dr: DrContext) -> None:
    """Removes the oldest records of jobs that are over."""
    live = {row.job for row in dr.meta.view.live_jobs()}
    await restorations(dr).trim(KEPT_MAX, spare=lambda restoration: restoration.job in live)
