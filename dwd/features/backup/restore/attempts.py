"""Records unfinished restores, so that a retry does not bring back objects that clients have deleted.

A tracker is a list, in each metadata shard, of the object versions that clients have changed. Each restore job has its
own tracker until the job ends. All attempts at one restore also share a second tracker, which records only deletions.
The shared tracker is closed when the restore finishes or is abandoned, and after a loss once that is made up for or
accepted. Until then the records keep the target from looking complete (`dwd.features.backup.restore.gaps`).

Invariant: a retry never relies on a tracker that has missed deletions. The shared tracker is closed early if it exceeds
a limit. Before that, the first attempt is marked as `untracked`, which makes a retry refuse to resume it.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from dwd.base.errors import Conflict, SafetyRefused
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, GroupId, JobId, Stamp, job_name, stamp_ms
from dwd.base.units import DAY_MS
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import VersionName
from dwd.features.backup.restore.core.spec import ATTEMPT_KIND, RestoreSpec, VersionChoice, parse_spec
from dwd.features.backup.restore.core.spec import KIND as JOB_KIND
from dwd.features.backup.restore.history import Earlier, incomplete_restores, read_restore_record, restorations
from dwd.features.backup.restore.version_lists import expire_lists
from dwd.meta.core.control.job_rows import JobState
from dwd.meta.core.fencing import Fence
from dwd.meta.core.shard.restore.commands import CloseVigil, InspectVersions, OpenVigil
from dwd.meta.core.shard.restore.trackers import DELETIONS_ONLY
from dwd.meta.records import Records, zero_padded_name
from dwd.runtime.worker import Progress

KIND = ATTEMPT_KIND
KEPT_DAYS = 7
"""How long to keep a failed attempt on which no answer to a client depends."""
SETTLE_MS = 60_000
"""How long to keep a completed attempt after its job ends. After this time, nothing can reopen its tracker."""
RESTORES_MAX = 8
DELETIONS_MAX = 100_000
"""The maximum number of client deletions that a shard tracks for an unfinished restore with no running job."""
_IRRELEVANT_TO_POSITION = frozenset({"accounts", "bandwidth", "connect", "fresh", "instant"})


@frozen
class Written:
    """How far an attempt has written: all versions up to `after` in its order, which have `done` bytes."""

    after: VersionName
    done: int


@frozen
class Attempt:
    """One attempt at a restore. The record exists from before its change tracker opens until after it closes."""

    job: JobId
    arguments: Mapping[str, str]
    created: Stamp
    tracker: JobId
    swept: bool = False
    """Whether the job has ended and its own tracker has been deleted from the shards."""
    untracked: str = ""
    """Why client deletions are no longer tracked, or an empty string while they are."""
    written: Written | None = None
    bytes_per_second: int | None = None
    """The bandwidth limit, if it was changed after the job was started."""
    has_ended: bool = False
    """Whether the restore has ended with a loss. Its tracker then tells deleted objects from lost ones."""


def shards_of(dr: DrContext, spec: RestoreSpec) -> tuple[GroupId, ...]:
    """Returns the shards that a restore writes to."""
    return dr.meta.holders(spec.target.bucket) if spec.target.bucket else dr.meta.shards()


async def begin_attempt(dr: DrContext, job: JobId, arguments: Mapping[str, str], fence: Fence | None = None) -> None:
    """Starts tracking client changes in the shards. It is idempotent, and raises as `find_earlier_attempts` does."""
    spec = parse_spec(arguments)
    created = (await dr.jobs.get(job, deadline=dr.deadline())).created
    shared = (await find_earlier_attempts(dr, spec, before=job)).tracker or JobId(DELETIONS_ONLY + job)
    new = Attempt(job=job, arguments=dict(arguments), created=created, tracker=shared)
    attempt = await _attempts(dr).update(zero_padded_name(job), lambda old: old or new, fence=fence)
    for tracker in (job, attempt.tracker):
        command = OpenVigil(job=tracker, bucket=spec.target.bucket, prefix=spec.target.prefix)
        for group in shards_of(dr, spec):
            await dr.meta.shard(group, command, deadline=dr.deadline(), fence=fence)


async def list_ended_attempts(dr: DrContext, spec: RestoreSpec, *, before: JobId | None = None) -> list[Attempt]:
    """Returns the attempts at the same restore whose jobs are over, oldest first."""
    earlier = [record.value async for record in _attempts(dr).each() if not before or record.value.job < before]
    return [
        attempt
        for attempt in earlier
        if _has_job_ended(dr, attempt) and parse_spec(attempt.arguments).is_same_restore(spec)
    ]


async def find_earlier_attempts(dr: DrContext, spec: RestoreSpec, *, before: JobId | None = None) -> Earlier:
    """Returns the failed or canceled attempts that a restore resumes. Raises SafetyRefused restore.untracked."""
    earlier = Earlier()
    for attempt in () if spec.fresh else await list_ended_attempts(dr, spec, before=before):
        row, attempt_spec = dr.meta.view.job(attempt.job), parse_spec(attempt.arguments)
        record = await restorations(dr).find(zero_padded_name(attempt.job))
        if record and record.value.ended_unix_ms:
            continue
        if attempt.untracked and spec.versions is not VersionChoice.NONE:
            message = f"client deletions since {job_name(attempt.job)} are no longer tracked: {attempt.untracked}"
            raise SafetyRefused(
                "restore.untracked", message, hint="pass --fresh, which also restores the deleted objects"
            )
        earlier = replace(earlier, tracker=earlier.tracker or attempt.tracker)
        earlier = replace(earlier, jobs=(*earlier.jobs, attempt.job), started=earlier.started or attempt.created)
        earlier = replace(earlier, ran=(*earlier.ran, (attempt.created, row.updated if row else attempt.created)))
        if record and record.value.settled:
            settled = max(earlier.settled, record.value.recovered)
            earlier = replace(earlier, settled=settled, accounts=earlier.accounts or attempt_spec.accounts)
    return earlier


async def save_written(dr: DrContext, fence: Fence, written: Written) -> None:
    """Records how far the fence's job has written, if its attempt has a record."""
    if (known := await _attempts(dr).find(name := zero_padded_name(fence.job))) is not None:
        await _attempts(dr).update(name, lambda old: replace(old or known.value, written=written), fence=fence)


async def find_written(dr: DrContext, job: JobId) -> Written | None:
    """Returns how far an earlier attempt has come that wrote the same versions as this job, in the same order."""
    record, own = await read_restore_record(dr, job), await _attempts(dr).find(zero_padded_name(job))
    for name in map(zero_padded_name, reversed(record.earlier.jobs)):
        attempt, earlier = await _attempts(dr).find(name), await restorations(dr).find(name)
        if own and attempt and earlier and attempt.value.written:
            is_same_state = (earlier.value.backup, earlier.value.recovered) == (record.backup, record.recovered)
            differing = {name for name, _ in attempt.value.arguments.items() ^ own.value.arguments.items()}
            return attempt.value.written if is_same_state and differing <= _IRRELEVANT_TO_POSITION else None
    return None


async def set_bandwidth(dr: DrContext, job: JobId, bytes_per_second: int) -> None:
    """Changes the limit of a restore that has not ended. Raises NotFound or Conflict."""
    row = await dr.jobs.get(job, deadline=dr.deadline())
    if row.kind != JOB_KIND or row.is_finished:
        what = "has ended" if row.kind == JOB_KIND else "is not a restore"
        raise Conflict("restore.not_running", f"job {job_name(job)} {what}", hint="see `dwctl job list`")
    if (known := await _attempts(dr).find(name := zero_padded_name(job))) is None:
        raise Conflict("restore.not_running", f"job {job_name(job)} has not begun", hint="try again in a moment")
    await _attempts(dr).update(name, lambda old: replace(old or known.value, bytes_per_second=bytes_per_second))


def get_bandwidth(dr: DrContext, job: JobId, spec: RestoreSpec) -> int:
    """Returns a restore's limit in bytes per second, or 0, from this node's copy of the cluster state."""
    for record in _attempts(dr).read_local(dr.meta.view, zero_padded_name(job)):
        if record.value.bytes_per_second is not None:
            return record.value.bytes_per_second
    return spec.bytes_per_second


def list_attempts(dr: DrContext) -> list[Attempt]:
    """Returns all recorded attempts, oldest first, from this node's copy of the cluster state."""
    view = dr.meta.view
    return [entry.value for entry in _attempts(dr).read_local(view)] if view.has_records(KIND) else []


def list_open_restores(dr: DrContext) -> list[Attempt]:
    """Returns the last attempt at each running or unfinished restore, from this node's copy of the cluster state."""
    view, known = dr.meta.view, {attempt.job: attempt for attempt in list_attempts(dr)}
    for row in view.live_jobs():
        if row.kind == JOB_KIND and row.job not in known:
            arguments = {argument.name: argument.value for argument in row.arguments}
            known[row.job] = Attempt(job=row.job, arguments=arguments, created=row.created, tracker=row.job)
    # An attempt to abandon a restore does not hide that restore until it has succeeded.
    latest = {(each.tracker, _abandons(each)): each for each in known.values()}
    last = [attempt for attempt in latest.values() if not attempt.has_ended]
    return [attempt for attempt in last if (job := view.job(attempt.job)) is None or job.state is not JobState.DONE]


async def keep_tracker(dr: DrContext, job: JobId, fence: Fence) -> None:
    """Marks the attempt of a restore that ends with a loss, so that its deletions stay tracked. It is idempotent."""
    if known := await _attempts(dr).find(name := zero_padded_name(job)):
        same = [record.value async for record in _attempts(dr).each() if record.value.tracker == known.value.tracker]
        untracked = next((attempt.untracked for attempt in same if attempt.untracked), "")
        await _attempts(dr).put(name, replace(known.value, has_ended=True, untracked=untracked), fence=fence)


async def end_attempt(dr: DrContext, job: JobId) -> None:
    """Deletes a job's attempt record, if any, and closes the trackers that no other attempt uses."""
    known = {record.value.job: record.value async for record in _attempts(dr).each()}
    if attempt := known.pop(job, None):
        for tracker in sorted({job, attempt.tracker} - {remaining.tracker for remaining in known.values()}):
            await _close_tracker(dr, attempt, tracker)
        await _attempts(dr).remove(zero_padded_name(job))


class AttemptSweeper:
    """A worker that cleans up after ended restore jobs, so that shards do not track client changes indefinitely."""

    name = "restore.sweep"
    idle_seconds = 60.0

    def __init__(self, dr: DrContext) -> None:
        self._dr = dr

    async def work(self) -> Progress:
        """On the leader, closes the trackers of ended jobs, and limits and expires unfinished restores and lists."""
        dr = self._dr
        if not dr.meta.leads(CONTROL_GROUP):
            return Progress.IDLE
        await expire_lists(dr)
        if not dr.meta.view.has_records(KIND):
            return Progress.IDLE
        restores: dict[JobId, list[Attempt]] = {}
        for record in [record async for record in _attempts(dr).each()]:
            if not (attempt := record.value).swept and _has_job_ended(dr, attempt):
                await _close_tracker(dr, attempt, attempt.job)
                await _attempts(dr).put(record.name, attempt := replace(attempt, swept=True), expected=record.revision)
            restores.setdefault(attempt.tracker, []).append(attempt)
        idle = [attempts for attempts in restores.values() if all(member.swept for member in attempts)]
        for rank, attempts in enumerate(sorted(idle, key=lambda attempts: -attempts[-1].job)):
            await self._enforce_limits(attempts[0], rank)
            await self._expire(attempts)
        return Progress.IDLE

    async def _enforce_limits(self, first: Attempt, newer: int) -> None:
        """Closes the tracker of a restore that is past a limit. `newer` counts the unfinished restores after it."""
        dr = self._dr
        if not first.untracked:
            if newer >= RESTORES_MAX:
                why = f"only the last {RESTORES_MAX} unfinished restores are tracked"
            elif await self._is_tracker_full(first):
                why = f"clients deleted more than {DELETIONS_MAX:,} versions in one shard"
            else:
                return
            await _attempts(dr).put(zero_padded_name(first.job), replace(first, untracked=why))
        await _close_tracker(dr, first, first.tracker)

    async def _is_tracker_full(self, attempt: Attempt) -> bool:
        dr, spec = self._dr, parse_spec(attempt.arguments)
        query = InspectVersions(job=attempt.tracker, bucket="", sought=(), count_up_to=DELETIONS_MAX + 1)
        for group in shards_of(dr, spec):
            if (await dr.meta.read_group(group, query, deadline=dr.deadline())).noted > DELETIONS_MAX:
                return True
        return False

    async def _expire(self, same: Sequence[Attempt]) -> None:
        """Ends one restore's expired attempts. The oldest ends last, because it records when change tracking began."""
        dr = self._dr
        last = next((attempt for attempt in reversed(same) if not _abandons(attempt)), same[-1])
        spare = [attempt for attempt in same[1:] if attempt is not last]
        for attempt in spare if await self._leaves_gap(last) else (*same[1:], same[0]):
            row, record = dr.meta.view.job(attempt.job), await restorations(dr).find(zero_padded_name(attempt.job))
            kept_ms = SETTLE_MS if record and record.value.ended_unix_ms else KEPT_DAYS * DAY_MS
            if dr.clock.unix_ms() < stamp_ms(row.updated if row else attempt.created) + kept_ms:
                return
            await end_attempt(dr, attempt.job)

    async def _leaves_gap(self, last: Attempt) -> bool:
        """Returns whether the target of a restore, whose last attempt this is, still lacks objects."""
        dr, name = self._dr, zero_padded_name(last.job)
        if (record := await restorations(dr).find(name)) and record.value.ended_unix_ms:
            return await incomplete_restores(dr).find(name) is not None
        return parse_spec(last.arguments).fills_target


async def _close_tracker(dr: DrContext, attempt: Attempt, tracker: JobId) -> None:
    for group in shards_of(dr, parse_spec(attempt.arguments)):
        while (await dr.meta.shard(group, CloseVigil(job=tracker), deadline=dr.deadline())).more:
            pass


def _abandons(attempt: Attempt) -> bool:
    return attempt.arguments.get("versions") == VersionChoice.NONE


def _has_job_ended(dr: DrContext, attempt: Attempt) -> bool:
    row = dr.meta.view.job(attempt.job)
    return row is None or row.is_finished


def _attempts(dr: DrContext) -> Records[Attempt]:
    return dr.records(KIND, Attempt)
