"""The job backup.prune, which removes the backups that no retention rule keeps, and then deletes unneeded files.

The job saves no progress. Each attempt scans the repository again, but removes only backups that the job's plan lists.
The target is the directory or bucket that stores the repository. An archive is the changes that were copied
continuously after a backup, in files called segments.

Invariants:
* a backup or an archive is first declared removed by writing one marker file. The files that it needs are deleted only
  afterward;
* a file is deleted only once no writer can ever reference it again. To ensure this, the prune marks unused packs (data
  files) as unusable, and makes writers use new names for content-addressed files. It then confirms with the control
  Raft group that it held the repository's exclusive lock the whole time. A deletion is therefore harmless however late
  it happens, even on a node that no longer runs the job;
* if the target is full, the prune deletes the reserve file, which exists only to free space for the markers. Markers
  that still do not fit are recorded in the control group. The prune then deletes files (manifests and segments first)
  and writes those markers afterward.

A repository's former owners may still have uploads under way, and only they know which files those reference. The first
prune after a takeover therefore makes sure that those uploads never count: it gives up the next backup number, and
records where each inherited archive ends.
"""

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

import structlog

from dwd.base.errors import Busy, DwError, InvalidArgument, NoSpace, NotFound, PermissionDenied, SafetyRefused
from dwd.base.frozen import frozen
from dwd.base.ids import stamp_ms
from dwd.base.json_form import from_json, to_json
from dwd.base.units import counted, format_bytes
from dwd.features.backup.catalogue import repo_lock
from dwd.features.backup.catalogue.entries import (
    PRUNE_KIND,
    Depth,
    Outcome,
    VerifyResult,
    gaps,
    read_manifest_digests,
    runs,
    verification_records,
)
from dwd.features.backup.catalogue.lookup import open_named_repo
from dwd.features.backup.catalogue.repo_lock import Withdrawal
from dwd.features.backup.catalogue.withdrawal import write_removal_markers
from dwd.features.backup.context import DrContext
from dwd.features.backup.maintenance.legal_holds import restore_legal_holds, sync_legal_holds
from dwd.features.backup.maintenance.prune_plan import PrunePlan, plan_prune
from dwd.features.backup.maintenance.repo_scan import RepoScan, ScannedFile, batches, process_in_batches
from dwd.features.backup.maintenance.status import PRUNE
from dwd.features.backup.repository.chain import Chain, delete_then_stub, read_chain, stub_lost_manifest, sweep_markers
from dwd.features.backup.repository.core.segments import Segment, parse_archive_path, shard_folder
from dwd.features.backup.repository.core.values import ArchiveFence, numbered_path, parse_path_number
from dwd.features.backup.repository.index_files import IndexFiles
from dwd.features.backup.repository.inventory import add_backup_files, list_archive_entries
from dwd.features.backup.repository.reader import Reader
from dwd.features.backup.repository.repository import CONDEMNED, Repository
from dwd.features.backup.repository.targets.port import is_target_full
from dwd.features.backup.repository.targets.s3 import finish_interrupted_writes
from dwd.features.backup.repository.tree_files import TreeFiles
from dwd.meta.jobs.kinds import JobKind, JobPlan, RunningJob

_log = structlog.get_logger("dwd.dr")

WAIT_SECONDS = 1.0
_SWEPT = re.compile(r"(trees|pages|control|packs|partial)/[0-9a-f]{32,64}(\.(root|branch|log|run|bodies))?")
_BACKUPS = re.compile(r"(b[0-9]{1,10}(,|$)){0,500}")
FENCES_MAX = 128
"""Keeps the configuration below its size limit. In older folders, readers check the packs of each segment instead."""


@frozen
class Fences:
    """The backup numbers to give up, and the ends of the inherited archives."""

    numbers: tuple[int, ...]
    archives: tuple[ArchiveFence, ...]
    unfenced: tuple[tuple[str, int], ...]


class PruneKind(JobKind):
    """The prune job. It takes `repo`, and `forget` (such as "b3,b4") to remove backups regardless of retention.

    After a cancellation, the next prune deletes the files marked for removal. The repository lock ends with the job.
    """

    name = PRUNE_KIND

    def __init__(self, dr: DrContext) -> None:
        self._dr = dr

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        if arguments.keys() - {"forget"} != {"repo"} or not _BACKUPS.fullmatch(arguments.get("forget", "")):
            raise InvalidArgument("backup.arguments", f"{self.name} takes repo=NAME and optionally forget=b3,b4")
        dr, name = self._dr, arguments["repo"]
        repository = await open_named_repo(dr, name, writable=True)
        chain = await read_chain(repository, stubs=False, newest=max(await read_manifest_digests(dr, name), default=0))
        pruning, lines = await plan_prune(dr, name, repository, chain, _parse_forget(arguments))
        return JobPlan(
            steps=("prune",),
            lines=tuple(lines),
            warnings=("the prune continues despite damage and may delete the last intact copy of some data",)
            if force
            else (),
            estimates=await self._warn_if_unverified(name, chain) if pruning.remove else (),
            details=to_json(replace(pruning, despite_damage=force)),
            unit="bytes",
        )

    async def run(self, job: RunningJob) -> None:
        dr, name = self._dr, job.arguments["repo"]
        started = dr.clock.unix_ms()
        await repo_lock.release_exclusive(dr, name, job)
        repository = await open_named_repo(dr, name, writable=True)
        scan = RepoScan(repository, job.report)
        await self._mark_files_to_keep(job, repository, scan)  # most is read here, while the archiver goes on
        await scan.list_archive()
        await self._wait_for_exclusive_lock(job)
        try:
            abandoned = await finish_interrupted_writes(repository.target)
            fences = await plan_fences(job, repository)
            pruning = await self._mark_files_to_keep(job, repository, scan)
            await scan.list_and_record_missing()
            await scan.recheck_damaged_files()
            claims = await repo_lock.read_claims(dr, name)
            pending = {segment for segment in claims.pending if scan.would_need_segment(segment.path)}
            pending |= {manifest for manifest in claims.pending if scan.would_list_manifest(manifest.path)}
            kept = await repo_lock.list_kept_trees(dr, name)
            unfinished = (kept, *claims.waiting.values(), *(segment.files for segment in pending))
            await scan.mark_unfinished([path for files in unfinished for path in files])
            _require_intact(scan, pruning)
            await _check_held_backups(job, repository, scan)
            if fences:
                abandoned += fences.numbers
                with suppress(NoSpace):  # on a full target, they are written once there is room
                    await write_fences(dr, job, repository, fences)
            await self._retire_backups(job, repository, scan, replace(pruning, remove=(*pruning.remove, *abandoned)))
            if fences:
                await repository.fence_archives(dr.cluster, fences.archives, fences.unfenced)
            await repo_lock.forget_pending(dr, name, job, set(claims.pending) - pending)
        except DwError as error:
            await repo_lock.release_exclusive(dr, name, job)
            if not error.retryable:
                await self._record_result(job, started, Outcome.FAILED, error.message)
            raise
        if not await repo_lock.release_exclusive(dr, name, job):
            raise Busy(
                "backup.repo_in_use",
                f"repository {name} was used by another operation in the meantime",
                hint="try again",
            )
        summary = await _delete_unused_files(job, repository, scan)
        await sweep_markers(repository)
        await repository.reserve_space()
        if repository.config.format > 1:
            await IndexFiles(repository, repairs=True, tick=job.report).tidy(
                pruned_share=await scan.measure_unused_packs()
            )
        _log.info("repository pruned", repo=name, backups=list(pruning.remove), files=summary)
        await self._record_result(job, started, Outcome.SUCCESSFUL, summary)
        await sync_legal_holds(dr, name, repository)
        job.conclude(summary)

    async def verify(self, job: RunningJob) -> None:
        """Checks that the remaining backups are intact, and drops the records of removed ones."""
        dr, name = self._dr, job.arguments["repo"]
        await repo_lock.acquire_shared(dr, name, job)
        repository = await open_named_repo(dr, name)
        scan = RepoScan(repository, job.report)
        chain = await scan.scan_all(
            await read_manifest_digests(dr, name), await repo_lock.read_archive_stamps(dr, name)
        )
        _require_intact(scan, from_json(PrunePlan, job.plan.details))
        async for run in runs(dr, name).each():
            if run.value.backup < chain.newest and await repository.target.exists(
                numbered_path("stubs", run.value.backup)
            ):
                await runs(dr, name).remove(run.name, fence=job.fence)
        oldest = {manifest.policy: manifest.cut for manifest in reversed(chain.manifests)}
        async for gap in gaps(dr, name).each():
            if gap.value.since < oldest.get(gap.value.policy, 0):
                await gaps(dr, name).remove(gap.name, fence=job.fence)

    async def _warn_if_unverified(self, name: str, chain: Chain) -> tuple[str, ...]:
        """Returns a warning if the content of some backup has not been verified."""
        record = await verification_records(self._dr, name).find(Depth.CONTENT)
        read_unix_ms = record.value.started_unix_ms if record and record.value.outcome is Outcome.SUCCESSFUL else 0
        if all(stamp_ms(manifest.cut) <= read_unix_ms for manifest in chain.manifests):
            return ()
        return (f"some retained data has not been verified yet; run `dwctl backup verify {name} --depth content`",)

    async def _record_result(self, job: RunningJob, started_unix_ms: int, outcome: Outcome, summary: str) -> None:
        now = self._dr.clock.unix_ms()
        verdict = VerifyResult(
            outcome=outcome, job=job.id, started_unix_ms=started_unix_ms, ended_unix_ms=now, summary=summary
        )
        await verification_records(self._dr, job.arguments["repo"]).put(PRUNE, verdict, fence=job.fence)

    async def _mark_files_to_keep(self, job: RunningJob, repository: Repository, scan: RepoScan) -> PrunePlan:
        """Marks the files to keep, and returns the part of the plan that still applies.

        Backups are spared if a legal hold or a longer retention was set after the plan was made.
        """
        dr, name = self._dr, job.arguments["repo"]
        chain = await scan.read_manifests(await read_manifest_digests(dr, name))
        current, _ = await plan_prune(dr, name, repository, chain, _parse_forget(job.arguments))
        if await restore_legal_holds(repository):
            raise Busy("backup.repo_in_use", f"a legal hold in repository {name} was written again", hint="try again")
        pruning, claims = (
            current.restrict_to(from_json(PrunePlan, job.plan.details)),
            await repo_lock.read_claims(dr, name),
        )
        if owed := claims.owed:
            remove, end = sorted({*pruning.remove, *owed.remove}), sorted({*pruning.end, *owed.end})
            pruning = replace(pruning, remove=tuple(remove), end=tuple(end))
        staying = [manifest for manifest in chain.manifests if manifest.number not in pruning.remove]
        await scan.mark(staying, await repo_lock.read_archive_stamps(dr, name), pruning.end)
        return pruning

    async def _wait_for_exclusive_lock(self, job: RunningJob) -> None:
        while True:
            try:
                return await repo_lock.acquire_exclusive(self._dr, job.arguments["repo"], job)
            except Busy as error:
                await job.report(blocker=error.message)
            await job.wait(WAIT_SECONDS)

    async def _retire_backups(
        self, job: RunningJob, repository: Repository, scan: RepoScan, pruning: PrunePlan
    ) -> None:
        """Writes the removal markers.

        If the target is full, first deletes the file that reserves space. If the markers still do not fit, deletes
        files before writing them.
        """
        dr, name = self._dr, job.arguments["repo"]
        await repository.check_owner(dr.cluster)
        what = Withdrawal(remove=pruning.remove, end=pruning.end)
        if (owed := (await repo_lock.read_claims(dr, name)).owed) is None:
            try:
                return await self._write_markers(job, repository, scan, what)
            except NoSpace as error:
                if not is_target_full(error):
                    raise
        await repository.release_reserve()
        if not await _try_write_markers(job, repository, what):
            await repo_lock.defer_withdrawal(dr, name, job, replace(what, packs=owed.packs if owed else ()))
            await _delete_manifests_and_segments(job, repository, scan, what)
        await _delete(job, repository, owed.packs if owed else ())
        async for files in batches(scan.iter_unused_files()):
            if swept := [file.path for file in files if _is_prunable(file.path)]:
                await repo_lock.defer_withdrawal(dr, name, job, replace(what, packs=tuple(filter(_is_pack, swept))))
                await _delete(job, repository, swept)
        try:
            await self._write_markers(job, repository, scan, what, deleted=True)
        except NoSpace as error:
            if not is_target_full(error):
                raise
            message = f"the target is still full and no more files can be deleted: {error.message}"
            raise DwError(
                "backup.target_full", message, hint="add space to the target, or keep fewer backups"
            ) from error
        return await repo_lock.defer_withdrawal(dr, name, job, None)

    async def _write_markers(
        self, job: RunningJob, repository: Repository, scan: RepoScan, what: Withdrawal, *, deleted: bool = False
    ) -> None:
        """Writes the removal markers, marks unused packs as unusable, and makes writers use new file names.

        `deleted` means that most unused packs are already gone. Only those that still exist are then marked.
        """

        async def mark_for_deletion(pack: str) -> None:
            if not deleted or await repository.target.exists(pack):
                await repository.mark_unusable(pack)

        await write_removal_markers(repository, what, lambda: job.report(flush=True))
        doomed = deleted
        async for files in batches(scan.iter_unused_files()):
            swept = [file.path for file in files if _is_prunable(file.path)]
            doomed |= bool(swept)
            for mark in (file.path for file in files if file.path.startswith(CONDEMNED)):  # its file may be lost
                doomed = doomed or not await scan.is_needed(mark.removeprefix(CONDEMNED))
            await process_in_batches(list(filter(_is_pack, swept)), mark_for_deletion, job.report)
        if doomed:
            await repository.start_generation(self._dr.cluster)
            await repo_lock.note_config(self._dr, job.arguments["repo"], repository.config.generation)


async def plan_fences(job: RunningJob, repository: Repository) -> Fences | None:
    """Returns the fences that are due, if any. Call it before marking the needed files, which then cover them."""
    config, chain = repository.config, await read_chain(repository, stubs=False)
    newest = {(backup.cluster, backup.policy): backup for backup in chain.manifests}
    folders = {
        shard_folder(backup.policy, backup.hold, start.shard): (backup, start.position)
        for backup in chain.manifests
        for start in backup.positions
    }
    archives, unfenced = list[ArchiveFence](), dict(config.unfenced)
    for folder, (backup, position) in sorted(folders.items(), key=lambda entry: -entry[1][0].number):
        fences = [fence for fence in config.fences if fence.folder == folder]
        if not fences and (
            backup.cluster == config.owner or backup.number <= dict(config.unfenced).get(backup.cluster, 0)
        ):
            continue
        if backup.cluster != config.owner and all(fence.reopened for fence in fences):
            end = await _find_end(job, repository, ArchiveFence(cluster=backup.cluster, last=folder, position=position))
            if end.last != folder or backup is newest[backup.cluster, backup.policy]:
                fences.append(end)
        if fences and len(archives) + len(fences) <= FENCES_MAX:
            archives += fences
        else:
            unfenced[backup.cluster] = max(backup.number, unfenced.get(backup.cluster, 0))
    own = max((backup.number for backup in chain.manifests if backup.cluster == config.owner), default=0)
    # A takeover by release 1.3 sets no number, and shows only in the newest manifest.
    is_inherited = any(own < backup.number == chain.newest for backup in chain.manifests)
    numbers = (chain.newest + 1,) if is_inherited or own < config.takeover_number else ()
    if numbers or config.takeover_number or (tuple(archives), unfenced) != (config.fences, dict(config.unfenced)):
        return Fences(numbers=numbers, archives=tuple(archives), unfenced=tuple(unfenced.items()))
    return None


async def _find_end(job: RunningJob, repository: Repository, fence: ArchiveFence) -> ArchiveFence:
    """Moves a fence to the last segment of its folder."""
    async for entry in list_archive_entries(repository, fence.folder):
        if isinstance(entry, Segment):
            fence = replace(fence, last=entry.path, position=max(fence.position, entry.last))
        await job.report()
    return fence


async def write_fences(dr: DrContext, job: RunningJob, repository: Repository, fences: Fences) -> None:
    """Writes the fences. The job must hold the exclusive lock. The call is idempotent.

    A stub is first recorded as owed, so that no backup of this cluster takes its number while it may still arrive.
    """
    name = job.arguments["repo"]
    await repository.check_owner(dr.cluster)
    for number in fences.numbers:
        owed = (await repo_lock.read_claims(dr, name)).owed
        what = owed or Withdrawal(remove=(), end=())
        await repo_lock.defer_withdrawal(dr, name, job, replace(what, remove=(*what.remove, number)))
        await stub_lost_manifest(repository, number)
        await repo_lock.defer_withdrawal(dr, name, job, owed)
    await repository.fence_archives(dr.cluster, fences.archives, fences.unfenced)


async def _try_write_markers(job: RunningJob, repository: Repository, what: Withdrawal) -> bool:
    with suppress(NoSpace):
        await write_removal_markers(repository, what, lambda: job.report(flush=True))
        return True
    return False


async def _delete_manifests_and_segments(
    job: RunningJob, repository: Repository, scan: RepoScan, what: Withdrawal
) -> None:
    """Deletes the manifests of the removed backups, and unused segments if the removal markers still do not fit.

    These files go before the data, so that the repository never lists a backup whose data is missing.
    """
    for number in what.remove:
        await job.report(flush=True)
        if not await repository.target.exists(numbered_path("stubs", number)):
            try:
                await delete_then_stub(repository, number)
            except PermissionDenied as error:  # the backup stays listed, so its files must stay too
                message = f"the target is full and rejects deletions: {error.message}"
                raise DwError(
                    "backup.target_full", message, hint="add space to the target, or allow deletions"
                ) from error
    if not await _try_write_markers(job, repository, what):
        async for files in batches(scan.iter_unused_files()):
            await _delete(
                job, repository, [file.path for file in files if isinstance(parse_archive_path(file.path), Segment)]
            )
        await _try_write_markers(job, repository, what)


async def _delete(job: RunningJob, repository: Repository, paths: Sequence[str]) -> None:
    async def delete(path: str) -> None:
        with suppress(PermissionDenied):
            await repository.target.delete(path)

    await process_in_batches(paths, delete, job.report)


async def _delete_unused_files(job: RunningJob, repository: Repository, scan: RepoScan) -> str:
    """Deletes unused files and returns a summary. Files that do not belong to the repository are left alone."""
    target, deleted, freed, locked = repository.target, 0, 0, 0
    await job.report(total=(await scan.count_files(needed=False))[1])

    async def delete(file: ScannedFile) -> None:
        nonlocal deleted, freed, locked
        path = file.path
        retired = path.startswith("manifests/") and await target.exists(numbered_path("stubs", parse_path_number(path)))
        if retired or _is_prunable(path):
            try:
                await target.delete(path)
            except PermissionDenied:
                locked += 1
            else:
                deleted, freed = deleted + 1, freed + file.size

    async def delete_mark(mark: str) -> None:
        path = mark.removeprefix(CONDEMNED)
        if not await scan.is_needed(path) and not await target.exists(path):  # no later backup may inherit a lost file
            with suppress(PermissionDenied):
                await target.delete(mark)

    async for files in batches(scan.iter_unused_files()):
        await process_in_batches(files, delete, lambda: job.report(done=freed))
    async for marks in batches(target.files(CONDEMNED)):
        await process_in_batches([mark.path for mark in marks], delete_mark, job.report)
    left = f"; the target refused to delete {locked} more, which a later prune will retry" if locked else ""
    return f"deleted {counted(deleted, 'file')} ({format_bytes(freed)}){left}"


async def _check_held_backups(job: RunningJob, repository: Repository, scan: RepoScan) -> None:
    """Checks that each backup under legal hold has a readable file list. Raises Corrupt, even with --force."""
    reader, files = Reader(repository), TreeFiles(repository, job.report)
    async for hold in repository.target.files("holds/"):
        with suppress(NotFound):
            await add_backup_files(repository, files, await reader.manifest(f"b{parse_path_number(hold.path)}"))
    if scan.findings:  # otherwise the scan has read the rest
        await files.expand()


def _require_intact(scan: RepoScan, pruning: PrunePlan) -> None:
    going = {numbered_path("manifests", number) for number in pruning.remove}
    findings = [line for path, line in scan.findings.items() if scan.blind or path not in going]
    if findings and (scan.blind or not pruning.despite_damage):
        hint = "repair the target" + ", remove the damaged backups with --forget, or pass --force" * (not scan.blind)
        raise SafetyRefused("backup.prune_damaged", f"the backups to keep are damaged: {findings[0]}", hint=hint)


def _is_pack(path: str) -> bool:
    return path.startswith("packs/")


def _is_prunable(path: str) -> bool:
    return bool(_SWEPT.fullmatch(path) or parse_archive_path(path))


def _parse_forget(arguments: Mapping[str, str]) -> set[int]:
    return {int(backup[1:]) for backup in arguments.get("forget", "").split(",") if backup}
