"""Locks a repository: readers and writers share the lock, and whoever deletes files holds it exclusively.

A job calls `enter` in every step, before it opens the repository. Its shared claim lasts until the job ends or calls
`leave`, through pauses and changes of runner. The archiver wraps each shipment in `repo_lease`. A prune takes the
exclusive lock with `close`, and releases it with `reopen`.

Invariants:
* the exclusive lock is granted only while no other job or lease has a claim, and blocks new claims;
* `generation` rises with each exclusive lock. Index data read under another generation must be read again;
* a lease holder calls `announce` before it writes a segment that names packs. Prunes keep those even after the lease.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Collection, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field, replace

from dwd.base.errors import Busy, DwError
from dwd.base.frozen import frozen
from dwd.base.ids import JobId, job_name
from dwd.features.backup.context import DrContext
from dwd.features.backup.repository.archive import archive_ends
from dwd.features.backup.repository.core.segments import hold_folder
from dwd.features.backup.repository.core.values import ArchiveEnd
from dwd.meta.core.control.job_rows import JobState
from dwd.meta.core.control.queries import GetJob
from dwd.meta.core.fencing import Fence
from dwd.meta.jobs.kinds import RunningJob
from dwd.meta.records import Records

VISIT_MS = 120_000
RENEW_SECONDS = 30.0
ARCHIVES_MAX = 64
PENDING_MAX = 64


@frozen
class Withdrawal:
    """The numbers of backups to remove and of those that lose their archive, and packs that may be deleted any time."""

    remove: tuple[int, ...] = ()
    end: tuple[int, ...] = ()
    packs: tuple[str, ...] = ()


@frozen
class PendingSegment:
    """A segment that may still be written, at any time. `files` are its packs, or one file that lists them."""

    visitor: str
    path: str
    files: tuple[str, ...]


@frozen
class RepoLock:
    """The claims on a repository. Those of ended jobs are ignored. `visitors` are leases that expire at a Unix ms."""

    generation: int = 0
    jobs: tuple[JobId, ...] = ()
    visitors: Mapping[str, int] = field(default_factory=dict)
    closed_by: JobId | None = None
    shipped: Mapping[str, int] = field(default_factory=dict)
    """The last stamp written to each of the newest archives, by folder. It reveals a truncated archive."""
    waiting: Mapping[JobId, tuple[str, ...]] = field(default_factory=dict)
    """The runs that released their claim for a prune, each with the tree and control state that it resumes from."""
    owed: Withdrawal | None = None
    """The withdrawal that a prune decided on, but could not write for lack of space."""
    pending: tuple[PendingSegment, ...] = ()


@dataclass(slots=True)
class RepoLease:
    """A temporary shared claim. What its holder adds to `shipped` is recorded on release."""

    generation: int
    visitor: str
    shipped: dict[str, int] = field(default_factory=dict)
    pending: PendingSegment | None = None


def repo_locks(dr: DrContext) -> Records[RepoLock]:
    """Returns the locks, keyed by repository name."""
    return dr.records("backup.gate", RepoLock)


async def claims(dr: DrContext, repo: str) -> RepoLock:
    """Returns the claims that are still valid."""
    kept = await repo_locks(dr).find(repo)
    return _living(dr, kept.value, await _over(dr, kept.value)) if kept else RepoLock()


def evicted_ends(dr: DrContext, repo: str) -> Records[ArchiveEnd]:
    """Returns the end of each policy's newest archive, for those that did not fit into the lock's record."""
    return dr.records(f"backup.archive_end/{repo}", ArchiveEnd)


async def archive_stamps(dr: DrContext, repo: str) -> dict[str, int]:
    """Returns the stamps that archives are known to have reached, by their folders."""
    shipped, ends = (await claims(dr, repo)).shipped, evicted_ends(dr, repo).each()
    return _highest(shipped, {hold_folder(kept.name, kept.value.hold): kept.value.stamp async for kept in ends})


async def enter(dr: DrContext, repo: str, job: RunningJob) -> None:
    """Claims a repository until the job ends. Raises Busy during an exclusive lock, so the step is retried."""

    def entered(gate: RepoLock) -> RepoLock:
        _require_open(gate, repo)
        waiting = {other: files for other, files in gate.waiting.items() if other != job.id}
        return replace(gate, jobs=tuple(sorted({*gate.jobs, job.id})), waiting=waiting)

    if job.id not in (await claims(dr, repo)).jobs:
        await _change(dr, repo, entered, fence=job.fence)


async def leave(dr: DrContext, repo: str, job: RunningJob, files: tuple[str, ...]) -> None:
    """Gives up a claim until the job enters again. A prune spares the `files`, and all that a tree among them names."""

    def left(gate: RepoLock) -> RepoLock:
        others = tuple(other for other in gate.jobs if other != job.id)
        return replace(gate, jobs=others, waiting={**gate.waiting, job.id: files})

    await _change(dr, repo, left, fence=job.fence)


@asynccontextmanager
async def repo_lease(dr: DrContext, repo: str, visitor: str) -> AsyncIterator[RepoLease]:
    """Claims a repository for one piece of work, and renews the lease meanwhile.

    Raises Busy during an exclusive lock, and on exit if the lease expired and such a lock was taken meanwhile. The work
    must then be repeated, so its source may be trimmed only after this block.
    """

    def came(gate: RepoLock) -> RepoLock:
        _require_open(gate, repo)
        return replace(gate, visitors={**gate.visitors, visitor: dr.clock.unix_ms() + VISIT_MS})

    def went(gate: RepoLock) -> RepoLock:
        path = stay.pending.path if stay.pending else ""
        overtaken = any(path.startswith(folder) for folder, _ in gate.shipped.items() - entered.shipped.items())
        if gate.generation == stay.generation and not overtaken:  # or else a prune may have passed the segment's place
            gate = _without(gate, [stay.pending])
        return replace(gate, visitors={name: until for name, until in gate.visitors.items() if name != visitor})

    def finished(gate: RepoLock) -> RepoLock:
        if gate.generation != stay.generation:
            return went(gate)
        highest = _highest(gate.shipped, stay.shipped)
        return replace(went(gate), shipped={folder: at for folder, at in highest.items() if evicted.get(folder) != at})

    entered = await _change(dr, repo, came)
    stay = RepoLease(entered.generation, visitor)
    renewing = dr.objects.tasks.spawn(_renew(dr, repo, visitor), name="backup.visit")
    try:
        try:
            yield stay
            evicted = await _evict(dr, repo, entered.shipped, stay.shipped)
        finally:
            _ = renewing.cancel()
    except Exception:
        await _change(dr, repo, went)
        raise
    _require_unpruned(await _change(dr, repo, finished), repo, stay)


async def announce(dr: DrContext, repo: str, stay: RepoLease, path: str, files: tuple[str, ...]) -> None:
    """Protects the next segment's files from prunes. Raises Busy if an exclusive lock was taken during the lease."""
    new = PendingSegment(visitor=stay.visitor, path=path, files=files)

    def announced(gate: RepoLock) -> RepoLock:
        _require_unpruned(gate, repo, stay)
        return replace(gate, pending=(*_without(gate, [stay.pending, new]).pending, new)[-PENDING_MAX:])

    await _change(dr, repo, announced)
    stay.pending = new


async def forget_pending(dr: DrContext, repo: str, job: RunningJob, segments: Collection[PendingSegment]) -> None:
    """Drops announcements of segments that no backup would need."""
    if segments:
        await _change(dr, repo, lambda gate: _without(gate, segments), fence=job.fence)


async def close(dr: DrContext, repo: str, job: RunningJob) -> None:
    """Takes the exclusive lock until `reopen` or the job's end. Raises Busy while other jobs use the repository."""

    def barred(gate: RepoLock) -> RepoLock:
        if others := sorted({*gate.jobs, gate.closed_by or job.id} - {job.id}):
            raise Busy(
                "backup.repo_in_use",
                f"repository {repo} is in use by job {job_name(others[0])}",
                hint="wait for it to finish",
            )
        return replace(gate, closed_by=job.id, generation=gate.generation + (not gate.visitors))

    while (await _change(dr, repo, barred, fence=job.fence)).visitors:
        await job.report(blocker="the archiver to finish an upload")
        await job.wait(0.5)


async def reopen(dr: DrContext, repo: str, job: RunningJob) -> bool:
    """Releases the job's exclusive lock. Returns whether it was still held, so that nobody entered since `close`."""
    kept = await repo_locks(dr).find(repo)
    if kept is None or kept.value.closed_by != job.id:
        return False
    held = False

    def opened(gate: RepoLock) -> RepoLock:
        nonlocal held
        held = gate.closed_by == job.id
        return replace(gate, closed_by=None) if held else gate

    await _change(dr, repo, opened, fence=job.fence)
    return held


async def defer_withdrawal(dr: DrContext, repo: str, job: RunningJob, owed: Withdrawal | None) -> None:
    """Records what the holder of the exclusive lock still has to write. Raises Busy if it has lost the lock."""

    def noted(gate: RepoLock) -> RepoLock:
        if gate.closed_by != job.id:
            raise Busy(
                "backup.repo_in_use",
                f"repository {repo} was used by another operation in the meantime",
                hint="try again",
            )
        return replace(gate, owed=owed)

    await _change(dr, repo, noted, fence=job.fence)


async def clear_withdrawal(dr: DrContext, repo: str, generation: int) -> None:
    """Clears the deferred withdrawal of that generation."""
    await _change(dr, repo, lambda gate: replace(gate, owed=None) if gate.generation == generation else gate)


def _highest(some: Mapping[str, int], others: Mapping[str, int]) -> dict[str, int]:
    return dict(sorted([*some.items(), *others.items()]))


async def _evict(dr: DrContext, repo: str, known: Mapping[str, int], added: Mapping[str, int]) -> dict[str, int]:
    """Returns the stamps to drop from the lock. That of a policy's newest archive gets a record: no manifest has it."""
    highest = _highest(known, added)
    newest = set({folder.split("/")[1]: folder for folder in highest}.values())
    ranked = sorted(highest.items(), key=lambda one: (one[0] in newest, one[1]))
    evicted = dict(ranked[:-ARCHIVES_MAX])
    for folder in sorted(evicted.keys() & newest):
        policy = folder.split("/")[1]
        await evicted_ends(dr, repo).put(policy, archive_ends(evicted, policy)[-1])
    return evicted


async def _renew(dr: DrContext, repo: str, visitor: str) -> None:
    def renewed(gate: RepoLock) -> RepoLock:
        longer = {visitor: dr.clock.unix_ms() + VISIT_MS} if visitor in gate.visitors else {}
        return replace(gate, visitors={**gate.visitors, **longer})

    while True:
        await asyncio.sleep(RENEW_SECONDS)
        with suppress(DwError):  # releasing the lease shows whether the claim was lost
            if visitor not in (await _change(dr, repo, renewed)).visitors:
                return


async def _change(
    dr: DrContext, repo: str, change: Callable[[RepoLock], RepoLock], *, fence: Fence | None = None
) -> RepoLock:
    kept = await repo_locks(dr).find(repo)
    over = await _over(dr, kept.value) if kept else set()
    return await repo_locks(dr).update(repo, lambda old: change(_living(dr, old or RepoLock(), over)), fence=fence)


async def _over(dr: DrContext, gate: RepoLock) -> set[JobId]:
    """Returns the lock's ended jobs and any paused prune. The local replica may be too stale to tell."""
    named = (*gate.jobs, *gate.waiting, *([gate.closed_by] if gate.closed_by else []))
    rows = {job: (await dr.meta.read(GetJob(job=job), deadline=dr.deadline())).job for job in named}
    paused = {job for job, row in rows.items() if row and row.state is JobState.PAUSED and job == gate.closed_by}
    return paused | {job for job, row in rows.items() if row is None or row.over}


def _living(dr: DrContext, gate: RepoLock, over: set[JobId]) -> RepoLock:
    return replace(
        gate,
        jobs=tuple(job for job in gate.jobs if job not in over),
        waiting={job: files for job, files in gate.waiting.items() if job not in over},
        visitors={name: until for name, until in gate.visitors.items() if until > dr.clock.unix_ms()},
        closed_by=None if gate.closed_by in over else gate.closed_by,
    )


def _without(gate: RepoLock, segments: Collection[PendingSegment | None]) -> RepoLock:
    return replace(gate, pending=tuple(one for one in gate.pending if one not in segments))


def _require_unpruned(gate: RepoLock, repo: str, stay: RepoLease) -> None:
    if gate.generation != stay.generation:
        raise Busy("backup.pruning", f"repository {repo} was pruned in the meantime", hint="try again")


def _require_open(gate: RepoLock, repo: str) -> None:
    if gate.closed_by is not None:
        raise Busy(
            "backup.pruning",
            f"repository {repo} is locked by job {job_name(gate.closed_by)}",
            hint="wait for it to finish",
        )
