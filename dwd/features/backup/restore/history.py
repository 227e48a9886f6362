"""Records each restore's recovery point and verification result."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import field, fields, replace

from dwd.base.errors import NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import JobId, Stamp, job_name
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import UNSAVED_NAMES_MAX
from dwd.features.backup.repository.core.content_root import EMPTY_ROOT, sum_of_roots
from dwd.meta.core.fencing import Fence
from dwd.meta.jobs.kinds import RunningJob
from dwd.meta.records import Records, zero_padded_name

KEPT_MAX = 200


@frozen
class Proof:
    """The result of verifying a restore, with the number of selected versions for each outcome.

    The digests `saved_root` and `restored_root` are equal exactly when every version counts as `proven`.
    """

    proven: int = 0
    """Versions whose metadata and data were read back from the cluster."""
    proven_bytes: int = 0
    spared: int = 0
    """Versions that clients wrote, edited or deleted during the restore."""
    kept: int = 0
    """Versions skipped because something else already existed in their place."""
    left_out: int = 0
    """Skipped conflict records, which hold writes that lost to a concurrent write in another region."""
    unsaved: int = 0
    """Versions whose data the backup lacks. `unsaved_names` lists the first few."""
    unsaved_names: tuple[str, ...] = ()
    repaired: int = 0
    """Existing unreadable versions whose data was rewritten. Each also counts as proven or kept."""
    saved_root: str = EMPTY_ROOT
    restored_root: str = EMPTY_ROOT


def add_proofs(first: Proof, later: Proof) -> Proof:
    """Returns the proof of two consecutive ranges of versions. Every field that is an integer is a count."""
    counts = {name: getattr(first, name) + getattr(later, name) for name in _COUNTS}
    return replace(
        first,
        **counts,
        unsaved_names=(*first.unsaved_names, *later.unsaved_names)[:UNSAVED_NAMES_MAX],
        saved_root=sum_of_roots((first.saved_root, later.saved_root)),
        restored_root=sum_of_roots((first.restored_root, later.restored_root)),
    )


_COUNTS = tuple(entry.name for entry in fields(Proof) if entry.type == "int")


@frozen
class Earlier:
    """The earlier, unfinished attempts at the same restore. `started` is when the first attempt was requested."""

    jobs: tuple[JobId, ...] = ()
    tracker: JobId | None = None
    """The ID under which the metadata shards record what clients have deleted since the first attempt."""
    started: Stamp | None = None
    settled: int = 0
    """The latest recovery point (a timestamp) for which an earlier attempt finished creating the saved buckets.

    If such a bucket is missing now, it was deleted after that attempt created it.
    """
    accounts: bool = False
    """Whether the attempts also restored the accounts."""
    ran: tuple[tuple[Stamp, Stamp], ...] = ()
    """When each attempt was requested, and when it ended."""


@frozen
class Restoration:
    """A restore's record. `recovered` is its recovery point, and `notes` list deviations from the saved settings."""

    job: JobId
    repo: str
    backup: str
    recovered: Stamp
    started: Stamp
    notes: tuple[str, ...] = ()
    proof: Proof | None = None
    manifest_root: str = ""
    """The manifest's digest of all versions. It is set only if an entire backup is being restored."""
    ended_unix_ms: int = 0
    remaining: tuple[str, ...] = ()
    """What operators still have to do."""
    accounts: bool = False
    settled: bool = False
    """Whether the job has finished restoring settings, such as buckets and users."""
    taken_over: str = ""
    """The result message of `dwctl backup take-over`, if it was run after this restore."""
    deleted_locked: int = 0
    """The number of versions that clients deleted during the restore although the backup has them under object lock."""
    earlier: Earlier = field(default_factory=Earlier)
    settled_unix_ms: int = 0
    """When the settings were restored, and the objects began."""
    sample: str = ""
    """The stated size of the sample, if only a sample was restored."""


def restorations(dr: DrContext) -> Records[Restoration]:
    """Returns the store of restore records. Each record's name is its zero-padded job ID."""
    return dr.records("backup.restored", Restoration)


async def read_restore_record(dr: DrContext, job: JobId) -> Restoration:
    """Returns a restore's record. Raises NotFound unless the job is a restore that has chosen its recovery point."""
    record = await restorations(dr).find(zero_padded_name(job))
    if record is None:
        message = f"no restore record found for job {job_name(job)}"
        raise NotFound("restore.no_record", message, hint="run `dwctl job list --all`")
    return record.value


async def save_restore_record(dr: DrContext, job: RunningJob, record: Restoration) -> None:
    """Stores a restore's record. Fails if another runner has taken the job over."""
    await restorations(dr).put(zero_padded_name(job.id), record, fence=job.fence)


async def update_restore_record(dr: DrContext, fence: Fence, change: Callable[[Restoration], Restoration]) -> None:
    """Changes the record of the fence's job, which other nodes may be changing too. Raises as the two above do."""
    known = await read_restore_record(dr, fence.job)
    await restorations(dr).update(zero_padded_name(fence.job), lambda old: change(old or known), fence=fence)


async def trim_restore_records(dr: DrContext) -> None:
    """Removes the oldest restore records beyond KEPT_MAX, except those of jobs that have not ended."""
    live = {row.job for row in dr.meta.view.live_jobs()}
    await restorations(dr).trim(KEPT_MAX, spare=lambda restoration: restoration.job in live)
