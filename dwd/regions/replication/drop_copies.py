"""The job that drops the copies of a bucket which this region holds no more, and the worker that starts it.

Invariants:
* nothing is dropped until a whole pass has found every version safe to drop, and each page is compared again;
* nothing is fetched into this region, and nothing is deleted in a holder.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress

from dwd.base.clock import Clock
from dwd.base.crdt.clock import covers
from dwd.base.errors import Conflict, InvalidArgument, NotFound, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP
from dwd.base.regions import Region, RegionState
from dwd.base.replication import REPLICATION
from dwd.base.units import counted
from dwd.meta.client import MetaClient
from dwd.meta.core.command_versions import require_version
from dwd.meta.core.shard.replication.commands import Copy, DropCopies
from dwd.meta.core.shard.replication.queries import Delivery, Sighting
from dwd.meta.core.shard.replication.rows import Slot
from dwd.meta.jobs.kinds import JobPlan, RunningJob
from dwd.meta.jobs.store import JobStore
from dwd.meta.records import Records
from dwd.meta.usage import usage
from dwd.regions.membership.ports import Links
from dwd.regions.replication.copies import NOT_WHOLE, AskAboutCopies, Held, drops
from dwd.regions.replication.lag import backlogs
from dwd.regions.replication.object_replicator import ASK_SECONDS, LOCAL_SECONDS
from dwd.regions.replication.shard_config import DROP_COPIES, drop_job, readable_replication
from dwd.regions.replication.tree import Trees
from dwd.runtime.worker import Progress

COMPARE, DROP = STEPS = ("compare", "drop")
FORCED = b'{"forced":true}'
LOOK_SECONDS = 5.0
AGAIN_SECONDS = 3_600.0
"""The delay after a job that failed or was cancelled, and left copies behind."""


@frozen
class UnknownCopies:
    """Marks a bucket with a copy of which no holder knew, until its copies are dropped.

    Once the holders collect younger tombstones, that copy looks deleted. A later job must not conclude that it is.
    """


class DropCopiesKind:
    """Implements `JobKind`."""

    name = DROP_COPIES

    def __init__(self, *, meta: MetaClient, links: Links, clock: Clock) -> None:
        self._meta, self._links, self._clock = meta, links, clock
        self._trees = Trees(meta, clock)
        self._unknown = Records("unknown-copies", UnknownCopies, meta=meta, clock=clock)

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        """Raises Unavailable until the holders have everything."""
        if set(arguments) != {"bucket"}:
            raise InvalidArgument("job.arguments", "the job takes one argument: bucket")
        bucket, holders = arguments["bucket"], await self._holders(arguments["bucket"])
        require_version(DropCopies(bucket=bucket, copies=()), self._meta.version(CONTROL_GROUP))
        if await backlogs(self._meta, bucket=bucket, deadline=self._soon()):
            raise _waiting(f"changes to bucket {bucket} are still being replicated")
        for holder in holders:
            await self._ask(holder, bucket, ())
        names = ", ".join(holder.name for holder in holders)
        line = f"compare each copy of bucket {bucket} with {names}, then drop all of them from this region"
        return JobPlan(
            steps=STEPS,
            lines=(line,),
            warnings=("forced: a copy that none of the bucket's regions has is assumed deleted, and is dropped too",)
            if force
            else (),
            total=await self.copies(bucket),
            unit="versions",
            details=FORCED if force else b"",
        )

    async def run(self, job: RunningJob) -> None:
        bucket, done, after = job.arguments["bucket"], 0, None
        if job.cursor:
            done, key, name = json.loads(job.cursor)
            after = Slot(key=key, name=name)
        first = (await self._holders(bucket))[0]
        async for page in self._trees.pages(first, bucket, self._meta.view.shared_bucket(bucket), after):
            if losers := await self._compare(bucket, page, first, forced=job.plan.details == FORCED):
                await self._drop(job, bucket, losers)  # they become conflict records, which travel to the holders
                raise _waiting(f"{losers[0].slot.key!r} conflicts with a write from another region")
            if job.step_name == DROP:
                await self._drop(job, bucket, (Copy(slot=one.slot, changed=one.changed) for one in page))
            done += sum(not one.deleted for one in page)
            last = page[-1].slot
            await job.report(done=done, cursor=json.dumps([done, last.key, last.name], ensure_ascii=False).encode())

    async def verify(self, job: RunningJob) -> None:
        bucket = job.arguments["bucket"]
        if left := await self.copies(bucket):
            copies = counted(left, "new copy", "new copies")
            raise Conflict(
                "geo.copies_left", f"{copies} in bucket {bucket} arrived while the others were being dropped"
            )
        await self._unknown.remove(bucket)
        job.conclude(f"this region has no copies of bucket {bucket}")

    async def cancelled(self, job: RunningJob) -> None:
        """Undoes nothing: the holders have what was dropped."""

    async def copies(self, bucket: str) -> int:
        """Returns how many versions of the bucket lie in this region."""
        return sum([one.objects async for one in usage(self._meta, [bucket], deadline=self._soon())])

    async def _holders(self, bucket: str) -> list[Region]:
        await self._meta.refresh_view(deadline=self._soon())
        view, federation = self._meta.view, self._meta.view.federation()
        if federation is None or not view.shared_bucket(bucket):
            raise NotFound("objects.no_such_bucket", f"shared bucket {bucket[:64]!r} not found")
        settings = view.replication(bucket)
        if settings.holds(federation.own):
            raise Conflict(
                "geo.still_held", f"region {federation.own.name} is still configured to store bucket {bucket}"
            )
        holders = list(filter(settings.holds_all, federation.peers()))
        if not holders or any(one.state is RegionState.FENCED for one in holders):
            raise _waiting(f"a region of bucket {bucket} is fenced or removed")
        return holders

    async def _compare(self, bucket: str, page: Sequence[Sighting], first: Region, *, forced: bool) -> list[Copy]:
        """Returns the versions that have lost against a holder's write which had not seen them.

        Raises Unavailable unless each other one is in all holders, or was delivered and has been deleted there.
        Raises Conflict for one of which no holder can know.
        """
        holders = await self._holders(bucket)
        for one in page:
            if one.delivery is not Delivery.ACKNOWLEDGED or one.left_out or first not in holders:
                raise _waiting(f"{one.slot.key!r} has not reached region {first.name}")
        versions = [one for one in page if not one.deleted]
        answers = [await self._ask(holder, bucket, versions) for holder in holders]
        trusts_horizon = await self._unknown.find(bucket) is None
        losers = []
        for one, *helds in zip(versions, *answers, strict=True):
            is_gone = not any(held.lives for held in helds)
            is_known = any(held.dot or (trusts_horizon and held.may_have_deleted(one)) for held in helds)
            if is_gone and not (forced or is_known):
                await self._unknown.put(bucket, UnknownCopies())
                raise Conflict(
                    "geo.copy_unknown",
                    f"no region of bucket {bucket} has {one.slot.key!r} or a record of its deletion",
                    hint=(
                        "if one of its regions ran on outdated disks, add this region to the bucket again and run "
                        f"`dwctl geo sync`; if the objects were deleted, run `dwctl geo drop-copies {bucket} "
                        "--force`"
                    ),
                )
            for holder, held in zip(holders, helds, strict=True):
                if _displaces(held, one):
                    losers.append(Copy(slot=one.slot, changed=one.changed, withdrawn=True, lost_to=held.dated))
                    break
                if not (_includes(held, one) or (is_gone and not held.dot)):
                    raise _waiting(f"region {holder.name} lacks {one.slot.key!r}")
        return losers

    async def _ask(self, holder: Region, bucket: str, versions: Sequence[Sighting]) -> list[Held]:
        identity, slots = self._meta.view.shared_bucket(bucket), tuple(one.slot for one in versions)
        ask = AskAboutCopies(bucket=bucket, identity=identity, slots=slots, leaving=True)
        try:
            answer = await self._links.ask(holder, ask, deadline=self._clock.monotonic() + ASK_SECONDS)
        except Conflict as error:
            if error.code != NOT_WHOLE:
                raise
            raise _waiting(error.message) from error
        return [held for _, held in answer.paired(versions)]

    async def _drop(self, job: RunningJob, bucket: str, copies: Iterable[Copy]) -> None:
        for group, command in drops(self._meta.view, bucket, copies).items():
            await job.shard(group, command)

    def _soon(self) -> float:
        return self._clock.monotonic() + LOCAL_SECONDS


class LeftBuckets:
    """Implements `Worker`, on the control group's leader. It starts the job for each bucket that needs one."""

    name = "geo.leave"
    idle_seconds = LOOK_SECONDS

    def __init__(self, *, meta: MetaClient, kind: DropCopiesKind, jobs: JobStore, clock: Clock) -> None:
        self._meta, self._kind, self._jobs, self._clock = meta, kind, jobs, clock
        self._due: dict[tuple[str, int], float] = {}
        """When to look again at each bucket that was left, by its name and the time of its last move."""

    async def work(self) -> Progress:
        view, federation = self._meta.view, self._meta.view.federation()
        if federation is None or federation.own.witness or not self._meta.leads(CONTROL_GROUP):
            return Progress.IDLE
        named = ((name, readable_replication(view, name)) for name in view.buckets_with(REPLICATION))
        left = [(name, one.moved_unix_ms) for name, one in named if one and not one.holds(federation.own)]
        self._due = {move: self._due.get(move, 0.0) for move in left}
        for move, due in self._due.items():
            if due <= self._clock.monotonic() and not drop_job(view, move[0]):
                with suppress(Unavailable, Conflict, NotFound):
                    await self._start(move[0])
                    self._due[move] = self._clock.monotonic() + AGAIN_SECONDS
        return Progress.IDLE

    async def _start(self, bucket: str) -> None:
        if await self._kind.copies(bucket):
            deadline = self._clock.monotonic() + LOCAL_SECONDS
            await self._jobs.start(
                DROP_COPIES, {"bucket": bucket}, agreed="", force=False, asked_by=self.name, deadline=deadline
            )


def _includes(held: Held, one: Sighting) -> bool:
    rank = (held.dated, held.dot)
    return rank > one.rank or (rank == one.rank and all(covers(held.edits, dot) for dot in one.edits))


def _displaces(held: Held, one: Sighting) -> bool:
    """Returns whether the holder's write has won against this one without having seen it."""
    unseen = (held.dated, held.dot) > one.rank and not covers(held.vector, one.dot)
    return unseen and not held.may_follow_deletion_of(one)


def _waiting(why: str) -> Unavailable:
    return Unavailable("geo.copies_needed", f"cannot drop the copies yet: {why}", hint="see `dwctl geo status`")
