"""Ends the stopped restores whose targets a later restore has filled.

A cancelled restore gives way to any state, because an operator who has chosen the wrong one cancels it. A failed one
gives way only to the same objects, as the same cluster saved them in the same repository before the first attempt. That
state must be no older than the one it chose. Any other backup may lack what it has missed.
"""

from contextlib import suppress

from dwd.base.errors import DwError
from dwd.base.ids import job_name
from dwd.features.backup.restore import attempts
from dwd.features.backup.restore.core.spec import VersionChoice
from dwd.features.backup.restore.gaps import Gap, list_gaps
from dwd.features.backup.restore.history import find_local_record
from dwd.features.backup.restore.source import Source
from dwd.features.backup.restore.sources import Sources
from dwd.meta.core.control.job_rows import JobState
from dwd.meta.jobs.kinds import RunningJob


async def end_superseded(sources: Sources, job: RunningJob) -> list[str]:
    """Call it when a restore has filled its target, and has ended its own attempts. Returns notes for its result."""
    dr, notes = sources.dr, list[str]()
    await dr.meta.refresh_view(deadline=dr.deadline())
    for gap in list_gaps(dr):
        is_superseded = False
        if gap.job < job.id and gap.stopped is not None and gap.loss is None:
            with suppress(DwError):  # an unreadable backup must not fail this restore, and the other one stays open
                is_superseded = await _supersedes(sources, await sources.get_source(job.id, job.arguments), gap)
        if is_superseded:
            for attempt in reversed(await attempts.list_ended_attempts(dr, gap.spec, before=job.id)):
                await attempts.end_attempt(dr, attempt.job)
            notes.append(f"this replaces the unfinished restore {job_name(gap.job)}")
    return notes


async def _supersedes(sources: Sources, source: Source, gap: Gap) -> bool:
    dr, spec, target = sources.dr, source.spec, gap.spec.target
    if not spec.target.covers(target.bucket, target.prefix) or source.view.manifest.gap:
        return False
    row = dr.meta.view.job(gap.job)
    if row is None or row.state is not JobState.CANCELLED:
        lacks_versions = spec.versions is VersionChoice.LATEST and gap.spec.versions is VersionChoice.ALL
        has_same_origin = spec.origin_of(target.bucket, target.prefix) == (gap.spec.scope.bucket, gap.spec.scope.prefix)
        if lacks_versions or not has_same_origin or not await _has_same_history(sources, source, gap):
            return False
    if target.bucket:
        return await _has_saved(source, target.bucket, target.prefix)
    if not gap.has_buckets:  # it has written nothing
        return not source.view.manifest.scope.bucket
    other = await sources.get_current_source(gap.job, gap.arguments)
    prefix, saved = other.view.manifest.scope.prefix, (await other.read_whole_control()).buckets
    return all([await _has_saved(source, each.name, prefix) for each in saved if dr.meta.view.bucket(each.name)])


async def _has_same_history(sources: Sources, source: Source, gap: Gap) -> bool:
    """Returns whether the source continues the state that the failed restore chose. If it chose none, nothing does."""
    tried = await attempts.list_ended_attempts(sources.dr, gap.spec)
    records = [record for attempt in tried if (record := find_local_record(sources.dr, attempt.job))]
    if not records or source.spec.repo != gap.spec.repo:
        return False
    chosen = max(records, key=lambda record: record.recovered)
    if not chosen.recovered <= source.view.stamp < tried[0].created:
        return False
    manifest = await (await sources.reader(gap.spec.repo)).manifest(chosen.backup)
    return manifest.cluster == source.view.manifest.cluster


async def _has_saved(source: Source, bucket: str, prefix: str) -> bool:
    """Returns whether the source's backup covers what belongs under this prefix of a target bucket."""
    saved_bucket, saved_prefix = source.spec.origin_of(bucket, prefix)
    return source.view.manifest.scope.covers(saved_bucket, saved_prefix) and bool(await source.owner_of(saved_bucket))
