"""The job that waits for a newly joined region's initial copy of the data (seeding), then opens it to clients.

The job does not move any data. Normal replication from the other regions does that, and
`dwd.regions.replication.seeded` detects when a bucket has arrived. The job shows progress, verifies the result, and
only then marks the region as ready for clients.
"""

import asyncio
import math
from collections.abc import Mapping
from dataclasses import replace

from dwd.base.errors import Conflict, Corrupt, DwError, InvalidArgument, Unavailable
from dwd.base.estimates import Speed, Work
from dwd.base.ids import RegionId
from dwd.base.limits import INLINE_BYTES_DEFAULT
from dwd.base.regions import Federation, Region, RegionState
from dwd.base.units import counted, format_bytes, format_duration
from dwd.meta.jobs.kinds import JobKind, JobPlan, RunningJob
from dwd.objects.read_through import open_seeding
from dwd.regions.failover import job_spec
from dwd.regions.failover.context import FailoverContext
from dwd.regions.failover.core import transitions
from dwd.regions.failover.messages import RegionStanding
from dwd.regions.replication.anti_entropy import SyncCheck
from dwd.regions.replication.shard_config import try_get_replication

SEED, CATCH_UP, SERVE = STEPS = ("seed", "catch up", "serve")
AT_ONCE = {"serve": "now"}
"""The job arguments that mark the region as ready without waiting for its data."""
LOOK_SECONDS = 1.0
REST_FACTOR = 5
"""The pause between polls, as a multiple of the last poll's duration.

Each poll makes the sending regions count their backlogs, which is expensive if a backlog is long.
"""
EXAMPLE_RATES = {"100 Mbit/s": 12_500_000, "1 Gbit/s": 125_000_000}
SEEDING_SPEED = Speed(objects_per_second=450, bytes_per_second=70_000_000)
"""How fast one node sends a backlog over a link that does not limit it. `perf.full.bench_small_objects` checks it."""
INLINE_OBJECTS_PER_SECOND = 1_200
"""The rate for objects that are small enough to be stored with their metadata."""


class SeedKind(JobKind):
    """The job that waits for a new region's initial copy of the data. It runs in the new region.

    After a cancellation objects continue to arrive, but the region is not marked as ready until the job has run again.
    """

    name = "region.seed"

    def __init__(self, parts: FailoverContext) -> None:
        self._parts = parts

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        if arguments and arguments != AT_ONCE:
            raise InvalidArgument("job.arguments", "the job takes no arguments, or serve=now")
        federation = await self._read_federation()
        name = federation.own.name
        if not federation.own.seeding:
            return JobPlan(steps=(SERVE,), lines=(f"{name} does not need seeding",))
        source_estimates = await asyncio.gather(
            *(self._estimate(federation, source) for source in _list_seed_sources(federation))
        )
        estimates = tuple(line for _, line in source_estimates)
        if arguments:
            danger = f"listings in {name} will fail until their bucket has arrived, and omit what its source has lost"
            warning = job_spec.require_force("failover.not_seeded", danger, "wait for seeding to finish", force=force)
            return JobPlan(steps=(SERVE,), estimates=estimates, warnings=(warning,))
        return JobPlan(
            steps=STEPS,
            lines=(
                (
                    f"{name} receives the data of the other regions; its /health/region fails until their Merkle "
                    "trees match"
                ),
            ),
            estimates=estimates,
            total=max((size for size, _ in source_estimates), default=0),
            unit="bytes",
        )

    async def run(self, job: RunningJob) -> None:
        if job.step_name == SEED:
            await self._wait_until_seeded(job)
        elif job.step_name == CATCH_UP:
            await self._catch_up(job)
        else:
            own = (await self._read_federation()).own
            await self._parts.change_config(lambda charter: transitions.mark_seeded(charter, own.number))

    async def verify(self, job: RunningJob) -> None:
        """Records, as the job's summary, that the region is ready for clients or why it rejects writes."""
        federation = await self._read_federation()
        job.conclude(federation.explain_write_refusal() or f"region {federation.own.name} is ready for clients")

    async def _estimate(self, federation: Federation, source: Region) -> tuple[int, str]:
        """Returns how many bytes `source` still has to send to this region, and a line for the plan that says so."""
        try:
            status = await self._parts.gate.fetch_status(
                federation.charter, source, federation.own, without_accounts=True
            )
        except DwError as error:
            return 0, f"from {source.name}: not known yet ({error.message})"
        size, limit, work = status.arrears.bytes, status.bytes_per_second, _get_work_left(status)
        rates = {f"its limit of {format_bytes(limit)}/s": limit} if limit else EXAMPLE_RATES
        seconds = {
            name: self._get_speed(rate, work).estimate_seconds(work) for name, rate in rates.items() if work.objects
        }
        times = "".join(f", {format_duration(estimate)} at {name}" for name, estimate in seconds.items())
        return size, f"from {source.name}: {job_spec.describe_unreplicated(status)}{times}"

    def _get_speed(self, link_bytes_per_second: int, work: Work) -> Speed:
        """Returns the expected speed of `work` over a link with this rate. A rate of 0 means unlimited."""
        bytes_per_second = min(link_bytes_per_second or math.inf, SEEDING_SPEED.bytes_per_second)
        speed = replace(SEEDING_SPEED, bytes_per_second=bytes_per_second)
        if work.bytes <= work.objects * INLINE_BYTES_DEFAULT:
            return replace(speed, objects_per_second=INLINE_OBJECTS_PER_SECOND)
        return speed

    async def _wait_until_seeded(self, job: RunningJob) -> None:
        """Waits until this region knows every bucket and has its initial copy of each.

        Progress is measured by the largest backlog of any source region, not by their sum. The reason is that every
        source queues all objects, but only one copy of each is sent.

        It is reported as a share of all bytes, but that share weighs both objects and bytes. Otherwise a few large
        objects would seem to be nearly all the work. The job's cursor holds the most objects that were ever left.
        """
        parts, left_before = self._parts, Work()
        total = Work(objects=int(job.cursor or 0), bytes=job.plan.total)
        while True:
            federation, began = await self._read_federation(), parts.clock.monotonic()
            left, limit, blocker = Work(), 0, ""
            for source in _list_seed_sources(federation):
                status = await parts.gate.fetch_status(federation.charter, source, federation.own, without_parked=True)
                left, limit = _get_larger(left, _get_work_left(status)), max(limit, status.bytes_per_second)
                if status.accounts_differ:
                    blocker = f"{source.name} to send {job_spec.describe_unreplicated(status)}"
            if not blocker and (bucket := await self._find_unseeded_bucket((await self._read_federation()).own)):
                blocker = f"bucket {bucket}, which still reads through to other regions"
            left = left if blocker else Work()
            total = _get_larger(total, left)
            speed = self._get_speed(limit, total)
            share_left = speed.estimate_seconds(left) / speed.estimate_seconds(total) if left.objects else 0.0
            await job.report(
                done=int(total.bytes * (1 - share_left)),
                total=int(total.bytes),
                blocker=blocker if left in {Work(), left_before} else "",
                cursor=b"%d" % total.objects,
            )
            left_before = left
            if not blocker:
                return
            await job.wait(max(LOOK_SECONDS, REST_FACTOR * (parts.clock.monotonic() - began)))

    async def _catch_up(self, job: RunningJob) -> None:
        """Waits until this region matches its sources. Raises Corrupt if only versions that they cannot read remain."""
        since_unix_ms = self._parts.clock.unix_ms()
        # While the first check goes on, a later source may send what an earlier one cannot read.
        if await self._wait_until_in_sync(job, since_unix_ms) and (
            incomplete := await self._wait_until_in_sync(job, since_unix_ms)
        ):
            raise _make_incomplete_error(incomplete)

    async def _wait_until_in_sync(self, job: RunningJob, since_unix_ms: int) -> dict[str, SyncCheck]:
        """Waits for a check against each source. Returns those that found unreadable versions, by the source's name."""
        proofs: dict[RegionId, SyncCheck] = {}
        while True:
            federation = await self._read_federation()
            for source in _list_seed_sources(federation):
                proof = proofs.setdefault(source.number, SyncCheck(since_unix_ms=since_unix_ms))
                if not await self._parts.anti_entropy.advance_sync_check(federation.own, source, proof):
                    await job.report(blocker=proof.flaw)
                    break
                if proof.left > proof.unreadable:
                    message = (
                        f"versions were rejected or are corrupt ({proof.left}): run `dwctl geo verify` to list them"
                    )
                    raise Unavailable("failover.dead_letters", message)
            else:
                sources = _list_seed_sources(federation)
                return {source.name: proofs[source.number] for source in sources if proofs[source.number].unreadable}
            await job.wait(LOOK_SECONDS)

    async def _find_unseeded_bucket(self, own: Region) -> str:
        """Returns a bucket whose reads would still fail without the other regions, or an empty string."""
        view = self._parts.meta.view
        if not own.seeding:
            return ""
        async for row in view.iter_buckets():
            settings = try_get_replication(view, row.name)
            if settings is not None and open_seeding(view, own, settings, row.name):
                return row.name
        return ""

    async def _read_federation(self) -> Federation:
        federation = await self._parts.paxos.read_federation(deadline=self._parts.soon())
        if federation.own.state is RegionState.REMOVED:
            message = f"region {federation.own.name} was removed from the federation"
            raise Conflict("federation.removed", message, hint="stop it, or see `dwctl region secede`")
        return federation


def _make_incomplete_error(incomplete: Mapping[str, SyncCheck]) -> Corrupt:
    missing = (
        f"{counted(check.unreadable, 'version', commas=True)} that {source} cannot read "
        f"({check.present:,} of {check.present + check.unreadable:,} are here)"
        for source, check in incomplete.items()
    )
    source, check = next(iter(incomplete.items()))
    return Corrupt(
        "failover.seed_incomplete",
        f"everything has arrived except {' and '.join(missing)}",
        hint=(
            f"in {source}, `dwctl geo status` names the buckets, and `dwctl geo lag {check.unreadable_bucket} --list` "
            "the versions; restore them there and run `dwctl region seed` here, or serve without them: "
            "`dwctl region seed --serve-now`"
        ),
    )


def _get_work_left(status: RegionStanding) -> Work:
    return Work(objects=status.arrears.operations, bytes=status.arrears.bytes)


def _get_larger(first: Work, second: Work) -> Work:
    return Work(objects=max(first.objects, second.objects), bytes=max(first.bytes, second.bytes))


def _list_seed_sources(federation: Federation) -> list[Region]:
    """Returns the regions from which this region must receive its initial copy of the data."""
    peers = federation.peers() if federation.own.seeding else ()
    return [peer for peer in peers if not peer.seeding and peer.state is not RegionState.FENCED]
