"""The job that drops local copies of a bucket that moved to other regions, and the worker that starts it.

Invariants:
* Nothing is dropped until a first pass has found every object version safe to drop. A second pass then drops them page
  by page. It compares each page with the bucket's current regions again before dropping it.
* A version under retention or legal hold is never dropped, even by force.
* Nothing is fetched into this region, and nothing is deleted in the bucket's current regions.
"""

import json
import math
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.crdt.clock import covers
from dwd.base.errors import Conflict, InvalidArgument, NotFound, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, stamp_ms
from dwd.base.regions import Region, RegionState
from dwd.base.units import counted, format_instant
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.replication.commands import Copy
from dwd.meta.core.shard.replication.queries import Delivery, Sighting
from dwd.meta.core.shard.replication.rows import Slot
from dwd.meta.core.shard.trash.commands import DropTrash
from dwd.meta.jobs.kinds import JobKind, JobPlan, RunningJob
from dwd.meta.jobs.store import JobStore
from dwd.meta.records import Records
from dwd.meta.trash.client import Trash
from dwd.meta.usage import iter_bucket_usage
from dwd.objects.removed_regions import record_own_removal
from dwd.regions.membership.ports import Links
from dwd.regions.replication.copies import BUCKET_GONE, NOT_WHOLE, AskAboutCopies, Held, build_drop_commands
from dwd.regions.replication.lag import read_backlogs
from dwd.regions.replication.left_copies import LeftCopies, is_deleted_elsewhere, left_copies, read_locks
from dwd.regions.replication.object_replicator import ASK_SECONDS, LOCAL_SECONDS
from dwd.regions.replication.selected_buckets import SelectedBuckets
from dwd.regions.replication.shard_config import DROP_COPIES, find_drop_job, try_get_replication
from dwd.regions.replication.tree import Trees
from dwd.runtime.worker import Progress

COMPARE, DROP = STEPS = ("compare", "drop")
FORCED = b'{"forced":true}'
LOOK_SECONDS = 5.0
AGAIN_SECONDS = 3_600.0
"""How long to wait before starting another job, if a failed or canceled job left copies behind."""


@frozen
class UnknownCopies:
    """Records that this region has an object version that the bucket's current regions know nothing about.

    Those regions will eventually garbage-collect tombstones that are newer than the version. A later job could then
    assume that the version was deleted there and its tombstone collected, and would drop the only copy. This record
    forbids that assumption. It stays until the bucket's local copies are dropped.
    """


class DropCopiesKind(JobKind):
    """The job that deletes this region's copies of a bucket that has moved to other regions."""

    name = DROP_COPIES

    def __init__(self, *, meta: MetaClient, links: Links, clock: Clock) -> None:
        self._meta, self._links, self._clock = meta, links, clock
        self._trees = Trees(meta, clock)
        self._unknown = Records("unknown-copies", UnknownCopies, meta=meta, clock=clock)
        self._left = left_copies(meta, clock)

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        """Plans the job. Raises Unavailable until the bucket's regions have received all changes."""
        if set(arguments) - {"keep"} != {"bucket"} or arguments.get("keep", "yes") != "yes":
            raise InvalidArgument("job.arguments", "the job takes the argument bucket, and optionally keep=yes")
        if (keeps := "keep" in arguments) and force:
            raise InvalidArgument("job.arguments", "a job with keep=yes drops nothing, so it cannot be forced")
        bucket, holders = arguments["bucket"], await self._find_full_replicas(arguments["bucket"])
        if await read_backlogs(self._meta, bucket=bucket, deadline=self._new_deadline()):
            raise _make_copies_needed_error(f"changes to bucket {bucket} are still being replicated")
        for holder in () if await self.is_bucket_gone(bucket) else holders:
            await self._fetch_version_states(holder, bucket, ())
        names = ", ".join(holder.name for holder in holders)
        fate = "keep them for now" if keeps else "drop the unlocked ones from this region"
        line = f"compare each copy of bucket {bucket} with {names}, then {fate}"
        return JobPlan(
            steps=(COMPARE,) if keeps else STEPS,
            lines=(line,),
            warnings=("forced: a copy that none of the bucket's regions has is assumed deleted, and is dropped too",)
            if force
            else (),
            total=await self.count_copies(bucket),
            unit="versions",
            details=FORCED if force else b"",
        )

    async def run(self, job: RunningJob) -> None:
        bucket, done, after = job.arguments["bucket"], 0, None
        current_until = self._clock.unix_ms()
        if job.cursor:
            done, key, name, *more = json.loads(job.cursor)
            after, current_until = Slot(key=key, name=name), min(more, default=0)
        elif job.step_name == DROP:
            await self._forget_locks(bucket)
        first, has_locks = (await self._find_full_replicas(bucket))[0], False
        async for page in self._trees.iter_entry_pages(first, bucket, self._meta.view.shared_bucket_id(bucket), after):
            if is_gone := await self.is_bucket_gone(bucket):
                _require_delivered(page, first)
                current_until = 0
            else:
                current_until = min(current_until, await self._compare_page(job, bucket, page, first))
            if job.step_name == DROP:
                locked = await self._find_locked(bucket, page, is_gone=is_gone)
                if locked and not has_locks:
                    await self._record_locks(bucket, is_gone=is_gone)
                    has_locks = True
                copies = (Copy(slot=entry.slot, changed=entry.changed) for entry in page if entry.slot not in locked)
                await self._drop(job, bucket, copies)
            done += sum(not entry.deleted for entry in page)
            cursor = [done, page[-1].slot.key, page[-1].slot.name, current_until]
            await job.report(done=done, cursor=json.dumps(cursor, ensure_ascii=False).encode())
        if DROP not in job.plan.steps:
            await record_own_removal(self._meta, self._clock, bucket, current_until)
        elif job.step_name == DROP:
            await Trash(self._meta, self._clock).purge(DropTrash(bucket=bucket))

    async def verify(self, job: RunningJob) -> None:
        bucket = job.arguments["bucket"]
        if remaining := await self.count_copies(bucket):
            record = await self._left.find(bucket)
            if DROP not in job.plan.steps:
                left = record.value if record else LeftCopies(since_unix_ms=self._clock.unix_ms())
                due = left.compute_due_unix_ms(self._meta.view, bucket)
                until = (
                    f"you run `dwctl geo drop-copies {bucket}` here"
                    if math.isinf(due)
                    else f"{format_instant(int(due))}; another job then drops them"
                )
                job.conclude(f"this region keeps its copies of bucket {bucket} until {until}")
                return
            if record and record.value.locked_unix_ms:
                await self._left.put(
                    bucket, replace(record.value, locked_unix_ms=self._clock.unix_ms(), kept=remaining)
                )
                job.conclude(f"this region keeps {counted(remaining, 'locked version')} of bucket {bucket}")
                return
            copies = counted(remaining, "new copy", "new copies")
            raise Conflict(
                "geo.copies_left", f"{copies} in bucket {bucket} arrived while the others were being dropped"
            )
        await self._unknown.remove(bucket)
        job.conclude(f"this region has no copies of bucket {bucket}")

    async def count_copies(self, bucket: str) -> int:
        """Returns the number of the bucket's versions stored in this region."""
        return sum(
            [row.objects async for row in iter_bucket_usage(self._meta, [bucket], deadline=self._new_deadline())]
        )

    async def is_bucket_gone(self, bucket: str) -> bool:
        """Returns whether every region that stored the bucket has deleted it."""
        if not is_deleted_elsewhere(self._meta.view, bucket):
            return False
        for holder in await self._find_full_replicas(bucket):
            try:
                await self._fetch_version_states(holder, bucket, ())
            except Conflict as error:
                if error.code != BUCKET_GONE:
                    raise
            else:
                return False
        return True

    async def _find_locked(self, bucket: str, page: Sequence[Sighting], *, is_gone: bool) -> set[Slot]:
        """Returns the versions that must stay. Changes to locks no longer arrive, so it asks the bucket's regions."""
        if (row := self._meta.view.bucket(bucket)) is None or not row.object_lock:
            return set()
        versions = [entry for entry in page if not entry.deleted]
        locks = await read_locks(self._meta, self._clock, bucket, (entry.slot for entry in versions))
        locked = {slot for slot, can_be_lifted in locks.items() if not can_be_lifted}
        trusts_horizon = await self._unknown.find(bucket) is None
        if is_gone:
            return locked if trusts_horizon else set(locks)
        doubted = [entry for entry in versions if entry.slot not in locked]
        for holder in await self._find_full_replicas(bucket) if doubted else ():
            remotes = await self._fetch_version_states(holder, bucket, doubted, with_locks=True)
            for entry, remote in zip(doubted, remotes, strict=True):
                is_deleted = remote.has_deleted(entry) or (trusts_horizon and remote.may_have_deleted(entry))
                if not is_deleted and _may_be_locked(remote, entry, is_locked_here=entry.slot in locks):
                    locked.add(entry.slot)
        return locked

    async def _record_locks(self, bucket: str, *, is_gone: bool) -> None:
        now = self._clock.unix_ms()
        await self._left.put(bucket, LeftCopies(since_unix_ms=now, locked_unix_ms=now, outlives_bucket=is_gone))

    async def _forget_locks(self, bucket: str) -> None:
        new = LeftCopies(since_unix_ms=self._clock.unix_ms())
        await self._left.update(bucket, lambda old: old if old and not old.locked_unix_ms else new)

    async def _find_full_replicas(self, bucket: str) -> list[Region]:
        await self._meta.refresh_view(deadline=self._new_deadline())
        view, federation = self._meta.view, self._meta.view.federation()
        if federation is None or not view.shared_bucket_id(bucket):
            raise NotFound("objects.no_such_bucket", f"shared bucket {bucket[:64]!r} not found")
        settings = view.replication(bucket)
        if settings.is_stored_in(federation.own):
            raise Conflict(
                "geo.still_held", f"region {federation.own.name} is still configured to store bucket {bucket}"
            )
        holders = list(filter(settings.is_full_replica, federation.peers()))
        if not holders or any(holder.state is RegionState.FENCED for holder in holders):
            raise _make_copies_needed_error(f"a region of bucket {bucket} is fenced or removed")
        return holders

    async def _compare_page(self, job: RunningJob, bucket: str, page: Sequence[Sighting], first: Region) -> int:
        """Returns a time before which none of the versions was deleted in the bucket's regions, or 0.

        It withdraws those that lost a conflict with a concurrent write there.
        Raises Unavailable unless every version is in all those regions, or was delivered and deleted there.
        Raises Conflict for a version that none of them has a record of.
        """
        holders = await self._find_full_replicas(bucket)
        if first not in holders:
            raise _make_copies_needed_error(f"region {first.name} no longer stores bucket {bucket}")
        _require_delivered(page, first)
        versions = [entry for entry in page if not entry.deleted]
        answers = [await self._fetch_version_states(holder, bucket, versions) for holder in holders]
        trusts_horizon = await self._unknown.find(bucket) is None
        losers, forced = [], job.plan.details == FORCED
        for entry, *remotes in zip(versions, *answers, strict=True):
            is_gone = not any(remote.lives for remote in remotes)
            is_known = any(remote.dot or (trusts_horizon and remote.may_have_deleted(entry)) for remote in remotes)
            if is_gone and not (forced or is_known):
                await self._unknown.put(bucket, UnknownCopies())
                raise Conflict(
                    "geo.copy_unknown",
                    f"no region of bucket {bucket} has {entry.slot.key!r} or a record of its deletion",
                    hint=(
                        "if one of its regions ran on outdated disks, add this region to the bucket again and run "
                        f"`dwctl geo sync`; if the objects were deleted, run `dwctl geo drop-copies {bucket} "
                        "--force`"
                    ),
                )
            for holder, remote in zip(holders, remotes, strict=True):
                if _has_won_conflict(remote, entry):
                    losers.append(Copy(slot=entry.slot, changed=entry.changed, withdrawn=True, lost_to=remote.dated))
                    break
                if not (_is_same_or_newer(remote, entry) or (is_gone and not remote.dot)):
                    raise _make_copies_needed_error(f"region {holder.name} lacks {entry.slot.key!r}")
        if losers:
            await self._drop(job, bucket, losers)  # they become conflict records, which travel to the holders
            raise _make_copies_needed_error(f"{losers[0].slot.key!r} conflicts with a write from another region")
        deletions = (stamp_ms(remote.dot) for answer in answers for remote in answer if not remote.lives)
        return min(deletions, default=self._clock.unix_ms())

    async def _fetch_version_states(
        self, holder: Region, bucket: str, versions: Sequence[Sighting], *, with_locks: bool = False
    ) -> list[Held]:
        identity, slots = self._meta.view.shared_bucket_id(bucket), tuple(entry.slot for entry in versions)
        request = AskAboutCopies(bucket=bucket, identity=identity, slots=slots, leaving=True, with_locks=with_locks)
        try:
            answer = await self._links.ask(holder, request, deadline=self._clock.monotonic() + ASK_SECONDS)
        except Conflict as error:
            if error.code != NOT_WHOLE:
                raise
            raise _make_copies_needed_error(error.message) from error
        return [held for _, held in answer.pair_with(versions)]

    async def _drop(self, job: RunningJob, bucket: str, copies: Iterable[Copy]) -> None:
        for group, command in build_drop_commands(self._meta.view, bucket, copies).items():
            await job.shard(group, command)

    def _new_deadline(self) -> float:
        return self._clock.monotonic() + LOCAL_SECONDS


class LeftBuckets:
    """A `Worker` that starts the drop job for each bucket that has moved out of this region, after a grace period.

    A job that only compares starts at once, because scripts wait for one before they change the regions again.
    The worker runs on the leader of the control Raft group.
    """

    name = "geo.leave"
    idle_seconds = LOOK_SECONDS

    def __init__(self, *, meta: MetaClient, kind: DropCopiesKind, jobs: JobStore, clock: Clock) -> None:
        self._meta, self._kind, self._jobs, self._clock = meta, kind, jobs, clock
        self._left = left_copies(meta, clock)
        self._moved = SelectedBuckets(meta.view, self._find_move_time)
        self._due: dict[tuple[str, int], float] = {}
        """When to recheck each bucket that left this region, by its name and the time of its last move."""

    async def work(self) -> Progress:
        """Starts a drop job for each bucket that has moved to other regions and still has copies here."""
        view, federation = self._meta.view, self._meta.view.federation()
        if federation is None or federation.own.witness or not self._meta.leads(CONTROL_GROUP):
            return Progress.IDLE
        moves = sorted((await self._moved.read(federation.own)).items())
        self._due = {move: self._due.get(move, 0.0) for move in moves}
        records = {record.name: record.value for record in self._left.read_local(view)}
        for name in records.keys() - dict(moves):
            await self._left.remove(name)
        for move, due in self._due.items():
            if due <= self._clock.monotonic() and not find_drop_job(view, move[0]):
                with suppress(Unavailable, Conflict, NotFound):
                    if await self._start_job_if_due(*move, records.get(move[0])):
                        self._due[move] = self._clock.monotonic() + AGAIN_SECONDS
        return Progress.IDLE

    def _find_move_time(self, own: Region, bucket: str) -> int | None:
        """Returns when the bucket last moved in Unix milliseconds, or None if this region still stores it."""
        settings = try_get_replication(self._meta.view, bucket)
        return None if settings is None or settings.is_stored_in(own) else settings.moved_unix_ms

    async def _start_job_if_due(self, bucket: str, moved_unix_ms: int, left: LeftCopies | None) -> bool:
        """Starts the grace period or the job. Returns False while the copies wait. A deleted bucket has no grace."""
        if left and self._clock.unix_ms() < left.compute_due_unix_ms(self._meta.view, bucket):
            is_cut_short = not left.outlives_bucket and await self._kind.is_bucket_gone(bucket)
            if not is_cut_short:
                if not left.locked_unix_ms and left.compared_move_unix_ms != moved_unix_ms:
                    await self._start_job(bucket=bucket, keep="yes")
                    await self._left.update(
                        bucket, lambda old: replace(old or left, compared_move_unix_ms=moved_unix_ms)
                    )
                return False
        if not await self._kind.count_copies(bucket):
            if left:
                await self._left.remove(bucket)
            return True
        if left is None:
            await self._left.update(bucket, lambda old: old or LeftCopies(since_unix_ms=self._clock.unix_ms()))
            return False
        await self._start_job(bucket=bucket)
        return True

    async def _start_job(self, **arguments: str) -> None:
        deadline = self._clock.monotonic() + LOCAL_SECONDS
        await self._jobs.start(DROP_COPIES, arguments, agreed="", force=False, asked_by=self.name, deadline=deadline)


def _require_delivered(page: Sequence[Sighting], holder: Region) -> None:
    for entry in page:
        if entry.delivery is not Delivery.ACKNOWLEDGED or entry.left_out:
            raise _make_copies_needed_error(f"{entry.slot.key!r} has not reached region {holder.name}")


def _may_be_locked(remote: Held, local: Sighting, *, is_locked_here: bool) -> bool:
    if remote.dot != local.dot or not _is_same_or_newer(remote, local):
        return is_locked_here
    return remote.is_locked is not False


def _is_same_or_newer(remote: Held, local: Sighting) -> bool:
    rank = (remote.dated, remote.dot)
    return rank > local.rank or (rank == local.rank and all(covers(remote.edits, dot) for dot in local.edits))


def _has_won_conflict(remote: Held, local: Sighting) -> bool:
    """Returns whether the remote write won against the local write without having seen it."""
    unseen = (remote.dated, remote.dot) > local.rank and not covers(remote.vector, local.dot)
    return unseen and not remote.may_follow_deletion_of(local)


def _make_copies_needed_error(why: str) -> Unavailable:
    return Unavailable("geo.copies_needed", f"cannot drop the copies yet: {why}", hint="see `dwctl geo status`")
