"""The job backup.lock, which applies or releases one backup's legal hold on its files, using S3 object lock.

The target is the S3 bucket that stores the repository. For each locked backup, the job keeps an encrypted file there,
`locks/<backup number>`. That file names the version of the repository's configuration that is locked with the backup.

Invariants:
* `locks/<backup number>` exists while any of the backup's files may be under legal hold. A prune keeps such a backup;
* only one of these jobs works on a repository at a time, because backups share files.
"""

from collections.abc import Iterable, Mapping

from dwd.base.errors import Busy, Corrupt, DwError, InvalidArgument, NotFound
from dwd.base.ids import job_name
from dwd.base.units import counted
from dwd.features.backup.catalogue import repo_lock
from dwd.features.backup.catalogue.entries import TargetLock, target_locks
from dwd.features.backup.catalogue.lookup import open_named_repo, require_repo
from dwd.features.backup.context import DrContext
from dwd.features.backup.maintenance.legal_holds import (
    LOCK_KIND,
    has_object_lock,
    list_backup_numbers,
    restore_legal_holds,
)
from dwd.features.backup.maintenance.repo_scan import BATCH, process_in_batches
from dwd.features.backup.repository.core.values import numbered_path
from dwd.features.backup.repository.inventory import add_backup_files
from dwd.features.backup.repository.reader import Reader
from dwd.features.backup.repository.repository import Repository
from dwd.features.backup.repository.targets.s3 import S3Target
from dwd.features.backup.repository.tree_files import NeededFile, TreeFiles
from dwd.meta.core.control.job_rows import JobArgument
from dwd.meta.jobs.kinds import JobKind, JobPlan, RunningJob

_UNIDENTIFIED = "some of the backup's files cannot be identified; remove their legal holds with the S3 server's tools"


class LockKind(JobKind):
    """Makes the S3 legal holds on a backup's files match the hold that the repository records when the job runs.

    The arguments are `repo`, `backup` (such as "b17"), and `after`. The last says which request started the job ("hold"
    or "release"), but does not decide what the job does.
    After a cancellation, the next verification or prune starts a job for the remaining files.
    """

    name = LOCK_KIND

    def __init__(self, dr: DrContext) -> None:
        self._dr = dr

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:  # noqa: ARG002 - nothing to force
        backup = arguments.get("backup", "")
        named = backup[:1] == "b" and backup[1:].isascii() and backup[1:].isdigit() and len(backup) <= 11
        if (
            arguments.keys() != {"repo", "backup", "after"}
            or not named
            or arguments["after"] not in {"hold", "release"}
        ):
            raise InvalidArgument("backup.arguments", f"{self.name} takes repo=NAME, backup=b17 and after=hold|release")
        await require_repo(self._dr, arguments["repo"], writable=True)
        return JobPlan(
            steps=("lock",), lines=(f"Apply the legal hold status of {backup} to the target.",), unit="files"
        )

    async def run(self, job: RunningJob) -> None:
        dr, name, number = self._dr, job.arguments["repo"], int(job.arguments["backup"][1:])
        for row in dr.meta.view.live_jobs():
            if row.kind == self.name and row.job < job.id and JobArgument(name="repo", value=name) in row.arguments:
                raise Busy(
                    "backup.locking",
                    f"job {job_name(row.job)} is changing locks in this repository",
                    hint="wait for it to finish",
                )
        await repo_lock.acquire_shared(dr, name, job)
        repository, done = await open_named_repo(dr, name, writable=True), None
        await restore_legal_holds(repository)
        while (held := await repository.target.exists(numbered_path("holds", number))) != done:
            await target_locks(dr, name).remove(str(number), fence=job.fence)
            if not held:
                await _unlock_files(job, repository, number)
            elif await has_object_lock(repository):
                await target_locks(dr, name).put(
                    str(number), await _lock_files(job, repository, number), fence=job.fence
                )
            done = held

    async def verify(self, job: RunningJob) -> None:
        """Reports the result. The target has already confirmed each file."""
        number = int(job.arguments["backup"][1:])
        lock = await target_locks(self._dr, job.arguments["repo"]).find(str(number))
        job.conclude(
            f"The target has a legal hold on {counted(lock.value.files, 'file') if lock else 'no files'} for b{number}."
        )


async def _lock_files(job: RunningJob, repository: Repository, number: int) -> TargetLock:
    await repository.store(numbered_path("locks", number), repository.config.path.encode())
    files = await _list_files(job, repository, [number], damage := list[DwError]())
    if error := await _set_holds(job, repository, files, TreeFiles(repository), held=True) or next(iter(damage), None):
        raise error
    return TargetLock(files=await files.count())


async def _unlock_files(job: RunningJob, repository: Repository, number: int) -> None:
    target, mark, damage = repository.target, numbered_path("locks", number), list[DwError]()
    if await target.exists(mark) and await has_object_lock(repository):
        try:
            files = await _list_files(job, repository, [number], damage)
        except (Corrupt, NotFound) as error:
            await target.delete(mark)
            error.hint = _UNIDENTIFIED
            raise
        if isinstance(target, S3Target):
            await target.require_visible(mark)  # or the files of other held backups would be unlocked
        others = await _list_files(job, repository, await list_backup_numbers(repository, "locks/") - {number})
        await _set_holds(job, repository, files, others, held=False)
    await target.delete(mark)
    if damage:
        damage[0].hint = _UNIDENTIFIED
        raise damage[0]


async def _list_files(
    job: RunningJob, repository: Repository, numbers: Iterable[int], damage: list[DwError] | None = None
) -> TreeFiles:
    """Returns every file that a restore of one of the backups reads.

    With `damage`, the first damaged file below the top of a tree is added to it instead of being raised.
    """
    files = TreeFiles(repository, job.report)
    for number in numbers:
        await files.add_paths([(await repository.load(numbered_path("locks", number))).decode()])
        await add_backup_files(repository, files, await Reader(repository).manifest(f"b{number}"))

    def note_damage(error: DwError, _file: NeededFile) -> None:
        if damage is None:
            raise error
        damage[:] = damage or [error]

    await files.expand(note_damage)
    return files


async def _set_holds(
    job: RunningJob, repository: Repository, files: TreeFiles, spared: TreeFiles, *, held: bool
) -> Corrupt | None:
    """Sets or clears the holds of the files that are not spared, resuming after the job's cursor.

    Missing files are skipped. Returns the error for one of them, or None if no file was missing.
    """
    missing, sign = None, b"+" if held else b"-"
    if not job.cursor.startswith(sign):  # a successor must not skip the files that this pass changes
        await job.report(cursor=sign, flush=True)
    after = job.cursor[1:].decode()
    done, total = await files.count(after), await files.count()

    async def set_hold(path: str) -> None:
        nonlocal missing
        try:
            await repository.target.hold(path, held=held)
        except Corrupt as error:
            missing = error

    async for listed in files.iter_batches(after):
        for start in range(0, len(listed), BATCH):
            batch = [file.path for file in listed[start : start + BATCH]]
            await process_in_batches(sorted(set(batch) - await spared.intersect(batch)), set_hold, job.report)
            done += len(batch)
            await job.report(done=done, total=total, cursor=None if missing else sign + batch[-1].encode())
    return missing
