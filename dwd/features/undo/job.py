"""The job bucket.undo.

Invariants:
* What it replaces stays as a version or in the trash, so another undo can take it back (see `coverage.Keeping`).
* It fails unless everything is back. `force` accepts only what it can neither verify nor change.
* All its versions have one timestamp, from the start of the job. A later write in any region therefore stays the
  latest, even if it arrives after the key was reverted. Earlier writes of other regions are awaited first. A bucket
  without versions resolves such a late write as a conflict between regions.
* A repeated page writes nothing twice, because the job recognizes its own versions by that timestamp.
"""

from collections.abc import Iterator, Mapping
from contextlib import aclosing
from dataclasses import dataclass, field, replace

from dwd.base.crdt.clock import SKEW_MS_MAX, dot_at
from dwd.base.errors import Conflict, NotFound, SafetyRefused, Unavailable
from dwd.base.ids import JobId, RegionId, Stamp, job_name, stamp_from_unix_ms, stamp_ms
from dwd.base.json_form import from_json, to_json
from dwd.base.units import DAY_MS, UNIX_MS_MAX, format_instant, join_first_few
from dwd.features.backup.catalogue import repo_lock
from dwd.features.backup.restore.source import Source
from dwd.features.backup.restore.sources import Sources
from dwd.features.backup.wiring import instant_restores
from dwd.features.context import FeatureContext
from dwd.features.undo import coverage
from dwd.features.undo.backups import open_source
from dwd.features.undo.coverage import Keeping
from dwd.features.undo.decisions import MISSING_MAX, NO_END, Decision, Selection, count_unreadable, mark_skipped
from dwd.features.undo.overwriter import Overwriter, overwrite_keys
from dwd.features.undo.planner import (
    BUCKET,
    DAMAGE_LINES_MAX,
    SETTINGS,
    Details,
    may_name_keys,
    open_scanner,
    plan_undo,
)
from dwd.features.undo.reverter import Reverter, revert_edits
from dwd.features.undo.scan import Scanner
from dwd.features.undo.settings import SettingsReview, review_settings
from dwd.features.undo.spec import KIND, UNDO_USER, parse_spec
from dwd.features.undo.tally import Tally
from dwd.meta.core.control.documents import SUSPENDED, VERSIONING
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.control.settings.commands import ChangeSettings, SettingEdit
from dwd.meta.core.shard.restore.commands import CloseVigil, OpenVigil
from dwd.meta.core.shard.trash.commands import TrashEntry
from dwd.meta.jobs.kinds import JobKind, JobPlan, RunningJob
from dwd.meta.trash.buckets import can_return, find_record
from dwd.meta.trash.client import Trash
from dwd.meta.trash.settings import TRASH_PERIOD
from dwd.objects.attribution import identify_job
from dwd.objects.bulk_delete.core.spec import DeleteSpec
from dwd.objects.bulk_delete.job import PendingSenders
from dwd.objects.bulk_delete.listing import Listing
from dwd.objects.bulk_delete.walk import LOOK_SECONDS, read_latest_shard_time, wait_for_older_objects
from dwd.objects.documents import store_document
from dwd.objects.expiration import is_expiring
from dwd.objects.restore_steps import describe_expiry
from dwd.objects.setting_history import hash_setting
from dwd.objects.trash import restore_bucket
from dwd.runtime.pacing import Pacer

TICK_SECONDS = 0.01
"""A pause in which the shards' time passes the job's timestamp."""
_DAMAGE_HINT = (
    "to list every key, repeat the command with `--since {since} --list --check`; "
    "--unattributed undoes changes by unknown writers, and --repo adds a backup"
)
_DOUBT_HINT = "compare the bucket with your own records, then pass --force to `dwctl undo` to accept it"


@dataclass(slots=True)
class _Cursor:
    stamp: Stamp
    after: str = ""
    tally: Tally = field(default_factory=Tally)
    is_complete: bool = False
    has_matched: bool = False
    may_hide_loss: bool = False
    damage: list[str] = field(default_factory=list)
    """Where the backup may lack objects or changes."""
    expiring: int = 0
    """How many of the returned versions a lifecycle rule may expire again within a day."""


def job_kinds(context: FeatureContext) -> tuple[JobKind, ...]:
    return (UndoKind(instant_restores(context).sources, context.regions.failover.gate.find_pending_senders),)


class UndoKind:
    """The undo job. What it has reverted stays if it fails or is canceled."""

    name = KIND

    def __init__(self, sources: Sources, senders: PendingSenders) -> None:
        self._sources, self._senders = sources, senders
        self._results: dict[JobId, str] = {}

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        spec = parse_spec(arguments, self._sources.dr.clock.unix_ms() + SKEW_MS_MAX)
        return await plan_undo(self._sources, spec, force=force)

    def locate_changes(self, arguments: Mapping[str, str]) -> tuple[str, str] | None:
        spec = parse_spec(arguments, self._sources.dr.clock.unix_ms() + SKEW_MS_MAX)
        return None if spec.check else (spec.bucket, spec.prefix)

    async def run(self, job: RunningJob) -> None:
        undo = _Undo(self._sources, self._senders, job)
        if job.step_name == BUCKET:
            await undo.restore_bucket()
        elif job.step_name == SETTINGS:
            await undo.revert_settings()
        else:
            result, live = await undo.revert_objects(), {row.job for row in self._sources.dr.jobs.live()}
            self._results = {other: text for other, text in self._results.items() if other in live} | {job.id: result}

    async def verify(self, job: RunningJob) -> None:
        """Cleans up and reports. A page has counted as done only once its shards had confirmed every key."""
        await self.cancelled(job)
        job.conclude(self._results.get(job.id, "all keys were processed; run with --check to list those left alone"))

    async def cancelled(self, job: RunningJob) -> None:
        await _close_trackers(self._sources, job)


class _Undo:
    """One attempt at a step."""

    def __init__(self, sources: Sources, senders: PendingSenders, job: RunningJob) -> None:
        self._sources, self._senders, self._job, self._dr = sources, senders, job, sources.dr
        self._spec = spec = parse_spec(job.arguments, UNIX_MS_MAX)
        self._details = from_json(Details, job.plan.details)
        self._writer = identify_job(self._dr.meta, UNDO_USER, job.id)
        self._has_trash = bool(Trash(self._dr.meta, self._dr.clock).seconds(spec.bucket))
        scope = DeleteSpec(bucket=spec.bucket, prefix=spec.prefix, all_versions=True, pace=spec.pace)
        self._listing = Listing(meta=self._dr.meta, clock=self._dr.clock, spec=scope)

    async def restore_bucket(self) -> None:
        """Brings the deleted bucket back, and reverts its settings before any object can be read or expire."""
        dr = self._dr
        await dr.meta.refresh_view(deadline=dr.deadline())
        deleted = find_record(dr.meta.view, self._spec.bucket, self._details.created)
        if deleted and can_return(dr.meta.view, deleted):
            await restore_bucket(dr.objects, deleted, deadline=dr.deadline())
        await self._listing.require_same_bucket(self._details.created)
        for setting in (await review_settings(dr, self._spec)).reverted:
            await self._store_setting(setting.kind, setting.current, setting.wanted or b"")

    async def revert_settings(self) -> None:
        """Reverts the planned settings that nobody has changed since."""
        await self._listing.require_same_bucket(self._details.created)
        for setting in (await review_settings(self._dr, self._spec)).changed:
            if setting.wanted is not None and self._details.settings.get(setting.kind) == hash_setting(setting.current):
                await self._store_setting(setting.kind, setting.current, setting.wanted)

    async def revert_objects(self) -> str:
        """Reverts or checks all keys, and returns the result. Raises Conflict if damage remains."""
        job, spec, source = self._job, self._spec, None
        cursor = from_json(_Cursor, job.cursor) if job.cursor else await self._begin()
        await wait_for_older_objects(job, self._listing)
        while self._details.waits_for_regions and (pending := await self._senders(spec.bucket, cursor.stamp)):
            advice = "if a region is lost, cancel the job and pass --force"
            await job.report(blocker=f"earlier writes from {join_first_few(pending)}; {advice}")
            await job.wait(LOOK_SECONDS)
        if point := self._details.point:
            await repo_lock.acquire_shared(self._dr, point.repo, job)
            source = await open_source(self._sources, point, spec, job.id)
        bucket = await self._listing.require_same_bucket(self._details.created)
        scanner = await open_scanner(self._sources, spec, bucket, point, source.view if source else None)
        if not spec.check:
            scanner.selection = replace(scanner.selection, until=cursor.stamp, own=self._writer)
        while not cursor.is_complete:
            await self._process_pages(scanner, bucket, source, cursor)
        return await self._conclude(cursor, scanner.selection, bucket)

    async def _begin(self) -> _Cursor:
        job, spec, meta = self._job, self._spec, self._dr.meta
        for group in meta.holders(spec.bucket) if self._details.point and not spec.check else ():
            await job.shard(group, OpenVigil(job=job.id, bucket=spec.bucket, prefix=spec.prefix))
        now_ms, federation = stamp_ms(await read_latest_shard_time(job, self._listing)), meta.view.federation()
        cursor = _Cursor(dot_at(stamp_from_unix_ms(now_ms + 1), federation.own.number if federation else RegionId(0)))
        await job.report(cursor=to_json(cursor), flush=True)
        await job.wait(TICK_SECONDS)
        return cursor

    async def _process_pages(self, scanner: Scanner, bucket: BucketRow, source: Source | None, cursor: _Cursor) -> None:
        """Advances the cursor to the end, or to a page that must be read again because a key has changed."""
        job, clock, pacer = self._job, self._dr.clock, Pacer(self._spec.pace)
        began = clock.monotonic()
        async with aclosing(scanner.iter_pages(cursor.after)) as pages:
            async for page in pages:
                if self._has_trash and not scanner.is_archived and await self._has_trash_shrunk(scanner, bucket):
                    return
                if scanner.may_hide_loss and not cursor.may_hide_loss:  # the writes may remove the evidence
                    cursor.may_hide_loss = True
                    await job.report(cursor=to_json(cursor), flush=True)
                decisions = page.decisions if self._spec.check else await self._write(page.decisions, source, cursor)
                if decisions is None:
                    await job.wait(pacer.compute_pause(clock.monotonic() - began))
                    return
                if not self._spec.check:
                    edited = [row for decision in decisions for row in decision.edited]
                    await revert_edits(self._dr, bucket, scanner.selection, edited)
                    cursor.expiring += sum(map(self._count_expiring, decisions))
                    if any(len(decision.edited) == MISSING_MAX for decision in decisions):
                        return
                cursor.tally.add(decisions)
                damage = scanner.describe_damage(names_keys=may_name_keys(self._dr, bucket.name))
                cursor.damage = list(dict.fromkeys((*cursor.damage, *damage)))[:DAMAGE_LINES_MAX]
                cursor.has_matched |= scanner.has_matched
                cursor.after, cursor.is_complete, done = page.after, page.is_last, cursor.tally.actions
                total = job.plan.total and max(done, job.plan.total)
                await job.report(done=done, total=total, cursor=to_json(cursor), flush=page.is_last)
                if not page.is_last:
                    await job.wait(pacer.compute_pause(clock.monotonic() - began))
                began = clock.monotonic()

    def _count_expiring(self, decision: Decision) -> int:
        now_ms = self._dr.clock.unix_ms()
        rows = [
            (entry.object, stamp_ms(entry.object.modified))
            for entry in decision.missing
            if isinstance(entry, TrashEntry)
        ]
        return sum(
            any(
                is_expiring(self._dr.objects, row, written_ms, now_ms + DAY_MS, is_noncurrent=is_noncurrent)
                for is_noncurrent in (False, written_ms < now_ms)
            )
            for row, written_ms in (*rows, *([(decision.source, now_ms)] if decision.source else ()))
        )

    async def _has_trash_shrunk(self, scanner: Scanner, bucket: BucketRow) -> bool:
        """Tells the scanner if the trash has given way. It would otherwise take an overwritten key for a new one."""
        start, selection = (await coverage.read_reach(self._dr, bucket)).start, scanner.selection
        if start < self._spec.since or min(start, selection.until) <= selection.recorded_after:
            return False
        scanner.selection = replace(selection, recorded_after=NO_END)  # it may keep shrinking
        return True

    async def _write(self, decisions: list[Decision], source: Source | None, cursor: _Cursor) -> list[Decision] | None:
        """Carries out a page's decisions. Returns what has happened, or None if the page must be read again."""
        due = [decision for decision in decisions if decision.needs_write]
        missing = [version for decision in decisions for version in decision.missing]
        if not (due or missing):
            return decisions
        dr, job, budget = self._dr, self._job, self._sources.budget
        bucket = await self._prepare_bucket(replaces=any(decision.latest for decision in due))
        if dr.meta.view.get_strong_config(bucket.name):
            if source:
                overwriter = Overwriter(source, job, bucket, budget)
                return mark_skipped(decisions, await overwriter.overwrite(due), overwriter.unreadable)
            return mark_skipped(decisions, await overwrite_keys(dr, job, bucket, due), set())
        reverter = Reverter(dr, job, bucket, cursor.stamp)
        if not await reverter.revert([decision for decision in due if decision.saved is None]):
            return None
        saved = [decision.saved for decision in due if decision.saved]
        skipped = await reverter.restore(saved, source, budget) if source else set()
        await reverter.remove_obstacles(decisions)
        is_applied = await reverter.put_back(missing, source, budget)
        full = (decision for decision in decisions if len(decision.missing) == MISSING_MAX)
        is_applied &= not any(decision.obstacle for decision in decisions)  # its removal may uncover a bad version
        if not is_applied or any(count_unreadable(decision, reverter.unreadable) < MISSING_MAX for decision in full):
            cursor.has_matched = True
            return None
        return mark_skipped(decisions, skipped, reverter.unreadable)

    async def _prepare_bucket(self, *, replaces: bool) -> BucketRow:
        """Makes the bucket keep the objects that are about to be replaced, and returns it. Raises SafetyRefused."""
        bucket = await self._listing.require_same_bucket(self._details.created)
        keeping = coverage.choose_keeping(self._dr, self._spec, bucket)
        if replaces and keeping is Keeping.SUSPENDED_VERSIONS:
            await self._store_setting(VERSIONING, b"", SUSPENDED)
        elif replaces and keeping is Keeping.NEW_TRASH:
            period = TRASH_PERIOD.kind.store(TRASH_PERIOD.default)
            edit = SettingEdit(key=TRASH_PERIOD.key(bucket=bucket.name), value=period)
            reason = f"keeps what {job_name(self._job.id)} replaces"
            await self._job.control(ChangeSettings(edits=(edit,), by=UNDO_USER, reason=reason))
        elif replaces and keeping is Keeping.UNDECIDED:
            await _close_trackers(self._sources, self._job)
            raise SafetyRefused(
                "undo.incomplete",
                f"bucket {bucket.name} has no versioning or trash, so the undo would destroy the objects it replaces",
                hint=f"run `dwctl settings set trash.period 7d --bucket {bucket.name}`, or pass --overwrite",
            )
        else:
            return bucket
        return await self._listing.require_same_bucket(self._details.created)

    async def _store_setting(self, kind: str, current: bytes, wanted: bytes) -> None:
        """Stores a setting by compare-and-swap, which is harmless if a former runner does it late."""
        dr, bucket = self._dr, self._spec.bucket
        try:
            await store_document(
                dr.objects, bucket, kind, wanted, replaces=current, writer=self._writer, deadline=dr.deadline()
            )
        except Conflict as error:
            if error.code in {"meta.document_changed", "meta.bucket_stale"}:
                raise Unavailable(error.code, error.message) from error
            raise

    def _describe_changes(self, cursor: _Cursor, review: SettingsReview) -> Iterator[str]:
        spec, left = self._spec, [setting.kind for setting in review.changed]
        yield from cursor.tally.describe(names_keys=may_name_keys(self._dr, spec.bucket), is_done=not spec.check)
        if not spec.check and (reverted := sorted(self._details.settings.keys() - left)):
            yield f"settings reverted: {', '.join(reverted)}"
        if left:
            yield f"changed settings to review: {', '.join(left)}"
        if cursor.expiring:
            yield describe_expiry(cursor.expiring)

    async def _require_known_writer(self, review: SettingsReview) -> None:
        if not (review.has_matched or self._details.is_forced or await coverage.is_known_writer(self._dr, self._spec)):
            await _close_trackers(self._sources, self._job)
            raise NotFound(
                "undo.unknown_writer",
                f"found no such key or user, and {self._spec.describe_no_match()}",
                hint="correct the name, or pass --force if it has been deleted or is no S3 user's",
            )

    async def _conclude(self, cursor: _Cursor, selection: Selection, bucket: BucketRow) -> str:
        """Returns the job's result. Raises Conflict if damage remains or cannot be ruled out."""
        tally, has_backup = cursor.tally, self._details.point is not None
        spec, review = self._spec, await review_settings(self._dr, self._spec)
        parts = list(self._describe_changes(cursor, review))
        if spec.check and (tally.actions or review.reverted):
            message = f"changes are left to undo: {'; '.join(parts)}"
            raise Conflict("undo.incomplete", message, hint="run the same command without --check")
        has_written = not spec.check and bool(tally.actions or self._details.settings)
        if not (cursor.has_matched or tally.counts):
            parts.append(spec.describe_no_match())
            await self._require_known_writer(review)
        if blind_spot := coverage.describe_blind_spot(selection, has_backup=has_backup):
            parts.append(blind_spot)
        keeping = coverage.choose_keeping(self._dr, spec, bucket)
        if has_written and keeping in {Keeping.VERSIONS, Keeping.SUSPENDED_VERSIONS, Keeping.TRASH}:
            since = format_instant(stamp_ms(spec.since))
            parts.append(
                f"to take this back: dwctl undo {spec.bucket} --since {since} --key {self._writer.key} --no-backup"
            )
        former = await coverage.list_former_buckets(self._dr, spec, bucket)
        if doubt := await coverage.explain_unverifiable(
            self._dr, selection, bucket, may_hide_loss=cursor.may_hide_loss
        ):
            parts.insert(0, doubt)
        if tally.keeping_edits:
            parts.insert(0, doubt := f"keys with edits that an undo cannot revert: {tally.keeping_edits:,}")
        parts[:0] = cursor.damage
        is_damaged = bool(tally.unresolved or former or cursor.damage)
        if is_damaged or (doubt and not self._details.is_forced):
            await _close_trackers(self._sources, self._job)
            hint = _DAMAGE_HINT.format(since=format_instant(stamp_ms(spec.since))) if is_damaged else _DOUBT_HINT
            raise Conflict("undo.incomplete", f"the undo is incomplete: {'; '.join(former + parts)}", hint=hint)
        if not has_written and BUCKET not in self._job.plan.steps:
            parts.insert(0, "nothing is left that this undo would change")
        return "; ".join(parts)


async def _close_trackers(sources: Sources, job: RunningJob) -> None:
    if from_json(Details, job.plan.details).point:
        for group in sources.dr.meta.holders(job.arguments["bucket"]):
            while (await job.shard(group, CloseVigil(job=job.id))).more:
                await job.report()
