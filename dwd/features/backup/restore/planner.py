"""Builds the plan that an operator confirms before a restore, and rejects invalid restores.

Figures that depend on the time or on clients are listed as estimates, because they may change before the job starts.
For example, the recovery point `latest` advances while the operator reads the plan.

A plan lists no object keys. Every role can read a job's plan, so keys there would bypass the permission checks and
audit events of an object listing.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from dwd.base.errors import Corrupt, NotFound, SafetyRefused, StorageFailed
from dwd.base.estimates import Work
from dwd.base.ids import Stamp, job_name
from dwd.base.limits import BLOCK_BYTES
from dwd.base.units import MIB, counted, format_bytes, join_first_few
from dwd.base.versions import Versioning
from dwd.features.backup.core.saved import SavedBlock, Scope
from dwd.features.backup.core.saved_control import SavedControl
from dwd.features.backup.restore.core.items import Item, check_destination_key, fit_to_bucket, look_alike, split_by_size
from dwd.features.backup.restore.core.projection import Step
from dwd.features.backup.restore.core.spec import RestoreSpec, VersionChoice, format_stamp_time
from dwd.features.backup.restore.settings import Settings
from dwd.features.backup.restore.source import Source
from dwd.meta.core.control.commands import CreateBucket
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.restore.commands import PLACEMENTS_MAX
from dwd.meta.jobs.kinds import JobPlan
from dwd.meta.view import ControlView
from dwd.objects.at_rest import object_encryption
from dwd.objects.consistency import wrong_region_error
from dwd.objects.core.names import NEW_BUCKET_NAME
from dwd.objects.encryption import EncryptionMode

STEPS = BEGIN, SETTINGS, OBJECTS, PROVE = ("choose the instant", "restore settings", "restore objects", "read back")
REPAIR_STEPS = (BEGIN, SETTINGS, PROVE)
"""The steps of a restore of damaged versions. They exist already, so it is the reading back that rewrites them."""
SURVEY_SECONDS = 15.0
SURVEY_VERSIONS = 500
"""How many versions a plan checks if the manifest has its totals, and the restore can meet no existing object."""
SAMPLE_BLOCKS = 4
TEST_BYTES_MIN, TEST_BYTES_MAX = 1 * MIB, SAMPLE_BLOCKS * BLOCK_BYTES
"""The size of the read with which a plan tests the repository. A smaller read shows only its latency."""
NOTES_MAX = 40


@dataclass(slots=True)
class _Survey:
    """Counts what a restore would do.

    `lost` counts the existing objects that it would destroy. `hidden` counts the other keys whose current version
    differs from the backup. The remaining counters count versions or their bytes.
    """

    whole: bool = True
    checked: int = 0
    """If not 0, only this many versions were checked, and the totals come from the manifest."""
    versions: int = 0
    size: int = 0
    missing: int = 0
    missing_bytes: int = 0
    fetched_bytes: int = 0
    hidden: int = 0
    lost: int = 0
    lost_bytes: int = 0
    lost_newest: int = 0
    conflicts: int = 0
    deleted: int = 0
    unsaved: int = 0
    unlocked: int = 0
    customers: int = 0
    named_keys: set[str] = field(default_factory=set)
    sample: list[SavedBlock] = field(default_factory=list)


DescribeDuration = Callable[[Mapping[Step, Work], float], Awaitable[Sequence[str]]]
"""Takes the work of each step and the bytes per second of a test read, or 0. Returns lines for a plan."""


async def plan_restore(source: Source, describe_duration: DescribeDuration | None = None) -> JobPlan:
    """Plans a restore without side effects. Raises InvalidArgument, NotFound, SafetyRefused, and read errors."""
    spec, view, settings = source.spec, source.view, Settings(source)
    if spec.target.bucket != spec.scope.bucket and source.dr.meta.view.bucket(spec.target.bucket) is None:
        NEW_BUCKET_NAME.check(spec.target.bucket)
    control = await source.control()
    require_first_buckets(spec, await source.read_whole_control() if spec.is_selective and spec.first else control)
    for saved in control.buckets:
        require_restorable(source.dr.meta.view, spec.bucket_for(saved.name))
    new_buckets = sum(isinstance(command, CreateBucket) for command in settings.plan_commands(control))
    is_new = all(source.dr.meta.view.bucket(spec.bucket_for(saved.name)) is None for saved in control.buckets)
    survey = await _survey_backup(source, from_manifest=is_new and _is_exactly_the_backup(source))
    empty = survey.whole and not survey.versions and not survey.unsaved and spec.versions is not VersionChoice.NONE
    if spec.scope.bucket and empty and not spec.damaged and (spec.scope.prefix or not control.buckets):
        message = f"nothing to restore in {_format_scope(spec.scope)} as of {format_stamp_time(view.stamp)}"
        raise NotFound("restore.not_in_backup", message, hint="specify an earlier time with --at")
    work = await _extrapolate_work(source, survey)
    estimates = (
        (
            f"state as of {format_stamp_time(view.stamp)}, "
            f"from backup {view.manifest.id} of {_format_scope(view.manifest.scope)}"
        ),
        f"buckets to create: {new_buckets:,}",
        *_describe_coverage(survey),
        *_describe_survey(spec, survey),
        *(await _estimate_duration(source, survey, work, describe_duration) if describe_duration else ()),
        *truncate_notes(settings.notes),
    )
    warnings: tuple[str, ...] = (
        ("access keys, tokens, grants, key holders and exemptions that were revoked since then become valid again",)
        if spec.accounts
        else ()
    )
    if source.earlier.jobs:
        again = f"this resumes {job_name(source.earlier.jobs[0])}: client changes and deletions since then are kept"
        warnings = (*warnings, f"{again}, unless you pass --fresh")
    total = round(work[Step.READ_BACK].bytes)
    lines = tuple(_describe_restore(spec))
    steps = REPAIR_STEPS if spec.only_repairs and spec.versions is not VersionChoice.NONE else STEPS
    return JobPlan(steps=steps, lines=lines, warnings=warnings, estimates=estimates, total=total, unit="bytes")


def require_restorable(view: ControlView, bucket: str) -> None:
    """Raises if the bucket is strongly consistent, or if this region does not hold all of its data."""
    if view.get_strong_config(bucket):
        message = f"bucket {bucket} is `strong`: its regions vote on every write, and a restore would bypass that vote"
        raise SafetyRefused(
            "restore.strong", message, hint="restore to another bucket with --to-bucket, or turn `strong` off"
        )
    if (federation := view.federation()) and not (settings := view.replication(bucket)).is_full_replica(federation.own):
        raise wrong_region_error(federation, settings, bucket)


def require_first_buckets(spec: RestoreSpec, control: SavedControl) -> None:
    """Raises NotFound unless the backup has the buckets that are to be restored first."""
    saved = {bucket.name for bucket in control.buckets}
    if lacking := [name for name in spec.first if name not in saved]:
        hint = f"name some of its buckets with --first: {join_first_few(sorted(saved)) or 'it has none'}"
        raise NotFound("restore.not_in_backup", f"bucket {lacking[0][:80]!r} is not in the backup", hint=hint)


def truncate_notes(notes: Sequence[str]) -> tuple[str, ...]:
    """Truncates the notes to fit into a plan or a record."""
    more = len(notes) - NOTES_MAX
    return (*notes[:NOTES_MAX], f"and {counted(more, 'more note', commas=True)}") if more > 0 else tuple(notes)


def _is_exactly_the_backup(source: Source) -> bool:
    """Returns whether the restore covers the versions that the manifest counts, under the same keys."""
    spec, manifest = source.spec, source.view.manifest
    is_entire = spec.versions is VersionChoice.ALL and spec.scope.covers(manifest.scope.bucket, manifest.scope.prefix)
    is_plain = spec.reads_all_names and not source.earlier.jobs and spec.target.prefix == spec.scope.prefix
    return is_entire and is_plain and source.view.stamp == manifest.cut and not manifest.unsaved


def _complete_from_manifest(survey: _Survey, source: Source) -> None:
    manifest = source.view.manifest
    survey.checked = survey.versions
    survey.fetched_bytes = survey.fetched_bytes * manifest.object_bytes // max(1, survey.size)
    survey.versions = survey.missing = manifest.versions
    survey.size = survey.missing_bytes = manifest.object_bytes


async def _survey_backup(source: Source, *, from_manifest: bool) -> _Survey:
    survey, dr, is_first = _Survey(), source.dr, True
    until = dr.deadline(SURVEY_SECONDS)
    async for batch, _ in source.scan():
        if from_manifest and survey.versions >= SURVEY_VERSIONS:
            _complete_from_manifest(survey, source)
            break
        if not is_first and dr.clock.monotonic() > until:
            survey.whole = False
            break
        is_first = False
        items = [item for item in batch if item.is_restorable]
        survey.conflicts += sum(item.is_conflict_record for item in batch)
        survey.unsaved += sum(item.saved.lacks_data for item in batch)
        for item in items:
            encryption = object_encryption(item.content.sealing)
            check_destination_key(item, customers=encryption.mode is EncryptionMode.CUSTOMER_KEY)
            survey.customers += encryption.mode is EncryptionMode.CUSTOMER_KEY
            survey.named_keys.add(encryption.named_key)
            survey.versions += 1
            survey.size += item.content.size
        if batch and (row := dr.meta.view.bucket(batch[0].bucket)):
            if not row.object_lock:
                survey.unlocked += sum(item.content.lock.forbids_deletion(dr.clock.unix_ms()) for item in items)
            items = await _select_items_to_write(
                source, row, [fit_to_bucket(item, row, source.spec.versions) for item in items], survey
            )
        survey.missing += len(items)
        for item in items:
            survey.missing_bytes += item.content.size
            survey.fetched_bytes += sum(block.length for block in item.saved.blocks)
            survey.sample += item.saved.blocks[: PLACEMENTS_MAX - len(survey.sample)]
    return survey


async def _select_items_to_write(source: Source, row: BucketRow, items: Sequence[Item], survey: _Survey) -> list[Item]:
    """Returns the items that would be written. Counts in `survey` the keys that have changed since the backup."""
    slots = await source.inspect(row.name, [item.version_lookup for item in items])
    latest = await source.inspect(row.name, [item.latest_lookup for item in items])
    written = []
    for item, own, shown in zip(items, slots, latest, strict=True):
        if own.content is None and own.touched:
            survey.deleted += 1
            continue
        if own.content is None or (
            item.listed_as and item.saved.blocks and own.content.modified == item.content.modified
        ):
            written.append(item)
        current = shown.content
        if not item.resume or current is None or not source.find_stamp_to_replace(item, shown, row):
            continue
        if own.content is None and current.modified < item.content.modified:
            continue
        if source.spec.overwrite:
            written.append(item)
        if source.spec.overwrite and row.versioning is Versioning.OFF:
            survey.lost += 1
            survey.lost_bytes += current.size
            survey.lost_newest = max(survey.lost_newest, current.modified)
        else:
            survey.hidden += not look_alike(current, item.content)
    return written


async def _extrapolate_work(source: Source, survey: _Survey) -> dict[Step, Work]:
    """Returns the work of each step. The versions that the survey has not reached count like those that it has."""
    seen, missing = (
        Work(objects=survey.versions, bytes=survey.size),
        Work(objects=survey.missing, bytes=survey.missing_bytes),
    )
    if survey.whole or source.spec.is_selective:
        return {Step.WRITE: missing, Step.READ_BACK: seen}
    totals, sample = await source.view.estimate_totals(source.spec.scope), source.spec.sample
    share = sample.share_of(int(totals.bytes)) if sample else 1.0
    objects, size = max(0, share * totals.objects - seen.objects), max(0, share * totals.bytes - seen.bytes)
    unwritten = survey.missing / survey.versions if survey.versions else 1.0
    return {
        Step.WRITE: missing + Work(objects=unwritten * objects, bytes=unwritten * size),
        Step.READ_BACK: seen + Work(objects=objects, bytes=size),
    }


async def _estimate_duration(
    source: Source, survey: _Survey, work: Mapping[Step, Work], describe: DescribeDuration
) -> tuple[str, ...]:
    """Reads a few blocks to learn the repository's speed, and describes how long the work takes."""
    if not work[Step.READ_BACK].objects:
        return ()
    try:
        async with asyncio.timeout(SURVEY_SECONDS):
            rate = await _measure_reading(source, survey.sample) if survey.sample else 0.0
    except TimeoutError:
        return (f"no time estimate: could not read a few blocks from the repository in {SURVEY_SECONDS:.0f} s",)
    except Corrupt as error:  # a new cluster has nobody to hear a refusal, so the job has to report the damage
        damage = f"THE REPOSITORY IS DAMAGED, so some versions may not be restored: {error.message}"
        return (damage, *await describe(work, 0.0))
    except StorageFailed as error:  # the job waits for the target
        return (f"no time estimate: {error.message}",)
    return tuple(await describe(work, rate))


async def _measure_reading(source: Source, blocks: Sequence[SavedBlock]) -> float:
    """Returns the bytes per second of one read like those of a restore, or 0 if there is too little to tell."""
    await source.view.read_block(blocks[0])  # the first read also finds out where blocks lie
    blocks = split_by_size(blocks, lambda block: block.length, bytes_max=TEST_BYTES_MAX, count_max=len(blocks))[0]
    began, size = source.dr.clock.monotonic(), sum(block.length for block in blocks)
    await source.view.read_blocks(blocks)
    return size / max(source.dr.clock.monotonic() - began, 1e-6) if size >= TEST_BYTES_MIN else 0.0


def _describe_restore(spec: RestoreSpec) -> Iterator[str]:
    where = "in place" if spec.target == spec.scope else f"to {_format_scope(spec.target)}"
    yield f"restore {_format_scope(spec.scope)} from repository {spec.repo} {where}; versions: {spec.versions}"
    if spec.only:
        yield f"only the versions in list {spec.only} are restored"
    if spec.damaged:
        yield "only the versions that the cluster cannot read or repair are restored"
    if spec.only_repairs:
        yield "if all are repaired, the backup policies within that scope run, which releases the replaced blocks"
    if spec.sample:
        yield "ONLY A SAMPLE of the keys is restored"
    if spec.first:
        yield f"these buckets are restored first, in this order: {', '.join(spec.first)}"
    if spec.bytes_per_second:
        yield f"all nodes together write, and then read back, at most {format_bytes(spec.bytes_per_second)}/s"
    if spec.overwrite:
        yield "restored objects replace existing ones; versioned buckets keep the existing ones as older versions"
    else:
        yield "only missing data is restored; existing objects are not replaced"
    yield "existing versions that are unreadable are repaired from the backup"
    yield "keys that are not in the backup are kept, as are client writes and deletions during the restore"
    if spec.at is not None:
        yield "the restore point uses the clock of each shard's leader, so allow for clock skew"
    if spec.connect:
        yield (
            "remotes, lifecycle rules, notifications, access logs, channels and sinks are restored and take "
            "effect immediately"
        )


def _describe_coverage(survey: _Survey) -> Iterator[str]:
    if not survey.whole:
        yield f"only the first {survey.versions:,} versions were checked: ALL FIGURES BELOW MAY BE HIGHER"
    if survey.checked:
        yield f"only the first {survey.checked:,} versions were checked for conflict records and encryption keys"


def _describe_survey(spec: RestoreSpec, survey: _Survey) -> Iterator[str]:
    chosen = "selected versions in the backup" if spec.is_selective else "versions in the backup"
    yield (
        f"{'versions in the sample' if spec.sample else chosen}: {survey.versions:,} ({format_bytes(survey.size)}); "
        f"to be written: {survey.missing:,} ({format_bytes(survey.missing_bytes)})"
    )
    if survey.lost:
        size, newest = format_bytes(survey.lost_bytes), format_stamp_time(Stamp(survey.lost_newest))
        yield (
            f"existing objects that will be PERMANENTLY LOST: {survey.lost:,} ({size}), the newest written at {newest}"
        )
    if survey.hidden:
        fate = (
            "become older versions"
            if spec.overwrite
            else "are kept; pass --overwrite to make the restored versions current"
        )
        yield f"keys changed or deleted since then: {survey.hidden:,}; their current versions {fate}"
    if survey.deleted:
        yield (
            f"versions that clients deleted since this restore first started and that STAY DELETED: {survey.deleted:,}"
        )
    if survey.unsaved:
        why = "the backup lacks" if spec.is_selective else "were unreadable at backup time"
        yield f"versions that {why} and CANNOT BE RESTORED: {survey.unsaved:,}"
    if survey.unlocked:
        yield f"versions restored WITHOUT THEIR LOCKS because the bucket has no object lock: {survey.unlocked:,}"
    if survey.conflicts:
        yield f"conflict records skipped: {survey.conflicts:,}; pass --versions conflicts to restore them as objects"
    needed = ["the repository key, which this cluster has"]
    if named := sorted(survey.named_keys - {""}):
        needed.append(f"the named keys {', '.join(named[:NOTES_MAX])}, which are created if missing")
    if survey.customers:
        needed.append(f"customer-provided keys (SSE-C), to read {survey.customers:,} of the versions")
    yield f"encryption keys needed: {'; '.join(needed)}"


def _format_scope(scope: Scope) -> str:
    return f"{scope.bucket}/{scope.prefix}" if scope.bucket else "all buckets"
