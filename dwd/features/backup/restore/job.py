"""The restore job, backup.restore. It never writes to the backup repository."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from functools import partial

import structlog

from dwd.base import gates
from dwd.base.errors import (
    Conflict,
    Corrupt,
    DwError,
    NotFound,
    StorageFailed,
    Unavailable,
    VersionRefused,
)
from dwd.base.estimates import Work
from dwd.base.ids import CONTROL_GROUP, JobId, Stamp, job_name
from dwd.base.json_form import from_json
from dwd.base.units import counted, format_bytes
from dwd.features.backup.catalogue import repo_lock
from dwd.features.backup.catalogue.lookup import find_truncation_warnings, offer_earlier_repo
from dwd.features.backup.core.saved import Scope
from dwd.features.backup.core.saved_control import SavedControl
from dwd.features.backup.repository.archive import FOR_EVER
from dwd.features.backup.repository.reader import read_named_key_states
from dwd.features.backup.repository.salvage.view import SalvageView
from dwd.features.backup.restore import attempts, history, outcome, records
from dwd.features.backup.restore.attempts import shards_of
from dwd.features.backup.restore.completion import dismiss_completed
from dwd.features.backup.restore.core.projection import Step, project_restore
from dwd.features.backup.restore.core.spec import KIND, RestoreSpec, VersionChoice, format_stamp_time, parse_spec
from dwd.features.backup.restore.destination import execute_commands, make_deleting_error
from dwd.features.backup.restore.gaps import GAPS_MAX, list_gaps
from dwd.features.backup.restore.history import Proof, Restoration
from dwd.features.backup.restore.item_loop import Tally
from dwd.features.backup.restore.item_step import process_items, save_position
from dwd.features.backup.restore.notices import announce_restores
from dwd.features.backup.restore.peers import RestorePeers, find_crew
from dwd.features.backup.restore.planner import (
    BEGIN,
    OBJECTS,
    SETTINGS,
    plan_restore,
    truncate_notes,
)
from dwd.features.backup.restore.progress import clear_pending_state, manual_steps, pending_restores
from dwd.features.backup.restore.settings import Settings
from dwd.features.backup.restore.source import Source, requested_view
from dwd.features.backup.restore.sources import Sources
from dwd.features.backup.restore.speeds import read_speeds
from dwd.features.backup.restore.superseded import end_superseded
from dwd.meta.core.control.backup_rules import Resumed
from dwd.meta.core.control.rows import Standing
from dwd.meta.core.fencing import Fence
from dwd.meta.core.shard.restore.commands import CloseVigil
from dwd.meta.jobs.kinds import JobPlan, RunningJob

_log = structlog.get_logger("dwd.dr")

GIVE_UP = "give the restore up"
"""The only step of a restore with `--versions none` that cannot use its backup. It abandons earlier attempts."""


class RestoreKind:
    """The restore job, whose arguments `parse_spec` reads. Restored data stays if it fails or is canceled."""

    name = KIND

    def __init__(
        self,
        sources: Sources,
        flush: Callable[[str, Stamp], Awaitable[None]],
        flush_collected: Callable[[str], Awaitable[None]] | None = None,
        peers: RestorePeers | None = None,
        release: Callable[[Fence, Scope, bool], Awaitable[list[str]]] | None = None,
    ) -> None:
        """Creates the job kind.

        `flush` takes a repository and a timestamp. It waits a limited time for this cluster's continuous backups to
        that repository to reach the timestamp. `flush_collected` archives the changes that wait for an interval.
        Without `peers`, no other node takes part. `release` makes backup policies release the replaced blocks.
        """
        self._flush_collected, self._peers, self._release = flush_collected, peers, release
        self._sources, self._dr, self._flush = sources, sources.dr, flush

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        del force
        spec, view = parse_spec(arguments), None
        try:
            async with offer_earlier_repo(self._dr, spec.repo):
                view = await self._open_view(spec)
                return await self._plan(spec, view)
        except DwError as error:
            is_of_cluster = error.code.startswith(("meta.", "raft.", "rpc."))
            is_unreadable = not is_of_cluster and (view is None or isinstance(error, Corrupt | StorageFailed))
            if spec.versions is not VersionChoice.NONE or not is_unreadable or not await self._can_abandon(spec):
                raise
            if spec.accounts or spec.connect:
                error.hint = "to abandon the restore without its backup, omit --accounts and --connect"
                raise
            return JobPlan(
                steps=(GIVE_UP,),
                lines=(f"abandon the unfinished restore from repository {spec.repo}; data already restored is kept",),
                warnings=("missing versions and settings will not be restored, and their locks no longer apply",),
                estimates=(f"the backup cannot be used: {error.message}",),
            )

    async def _can_abandon(self, spec: RestoreSpec) -> bool:
        pending = not spec.scope.bucket and await pending_restores(self._dr).find(spec.repo) is not None
        is_incomplete = any(outcome.is_covered(entry, spec) for entry in history.list_incomplete_restores(self._dr))
        return pending or is_incomplete or bool(await attempts.list_ended_attempts(self._dr, spec))

    async def _open_view(self, spec: RestoreSpec) -> SalvageView:
        """Opens the requested backup state. If continuous backup is not that far yet, waits for it and tries again."""
        reader = await self._sources.reader(spec.repo)
        if spec.restores_latest and self._flush_collected:
            await self._flush_collected(spec.repo)
        try:
            return await requested_view(reader, spec)
        except NotFound as error:
            if spec.at is None or error.code != "repository.not_covered":
                raise
            await self._flush(spec.repo, spec.at)
            return await requested_view(reader, spec)

    async def _plan(self, spec: RestoreSpec, view: SalvageView) -> JobPlan:
        earlier = await attempts.find_earlier_attempts(self._dr, spec)
        self._require_room(spec)
        source = Source(self._dr, spec, view, job=JobId(0), started=FOR_EVER, earlier=earlier)
        plan = await plan_restore(source, partial(describe_duration, source, self._peers))
        damage = (view.describe_later_damage(), *view.doubts, *(lost.error.message for lost in view.losses))
        losses = truncate_notes([f"THE REPOSITORY IS DAMAGED: {line}" for line in dict.fromkeys(damage) if line])
        gap = filter(None, [view.manifest.describe_gap()])
        return replace(plan, estimates=(*plan.estimates, *losses, *gap, *await self._find_losses(spec)))

    def _require_room(self, spec: RestoreSpec) -> None:
        """Raises Conflict if there are too many open restores to add one. None of them may be forgotten."""
        gaps = list_gaps(self._dr)
        if len(gaps) >= GAPS_MAX and spec.fills_target and not any(gap.spec.is_same_restore(spec) for gap in gaps):
            message = f"{len(gaps)} restores are running, unfinished or incomplete"
            raise Conflict("restore.too_many", message, hint="finish or abandon some; `dwctl status` names them")

    async def queued(self, job: JobId, arguments: Mapping[str, str]) -> None:
        """Starts tracking client changes when the job is queued (see `Queued`).

        Objects that clients delete while the job waits for a runner therefore stay deleted.
        """
        await attempts.begin_attempt(self._dr, job, arguments)

    def locate_changes(self, arguments: Mapping[str, str]) -> tuple[str, str] | None:
        spec = parse_spec(arguments)
        is_replacing = spec.overwrite and spec.versions is not VersionChoice.NONE and not spec.only_repairs
        return (spec.target.bucket, spec.target.prefix) if is_replacing else None

    async def run(self, job: RunningJob) -> None:
        if job.step_name == GIVE_UP:
            await self._abandon(job)
            return
        if job.step_name == BEGIN:
            await self._begin(job)
            return
        source = await self._sources.get_source(job.id, job.arguments)
        if job.step_name == SETTINGS:
            await self._restore_control_state(job, source)
            return
        try:
            async with offer_earlier_repo(self._dr, source.spec.repo):
                await process_items(job, source, self._sources.budget, self._peers)
        except StorageFailed as error:
            if error.retryable or "file" not in error.fields or source.spec.drill:
                raise
            # A network file system gives I/O errors during an outage, and a failed job would lose its position.
            raise Unavailable(error.code, error.message, hint=error.hint, **error.fields) from error

    async def verify(self, job: RunningJob) -> None:
        if GIVE_UP in job.plan.steps:
            job.conclude("the restore was abandoned without its backup, so versions and settings may be missing")
            return
        record = await history.read_restore_record(self._dr, job.id)
        proof = record.proof
        await self.cancelled(job)
        whole = proof is not None and not (
            proof.spared or proof.kept or proof.left_out or proof.unsaved or proof.missing
        )
        if proof is None or not (proof.has_damage or record.manifest_root in {"", proof.saved_root}):
            raise Corrupt(
                "restore.unproven",
                "the backed-up metadata does not match the root hash in the manifest",
                hint="verify the backup",
            )
        if whole and proof.restored_root != proof.saved_root:
            raise Corrupt(
                "restore.unproven",
                "the restored data does not match the root hash of the backup",
                hint="run the restore again",
            )
        has_loss, spec = outcome.has_loss(record, proof), parse_spec(job.arguments)
        record = replace(record, ended_unix_ms=self._dr.clock.unix_ms(), arguments=job.arguments if has_loss else {})
        await history.save_restore_record(self._dr, job, record)
        await outcome.update_status(self._dr, job.fence, record, proof, spec)
        await self._end_attempts(job, record, keeps_tracker=has_loss and spec.fills_target)
        notes = await dismiss_completed(self._dr, job, record) if spec.is_selective else []
        notes += await end_superseded(self._sources, job) if spec.fills_target else []
        await history.trim_restore_records(self._dr)
        if has_loss:
            raise await outcome.make_incomplete_error(self._dr, record, proof)
        found_none = spec.damaged and not (proof.proven or proof.spared or proof.kept or proof.left_out)
        result = ("no version is damaged; " if found_none else "") + (
            f"restored the state as of {format_stamp_time(record.recovered)}; versions read back and verified: "
            f"{proof.proven:,} ({format_bytes(proof.proven_bytes)}), root {proof.restored_root}"
        )
        if record.sample:
            result = f"ONLY A SAMPLE of {record.sample}: {result}"
        if not whole:
            result += f"; changed by clients: {proof.spared:,}, existing versions kept: {proof.kept:,}"
            result += f", conflict records skipped: {proof.left_out:,}"
        if record.deleted_locked:
            result += (
                "; versions that are LOCKED in the backup but were deleted during the restore: "
                f"{record.deleted_locked:,}"
            )
            result += " (restore again to recover them)"
        if proof.repaired:
            result += f"; unreadable versions repaired: {proof.repaired:,}"
        notes += await self._release_replaced_blocks(job, spec, proof)
        _log.info("restore verified", job=job_name(job.id), repo=record.repo, backup=record.backup)
        job.conclude("; ".join((result, *(f"TO DO: {task}" for task in record.remaining), *notes, *record.notes)))

    async def _end_attempts(self, job: RunningJob, record: Restoration, *, keeps_tracker: bool) -> None:
        """Call it after any loss is recorded, so that the target never looks complete in between."""
        dr, ended = self._dr, record.earlier.jobs
        if keeps_tracker and dr.meta.version(CONTROL_GROUP) >= gates.LOSS_TRACKERS:
            await attempts.keep_tracker(dr, job.id, job.fence)
        else:
            ended = (*ended, job.id)
        for attempt in ended:
            await attempts.end_attempt(dr, attempt)

    async def _release_replaced_blocks(self, job: RunningJob, spec: RestoreSpec, proof: Proof) -> list[str]:
        has_replaced = proof.repaired or (spec.only_repairs and proof.proven)
        return await self._release(job.fence, spec.target, spec.only_repairs) if self._release and has_replaced else []

    async def cancelled(self, job: RunningJob) -> None:
        """Stops tracking client changes for this job. The shared deletion tracker stays open for a retry."""
        self._sources.forget(job.id)
        if job.step_name == OBJECTS and job.cursor:
            await save_position(self._dr, job, from_json(Tally, job.cursor))
        for group in attempts.shards_of(self._dr, parse_spec(job.arguments)):
            while (await job.shard(group, CloseVigil(job=job.id))).more:
                await job.report()

    async def _abandon(self, job: RunningJob) -> None:
        dr, spec = self._dr, parse_spec(job.arguments)
        await clear_pending_state(dr, job, spec)
        await outcome.dismiss_incomplete(dr, job.fence, spec)
        await self.cancelled(job)
        for attempt in await attempts.list_ended_attempts(dr, spec, before=job.id):
            await attempts.end_attempt(dr, attempt.job)
        await attempts.end_attempt(dr, job.id)
        started = (await dr.jobs.get(job.id, deadline=dr.deadline())).created
        record = Restoration(job=job.id, repo=spec.repo, backup="", recovered=Stamp(0), started=started)
        await history.save_restore_record(self._dr, job, replace(record, ended_unix_ms=dr.clock.unix_ms()))
        await history.trim_restore_records(dr)

    async def _begin(self, job: RunningJob) -> None:
        dr, spec = self._dr, parse_spec(job.arguments)
        self._sources.forget_ended()
        await attempts.begin_attempt(dr, job.id, job.arguments, job.fence)
        for attempt in await attempts.list_ended_attempts(dr, spec, before=job.id) if spec.fresh else ():
            await attempts.end_attempt(dr, attempt.job)
        await repo_lock.acquire_shared(dr, spec.repo, job)
        view = await requested_view(reader := await self._sources.reader(spec.repo), spec)
        manifest = view.manifest
        entire = spec.versions is VersionChoice.ALL and spec.scope.covers(manifest.scope.bucket, manifest.scope.prefix)
        entire = entire and spec.reads_all_names
        record = Restoration(
            job=job.id,
            repo=spec.repo,
            backup=manifest.id,
            recovered=view.stamp,
            started=(await dr.jobs.get(job.id, deadline=dr.deadline())).created,
            manifest_root=manifest.content_root if entire and view.stamp == manifest.cut else "",
            accounts=spec.accounts and not spec.scope.bucket,
            earlier=await attempts.find_earlier_attempts(dr, spec, before=job.id),
            sample=job.arguments.get("sample", ""),
            lost_changes=await outcome.describe_lost_changes(dr, spec, reader, view),
            saved_scope=manifest.scope,
        )
        await history.save_restore_record(self._dr, job, record)
        await announce_restores(dr)

    async def _restore_control_state(self, job: RunningJob, source: Source) -> None:
        """Restores the saved cluster-wide metadata, such as buckets, users and settings."""
        dr, spec, settings = self._dr, source.spec, Settings(source)
        await dr.meta.refresh_view(deadline=dr.deadline())
        control = await self._apply_later_key_states(source, await source.control(), settings)
        targets = {spec.bucket_for(saved.name) for saved in control.buckets}
        for row in dr.meta.view.deleting_buckets():
            if row.name in targets:
                raise make_deleting_error(row)
        await execute_commands(dr, job, settings.plan_commands(control), settings)
        if settings.restores_accounts and not spec.scope.bucket:
            await dr.meta.refresh_view(deadline=dr.deadline())
            await records.restore_records(dr, job, control, drill=spec.drill)
        for record in (
            await records.list_paused_records(dr, Resumed.ON_CONNECT) if spec.connect and not spec.scope.bucket else ()
        ):
            await records.resume_paused_record(dr, job, record)
        tasks = truncate_notes((*await self._find_losses(spec), *manual_steps(source, control)))
        restored = await history.read_restore_record(dr, job.id)
        if spec.versions is VersionChoice.NONE:  # such a restore accepts the loss
            tasks = truncate_notes((*source.view.doubts, *tasks))
        else:
            restored = replace(restored, doubts=truncate_notes(source.view.doubts))
        await history.save_restore_record(
            self._dr, job, replace(restored, remaining=tasks, settled=True, settled_unix_ms=dr.clock.unix_ms())
        )

    async def _find_losses(self, spec: RestoreSpec) -> tuple[str, ...]:
        """Returns warnings if a restore of `latest` misses data that the repository has lost."""
        if not spec.restores_latest:
            return ()
        return truncate_notes(
            await find_truncation_warnings(self._dr, spec.repo, await self._sources.reader(spec.repo))
        )

    async def _apply_later_key_states(self, source: Source, control: SavedControl, settings: Settings) -> SavedControl:
        """Marks encryption keys as disabled if they were disabled after the recovery point, so they stay disabled."""
        lacking = {name for name, _ in control.named_keys if settings.may_configure(self._dr.meta.view.named_key(name))}
        if not lacking:
            return control
        try:
            newest = await read_named_key_states(await self._sources.reader(source.spec.repo), source.view.manifest)
        except (Corrupt, NotFound, VersionRefused) as error:
            settings.notes.append(
                f"cannot determine which named keys were disabled after the restore point: {error.message}"
            )
            return control
        keys = dict(control.named_keys)
        for name, status in newest.items():
            if name in lacking and keys[name] is Standing.ENABLED is not status:
                keys[name] = status
                settings.notes.append(
                    f"named key {name} was disabled later and remains disabled: see `dwctl keyring enable`"
                )
        return replace(control, named_keys=tuple(keys.items()))


async def describe_duration(
    source: Source, peers: RestorePeers | None, work: Mapping[Step, Work], read_bytes_per_second: float
) -> list[str]:
    """Returns the projected time on the nodes that can take part now, and the lines that say what it rests on."""
    dr, spec = source.dr, source.spec
    crew, absent = await find_crew(
        dr,
        peers if spec.reads_all_names else None,
        spec.repo,
        source.view.manifest.id,
        shards=len(shards_of(dr, spec)),
    )
    measured = await read_speeds(dr, spec.repo)
    projection = project_restore(
        work, crew, measured, bytes_per_second=spec.bytes_per_second, read_bytes_per_second=read_bytes_per_second
    )
    lines = [f"projected time: {projection}", *projection.basis]
    if not measured:
        lines.append("later plans use the measured speed of a restore, or of `dwctl drill run full-restore`")
    if absent:
        lines.append(
            f"{counted(absent, 'other node takes', 'other nodes take')} no part: a node must answer, "
            "and be able to read the repository"
        )
    return lines
