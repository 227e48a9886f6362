"""Builds the plan that an operator confirms before a restore, and rejects invalid restores.

Figures that depend on the time or on clients are listed as estimates, because they may change before the job starts.
For example, the recovery point `latest` advances while the operator reads the plan.

A plan lists no object keys. Every role can read a job's plan, so keys there would bypass the permission checks and
audit events of an object listing.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from dwd.base import gates
from dwd.base.errors import Corrupt, NotFound, SafetyRefused
from dwd.base.ids import CONTROL_GROUP, Stamp, job_name
from dwd.base.units import counted, format_bytes, format_duration
from dwd.base.versions import Versioning
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import SavedBlock, Scope
from dwd.features.backup.restore.core.items import Item, check_destination_key, fit_to_bucket, look_alike
from dwd.features.backup.restore.core.spec import RestoreSpec, VersionChoice, format_stamp_time
from dwd.features.backup.restore.settings import Settings
from dwd.features.backup.restore.source import Source
from dwd.features.backup.restore.version_writer import BLOCKS_AT_ONCE
from dwd.meta.core.command_versions import version_needed_error
from dwd.meta.core.control.commands import CreateBucket
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.jobs.kinds import JobPlan
from dwd.meta.view import ControlView
from dwd.objects.at_rest import object_encryption
from dwd.objects.consistency import wrong_region_error
from dwd.objects.core.names import NEW_BUCKET_NAME
from dwd.objects.encryption import EncryptionMode
from dwd.runtime.concurrency import for_each_concurrent

STEPS = BEGIN, SETTINGS, OBJECTS, PROVE = ("choose the instant", "restore settings", "restore objects", "read back")
SURVEY_SECONDS = 15.0
SURVEY_VERSIONS = 500
"""How many versions a plan checks if the manifest has its totals, and the restore can meet no existing object."""
SAMPLES_VERSION = gates.RESTORE_SAMPLES
SAMPLE_BLOCKS = 4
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


async def plan_restore(source: Source) -> JobPlan:
    """Plans a restore without side effects. Raises InvalidArgument, NotFound, SafetyRefused, and read errors."""
    spec, view, settings = source.spec, source.view, Settings(source)
    if spec.target.bucket != spec.scope.bucket and source.dr.meta.view.bucket(spec.target.bucket) is None:
        NEW_BUCKET_NAME.check(spec.target.bucket)
    control = await source.control()
    for saved in control.buckets:
        require_restorable(source.dr.meta.view, spec.bucket_for(saved.name))
    new_buckets = sum(isinstance(command, CreateBucket) for command in settings.plan_commands(control))
    is_new = all(source.dr.meta.view.bucket(spec.bucket_for(saved.name)) is None for saved in control.buckets)
    survey = await _survey_backup(source, from_manifest=is_new and _is_exactly_the_backup(source))
    empty = survey.whole and not survey.versions and not survey.unsaved and spec.versions is not VersionChoice.NONE
    if spec.scope.bucket and empty and (spec.scope.prefix or not control.buckets):
        message = f"nothing to restore in {_format_scope(spec.scope)} as of {format_stamp_time(view.stamp)}"
        raise NotFound("restore.not_in_backup", message, hint="specify an earlier time with --at")
    estimates = (
        (
            f"state as of {format_stamp_time(view.stamp)}, "
            f"from backup {view.manifest.id} of {_format_scope(view.manifest.scope)}"
        ),
        f"buckets to create: {new_buckets:,}",
        *_describe_coverage(survey),
        *_describe_survey(spec, survey),
        *await _estimate_duration(source, survey),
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
    total = survey.size if survey.whole else view.manifest.object_bytes
    if spec.sample and not survey.whole:
        total = int(total * spec.sample.share_of(total))
    lines = tuple(_describe_restore(spec))
    return JobPlan(steps=STEPS, lines=lines, warnings=warnings, estimates=estimates, total=total, unit="bytes")


def require_restorable(view: ControlView, bucket: str) -> None:
    """Raises if the bucket is strongly consistent, or if this region does not hold all of its data."""
    if view.get_strong_config(bucket):
        message = f"bucket {bucket} is `strong`: its regions vote on every write, and a restore would bypass that vote"
        raise SafetyRefused(
            "restore.strong", message, hint="restore to another bucket with --to-bucket, or turn `strong` off"
        )
    if (federation := view.federation()) and not (settings := view.replication(bucket)).is_full_replica(federation.own):
        raise wrong_region_error(federation, settings, bucket)


def require_samples(dr: DrContext) -> None:
    """Raises Conflict until an upgrade is finalized. Earlier releases would present a sample as a full restore."""
    if dr.meta.version(CONTROL_GROUP) < SAMPLES_VERSION:
        raise version_needed_error("restoring a sample", SAMPLES_VERSION)


def truncate_notes(notes: Sequence[str]) -> tuple[str, ...]:
    """Truncates the notes to fit into a plan or a record."""
    more = len(notes) - NOTES_MAX
    return (*notes[:NOTES_MAX], f"and {counted(more, 'more note', commas=True)}") if more > 0 else tuple(notes)


def _is_exactly_the_backup(source: Source) -> bool:
    """Returns whether the restore covers the versions that the manifest counts, under the same keys."""
    spec, manifest = source.spec, source.view.manifest
    is_entire = spec.versions is VersionChoice.ALL and spec.scope.covers(manifest.scope.bucket, manifest.scope.prefix)
    is_plain = not spec.sample and not source.earlier.jobs and spec.target.prefix == spec.scope.prefix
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
            survey.sample += item.saved.blocks[: SAMPLE_BLOCKS - len(survey.sample)]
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
        if own.content is None:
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


async def _estimate_duration(source: Source, survey: _Survey) -> tuple[str, ...]:
    """Reads a few blocks, and estimates the total duration from their rate."""
    if not survey.sample:
        return ()

    async def read(block: SavedBlock) -> None:
        await source.view.read_block(block)

    clock = source.dr.clock
    try:
        async with asyncio.timeout(SURVEY_SECONDS):
            await read(survey.sample[0])  # the first read also finds out where blocks lie
            began = clock.monotonic()
            await for_each_concurrent(survey.sample, read, at_once=BLOCKS_AT_ONCE)
    except TimeoutError:
        return (
            (
                f"no time estimate: could not read {counted(len(survey.sample), 'block')} from the repository in "
                f"{SURVEY_SECONDS:.0f} s"
            ),
        )
    except Corrupt as error:  # a new cluster has nobody to hear a refusal, so the job has to report the damage
        return (f"the repository is damaged; the restore will fail if it needs this file: {error.message}",)
    rate = sum(block.length for block in survey.sample) / max(clock.monotonic() - began, 1e-6)
    taking = format_duration(max(1.0, survey.fetched_bytes / rate))
    fetched = format_bytes(survey.fetched_bytes)
    return (
        (
            f"reading {fetched} of blocks takes {taking} at the measured {format_bytes(int(rate))}/s, plus the time "
            "to write them"
        ),
    )


def _describe_restore(spec: RestoreSpec) -> Iterator[str]:
    where = "in place" if spec.target == spec.scope else f"to {_format_scope(spec.target)}"
    yield f"restore {_format_scope(spec.scope)} from repository {spec.repo} {where}; versions: {spec.versions}"
    if spec.sample:
        yield "ONLY A SAMPLE of the keys is restored"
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
    yield (
        f"versions in the {'sample' if spec.sample else 'backup'}: {survey.versions:,} ({format_bytes(survey.size)}); "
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
        yield f"versions that were unreadable at backup time and CANNOT BE RESTORED: {survey.unsaved:,}"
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
