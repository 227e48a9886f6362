"""The job backup.run, which takes one backup for a backup policy.

The backup is incremental if possible. Otherwise the job takes a full (base) backup. For that it sets a new changelog
hold, which makes the shards retain all later changes.

Invariant: changes are trimmed from the shards' changelogs only after a manifest or a durable checkpoint includes them
(`dwd.features.backup.capture.tree_builder`).
"""

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial

import structlog

from dwd.base.errors import (
    Busy,
    Conflict,
    Corrupt,
    DwError,
    InvalidArgument,
    StorageFailed,
    Unavailable,
)
from dwd.base.ids import JobId, job_name, stamp_ms
from dwd.base.json_form import from_json, to_json
from dwd.base.units import counted, format_bytes, format_instant
from dwd.features.backup.capture.cut_checks import ListPlaces
from dwd.features.backup.capture.flush import force_flush
from dwd.features.backup.capture.holds import Hold, history_lost_error, hold_name
from dwd.features.backup.capture.policies import require_policy
from dwd.features.backup.capture.policy_cursors import (
    RUN_KIND,
    Loss,
    PolicyCursor,
    control_digest,
    end_archive,
    is_recovered_since_base,
    is_source_current,
    is_source_outdated,
    live_runs,
    policy_cursors,
    read_cursor_hold,
    shards_of,
    source_of,
    summarize_loss,
)
from dwd.features.backup.capture.progress import describe_full_backup, describe_repository_bill, measure_scope
from dwd.features.backup.capture.spread import Peers
from dwd.features.backup.capture.target_faults import is_target_unwritable, start_prune
from dwd.features.backup.capture.tree_builder import NEVER, Cursor, TreeBuilder
from dwd.features.backup.catalogue import repo_lock
from dwd.features.backup.catalogue.entries import Policy, Run, read_manifest_digests, runs
from dwd.features.backup.catalogue.lookup import open_named_repo, parse_location, require_repo
from dwd.features.backup.catalogue.withdrawal import finish_pending_prune
from dwd.features.backup.context import DrContext
from dwd.features.backup.pace import Pace
from dwd.features.backup.repository.archive import archive_ends, find_archive_end
from dwd.features.backup.repository.chain import read_manifest_or_stub
from dwd.features.backup.repository.core import values
from dwd.features.backup.repository.core.values import Manifest
from dwd.features.backup.repository.reader import Reader
from dwd.features.backup.repository.repository import Repository
from dwd.features.backup.repository.targets.port import is_target_full
from dwd.features.backup.repository.writer import Writer, open_writer
from dwd.features.backup.sharing import list_other_nodes
from dwd.meta.core.shard.changelog.commands import HISTORY_LOST, ReleaseHold, SetHold, TrimHistory
from dwd.meta.jobs.kinds import JobKind, JobPlan, RunningJob
from dwd.meta.records import zero_padded_name
from dwd.runtime.concurrency import for_each_concurrent

_log = structlog.get_logger("dwd.dr")

SPEAK_SECONDS = 5.0
ESTIMATE_SECONDS = 3.0
BASES_MAX = 3
"""The maximum number of base backups that one run attempts. The run fails if it loses its changelog in all of them."""
LONG_RUN_SECONDS = 600.0
"""After this long, a run waits for a failed disk or an unmounted target to return, instead of failing at once."""


class RunKind(JobKind):
    """The backup job.

    Its argument `policy` names the backup policy. `full=true` forces a base backup. `automatic=true` marks a backup
    that neither a schedule nor an operator asked for.
    After a cancellation `HoldSweeper` releases the changelog hold, and the next backup or prune handles the files.
    """

    name = RUN_KIND

    def __init__(self, dr: DrContext, peers: Peers | None = None, list_places: ListPlaces = list) -> None:
        self._dr, self._cursors, self._peers, self._list_places = dr, policy_cursors(dr), peers, list_places

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:  # noqa: ARG002 - nothing to force
        flags = {arguments.get(flag, "true") for flag in ("full", "automatic")}
        if arguments.keys() - {"full", "automatic"} != {"policy"} or flags - {"true", "false"}:
            raise InvalidArgument("backup.arguments", f"{self.name} takes policy=NAME and optionally full=true")
        policy = await require_policy(self._dr, arguments["policy"])
        what = f"{policy.scope.bucket}/{policy.scope.prefix}" if policy.scope.bucket else "the whole cluster"
        plan = JobPlan(steps=("back up",), lines=(f"Back up {what} to repository {policy.repo}.",), unit="versions")
        with suppress(TimeoutError):  # a shard that is down must not keep a scheduled backup from starting
            async with asyncio.timeout(ESTIMATE_SECONDS):
                return await self._add_estimate(plan, arguments, policy)
        return plan

    async def _add_estimate(self, plan: JobPlan, arguments: Mapping[str, str], policy: Policy) -> JobPlan:
        dr, record = self._dr, await self._cursors.find(arguments["policy"])
        if record and record.value.last and self._may_continue(arguments, policy, record.value):
            with suppress(Unavailable):
                hold, rows = await read_cursor_hold(dr, record.value)
                if hold.is_intact(rows):
                    since = f"b{record.value.last.backup} of {format_instant(stamp_ms(record.value.last.cut))}"
                    return replace(plan, estimates=(f"an incremental backup copies the changes since {since}",))
        work = await measure_scope(dr, policy.scope)
        nodes = 1 + len(list_other_nodes(dr)) if self._peers else 1
        remote, _, _ = parse_location((await require_repo(dr, policy.repo)).value.location)
        bill = describe_repository_bill(remote, policy, work) if remote else ()
        return replace(plan, total=int(work.objects), estimates=(describe_full_backup(policy, work, nodes), *bill))

    def _may_continue(self, arguments: Mapping[str, str], policy: Policy, track: PolicyCursor) -> bool:
        """Returns whether the run may build on the policy's last backup."""
        if arguments.get("full") == "true" or track.loss:
            return False
        return is_source_current(self._dr, policy, track.source) and not is_source_outdated(track.source)

    async def run(self, job: RunningJob) -> None:
        """Runs the backup while sending heartbeats, because one large object may take hours."""
        done, speed = asyncio.Event(), await self._read_speed(job)

        async def work() -> None:
            try:
                await self._run(job)
            except DwError as error:
                if is_target_unwritable(error):
                    await self._handle_blocked_target(job, error)
                is_storage_fault = isinstance(error, StorageFailed) or is_target_unwritable(error)
                if is_storage_fault and not error.retryable and self._has_run_long(job):
                    raise Unavailable(error.code, error.message, hint=error.hint) from error
                raise
            done.set()

        async def send_heartbeats() -> None:
            while not done.is_set():
                await job.wait(0)
                with suppress(TimeoutError):
                    async with asyncio.timeout(SPEAK_SECONDS):
                        await done.wait()
                if not done.is_set() and speed and await self._read_speed(job) not in {speed, None}:
                    raise Busy("backup.running", "the policy's speed has changed", hint="the job resumes by itself")

        await for_each_concurrent((work, send_heartbeats), lambda act: act(), at_once=2)

    async def _read_speed(self, job: RunningJob) -> tuple[int, bool] | None:
        """Returns the settings of the job's policy that limit its speed, or None if they cannot be read now."""
        with suppress(DwError):
            policy = await require_policy(self._dr, job.arguments["policy"])
            return policy.bytes_per_second, policy.urgent
        return None

    def _has_run_long(self, job: RunningJob) -> bool:
        now_ms = self._dr.clock.unix_ms()
        return bool(job.cursor) and now_ms - from_json(Cursor, job.cursor).started_unix_ms >= LONG_RUN_SECONDS * 1000

    async def _run(self, job: RunningJob) -> None:
        dr, name = self._dr, job.arguments["policy"]
        policy = await require_policy(dr, name)
        if (first := min(live_runs(dr, name), default=job.id)) < job.id:
            raise Busy(
                "backup.running",
                f"job {job_name(first)} is already running a backup for this policy",
                hint="wait for it to finish",
            )
        track = await self._cursors.update(name, lambda old: old or PolicyCursor(), fence=job.fence)
        if track.last is not None and track.last.job == job.id:
            return None
        await repo_lock.acquire_shared(dr, policy.repo, job)
        repository = await open_named_repo(dr, policy.repo)
        await finish_pending_prune(dr, policy.repo, repository)
        writer = await open_writer(repository, dr.cluster)
        await repository.reserve_space()
        cursor = from_json(Cursor, job.cursor) if job.cursor else None
        if cursor is None or not is_source_current(dr, policy, cursor.source):
            cursor = await self._start_incremental(job, policy, track, writer.repository) or await self._start_base(
                job, policy, None
            )
        while True:
            await job.report(cursor=to_json(cursor), flush=True)
            try:
                return await self._take_backup(job, policy, writer, cursor)
            except (Conflict, Corrupt) as error:
                inherited = (cursor.previous or _is_about_pack(error)) and error.code.startswith("repository.")
                if error.code == HISTORY_LOST:
                    await self._keep_copied_data(job, policy)
                if not (error.code == HISTORY_LOST or inherited) or cursor.bases >= BASES_MAX:
                    raise
                _log.info("backup is restarting with a new base", policy=name, reason=error.message)
                if cursor.archive and (previous := await _read_last_manifest(writer.repository, track)):
                    covered, _ = await find_archive_end(writer.repository, previous)
                    await end_archive(dr, name, cursor.archive, covered, error.message)
            cursor = await self._start_base(job, policy, cursor)
            writer = await open_writer(repository, dr.cluster)  # the old one remembers which packs were usable

    async def _keep_copied_data(self, job: RunningJob, policy: Policy) -> None:
        """Protects the abandoned trees from prunes, so that the next base backup need not copy their blocks."""
        name, cursor = job.arguments["policy"], from_json(Cursor, job.cursor)
        if cursor.rows:
            kept = (await repo_lock.read_claims(self._dr, policy.repo)).kept.get(name, ())
            await repo_lock.keep_trees(self._dr, policy.repo, job, name, tuple(dict.fromkeys(kept + cursor.trees)))

    async def _handle_blocked_target(self, job: RunningJob, error: DwError) -> None:
        """Records an alarm that the repository's storage (the target) is full or not mounted.

        If it is full, also releases the repository lock and starts one prune to free space.
        """
        dr, name = self._dr, job.arguments["policy"]
        repo = (await require_policy(dr, name)).repo
        track = await self._cursors.update(
            name, lambda old: replace(old or PolicyCursor(), blocked=error.message), fence=job.fence
        )
        if not is_target_full(error):
            return
        await job.report(blocker=error.message, flush=True)  # saves the cursor whose files the prune will spare
        cursor = from_json(Cursor, job.cursor) if job.cursor else None
        await repo_lock.release_shared(dr, repo, job, cursor.files if cursor else ())
        if track.pruned_for != job.id:
            await start_prune(dr, repo)
            await self._cursors.update(
                name, lambda old: replace(old or PolicyCursor(), pruned_for=job.id), fence=job.fence
            )

    async def verify(self, job: RunningJob) -> None:
        """Reads the manifest back. Fails if data is missing, unless the previous backup lacked the same data."""
        record = await self._cursors.find(job.arguments["policy"])
        if record is None or (run := record.value.last) is None:
            raise Conflict(
                "backup.policy_removed", "the policy was removed during the backup", hint="see `dwctl backup list`"
            )
        manifest = await _read_last_manifest(await open_named_repo(self._dr, record.value.source.repo), record.value)
        if manifest is None:
            raise Corrupt(
                "backup.not_kept", "the manifest is missing from the target", hint="run `dwctl backup verify`"
            )
        if message := manifest.describe_gap():
            raise Corrupt("backup.incomplete", message, hint="run the backup again once that is over")
        caveat = f" {run.shortfall.note}" if run.shortfall and run.shortfall.note else ""
        if manifest.unsaved:
            loss = record.value.loss
            names = f", such as {loss.names}" if loss else ""
            unsaved = counted(manifest.unsaved, "unreadable version", commas=True)
            message = f"backup {manifest.id} is missing the data of {unsaved}{names}"
            if loss is None or loss.found_by == job.id:
                raise Corrupt(
                    "backup.incomplete", message, hint="repair or delete these versions, then run the backup again"
                )
            job.conclude(f"As in the previous run, {message}.{caveat}")
            return
        held, added = format_bytes(manifest.object_bytes), format_bytes(run.added_bytes)
        job.conclude(
            f"Backup {manifest.id} contains {counted(manifest.versions, 'version')} ({held}); {added} written.{caveat}"
        )

    async def _start_incremental(
        self, job: RunningJob, policy: Policy, track: PolicyCursor, repository: Repository
    ) -> Cursor | None:
        """Returns the job's initial progress for an incremental backup, or None if a base backup is needed."""
        if not self._may_continue(job.arguments, policy, track):
            return None
        if (previous := await _read_last_manifest(repository, track)) is None:
            return None
        if track.archive and not policy.continuous:
            name = job.arguments["policy"]
            track = await self._cursors.update(
                name, lambda old: replace(old or PolicyCursor(), archive=0), fence=job.fence
            )
        return Cursor(
            source=track.source,
            hold=track.hold,
            since=previous.cut,
            started_unix_ms=self._dr.clock.unix_ms(),
            previous=previous.path,
            archive=track.archive,
            tree=track.checkpoint.tree if track.checkpoint else previous.tree,
            reached=track.checkpoint.reached if track.checkpoint else NEVER,
        )

    async def _start_base(self, job: RunningJob, policy: Policy, failed: Cursor | None) -> Cursor:
        """Sets a new changelog hold, and returns the job's initial progress for a base backup."""
        dr, scope, source = self._dr, policy.scope, source_of(self._dr, policy)
        record = await self._cursors.find(job.arguments["policy"])
        if record and job.arguments.get("full") != "true" and is_recovered_since_base(dr, record.value):
            source = replace(source, recoveries=0)  # only a base that an operator asks for ends the alarm
        hold = Hold(dr, hold_name(job.arguments["policy"], job.id), shards_of(dr, scope), job.fence)
        await hold.send(ReleaseHold(hold=hold.name))
        await hold.send(SetHold(hold=hold.name, bucket=scope.bucket, prefix=scope.prefix, bytes_max=policy.hold_bytes))
        return Cursor(
            source=source,
            hold=hold.name,
            since=await hold.take_watermark(),
            started_unix_ms=failed.started_unix_ms if failed else dr.clock.unix_ms(),
            bases=failed.bases + 1 if failed else 1,
        )

    async def _take_backup(self, job: RunningJob, policy: Policy, writer: Writer, cursor: Cursor) -> None:
        """Builds the backup's list of object versions, writes its manifest, and saves the policy's progress."""
        dr, name = self._dr, job.arguments["policy"]
        pace = Pace(dr, bytes_per_second=policy.bytes_per_second, gives_way=not policy.urgent)
        builder = TreeBuilder(dr, job, writer, pace, cursor, self._peers)
        cursor, control = await builder.build(self._list_places)
        if (record := await self._cursors.find(name)) and not record.value.blocked:  # repacking needs room first
            cursor = await builder.repack()
        if not is_source_current(dr, policy, cursor.source):
            raise history_lost_error("the shard map changed")
        if not cursor.archive:
            await self._stop_old_archive(job, policy, cursor)
        writer.announce_manifest = partial(_protect_manifest, dr, policy.repo, job)
        manifest = await writer.commit(
            cursor.tree,
            policy=name,
            scope=policy.scope,
            hold=cursor.archive or cursor.cut,
            cut=cursor.cut,
            positions=dict.fromkeys(builder.streams, cursor.cut),
            control=control,
            newest=max(await read_manifest_digests(dr, policy.repo), default=0),
            automatic=job.arguments.get("automatic") == "true",
            archived=archive_ends(await repo_lock.read_archive_stamps(dr, policy.repo), name),
            gap=cursor.shortfall.gap if cursor.shortfall else "",
        )
        run = await self._record_run(job, policy, writer, cursor, manifest)
        loss = await _find_loss(writer.repository, manifest, job.id)
        earlier = record.value if (record := await self._cursors.find(name)) else PolicyCursor()
        loss = earlier.loss if earlier.loss == loss else loss
        if cursor.archive:
            await self._cursors.update(
                name,
                lambda old: replace(old, last=run, loss=loss or old.loss, blocked="") if old else PolicyCursor(),
                fence=job.fence,
            )
        else:
            await builder.use_hold(lambda hold: hold.send(TrimHistory(hold=cursor.hold, through=cursor.cut)))
            track = PolicyCursor(
                source=cursor.source,
                hold=cursor.hold,
                hold_bytes=policy.hold_bytes,
                last=run,
                archive=manifest.hold if policy.continuous else 0,
                loss=loss,
                control=await asyncio.to_thread(control_digest, control),
                control_changed_unix_ms=earlier.control_changed_unix_ms,
            )
            await self._cursors.put(name, track, fence=job.fence)
        _log.info("backup completed", policy=name, backup=manifest.id, versions=manifest.versions)

    async def _record_run(
        self, job: RunningJob, policy: Policy, writer: Writer, cursor: Cursor, manifest: Manifest
    ) -> Run:
        """Records a finished backup, whose checkpoints need no longer be kept."""
        run = Run(
            backup=manifest.number,
            digest=bytes.fromhex((await read_manifest_or_stub(writer.repository, manifest.path))[1]),
            policy=job.arguments["policy"],
            cut=cursor.cut,
            job=job.id,
            started_unix_ms=cursor.started_unix_ms,
            ended_unix_ms=self._dr.clock.unix_ms(),
            added_bytes=cursor.added_bytes,
            shortfall=cursor.shortfall,
        )
        await runs(self._dr, policy.repo).put(zero_padded_name(run.backup), run, fence=job.fence)
        await repo_lock.keep_trees(self._dr, policy.repo, job, run.policy, ())
        return run

    async def _stop_old_archive(self, job: RunningJob, policy: Policy, cursor: Cursor) -> None:
        """Brings the policy's old archive of continuous changes up to the backup's timestamp, and then stops it.

        This must happen before the new manifest, which names a new archive, is written. Readers follow only the newest
        manifest, so they would never find changes that went to the old archive afterward.
        """
        name = job.arguments["policy"]
        record = await self._cursors.find(name)
        if record is None or not (track := record.value).archive:
            return
        if policy.continuous and is_source_current(self._dr, policy, track.source):
            reached = await force_flush(self._dr, name, track, cursor.cut)
            if reached < cursor.cut:
                await end_archive(
                    self._dr,
                    name,
                    track.archive,
                    reached,
                    "the archiver had not caught up when a new base backup was taken",
                )
        await self._cursors.update(name, lambda old: replace(old or PolicyCursor(), archive=0), fence=job.fence)


async def _protect_manifest(dr: DrContext, repo: str, job: RunningJob, path: str, files: tuple[str, ...]) -> None:
    """Makes prunes keep a manifest's files until its number is taken, because its upload may outlive the job."""
    new = repo_lock.PendingSegment(visitor=job_name(job.id), path=path, files=files)

    def add_pending(old: repo_lock.RepoLock | None) -> repo_lock.RepoLock:
        lock = old or repo_lock.RepoLock()
        others = [upload for upload in lock.pending if upload != new and not "manifests/" < upload.path < path]
        return replace(lock, pending=(*others, new)[-repo_lock.PENDING_MAX :])

    await repo_lock.repo_locks(dr).update(repo, add_pending, fence=job.fence)


def _is_about_pack(error: DwError) -> bool:
    """Returns whether a pack is damaged or lost. Even a full backup inherits packs, until they are marked."""
    return error.code == "repository.blob_lacking" or str(error.fields.get("file")).startswith("packs/")


async def _find_loss(repository: Repository, manifest: values.Manifest, job: JobId) -> Loss | None:
    if not manifest.unsaved:
        return None
    loss = summarize_loss(await Reader(repository).sample_unsaved(manifest))
    return loss and replace(loss, versions=manifest.unsaved, found_by=job)


async def _read_last_manifest(repository: Repository, track: PolicyCursor) -> values.Manifest | None:
    """Returns the policy's last manifest, or None if it is missing from the repository or has changed."""
    if track.last is None:
        return None
    try:
        link, digest = await read_manifest_or_stub(repository, values.numbered_path("manifests", track.last.backup))
    except Corrupt:
        return None
    return link if isinstance(link, values.Manifest) and digest == track.last.digest.hex() else None
