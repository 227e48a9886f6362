"""Builds the plan of an undo. It estimates the effect from a sample, within a few seconds for a bucket of any size."""

from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import aclosing
from dataclasses import replace
from itertools import chain, zip_longest

from dwd.base import writers
from dwd.base.errors import Conflict, Corrupt, InvalidArgument, NotFound, SafetyRefused
from dwd.base.escaping import escape_invisible
from dwd.base.frozen import frozen
from dwd.base.ids import JobId, Stamp, stamp_ms
from dwd.base.json_form import from_json, to_json
from dwd.base.settings.frameworks import enabled_frameworks
from dwd.base.units import format_instant, join_first_few
from dwd.base.versions import Versioning
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import SavedVersion
from dwd.features.backup.repository.salvage.view import SalvageView
from dwd.features.backup.restore.sources import Sources
from dwd.features.undo import coverage
from dwd.features.undo.archive import open_archive
from dwd.features.undo.backups import RecoveryPoint, choose_backup, open_source
from dwd.features.undo.coverage import Keeping
from dwd.features.undo.decisions import ACTIONS, NO_END, Decision, Selection, mark_skipped
from dwd.features.undo.scan import Page, Scanner
from dwd.features.undo.settings import SettingsReview, review_settings
from dwd.features.undo.spec import UndoSpec
from dwd.features.undo.tally import Tally
from dwd.meta.core.control.documents import OBJECT_LOCK, VERSIONING
from dwd.meta.core.control.rows import BucketRow, BucketState, Standing
from dwd.meta.core.shard.queries import ListRecentKeys
from dwd.meta.core.shard.trash.commands import ListTrash
from dwd.meta.jobs.kinds import JobPlan
from dwd.meta.trash.buckets import (
    Configuration,
    DeletedBucket,
    DeletedBuckets,
    can_return,
    find_record,
    list_deleted_buckets,
)
from dwd.meta.trash.client import Trash
from dwd.objects.consistency import require_listable, wrong_region_error
from dwd.objects.context import read_current_bucket
from dwd.objects.regions_port import require_port
from dwd.objects.setting_history import hash_setting
from dwd.runtime.concurrency import map_concurrent

SETTINGS, OBJECTS, CHECK = "revert settings", "revert objects", "check objects"
BUCKET = "restore bucket"
DAMAGE_LINES_MAX = 3
PAGE_KEYS = 500
SAMPLE_SECONDS = 3.0
SAMPLE_KEYS = 5_000
"""A plan stops counting after this time, or this many affected keys."""
_ACTIONS = {
    Keeping.VERSIONS: "add versions and delete markers, and destroy none",
    Keeping.SUSPENDED_VERSIONS: "add versions and delete markers, and destroy none",
    Keeping.TRASH: "move the objects that are replaced or go to the trash",
    Keeping.NEW_TRASH: "turn the bucket's trash on if objects are replaced or go, to keep those (--overwrite does not)",
    Keeping.NOWHERE: "replace and delete objects for good",
    Keeping.UNDECIDED: "stop if an object would be replaced or go, since no trash would keep it (see --overwrite)",
}


@frozen
class Details:
    """What the operator has agreed to."""

    created: Stamp
    """The bucket's creation time, which tells it from a later bucket of the same name."""
    point: RecoveryPoint | None
    settings: dict[str, bytes]
    """The digest of the present value of each setting to revert."""
    waits_for_regions: bool
    is_forced: bool = False
    """Whether a loss that can be neither found nor ruled out is only a warning."""


async def plan_undo(sources: Sources, spec: UndoSpec, *, force: bool) -> JobPlan:
    dr = sources.dr
    bucket = await _require_undoable(dr, spec)
    point, backup = await _choose_needed_backup(sources, spec, bucket)
    scanner, keeping = (
        await open_scanner(sources, spec, bucket, point, backup),
        coverage.choose_keeping(dr, spec, bucket),
    )
    record = find_record(dr.meta.view, spec.bucket, bucket.created)
    is_deleted = record is not None and can_return(dr.meta.view, record)
    review, selection = await _review_if_present(dr, spec), scanner.selection
    if selection.is_strong and point is None and keeping is not Keeping.TRASH:
        raise SafetyRefused(
            "undo.needs_backup",
            f"bucket {spec.bucket} uses `strong` consistency, which keeps no versions, and this undo has no backup",
            hint="omit --no-backup, pass --repo, or use the region that has a backup from before --since",
        )
    if selection.is_strong and keeping is Keeping.UNDECIDED and not spec.check:
        raise SafetyRefused(
            "undo.strong_bucket",
            f"bucket {spec.bucket} uses `strong` consistency, which keeps no versions, so an undo cannot be taken back",
            hint="back the bucket up as it is now, then pass --overwrite",
        )
    sample = Sample(dr, scanner)
    await sample.collect(SAMPLE_SECONDS, SAMPLE_KEYS)
    settings = {setting.kind: hash_setting(setting.current) for setting in review.reverted}
    waits, names_keys = not (force or selection.is_strong), may_name_keys(dr, spec.bucket)
    return JobPlan(
        steps=(CHECK,) if spec.check else (BUCKET if is_deleted else SETTINGS, OBJECTS),
        lines=(f"check that nothing is left to undo of {spec.description}; change nothing",)
        if spec.check
        else (
            *_describe(spec, keeping, point, is_deleted=is_deleted),
            *(setting.description for setting in review.reverted),
        ),
        warnings=(
            *(setting.description for setting in review.changed if setting.wanted is None),
            *_list_blind_spots(selection, bucket, point),
            *await coverage.list_former_buckets(dr, spec, bucket),
            *_list_live_writers(dr, spec),
            *(("writes that have not arrived from other regions may be hidden or missed",) if force else ()),
        ),
        estimates=(
            *sample.describe(names_keys=names_keys),
            *scanner.describe_damage(names_keys=names_keys)[:DAMAGE_LINES_MAX],
        ),
        total=sample.tally.actions if sample.is_whole else 0,
        unit="keys",
        details=to_json(
            Details(created=bucket.created, point=point, settings=settings, waits_for_regions=waits, is_forced=force)
        ),
    )


async def list_decisions(sources: Sources, spec: UndoSpec, after: str) -> Page:
    """Returns the plan's next keys. A page that is not the last always ends later than `after`.

    With `spec.check`, it reads the data that would come from a backup, to tell which keys cannot be recovered.
    """
    dr, decisions = sources.dr, list[Decision]()
    bucket = await _require_undoable(dr, spec)
    point, backup = await _choose_needed_backup(sources, spec, bucket)
    scanner = await open_scanner(sources, spec, bucket, point, backup)
    source = await open_source(sources, point, spec, JobId(0)) if point and spec.check else None
    limit = dr.deadline(SAMPLE_SECONDS)
    async with aclosing(scanner.iter_pages(after)) as pages:
        async for page in pages:
            for decision in page.decisions:
                if source and decisions and dr.clock.monotonic() > limit:
                    return Page(decisions, decisions[-1].key, is_last=False)
                decisions.append(await _check_saved_data(source.view, decision) if source else decision)
            if page.after != after and (len(decisions) >= PAGE_KEYS or dr.clock.monotonic() > limit):
                return page._replace(decisions=decisions)
    return Page(decisions, after, is_last=True)


async def _check_saved_data(backup: SalvageView, decision: Decision) -> Decision:
    """Returns the decision as the job would correct it after reading the backup."""
    unreadable = set()
    for saved in (decision.saved, *decision.missing):
        if not isinstance(saved, SavedVersion):
            continue
        try:
            for block in saved.blocks:
                await backup.read_block_of(saved, block)
        except Corrupt:
            unreadable.add(saved.name)
    return mark_skipped([decision], set(), unreadable)[0]


async def open_scanner(
    sources: Sources, spec: UndoSpec, bucket: BucketRow, point: RecoveryPoint | None, backup: SalvageView | None
) -> Scanner:
    """Opens all records of the bucket's past."""
    dr = sources.dr
    selection = await build_selection(dr, spec)
    archive = await open_archive(sources, point.repo, backup, spec) if point and backup else None
    is_archived = archive and archive.is_complete
    selection = replace(
        selection,
        created=bucket.created,
        classes=dr.meta.view.classification(bucket.name),
        now_unix_ms=dr.clock.unix_ms(),
        recorded_after=Stamp(0) if is_archived else (await coverage.read_reach(dr, bucket)).start,
        is_versioned=bucket.versioning is not Versioning.OFF,
    )
    if not selection.is_recorded(spec.since):
        selection = replace(selection, undo_periods=await coverage.list_undo_periods(dr, spec.bucket))
    return Scanner(dr, selection, backup, archive)


async def build_selection(dr: DrContext, spec: UndoSpec, until: Stamp = NO_END) -> Selection:
    """For a `strong` bucket, this also fetches the writes that were decided without this region."""
    if pact := dr.meta.view.get_strong_config(spec.bucket):
        reads = require_port(dr.objects.regions.strong_reads)
        require_listable(await reads.settle_range(pact, spec.prefix, "", deadline=dr.deadline()))
    return Selection(spec=spec, until=until, expiry=(await _review_if_present(dr, spec)).expiry, is_strong=bool(pact))


def may_name_keys(dr: DrContext, bucket: str) -> bool:
    """Returns False under a compliance framework: object names may then be sensitive, and every role can read jobs."""
    return not enabled_frameworks(dr.meta.view.topology(), bucket)


class Sample:
    """The outcomes of the bucket's first keys, and then of those that changed last."""

    def __init__(self, dr: DrContext, scanner: Scanner) -> None:
        self._dr, self._scanner = dr, scanner
        self._by_writer = Counter[str]()
        self.tally = Tally()
        self.is_whole = False

    async def collect(self, seconds: float, keys_max: int) -> None:
        """Reads keys in their order, and if that does not reach the end, by time. Each part takes up to `seconds`."""
        dr, after = self._dr, ""
        limit = dr.deadline(seconds)
        async with aclosing(self._scanner.iter_pages()) as pages:
            async for page in pages:
                self._add(page.decisions)
                after, self.is_whole = page.after, page.is_last
                if sum(self.tally.counts.values()) >= keys_max or dr.clock.monotonic() > limit:
                    break
        if self.is_whole or not self._scanner.selection.created:
            return
        keys = await _list_recent_keys(dr, self._scanner.selection, after)
        limit = dr.deadline(seconds)
        for key in keys:
            if decision := await self._scanner.decide_key(key):
                self._add([decision])
            if dr.clock.monotonic() > limit:
                return

    def describe(self, *, names_keys: bool) -> list[str]:
        lines = list(self.tally.describe(names_keys=names_keys))
        if self._by_writer:
            counts = self._by_writer.most_common()
            names = (f"{escape_invisible(name) or 'unknown'}: {count:,}" for name, count in counts)
            lines.append(f"last writers of the keys that change: {join_first_few(names)}")
        if not self.is_whole:
            return [*lines, "the plan has examined only a part of the bucket; --list names all keys"]
        if not (self.tally.actions or self.tally.unresolved):
            lines.insert(0, "found no key that needs to change")
        if not (self._scanner.has_matched or self.tally.counts):
            lines.append(self._scanner.selection.spec.describe_no_match())
        return lines

    def _add(self, decisions: Iterable[Decision]) -> None:
        for decision in decisions:
            self.tally.add([decision])
            if decision.outcome in ACTIONS:
                self._by_writer[str(decision.writer)] += 1


async def _review_if_present(dr: DrContext, spec: UndoSpec) -> SettingsReview:
    is_present = dr.meta.view.bucket(spec.bucket) is not None
    return await review_settings(dr, spec) if is_present else SettingsReview(changed=(), expiry=(0, 0))


async def _choose_needed_backup(
    sources: Sources, spec: UndoSpec, bucket: BucketRow
) -> tuple[RecoveryPoint, SalvageView] | tuple[None, None]:
    """Opens no repository unasked while the trash has all that was destroyed."""
    dr = sources.dr
    is_required = dr.meta.view.get_strong_config(spec.bucket) and not Trash(dr.meta, dr.clock).seconds(spec.bucket)
    if not (is_required or spec.repo) and (await coverage.read_reach(dr, bucket)).start < spec.since:
        return None, None
    return await choose_backup(sources, spec, bucket) or (None, None)


async def _choose_deleted_bucket(dr: DrContext, spec: UndoSpec) -> DeletedBucket | None:
    """Returns the bucket that lost this name first since the start of the undo, if it is in the trash."""
    former = await list_deleted_buckets(dr.meta.view, spec.bucket)
    if not former:
        return None
    deleted = next((bucket for bucket in reversed(former) if bucket.deleted >= spec.since), former[0])
    remover = writers.Writer(deleted.user, deleted.access_key)
    when, who = format_instant(stamp_ms(deleted.deleted)), escape_invisible(str(remover)) or "an unknown writer"
    message = f"bucket {spec.bucket} was deleted at {when} by {who}"
    if not Selection(spec=spec).selects(deleted.deleted, remover):
        hint = f"select that deletion too, or run `dwctl trash restore {spec.bucket}`"
        raise NotFound("objects.no_such_bucket", f"{message}, which this undo does not select", hint=hint)
    if spec.check:
        raise Conflict("undo.incomplete", message, hint="run the same command without --check")
    return deleted


async def _read_deleted_row(dr: DrContext, deleted: DeletedBucket) -> BucketRow:
    """Returns as much of a deleted bucket's row as a plan needs."""
    pieces = DeletedBuckets(dr.meta, dr.clock).pieces.each(f"{deleted.record_name}/")
    documents = from_json(Configuration, b"".join([piece.value.data async for piece in pieces])).documents
    return BucketRow(
        name=deleted.name,
        owner=deleted.owner,
        profile="",
        state=BucketState.ACTIVE,
        epoch=0,
        created=deleted.created,
        versioning=Versioning.ENABLED if VERSIONING in documents else Versioning.OFF,
        object_lock=documents.get(OBJECT_LOCK, b""),
    )


async def _require_undoable(dr: DrContext, spec: UndoSpec) -> BucketRow:
    await dr.meta.refresh_view(deadline=dr.deadline())
    try:
        bucket = await read_current_bucket(dr.objects, spec.bucket, deadline=dr.deadline())
    except NotFound as error:
        if deleted := await _choose_deleted_bucket(dr, spec):
            return await _read_deleted_row(dr, deleted)
        error.hint = f"to bring back a deleted bucket, run `dwctl restore REPO --bucket {spec.bucket} --at TIME`"
        raise
    federation, replication = dr.meta.view.federation(), dr.meta.view.replication(spec.bucket)
    if federation and not replication.is_full_replica(federation.own):
        raise wrong_region_error(federation, replication, spec.bucket)
    is_unversioned = bucket.versioning is Versioning.OFF
    if spec.overwrite and not (is_unversioned or dr.meta.view.get_strong_config(spec.bucket)):
        raise InvalidArgument("undo.arguments", f"an undo keeps versions in {spec.bucket}", hint="omit --overwrite")
    return bucket


def _describe(spec: UndoSpec, keeping: Keeping, point: RecoveryPoint | None, *, is_deleted: bool) -> Iterator[str]:
    yield f"undo {spec.description}"
    if is_deleted:
        yield f"restore the deleted bucket {spec.bucket} from the trash, and undo the changes to its settings"
    yield f"{_ACTIONS[keeping]}; keys written after the job starts are left alone"
    if point:
        when = format_instant(stamp_ms(point.stamp))
        yield f"take what has no version left from repository {point.repo}, as of {when} or its last archived state"
    if keeping is Keeping.SUSPENDED_VERSIONS:
        yield "change versioning from off to suspended if objects must be kept; it cannot be turned off again"


def _list_blind_spots(selection: Selection, bucket: BucketRow, point: RecoveryPoint | None) -> Iterator[str]:
    if bucket.object_lock:
        yield "returned versions get the bucket's present default retention: correct that first if it was changed"
    spec, blind_spot = selection.spec, coverage.describe_blind_spot(selection, has_backup=point is not None)
    if point and stamp_ms(point.stamp) < stamp_ms(spec.since) - 1:
        yield "the backup is older than the start of the undo: keys without a version also lose the changes in between"
    if not blind_spot:
        return
    yield blind_spot
    if point is None:
        if bucket.versioning is Versioning.SUSPENDED:
            yield "versioning is suspended: a key whose null version was overwritten returns to an older version"
        return
    if bucket.versioning is not Versioning.ENABLED and (spec.access_key or spec.user):
        yield "without versioning, only a key's last writer is known: what others wrote since the backup is not in it"


def _list_live_writers(dr: DrContext, spec: UndoSpec) -> Iterator[str]:
    if spec.access_key:
        answer = dr.meta.view.access_key(spec.access_key)
        if answer.key and answer.user and Standing.DISABLED not in {answer.key.standing, answer.user.standing}:
            yield f"key {spec.access_key} can still write: if it has leaked, run `dwctl key disable` first"


async def _list_recent_keys(dr: DrContext, selection: Selection, after: str) -> list[str]:
    """Returns the last changed keys after `after`, in turn from the trash and from each shard."""
    spec, meta = selection.spec, dr.meta
    query = ListRecentKeys(
        bucket=spec.bucket, prefix=spec.prefix, after_key=after, since=spec.since, writer=spec.access_key or spec.user
    )
    answers = await meta.retry_on_wrong_shard(
        lambda: map_concurrent(
            meta.holders(spec.bucket), lambda group: meta.read_group(group, query, deadline=dr.deadline())
        ),
        deadline=dr.deadline(),
    )
    page = await Trash(meta, dr.clock).page(
        ListTrash(bucket=spec.bucket, created=selection.created, prefix=spec.prefix, since=spec.since, by_time=True)
    )
    removed = [entry.object.key for entry in page.entries if selection.selects(entry.removed, entry.removed_by)]
    turns = zip_longest(removed, *(answer.keys for answer in answers), fillvalue="")
    return [key for key in dict.fromkeys(chain.from_iterable(turns)) if key > after]
