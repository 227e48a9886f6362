"""Records each restore's recovery point and verification result."""

from collections.abc import Callable, Mapping
from dataclasses import field, fields, replace

from dwd.base.errors import NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import JobId, Stamp, job_name
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import UNSAVED_NAMES_MAX, Scope, VersionName
from dwd.features.backup.repository.core.content_root import EMPTY_ROOT, sum_of_roots
from dwd.meta.core.fencing import Fence
from dwd.meta.jobs.kinds import RunningJob
from dwd.meta.records import Records, zero_padded_name

KEPT_MAX = 200
INCOMPLETE = "restore.incomplete"
STRAY_OWNER = "admin"
"""The user who becomes a bucket's owner if the archive contains the bucket's objects but not its settings."""


@frozen
class Damage:
    """What a restore has met of a repository's damage. It stays small, because a job's cursor holds it."""

    files: tuple[str, ...] = ()
    """The first few damaged files."""
    names: tuple[str, ...] = ()
    """The first few missing versions."""
    has_lost_names: bool = False
    """Whether there are ranges of keys in which unknown versions may be missing."""
    first: VersionName | None = None
    last: VersionName | None = None
    """Two names that enclose all missing versions, so that listing them need not read the whole backup."""

    def __or__(self, other: Damage) -> Damage:
        return Damage(
            files=tuple(dict.fromkeys((*self.files, *other.files)))[:UNSAVED_NAMES_MAX],
            names=(*self.names, *other.names)[:UNSAVED_NAMES_MAX],
            has_lost_names=self.has_lost_names or other.has_lost_names,
            first=min(filter(None, (self.first, other.first)), default=None),
            last=max(filter(None, (self.last, other.last)), default=None),
        )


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
    missing: int = 0
    """Versions that could not be restored because the repository is damaged."""
    unrepaired: int = 0
    """Those of the missing versions that exist in the cluster, but cannot be read there either."""
    outdated: int = 0
    """Those of the proven versions that a damaged file may have replaced or removed."""
    damage: Damage = field(default_factory=Damage)

    @property
    def has_damage(self) -> bool:
        """Whether something could not be read from the repository."""
        return bool(self.damage.files)


def add_proofs(first: Proof, later: Proof) -> Proof:
    """Returns the proof of two consecutive ranges of versions. Every field that is an integer is a count."""
    counts = {name: getattr(first, name) + getattr(later, name) for name in _COUNTS}
    return replace(
        first,
        **counts,
        damage=first.damage | later.damage,
        unsaved_names=(*first.unsaved_names, *later.unsaved_names)[:UNSAVED_NAMES_MAX],
        saved_root=sum_of_roots((first.saved_root, later.saved_root)),
        restored_root=sum_of_roots((first.restored_root, later.restored_root)),
    )


_COUNTS = tuple(entry.name for entry in fields(Proof) if entry.type is int)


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
    arguments: Mapping[str, str] = field(default_factory=dict)
    """The job's arguments. They are saved only if something is missing, in order to list it."""
    lost_changes: str = ""
    """Why any key may be missing: the backup has a gap, or damage hides the changes after the recovery point."""
    saved_scope: Scope = field(default_factory=Scope)
    """What the backup covers."""
    doubts: tuple[str, ...] = ()
    """What stood in for a damaged manifest or control state."""


@frozen
class Incomplete:
    """Keeps a restore that ended with a loss in the cluster's status, until another one makes up for it."""

    job: JobId
    repo: str
    target: Scope
    summary: str
    only_latest: bool = False
    outdated_until: int = 0
    """If it restored versions that may be outdated, its recovery point."""
    without_settings: tuple[tuple[Stamp, Stamp], ...] = ()
    """When it and its predecessors ran without the saved settings, so that the buckets they created lack those."""


def incomplete_restores(dr: DrContext) -> Records[Incomplete]:
    """Returns the store of incomplete restores. Each record's name is its zero-padded job ID."""
    return dr.records(INCOMPLETE, Incomplete)


def list_incomplete_restores(dr: DrContext) -> list[Incomplete]:
    """Returns the incomplete restores, oldest first, from this node's copy of the cluster state."""
    view = dr.meta.view
    return [record.value for record in incomplete_restores(dr).read_local(view)] if view.has_records(INCOMPLETE) else []


def restorations(dr: DrContext) -> Records[Restoration]:
    """Returns the store of restore records. Each record's name is its zero-padded job ID."""
    return dr.records("backup.restored", Restoration)


def find_local_record(dr: DrContext, job: JobId) -> Restoration | None:
    """Returns a restore's record from this node's copy of the cluster state."""
    return next((kept.value for kept in restorations(dr).read_local(dr.meta.view, zero_padded_name(job))), None)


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
    """Removes the oldest restore records beyond KEPT_MAX, except those of running jobs and incomplete restores."""
    live = {row.job for row in dr.meta.view.live_jobs()} | {entry.job for entry in list_incomplete_restores(dr)}
    await restorations(dr).trim(KEPT_MAX, spare=lambda restoration: restoration.job in live)
