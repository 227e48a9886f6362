"""Builds the plan of an undo."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import aclosing

from dwd.base import writers
from dwd.base.errors import InvalidArgument, NotFound, SafetyRefused
from dwd.base.escaping import escape_invisible
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, Stamp, stamp_ms
from dwd.base.json_form import to_json
from dwd.base.settings.frameworks import enabled_frameworks
from dwd.base.units import format_instant, join_first_few
from dwd.base.versions import Versioning
from dwd.features.backup.context import DrContext
from dwd.features.backup.repository.view import View
from dwd.features.backup.restore.sources import Sources
from dwd.features.undo.backups import RecoveryPoint, choose_backup
from dwd.features.undo.decisions import NO_END, Decision, Selection
from dwd.features.undo.scan import Page, scan
from dwd.features.undo.settings import review_settings
from dwd.features.undo.spec import UndoSpec
from dwd.features.undo.tally import Tally
from dwd.meta.core.command_versions import version_needed_error
from dwd.meta.core.control.rows import BucketRow, Standing
from dwd.meta.jobs.kinds import JobPlan
from dwd.objects.consistency import require_listable, wrong_region_error
from dwd.objects.context import read_current_bucket
from dwd.objects.regions_port import require_port
from dwd.objects.setting_history import hash_setting

SETTINGS, OBJECTS, CHECK = "revert settings", "revert objects", "check objects"
PAGE_KEYS = 500
SAMPLE_SECONDS = 3.0
SAMPLE_KEYS = 5_000
"""A plan stops counting after this time, or this many affected keys."""


@frozen
class Details:
    """What the operator has agreed to."""

    created: Stamp
    """The bucket's creation time, which tells it from a later bucket of the same name."""
    point: RecoveryPoint | None
    settings: dict[str, bytes]
    """The digest of the present value of each setting to revert."""
    waits_for_regions: bool


async def plan_undo(sources: Sources, spec: UndoSpec, *, force: bool) -> JobPlan:
    dr = sources.dr
    bucket = await _require_undoable(dr, spec)
    point, backup = await choose_backup(sources, spec, bucket) or (None, None)
    review, selection = await review_settings(dr, spec), await build_selection(dr, spec)
    if selection.is_strong and point is None:
        raise SafetyRefused(
            "undo.needs_backup",
            f"bucket {spec.bucket} uses `strong` consistency, which keeps no versions, and this undo has no backup",
            hint="omit --no-backup, pass --repo, or use the region that has a backup from before --since",
        )
    if selection.is_strong and not (spec.overwrite or spec.check):
        raise SafetyRefused(
            "undo.strong_bucket",
            f"bucket {spec.bucket} uses `strong` consistency, which keeps no versions, so an undo cannot be taken back",
            hint="back the bucket up as it is now, then pass --overwrite",
        )
    estimates, total = await _sample(dr, selection, backup)
    settings = {setting.kind: hash_setting(setting.current) for setting in review.reverted}
    waits = not (force or selection.is_strong)
    return JobPlan(
        steps=(CHECK,) if spec.check else (SETTINGS, OBJECTS),
        lines=(f"check that nothing is left to undo of {spec.description}; change nothing",)
        if spec.check
        else (*_describe(spec, bucket, point), *(setting.description for setting in review.reverted)),
        warnings=(
            *(setting.description for setting in review.changed if setting.wanted is None),
            *_list_blind_spots(spec, bucket, point),
            *_list_live_writers(dr, spec),
            *(("writes that have not arrived from other regions may be hidden or missed",) if force else ()),
        ),
        estimates=tuple(estimates),
        total=total,
        unit="keys",
        details=to_json(Details(created=bucket.created, point=point, settings=settings, waits_for_regions=waits)),
    )


async def list_decisions(sources: Sources, spec: UndoSpec, after: str) -> Page:
    """Returns the plan's next keys. A page that is not the last always ends later than `after`."""
    dr, decisions = sources.dr, list[Decision]()
    _, backup = await choose_backup(sources, spec, await _require_undoable(dr, spec)) or (None, None)
    selection, limit = await build_selection(dr, spec), dr.deadline(SAMPLE_SECONDS)
    async with aclosing(scan(dr, selection, backup, after)) as pages:
        async for page in pages:
            decisions += page.decisions
            if page.after != after and (len(decisions) >= PAGE_KEYS or dr.clock.monotonic() > limit):
                return page._replace(decisions=decisions)
    return Page(decisions, after, is_last=True)


async def build_selection(dr: DrContext, spec: UndoSpec, until: Stamp = NO_END) -> Selection:
    """For a `strong` bucket, this also fetches the writes that were decided without this region."""
    if pact := dr.meta.view.get_strong_config(spec.bucket):
        reads = require_port(dr.objects.regions.strong_reads)
        require_listable(await reads.settle_range(pact, spec.prefix, "", deadline=dr.deadline()))
    return Selection(spec=spec, until=until, expiry=(await review_settings(dr, spec)).expiry, is_strong=bool(pact))


def may_name_keys(dr: DrContext, bucket: str) -> bool:
    """Returns False under a compliance framework: object names may then be sensitive, and every role can read jobs."""
    return not enabled_frameworks(dr.meta.view.topology(), bucket)


async def _require_undoable(dr: DrContext, spec: UndoSpec) -> BucketRow:
    await dr.meta.refresh_view(deadline=dr.deadline())
    if dr.meta.version(CONTROL_GROUP) < writers.VERSION:
        raise version_needed_error("an undo", writers.VERSION)
    try:
        bucket = await read_current_bucket(dr.objects, spec.bucket, deadline=dr.deadline())
    except NotFound as error:
        error.hint = f"to bring back a deleted bucket, run `dwctl restore REPO --bucket {spec.bucket} --at TIME`"
        raise
    federation, replication = dr.meta.view.federation(), dr.meta.view.replication(spec.bucket)
    if federation and not replication.is_full_replica(federation.own):
        raise wrong_region_error(federation, replication, spec.bucket)
    if spec.overwrite and not dr.meta.view.get_strong_config(spec.bucket):
        raise InvalidArgument("undo.arguments", f"bucket {spec.bucket} is not `strong`", hint="omit --overwrite")
    return bucket


async def _sample(dr: DrContext, selection: Selection, backup: View | None) -> tuple[list[str], int]:
    """Describes the outcomes of the first keys. Also returns the number of keys to write, or 0 if it is unknown."""
    tally, by_writer, limit, rest = Tally(), Counter[str](), dr.deadline(SAMPLE_SECONDS), ""
    async with aclosing(scan(dr, selection, backup)) as pages:
        async for page in pages:
            tally.add(page.decisions)
            by_writer.update(str(writers.read_writer(due.latest.headers)) for due in page.decisions if due.latest)
            if not page.is_last and (sum(tally.counts.values()) >= SAMPLE_KEYS or dr.clock.monotonic() > limit):
                rest = "these figures cover only the first part of the bucket; --list names all keys"
                break
    lines = [
        *([] if tally.actions else ["found no key that needs to change"]),
        *tally.describe(names_keys=may_name_keys(dr, selection.spec.bucket)),
    ]
    if by_writer:
        names = (f"{escape_invisible(name) or 'unknown'}: {count:,}" for name, count in by_writer.most_common())
        lines.append(f"last writers of the keys that change: {join_first_few(names)}")
    return ([*lines, rest], 0) if rest else (lines, tally.actions)


def _describe(spec: UndoSpec, bucket: BucketRow, point: RecoveryPoint | None) -> Iterator[str]:
    yield f"undo {spec.description}"
    action = (
        "replace and delete objects for good" if spec.overwrite else "add versions and delete markers, and remove none"
    )
    yield f"{action}; keys written after the job starts are left alone"
    if point:
        when = format_instant(stamp_ms(point.stamp))
        yield f"take what has no version left from repository {point.repo}, as of {when}"
        if bucket.versioning is Versioning.OFF and not spec.overwrite:
            yield "change versioning from off to suspended, to keep the replaced objects; it cannot be turned off again"


def _list_blind_spots(spec: UndoSpec, bucket: BucketRow, point: RecoveryPoint | None) -> Iterator[str]:
    yield "edits to the tags, ACLs and locks of existing versions are not attributed or undone"
    if bucket.object_lock:
        yield "returned versions get the bucket's present default retention: correct that first if it was changed"
    if point is None:
        yield "no backup is used, so permanently deleted objects and versions are neither listed nor recovered"
        if bucket.versioning is Versioning.SUSPENDED:
            yield "versioning is suspended: a key whose null version was overwritten returns to an older version"
        return
    if stamp_ms(point.stamp) < stamp_ms(spec.since) - 1:
        yield "the backup is older than the start of the undo: keys without a version also lose the changes in between"
    if bucket.versioning is not Versioning.ENABLED and (spec.access_key or spec.user):
        yield "without versioning, only a key's last writer is known: what others wrote since the backup is not in it"


def _list_live_writers(dr: DrContext, spec: UndoSpec) -> Iterator[str]:
    if spec.access_key:
        answer = dr.meta.view.access_key(spec.access_key)
        if answer.key and answer.user and Standing.DISABLED not in {answer.key.standing, answer.user.standing}:
            yield f"key {spec.access_key} can still write: if it has leaked, run `dwctl key disable` first"
