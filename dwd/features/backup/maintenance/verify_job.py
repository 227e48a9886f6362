"""The job backup.verify, which checks that a repository has every file that its backups need.

It compares the size of every file, and reads as much content as `backup.verify_budget` allows. Each job continues where
the last one stopped, and starts again at the first file after the last.

With the argument `depth` set to `content`, the job reads and verifies every byte. At either depth, it marks each
damaged file as unusable. The next backup then stores that file's data again, instead of referencing the file.

In a directory, the job clears the mark of a file that is intact again. On S3 the mark stays until the file is pruned,
because a deletion that arrives late would remove a later mark.
"""

from collections.abc import AsyncIterator, Mapping
from contextlib import suppress
from dataclasses import replace

import structlog

from dwd.base.errors import (
    Conflict,
    Corrupt,
    DeadlineExceeded,
    DwError,
    InvalidArgument,
    NoSpace,
    PermissionDenied,
    StorageFailed,
    VersionRefused,
)
from dwd.base.frozen import frozen
from dwd.base.json_form import from_json, to_json
from dwd.base.quantities import parse_duration
from dwd.base.units import counted, floor_percent, format_bytes
from dwd.features.backup.catalogue import repo_lock
from dwd.features.backup.catalogue.entries import (
    Depth,
    Outcome,
    VerifyResult,
    read_manifest_digests,
    verification_records,
)
from dwd.features.backup.catalogue.lookup import advise_on_repo, offer_earlier_repo, open_named_repo, require_repo
from dwd.features.backup.context import DrContext
from dwd.features.backup.maintenance.legal_holds import sync_legal_holds
from dwd.features.backup.maintenance.repo_scan import RepoScan, ScannedFile, find_incomplete_backups
from dwd.features.backup.repository.core.damage import MISSING
from dwd.features.backup.repository.core.values import numbered_path, parse_path_number
from dwd.features.backup.repository.index_files import IndexFiles
from dwd.features.backup.repository.inventory import check_file
from dwd.features.backup.repository.repository import CONDEMNED, RESERVE, Repository
from dwd.features.backup.repository.sizes import ARCHIVED
from dwd.features.backup.repository.targets.port import OverwritingTarget
from dwd.features.backup.settings import VERIFY_BUDGET
from dwd.meta.core.fencing import FENCED
from dwd.meta.jobs.kinds import JobKind, JobPlan, RunningJob

_log = structlog.get_logger("dwd.dr")

NAMED_MAX = 30
"""The most findings that a result lists. The log has all of them."""
LINE_CHARACTERS_MAX = 300
TIMEOUTS = {"catalogue": "12h", "content": "30d"}
_UNWRITABLE = (NoSpace, PermissionDenied, StorageFailed)
"""The errors of a target that is not writable. The verdict stands in spite of them."""


@frozen
class Cursor:
    """The checkpoint of a verification: the last file that was read, and the damage found so far."""

    started_unix_ms: int
    after: str = ""
    read_bytes: int = 0
    damaged: int = 0
    findings: tuple[str, ...] = ()
    trouble: str = ""
    damaged_files: tuple[str, ...] = ()
    """The first NAMED_MAX files in which reading found damage."""
    archived_files: int = 0
    archived_bytes: int = 0
    """The part of `read_bytes` that a sample passed over, because it is in an archive storage class."""


class BackupVerifyKind(JobKind):
    """The verification job, which takes `repo`, `depth` and `timeout`. It fails unless the result is SUCCESSFUL.

    After a cancellation, the result of the previous verification stays.
    """

    name = "backup.verify"

    def __init__(self, dr: DrContext) -> None:
        self._dr = dr

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:  # noqa: ARG002 - nothing to force
        if arguments.keys() - {"depth", "timeout"} != {"repo"} or _get_depth(arguments) not in TIMEOUTS:
            message = f"{self.name} takes repo=NAME, depth=catalogue or depth=content, and optionally timeout=12h"
            raise InvalidArgument(
                "backup.arguments", message, hint="to verify by restoring, run `dwctl drill run full-restore`"
            )
        repo, _ = await require_repo(self._dr, arguments["repo"]), _timeout_seconds(arguments)
        line = f"Verify the {_get_depth(arguments)} of repository {repo.name}."
        return JobPlan(steps=("read the repository",), lines=(line,), unit="bytes")

    async def run(self, job: RunningJob) -> None:
        repo, depth = job.arguments["repo"], _get_depth(job.arguments)
        verdict = await _Verification(self._dr, job).verify()
        await require_repo(self._dr, repo)
        await verification_records(self._dr, repo).put(depth, verdict, fence=job.fence)
        _log.info("verification finished", repo=repo, depth=depth, verdict=verdict.outcome, summary=verdict.summary)
        if verdict.outcome is not Outcome.TIMED_OUT:
            with suppress(DwError):  # the repository may be read-only, and the verdict stands in any case
                await sync_legal_holds(self._dr, repo, await open_named_repo(self._dr, repo, writable=True))
        message = "; ".join((f"{verdict.outcome}: {verdict.summary}", *verdict.findings[:3]))
        if verdict.outcome is not Outcome.SUCCESSFUL:
            raise DwError(
                f"backup.verify_{verdict.outcome.lower()}", message, hint=f"see `dwctl backup repo show {repo}`"
            )

    async def verify(self, job: RunningJob) -> None:
        """Concludes the job with the summary that its run recorded."""
        last = await verification_records(self._dr, job.arguments["repo"]).find(_get_depth(job.arguments))
        job.conclude(Outcome.SUCCESSFUL + (f": {last.value.summary}" if last and last.value.job == job.id else ""))


class _Verification:
    """One verification attempt, which resumes from the job's cursor."""

    def __init__(self, dr: DrContext, job: RunningJob) -> None:
        self._dr, self._job, self._repo = dr, job, job.arguments["repo"]
        self._cursor = from_json(Cursor, job.cursor) if job.cursor else Cursor(started_unix_ms=dr.clock.unix_ms())
        self._due_unix_ms = self._cursor.started_unix_ms + _timeout_seconds(job.arguments) * 1000
        self._listed: list[str] = []
        self._damaged_file = ""
        self._read_through = ""
        self._suspects: tuple[str, ...] = ()
        """The files that earlier samples found damaged, and that have not been found intact since."""

    async def verify(self) -> VerifyResult:
        """Runs the verification and returns its result. Retryable errors are raised until the timeout expires."""
        await self._save_cursor(self._cursor)
        if last := await verification_records(self._dr, self._repo).find(_get_depth(self._job.arguments)):
            self._read_through, self._suspects = last.value.read_through, last.value.damaged_files
        outcome = Outcome.SUCCESSFUL
        try:
            async with offer_earlier_repo(self._dr, self._repo):
                summary = await self._check()
        except DwError as error:
            if error.code == FENCED:
                raise
            if error.retryable and self._dr.clock.unix_ms() < self._due_unix_ms:
                await self._save_cursor(replace(self._cursor, trouble=error.message[:LINE_CHARACTERS_MAX]))
                raise
            outcome, summary = Outcome.TIMED_OUT if error.retryable else Outcome.FAILED, error.message
        if wrong := len(self._listed) + self._cursor.damaged:
            outcome, summary = Outcome.FAILED, f"{wrong} missing or damaged; {summary}"
            if advice := await advise_on_repo(self._dr, self._repo, self._damaged_file):
                summary += f"; {advice}"
        return VerifyResult(
            outcome=outcome,
            job=self._job.id,
            started_unix_ms=self._cursor.started_unix_ms,
            ended_unix_ms=self._dr.clock.unix_ms(),
            summary=summary,
            findings=(*self._listed, *self._cursor.findings)[:NAMED_MAX],
            read_through="" if self._is_deep else self._cursor.after or self._read_through,
            damaged_files=() if self._is_deep else tuple(sorted({*self._suspects, *self._cursor.damaged_files})),
        )

    @property
    def _is_deep(self) -> bool:
        return _get_depth(self._job.arguments) == Depth.CONTENT

    async def _check(self) -> str:
        dr, deep = self._dr, self._is_deep
        await self._heartbeat_or_time_out()
        await repo_lock.acquire_shared(dr, self._repo, self._job)
        generation = (await repo_lock.read_claims(dr, self._repo)).config_generation  # first, as it may grow
        repository = await open_named_repo(dr, self._repo)
        scan = RepoScan(repository, self._heartbeat_or_time_out)
        chain = await scan.scan_all(
            await read_manifest_digests(dr, self._repo), await repo_lock.read_archive_stamps(dr, self._repo)
        )
        if not deep:
            await scan.compare_sizes()
            await self._recheck_known_damage(scan)
        self._listed = [*scan.findings.values(), *find_incomplete_backups(chain)]
        if repository.config.generation < generation:
            self._listed.insert(0, _describe_lost_config(self._repo, generation))
        self._damaged_file = next(reversed(scan.findings), "")
        for finding in self._listed:
            _log.warning(
                "repository is damaged",
                repo=self._repo,
                finding=finding,
                hint="take a new backup, and run `dwctl backup verify`",
            )
        if await self._is_owned(repository):
            await self._help_later_backups(repository, scan, deep=deep)
        (files, size), (spare, spare_size) = await scan.count_files(needed=True), await scan.count_files(needed=False)
        summary = f"{counted(len(chain.manifests), 'backup')} in {counted(files, 'file')} ({format_bytes(size)})"
        if deep:
            await self._job.report(total=size)
            await self._verify_contents(repository, scan, scan.iter_needed_files(self._cursor.after))
            summary += ", all read"
        else:
            budget = VERIFY_BUDGET.effective_value(dr.meta.view.topology())
            await self._job.report(total=min(size, budget))
            await self._verify_contents(repository, scan, self._iter_sample(scan, budget))
            read_bytes = self._cursor.read_bytes - self._cursor.archived_bytes
            summary += f", all sizes compared, {_describe_share(read_bytes, size)}"
            if archived := self._cursor.archived_files:
                summary += f", {counted(archived, 'file')} in an archive storage class not read"
        if scan.findings and not await repository.target.exists(RESERVE):
            gone = [
                parse_path_number(str(error.fields.get("file", ""))) for error in chain.damage if error.code == MISSING
            ]
            forget = "".join(f" --forget b{number}" for number in gone[:NAMED_MAX])
            summary += f"; if a prune was interrupted, run `dwctl backup prune {self._repo}{forget}` to finish it"
        return summary + (f"; unreferenced files: {spare} ({format_bytes(spare_size)})" if spare else "")

    async def _is_owned(self, repository: Repository) -> bool:
        repo = (await require_repo(self._dr, self._repo)).value
        return not repo.read_only and repository.config.owner == self._dr.cluster

    async def _help_later_backups(self, repository: Repository, scan: RepoScan, *, deep: bool) -> None:
        """Marks the missing and damaged files, so that no writer reuses them, and repairs the index."""
        with suppress(*_UNWRITABLE):
            for path in () if scan.blind else scan.findings:
                await repository.mark_unusable(path)
            if deep and not self._cursor.after and repository.config.format > 1:
                await IndexFiles(repository, repairs=True, tick=self._heartbeat_or_time_out).rebuild()

    async def _recheck_known_damage(self, scan: RepoScan) -> None:
        """Reads the files that were found damaged before. A target that is not writable has no marks for them."""
        await scan.recheck_damaged_files()
        files = await scan.find_needed_files(path for path in self._suspects if path not in scan.findings)
        for file in files:
            await scan.check(file)
        intact = {file.path for file in files} - scan.findings.keys()
        # While there is other damage, it may hide that a file is needed.
        self._suspects = tuple(path for path in self._suspects if path not in intact and scan.findings)
        cursor = self._cursor
        new = [
            pair for pair in zip(cursor.damaged_files, cursor.findings, strict=False) if pair[0] not in scan.findings
        ]
        if repeated := len(cursor.damaged_files) - len(new):  # an earlier attempt of this job has marked them
            paths, findings = tuple(path for path, _ in new), tuple(finding for _, finding in new)
            self._cursor = replace(cursor, damaged=cursor.damaged - repeated, damaged_files=paths, findings=findings)

    async def _iter_sample(self, scan: RepoScan, budget: int) -> AsyncIterator[ScannedFile]:
        """Yields the next files in turn, until the budget is used up or every file has had its turn.

        It also stops once NAMED_MAX files are damaged, because no more could be remembered.
        """
        start, position = self._read_through, self._cursor.after
        has_wrapped = "" < position <= start
        for after, last in ((position, start),) if has_wrapped else ((position or start, None), ("", start)):
            async for file in scan.iter_needed_files(after):
                if last is not None and file.path > last:
                    return
                cursor = self._cursor
                if cursor.read_bytes >= budget or len(self._suspects) + len(cursor.damaged_files) >= NAMED_MAX:
                    return
                yield file

    async def _verify_contents(self, repository: Repository, scan: RepoScan, files: AsyncIterator[ScannedFile]) -> None:
        owned = await self._is_owned(repository)
        may_clear = owned and not isinstance(repository.target, OverwritingTarget)
        clearable = {file.path async for file in scan.iter_unusable_files() if may_clear}
        async for file in files:
            await self._heartbeat_or_time_out()
            cursor = self._cursor
            try:
                await check_file(repository, file.path)
            except (Corrupt, VersionRefused) as error:
                self._damaged_file = file.path
                if file.path not in scan.findings:
                    finding = await scan.describe_damage(file, error)
                    _log.warning(
                        "repository is damaged",
                        repo=self._repo,
                        finding=finding,
                        hint="take a new backup, and run `dwctl backup verify`",
                    )
                    findings = (*cursor.findings, finding[:LINE_CHARACTERS_MAX])[:NAMED_MAX]
                    paths = (*cursor.damaged_files, file.path)[:NAMED_MAX]
                    cursor = replace(cursor, damaged=cursor.damaged + 1, findings=findings, damaged_files=paths)
                if owned:
                    with suppress(*_UNWRITABLE):
                        await repository.mark_unusable(file.path)
            except Conflict as error:
                if self._is_deep or error.code != ARCHIVED:
                    raise
                count, size = cursor.archived_files + 1, cursor.archived_bytes + file.size
                cursor = replace(cursor, archived_files=count, archived_bytes=size)
            else:
                if file.path in clearable:
                    with suppress(*_UNWRITABLE):
                        await repository.target.delete(CONDEMNED + file.path)
            await self._save_cursor(
                replace(cursor, after=file.path, read_bytes=cursor.read_bytes + file.size, trouble="")
            )

    async def _save_cursor(self, cursor: Cursor) -> None:
        self._cursor = cursor
        await self._job.report(done=cursor.read_bytes, cursor=to_json(cursor))

    async def _heartbeat_or_time_out(self) -> None:
        await self._job.report()
        if self._dr.clock.unix_ms() >= self._due_unix_ms:
            cursor = self._cursor
            where = f"after {cursor.after}" if cursor.after else "in the catalog"
            raise DeadlineExceeded("backup.timed_out", f"timed out {where}; {cursor.trouble}".removesuffix("; "))


def _describe_lost_config(repo: str, generation: int) -> str:
    return (
        f"{numbered_path('config', generation)} is missing from the repository, so earlier recipients apply; "
        f"check them with `dwctl backup repo show {repo}`, and add one again to write a new configuration"
    )


def _describe_share(read_bytes: int, total_bytes: int) -> str:
    if read_bytes >= total_bytes:
        return "all read"
    return f"{floor_percent(read_bytes / total_bytes, 2):g}% of the content read ({format_bytes(read_bytes)})"


def _get_depth(arguments: Mapping[str, str]) -> str:
    return arguments.get("depth", "catalogue")


def _timeout_seconds(arguments: Mapping[str, str]) -> int:
    return parse_duration(arguments.get("timeout") or TIMEOUTS[_get_depth(arguments)])
