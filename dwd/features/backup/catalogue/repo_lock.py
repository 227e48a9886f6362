"""Implements a repository's shared/exclusive lock. Readers and writers share it, and a prune holds it exclusively.

One holder's share of the lock is called a claim. There are three kinds of holder:
* A job calls `acquire_shared` in every step, before it opens the repository. Its claim lasts until the job ends or
  calls `release_shared`, even if the job is paused or moves to another node.
* The archiver continuously copies changes into an archive of files called segments. It holds a temporary claim
  (`repo_lease`) while it uploads a batch of changes.
* A prune, which deletes files, calls `acquire_exclusive` and then `release_exclusive`.

Invariants:
* the exclusive lock is granted only while no other job or lease has a claim, and it blocks new claims;
* `generation` increases with each exclusive lock. A repository index that was read under an older generation may list
  deleted files, and must be read again;
* a lease holder calls `protect_segment` before it writes an archive segment that references packs (data files). The
  upload may complete after the lease has ended, so prunes keep those packs even then.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Collection, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field, replace

from dwd.base.errors import Busy, DwError
from dwd.base.frozen import frozen
from dwd.base.ids import JobId, job_name
from dwd.features.backup.catalogue.entries import policies
from dwd.features.backup.context import DrContext
from dwd.features.backup.repository.archive import archive_ends
from dwd.features.backup.repository.core.segments import archive_folder_path
from dwd.features.backup.repository.core.values import ArchiveEnd
from dwd.meta.core.control.job_rows import JobState
from dwd.meta.core.control.queries import GetJob
from dwd.meta.core.fencing import Fence
from dwd.meta.jobs.kinds import RunningJob
from dwd.meta.records import Records

USED_BY_JOB = "is in use by job"
"""Part of the blocker of a job that waits for the exclusive lock."""
VISIT_MS = 120_000
RENEW_SECONDS = 30.0
ARCHIVES_MAX = 64
PENDING_MAX = 64
KEPT_TREES_MAX = 64


@frozen
class Withdrawal:
    """What a prune has decided to delete: backups (`remove`), the archives of backups (`end`), and packs."""

    remove: tuple[int, ...] = ()
    end: tuple[int, ...] = ()
    packs: tuple[str, ...] = ()


@frozen
class PendingSegment:
    """An archive segment whose upload may still complete at any time.

    `files` names the packs that the segment needs, or a single file that lists those packs.
    """

    visitor: str
    path: str
    files: tuple[str, ...]


@frozen
class RepoLock:
    """The shared and exclusive claims on a repository. Claims of finished jobs are ignored.

    `visitors` maps each lease holder to its expiry in Unix ms. `closed_by` is the job with the exclusive lock.
    """

    generation: int = 0
    jobs: tuple[JobId, ...] = ()
    visitors: Mapping[str, int] = field(default_factory=dict)
    closed_by: JobId | None = None
    shipped: Mapping[str, int] = field(default_factory=dict)
    """Maps each recent archive's folder to the last timestamp written there, to detect truncation."""
    waiting: Mapping[JobId, tuple[str, ...]] = field(default_factory=dict)
    """The backup jobs that released their claim to let a prune run.

    Each job maps to the paths of the checkpoint files from which it will resume. The prune keeps those files.
    """
    owed: Withdrawal | None = None
    """The deletions for which a prune still has to write marker files, because the repository was full."""
    pending: tuple[PendingSegment, ...] = ()
    kept: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """Maps a policy to the trees of its unfinished backups. Prunes keep them, even after their job has ended."""
    config_generation: int = 0
    """The configuration that a prune or a change of recipients wrote last, to detect its loss."""


@dataclass(slots=True)
class RepoLease:
    """A temporary shared claim on a repository.

    The holder adds the timestamps that it has archived to `shipped`. They are saved in the lock when the lease is
    released.
    """

    generation: int
    visitor: str
    shipped: dict[str, int] = field(default_factory=dict)
    pending: PendingSegment | None = None


def repo_locks(dr: DrContext) -> Records[RepoLock]:
    """Returns the locks, keyed by repository name."""
    return dr.records("backup.gate", RepoLock)


async def read_claims(dr: DrContext, repo: str) -> RepoLock:
    """Returns the claims that are still valid."""
    record = await repo_locks(dr).find(repo)
    return (
        _drop_stale_claims(dr, record.value, await _find_jobs_with_void_claims(dr, record.value))
        if record
        else RepoLock()
    )


def evicted_archive_ends(dr: DrContext, repo: str) -> Records[ArchiveEnd]:
    """Returns the records that each say up to which timestamp one policy's newest archive reaches.

    These timestamps are normally in `RepoLock.shipped`. They move here when that map exceeds ARCHIVES_MAX entries.
    """
    return dr.records(f"backup.archive_end/{repo}", ArchiveEnd)


async def read_archive_stamps(dr: DrContext, repo: str) -> dict[str, int]:
    """Maps each archive's folder to the latest timestamp that the archive is known to have reached."""
    shipped, ends = (await read_claims(dr, repo)).shipped, evicted_archive_ends(dr, repo).each()
    return _merge_highest(
        shipped, {archive_folder_path(record.name, record.value.hold): record.value.stamp async for record in ends}
    )


async def acquire_shared(dr: DrContext, repo: str, job: RunningJob) -> None:
    """Claims a repository until the job ends. Raises Busy during an exclusive lock, so the step is retried."""

    def add_claim(lock: RepoLock) -> RepoLock:
        _require_unlocked(lock, repo)
        waiting = {job_id: files for job_id, files in lock.waiting.items() if job_id != job.id}
        return replace(lock, jobs=tuple(sorted({*lock.jobs, job.id})), waiting=waiting)

    if job.id not in (await read_claims(dr, repo)).jobs:
        await _update_lock(dr, repo, add_claim, fence=job.fence)


async def release_shared(dr: DrContext, repo: str, job: RunningJob, files: tuple[str, ...]) -> None:
    """Releases the job's shared lock until it calls `acquire_shared` again.

    A prune keeps the `files`. If one of them is a tree (a backup's list of objects), it also keeps that tree's data.
    """

    def drop_claim(lock: RepoLock) -> RepoLock:
        others = tuple(job_id for job_id in lock.jobs if job_id != job.id)
        return replace(lock, jobs=others, waiting={**lock.waiting, job.id: files})

    await _update_lock(dr, repo, drop_claim, fence=job.fence)


async def keep_trees(dr: DrContext, repo: str, job: RunningJob, policy: str, trees: tuple[str, ...]) -> None:
    """Replaces the trees that prunes keep for the policy's next backup. Only the last KEPT_TREES_MAX count."""

    def set_trees(lock: RepoLock) -> RepoLock:
        others = {name: kept for name, kept in lock.kept.items() if name != policy}
        return replace(lock, kept=others | ({policy: trees[-KEPT_TREES_MAX:]} if trees else {}))

    if (await read_claims(dr, repo)).kept.get(policy, ()) != trees:
        await _update_lock(dr, repo, set_trees, fence=job.fence)


async def list_kept_trees(dr: DrContext, repo: str) -> tuple[str, ...]:
    """Returns the trees from `keep_trees` whose policies still use the repository."""
    trees: list[str] = []
    for name, kept in (await read_claims(dr, repo)).kept.items():
        if (policy := await policies(dr).find(name)) and policy.value.repo == repo:
            trees += kept
    return tuple(trees)


@asynccontextmanager
async def repo_lease(dr: DrContext, repo: str, visitor: str) -> AsyncIterator[RepoLease]:
    """Holds a shared claim on a repository while the context is open, and keeps renewing it.

    Raises Busy on entry if the repository is locked exclusively. Also raises Busy on exit if the lease expired and an
    exclusive lock was taken meanwhile. The caller must then repeat its upload, so it must keep the source data until
    the context has exited.
    """

    def acquire(lock: RepoLock) -> RepoLock:
        _require_unlocked(lock, repo)
        return replace(lock, visitors={**lock.visitors, visitor: dr.clock.unix_ms() + VISIT_MS})

    def release(lock: RepoLock) -> RepoLock:
        path = lease.pending.path if lease.pending else ""
        overtaken = any(path.startswith(folder) for folder, _ in lock.shipped.items() - entered.shipped.items())
        if lock.generation == lease.generation and not overtaken:  # or else a prune may have passed the segment's place
            lock = _drop_pending(lock, [lease.pending])
        return replace(lock, visitors={name: until for name, until in lock.visitors.items() if name != visitor})

    def commit(lock: RepoLock) -> RepoLock:
        if lock.generation != lease.generation:
            return release(lock)
        highest = _merge_highest(lock.shipped, lease.shipped)
        return replace(
            release(lock), shipped={folder: stamp for folder, stamp in highest.items() if evicted.get(folder) != stamp}
        )

    entered = await _update_lock(dr, repo, acquire)
    lease = RepoLease(entered.generation, visitor)
    renewing = dr.objects.tasks.spawn(_keep_renewing_lease(dr, repo, visitor), name="backup.visit")
    try:
        try:
            yield lease
            evicted = await _evict_stamps(dr, repo, entered.shipped, lease.shipped)
        finally:
            _ = renewing.cancel()
    except Exception:
        await _update_lock(dr, repo, release)
        raise
    _require_unpruned(await _update_lock(dr, repo, commit), repo, lease)


async def protect_segment(dr: DrContext, repo: str, stay: RepoLease, path: str, files: tuple[str, ...]) -> None:
    """Protects the next segment's files from prunes. Raises Busy if an exclusive lock was taken during the lease."""
    new = PendingSegment(visitor=stay.visitor, path=path, files=files)

    def add_pending(lock: RepoLock) -> RepoLock:
        _require_unpruned(lock, repo, stay)
        return replace(lock, pending=(*_drop_pending(lock, [stay.pending, new]).pending, new)[-PENDING_MAX:])

    await _update_lock(dr, repo, add_pending)
    stay.pending = new


async def forget_pending(dr: DrContext, repo: str, job: RunningJob, segments: Collection[PendingSegment]) -> None:
    """Stops protecting pending segments that no backup would need."""
    if segments:
        await _update_lock(dr, repo, lambda lock: _drop_pending(lock, segments), fence=job.fence)


async def acquire_exclusive(dr: DrContext, repo: str, job: RunningJob) -> None:
    """Takes the exclusive lock until `release_exclusive` or the job's end.

    Raises Busy while other jobs use the repository.
    """

    def lock_exclusively(lock: RepoLock) -> RepoLock:
        if others := sorted({*lock.jobs, lock.closed_by or job.id} - {job.id}):
            raise Busy(
                "backup.repo_in_use",
                f"repository {repo} {USED_BY_JOB} {job_name(others[0])}",
                hint="wait for it to finish",
            )
        return replace(lock, closed_by=job.id, generation=lock.generation + (not lock.visitors))

    while (await _update_lock(dr, repo, lock_exclusively, fence=job.fence)).visitors:
        await job.report(blocker="the archiver to finish an upload")
        await job.wait(0.5)


async def release_exclusive(dr: DrContext, repo: str, job: RunningJob) -> bool:
    """Releases the job's exclusive lock.

    Returns whether the job still held the lock, which means that nobody used the repository since `acquire_exclusive`.
    """
    record = await repo_locks(dr).find(repo)
    if record is None or record.value.closed_by != job.id:
        return False
    held = False

    def unlock(lock: RepoLock) -> RepoLock:
        nonlocal held
        held = lock.closed_by == job.id
        return replace(lock, closed_by=None) if held else lock

    await _update_lock(dr, repo, unlock, fence=job.fence)
    return held


async def defer_withdrawal(dr: DrContext, repo: str, job: RunningJob, owed: Withdrawal | None) -> None:
    """Records the deletions whose marker files are still unwritten. Raises Busy if the job lost the exclusive lock."""

    def set_withdrawal(lock: RepoLock) -> RepoLock:
        if lock.closed_by != job.id:
            raise Busy(
                "backup.repo_in_use",
                f"repository {repo} was used by another operation in the meantime",
                hint="try again",
            )
        return replace(lock, owed=owed)

    await _update_lock(dr, repo, set_withdrawal, fence=job.fence)


async def note_config(dr: DrContext, repo: str, generation: int) -> None:
    """Records the generation of a configuration that has just been written."""
    await _update_lock(dr, repo, lambda lock: replace(lock, config_generation=generation))


async def clear_deferred_markers(dr: DrContext, repo: str, generation: int) -> None:
    """Clears the record of a prune's unwritten removal markers, if the lock still has that generation."""
    await _update_lock(dr, repo, lambda lock: replace(lock, owed=None) if lock.generation == generation else lock)


def _merge_highest(some: Mapping[str, int], others: Mapping[str, int]) -> dict[str, int]:
    return dict(sorted([*some.items(), *others.items()]))


async def _evict_stamps(dr: DrContext, repo: str, known: Mapping[str, int], added: Mapping[str, int]) -> dict[str, int]:
    """Returns the archive timestamps to drop from the lock's record, so that at most ARCHIVES_MAX remain.

    A dropped timestamp of a policy's newest archive is first saved in a separate record, because no manifest contains
    it.
    """
    highest = _merge_highest(known, added)
    newest = set({folder.split("/")[1]: folder for folder in highest}.values())
    ranked = sorted(highest.items(), key=lambda entry: (entry[0] in newest, entry[1]))
    evicted = dict(ranked[:-ARCHIVES_MAX])
    for folder in sorted(evicted.keys() & newest):
        policy = folder.split("/")[1]
        await evicted_archive_ends(dr, repo).put(policy, archive_ends(evicted, policy)[-1])
    return evicted


async def _keep_renewing_lease(dr: DrContext, repo: str, visitor: str) -> None:
    def extend(lock: RepoLock) -> RepoLock:
        longer = {visitor: dr.clock.unix_ms() + VISIT_MS} if visitor in lock.visitors else {}
        return replace(lock, visitors={**lock.visitors, **longer})

    while True:
        await asyncio.sleep(RENEW_SECONDS)
        with suppress(DwError):  # releasing the lease shows whether the claim was lost
            if visitor not in (await _update_lock(dr, repo, extend)).visitors:
                return


async def _update_lock(
    dr: DrContext, repo: str, change: Callable[[RepoLock], RepoLock], *, fence: Fence | None = None
) -> RepoLock:
    record = await repo_locks(dr).find(repo)
    over = await _find_jobs_with_void_claims(dr, record.value) if record else set()
    return await repo_locks(dr).update(
        repo, lambda old: change(_drop_stale_claims(dr, old or RepoLock(), over)), fence=fence
    )


async def _find_jobs_with_void_claims(dr: DrContext, lock: RepoLock) -> set[JobId]:
    """Returns the jobs whose claims are void: finished jobs, and a paused holder of the exclusive lock.

    The jobs are read from the control Raft group's quorum, because the local replica may be out of date.
    """
    named = (*lock.jobs, *lock.waiting, *([lock.closed_by] if lock.closed_by else []))
    rows = {job: (await dr.meta.read(GetJob(job=job), deadline=dr.deadline())).job for job in named}
    paused = {job for job, row in rows.items() if row and row.state is JobState.PAUSED and job == lock.closed_by}
    return paused | {job for job, row in rows.items() if row is None or row.is_finished}


def _drop_stale_claims(dr: DrContext, lock: RepoLock, over: set[JobId]) -> RepoLock:
    return replace(
        lock,
        jobs=tuple(job for job in lock.jobs if job not in over),
        waiting={job: files for job, files in lock.waiting.items() if job not in over},
        visitors={name: until for name, until in lock.visitors.items() if until > dr.clock.unix_ms()},
        closed_by=None if lock.closed_by in over else lock.closed_by,
    )


def _drop_pending(lock: RepoLock, segments: Collection[PendingSegment | None]) -> RepoLock:
    return replace(lock, pending=tuple(segment for segment in lock.pending if segment not in segments))


def _require_unpruned(lock: RepoLock, repo: str, lease: RepoLease) -> None:
    if lock.generation != lease.generation:
        raise Busy("backup.pruning", f"repository {repo} was pruned in the meantime", hint="try again")


def _require_unlocked(lock: RepoLock, repo: str) -> None:
    if lock.closed_by is not None:
        raise Busy(
            "backup.pruning",
            f"repository {repo} is locked by job {job_name(lock.closed_by)}",
            hint="wait for it to finish",
        )
