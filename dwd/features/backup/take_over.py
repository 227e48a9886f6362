"""The job backup.take_over, which makes a restored cluster replace the cluster that was lost.

The restored cluster becomes the only writer of the backup repositories. It also activates what the restore left paused,
such as backup policies and schedules. Every step is idempotent.
"""

import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from dwd.base.errors import AlreadyExists, Conflict, DwError, InvalidArgument, NotFound, SafetyRefused
from dwd.base.ids import job_name
from dwd.base.json_form import from_json, to_json
from dwd.features.backup import schedules
from dwd.features.backup.capture.policy_cursors import RUN_KIND
from dwd.features.backup.catalogue.entries import POLICY_KIND, REPO_KIND, Policy, Repo, policies, repos
from dwd.features.backup.catalogue.lookup import find_truncation_warnings, open_named_repo, open_target_at, require_repo
from dwd.features.backup.core.saved_control import SavedRecord
from dwd.features.backup.maintenance.registry import record_archive_ends, remove_repo
from dwd.features.backup.maintenance.status import PRUNE
from dwd.features.backup.repository.reader import Reader
from dwd.features.backup.repository.repository import open_repository
from dwd.features.backup.repository.targets.as_of import AS_OF
from dwd.features.backup.restore import records
from dwd.features.backup.restore.core.spec import format_stamp_time
from dwd.features.backup.restore.history import Restoration, restorations
from dwd.features.backup.restore.outcome import rename_repo
from dwd.features.backup.restore.progress import why_pending
from dwd.features.backup.restore.settings import Settings
from dwd.features.backup.restore.sources import Sources
from dwd.meta.core.control.backup_rules import Resumed
from dwd.meta.core.control.jobs import RESULT_CHARACTERS_MAX
from dwd.meta.core.control.settings.commands import ChangeSettings, SettingEdit
from dwd.meta.jobs.kinds import JobKind, JobPlan, LeaseLost, RunningJob
from dwd.meta.records import zero_padded_name
from dwd.regions.approval_delay import DELAY, note_activation

KIND = "backup.take_over"
STEPS = CONNECT, CLAIM, RESUME = ("connect to other servers", "take the repository over", "resume backups")
DISCARD = "discard what is paused"
_REPOS, _POLICIES, _SCHEDULES = (f"{kind}/" for kind in (REPO_KIND, POLICY_KIND, schedules.KIND))


class TakeOverKind(JobKind):
    """The takeover job, which takes one of two arguments.

    `repo` names the repository from which the cluster was restored. `discard` instead deletes what restores left
    paused. After a cancellation, the records that were already resumed stay active.
    """

    name = KIND

    def __init__(self, sources: Sources) -> None:
        self._sources, self._dr = sources, sources.dr

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        dr, repo = self._dr, arguments.get("repo", "")
        held = records.paused_summary(record.path for record in await records.list_paused_records(dr)) or "nothing"
        if arguments == {"discard": "true"}:
            return JobPlan(steps=(DISCARD,), lines=(f"permanently delete what restores left paused: {held}",))
        if arguments.keys() != {"repo"}:
            hint = "see `dwctl backup take-over --help`"
            raise InvalidArgument("restore.arguments", "specify a repository, or pass --discard", hint=hint)
        is_earlier_state = AS_OF in (await require_repo(dr, repo)).value.location
        if why := why_pending(dr):
            raise Conflict("restore.pending", why, hint="take over after the restore finishes")
        restored = await self._find_restoration(repo)
        reader = await self._sources.reader(repo)
        newest, stamp = await reader.latest()
        warnings = ["the old cluster will no longer be able to write to its repositories"]
        if stamp > restored.started and newest.cluster != dr.cluster:
            warnings.append(f"the old cluster has written to {repo} since restore {job_name(restored.job)} started")
            if not force:
                hint = "stop the old cluster, or pass --force; never take over after a test restore"
                raise SafetyRefused("restore.original_runs", warnings[-1], hint=hint)
        lines = (
            f"become the writer of the restored repositories except {repo}, which you must replace with a new one"
            if is_earlier_state
            else f"become the writer of repository {repo} (under its original name) "
            "and of the other restored repositories",
            (
                "restore remotes, lifecycle rules, notifications, access logs and any approval delay "
                f"as of {format_stamp_time(restored.recovered)}"
            ),
            f"run each backup policy, and resume what is paused: {held}",
        )
        return JobPlan(
            steps=STEPS, lines=lines, warnings=(*warnings, *await find_truncation_warnings(dr, repo, reader))
        )

    async def run(self, job: RunningJob) -> None:
        if job.step_name == CONNECT:
            await self._connect(job)
        elif job.step_name == CLAIM:
            await self._take_over_repository(job)
        elif job.step_name == RESUME:
            await self._resume(job)
        else:
            for record in await records.list_paused_records(self._dr):
                await records.discard_paused_record(job, record)

    async def verify(self, job: RunningJob) -> None:
        """Reports the result. Raises Conflict if any restored record is still paused."""
        if held := records.paused_summary(record.path for record in await records.list_paused_records(self._dr)):
            raise Conflict(
                "restore.still_paused",
                f"another restore left these items paused: {held}",
                hint="run the take-over again",
            )
        repo = job.arguments.get("repo")
        job.conclude((await self._find_restoration(repo)).taken_over if repo else "nothing is paused now")

    async def _find_restoration(self, repo: str) -> Restoration:
        history = [record.value async for record in restorations(self._dr).each()]
        if whole := [restore for restore in history if restore.repo == repo and restore.accounts and restore.settled]:
            return whole[-1]
        hint = f"run `dwctl restore {repo} --accounts` first, or `dwctl backup repo attach --take-over`"
        raise NotFound("restore.no_record", f"this cluster was not restored from repository {repo}", hint=hint)

    async def _connect(self, job: RunningJob) -> None:
        repo = job.arguments["repo"]
        source = await self._sources.open(await self._find_restoration(repo), {"repo": repo, "connect": "true"})
        control = await source.control()
        await self._restore_approval_delay(job, dict(control.local_settings).get(DELAY.name, ""))
        for command in Settings(source).plan_connections(control):
            with suppress(AlreadyExists):
                await job.control(command)
        for record in await records.list_paused_records(self._dr, Resumed.ON_CONNECT):
            await records.resume_paused_record(self._dr, job, record)

    async def _restore_approval_delay(self, job: RunningJob, saved: str) -> None:
        """Sets the saved delay, unless this cluster has a longer one. From now on it can delete the backups.

        The restore itself leaves the delay out, because its only operator could then add no second one.
        """
        dr = self._dr
        await dr.meta.refresh_view(deadline=dr.deadline())
        if saved and (DELAY.parse(saved) or 0) > (DELAY.effective_value(dr.meta.view.topology()) or 0):
            await note_activation(dr.meta, dr.clock)
            edit = SettingEdit(key=DELAY.name, value=saved)
            await job.control(ChangeSettings(edits=(edit,), by="restore", reason="took over from the old cluster"))

    async def _take_over_repository(self, job: RunningJob) -> None:
        """Takes over the repository, and registers it under the name that the saved policies use.

        An earlier state of a repository stays read-only, and leaves that name free for a new repository.
        """
        dr, name = self._dr, job.arguments["repo"]
        if (attached := await repos(dr).find(name)) is None:
            return
        secret, is_earlier_state = repos(dr).decrypt_secret(attached), AS_OF in attached.value.location
        for record in await records.list_paused_records(dr, Resumed.ON_TAKE_OVER):
            if record.path.startswith(_REPOS) and record.secret == secret:
                saved = from_json(Repo, record.body)
                if is_earlier_state:
                    await records.discard_paused_record(job, record)
                elif not saved.read_only:
                    location = self._choose_location(saved.location, attached.value.location)
                    await self._become_writer(location, secret)
                    repo = replace(saved, location=location, added_unix_ms=dr.clock.unix_ms())
                    await records.resume_paused_record(dr, job, replace(record, body=to_json(repo)))
        if is_earlier_state:
            return
        others = [entry async for entry in repos(dr).each() if entry.name != name and not entry.value.read_only]
        if original := next((entry for entry in others if repos(dr).decrypt_secret(entry) == secret), None):
            await rename_repo(dr, job.fence, name, original.name)
            await remove_repo(dr, name)
        else:
            await self._become_writer(attached.value.location, secret)
            await repos(dr).put(name, replace(attached.value, read_only=False), fence=job.fence)

    def _choose_location(self, saved: str, present: str) -> str:
        """Returns the `saved` location if it points to the same place as `present`, and otherwise `present`.

        `saved` is the repository's location according to the backup, and `present` is the location used for the
        restore. `saved` is preferred, because the S3 credentials used for the restore may be read-only.
        """
        (old, _, old_path), (new, _, new_path) = saved.partition(":"), present.partition(":")
        rows = [self._dr.meta.view.remote(name) for name in (old, new)]
        same = all(rows) and len({row.endpoint for row in rows if row}) == 1
        return saved if same and old_path.strip("/") == new_path.strip("/") else present

    async def _become_writer(self, location: str, secret: bytes) -> None:
        target = await open_target_at(self._dr, location)
        await (await open_repository(target, secret, scratch=self._dr.scratch)).take_over(self._dr.cluster)

    async def _resume(self, job: RunningJob) -> None:
        """Activates the records that the restore left paused, and starts a backup for each policy.

        Some records leave a manual task for operators. The task is first saved in the job's progress, so that a crash
        cannot lose it.
        """
        tasks: list[str] = json.loads(job.cursor or b"[]")
        held = await records.list_paused_records(self._dr, Resumed.ON_TAKE_OVER)
        for record in sorted(held, key=lambda paused: not paused.path.startswith(_REPOS)):
            resumed, task = await self._prepare_record(record)
            if task and task not in tasks:
                tasks.append(task)
                await job.report(cursor=_encode_tasks(tasks), flush=True)
            await (
                records.resume_paused_record(self._dr, job, resumed)
                if resumed
                else records.discard_paused_record(job, record)
            )
        ends = await self._record_archive_ends(tasks)
        names = [entry.name async for entry in policies(self._dr).each()]
        for name in names:
            tasks += await self._start_first_run(job, name)
        if not names:
            tasks.append("no backup policy exists: run `dwctl backup policy set`")
        result = f"this cluster has replaced the old cluster; backup policies: {', '.join(names) or 'none'}"
        restored = await self._find_restoration(job.arguments["repo"])
        lines = (
            "; TO DO: ".join((result, *tasks)),
            f"the restored state is as of {format_stamp_time(restored.recovered)}",
            *ends,
        )
        restored = replace(restored, taken_over="; ".join(lines)[:RESULT_CHARACTERS_MAX])
        await restorations(self._dr).put(zero_padded_name(restored.job), restored, fence=job.fence)

    async def _record_archive_ends(self, tasks: list[str]) -> list[str]:
        """Records where the old cluster's archives (its continuous backups) end, and returns a line of text for each.

        Adds an operator task to `tasks` if a repository cannot be read or has lost data.
        """
        dr, lines = self._dr, list[str]()
        for name in [record.name async for record in repos(dr).each() if not record.value.read_only]:
            try:
                repository = await open_named_repo(dr, name)
                tasks[:0] = await find_truncation_warnings(dr, name, Reader(repository))
                ends = await record_archive_ends(dr, name, repository)
            except DwError as error:
                tasks.append(
                    f"cannot read repository {name} ({error.message}): run `dwctl backup repo attach --take-over`"
                )
                continue
            old = {last.policy: end for last, end in ends if last.cluster != dr.cluster}
            lines += (
                f"the old archive of policy {policy} in {name} ends at {format_stamp_time(end)}"
                for policy, end in old.items()
            )
        return lines

    async def _prepare_record(self, record: SavedRecord) -> tuple[SavedRecord | None, str]:
        """Returns the record to resume (None to discard it), and a task for operators (empty if there is none)."""
        dr, name = self._dr, record.path.partition("/")[2]
        if record.path.startswith(_SCHEDULES):
            schedule = from_json(schedules.Schedule, json.dumps(json.loads(record.body) | {"due_unix_ms": 0}).encode())
            if name.startswith(f"{PRUNE}/"):  # after a disaster, people decide when the old backups may go
                command = f"dwctl backup repo schedule {name.partition('/')[2]} {PRUNE} '{schedule.timetable.cron}'"
                return None, f"when the old backups can be pruned, run `{command}`"
            now = dr.clock.unix_ms()
            with suppress(InvalidArgument):  # the scheduler reports a time zone that is missing here
                schedule = replace(schedule, due_unix_ms=schedule.timetable.next_after(now), set_unix_ms=now)
            return replace(record, body=to_json(schedule)), ""
        if record.path.startswith(_POLICIES):
            repo = from_json(Policy, record.body).repo
            known = await repos(dr).find(repo)
            return record, "" if known else f"policy {name} requires repository {repo}: run `dwctl backup repo add`"
        saved = replace(from_json(Repo, record.body), added_unix_ms=dr.clock.unix_ms())
        if await repos(dr).find(name):
            return None, f"the name {name} is already in use: attach {saved.location} with `dwctl backup repo attach`"
        try:
            if not saved.read_only:
                await self._become_writer(saved.location, record.secret)
        except DwError as error:
            task = f"repository {name} is read-only ({error.message}): run `dwctl backup repo attach --take-over`"
            return replace(record, body=to_json(replace(saved, read_only=True))), task
        return replace(record, body=to_json(saved)), ""

    async def _start_first_run(self, job: RunningJob, policy: str) -> Sequence[str]:
        """Starts a policy's first backup, without which continuous backup cannot begin.

        Returns a manual task for operators if that fails.
        """
        jobs, deadline = self._dr.jobs, self._dr.deadline()
        try:
            await jobs.start(RUN_KIND, {"policy": policy}, asked_by=KIND, deadline=deadline, fence=job.fence)
        except LeaseLost:
            raise
        except DwError as error:
            return (f"policy {policy} did not start ({error.message}): run `dwctl backup run {policy}`",)
        return ()


def _encode_tasks(tasks: list[str]) -> bytes:
    """Encodes the operator tasks as JSON, dropping tasks from the end until they fit in a job's result."""
    while len(encoded := json.dumps(tasks).encode()) > RESULT_CHARACTERS_MAX:
        tasks = tasks[:-1]
    return encoded
