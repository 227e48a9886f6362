"""Removes an incomplete restore from the status once restores of single versions have made up for all that it lacks."""

from dataclasses import replace

from dwd.base.errors import DwError
from dwd.base.ids import job_name
from dwd.features.backup.context import DrContext
from dwd.features.backup.repository.salvage.entries import RANGE, MissingEntry
from dwd.features.backup.restore import history, outcome
from dwd.features.backup.restore.core.spec import RestoreSpec, parse_spec
from dwd.features.backup.restore.history import Restoration
from dwd.features.backup.restore.missing import list_missing
from dwd.features.backup.restore.sources import Sources
from dwd.features.backup.restore.version_lists import ListedRange, read_ranges
from dwd.meta.jobs.kinds import RunningJob


async def dismiss_completed(dr: DrContext, job: RunningJob, record: Restoration) -> list[str]:
    """Call it at the end of a selective restore. Returns a note for each incomplete restore that it looked at."""
    notes, spec = list[str](), parse_spec(job.arguments)
    for kept in [kept async for kept in history.incomplete_restores(dr).each()]:
        entry, name = kept.value, job_name(kept.value.job)
        one, other = spec.target, entry.target
        if not (one.covers(other.bucket, other.prefix) or other.covers(one.bucket, one.prefix)):
            continue
        try:
            earlier = await history.read_restore_record(dr, entry.job)
            is_complete = await _is_complete(dr, job, earlier, record)
        except DwError as error:  # its repository may be gone, which must not fail this restore
            notes.append(f"{name} stays incomplete, because its list cannot be read: {error.message}")
            continue
        if not is_complete:
            notes.append(f"{name} is still incomplete; if its list is empty, repeat it or accept it as it is")
        elif earlier.doubts:
            entry = replace(entry, summary=outcome.NEEDS_REVIEW, outdated_until=0)
            await history.incomplete_restores(dr).put(kept.name, entry, fence=job.fence)
            notes.append(f"{name} lacks no more versions, but its {outcome.NEEDS_REVIEW}")
        else:
            await history.incomplete_restores(dr).remove(kept.name, fence=job.fence)
            notes.append(f"{name} is now complete")
    return notes


async def _is_complete(dr: DrContext, job: RunningJob, earlier: Restoration, record: Restoration) -> bool:
    """Returns whether nothing is left of what the restore `earlier` lacked.

    The repository may have been repaired since. So an absent version counts as missing even if the repository can
    supply it, although a client may have deleted it. And lost ranges that no longer show cannot be checked.
    """
    if not earlier.arguments or earlier.proof is None:
        return False
    ranges = await _list_restored_ranges(dr, parse_spec(job.arguments), earlier, record)
    sources, token, has_unseen_ranges = Sources(dr), "", earlier.proof.damage.has_lost_names
    while True:
        entries, token = await list_missing(sources, earlier.job, token, with_restorable=True)
        if not all(entry.state == RANGE and any(_contains(each, entry) for each in ranges) for entry in entries):
            return False
        has_unseen_ranges &= not entries
        if not token:
            return not has_unseen_ranges
        await job.report()


async def _list_restored_ranges(
    dr: DrContext, spec: RestoreSpec, earlier: Restoration, record: Restoration
) -> list[ListedRange]:
    """Returns the ranges of keys that this restore has restored as `earlier` should have, and from no older state."""
    wanted, scope = parse_spec(earlier.arguments), spec.scope
    is_in_place = spec.target == scope and wanted.target == wanted.scope
    is_alike = (scope, spec.target) == (wanted.scope, wanted.target) or (
        is_in_place and scope.covers(wanted.scope.bucket, wanted.scope.prefix)
    )
    is_recent = record.recovered > earlier.recovered if earlier.lost_changes else record.recovered >= earlier.recovered
    is_whole = record.proof is not None and not outcome.has_loss(record, record.proof)
    if spec.only and is_alike and is_recent and is_whole and spec.overwrite >= wanted.overwrite:
        return list(await read_ranges(dr, spec.only))
    return []


def _contains(listed: ListedRange, entry: MissingEntry) -> bool:
    """A range without `last_bucket` has no end."""
    reaches = entry.last_bucket and (entry.last_bucket, entry.last_key) <= (listed.last_bucket, listed.last_key)
    return (listed.bucket, listed.key) <= (entry.bucket, entry.key) and bool(reaches or not listed.last_bucket)
