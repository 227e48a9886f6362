"""The job trash.erase, which removes the bytes of purged entries from the disks, and the worker that starts it.

The job reads every volume, so the purges of a week share one run. Until then, a record names each bucket that stored
purged blocks, with the day of the purge.

Data that was stored in the metadata needs no step here. Shards overwrite what they delete, and the job's own proposals
make each Raft log drop its segments older than `KEPT_MS`.
"""

import json
from collections.abc import Iterable, Mapping
from itertools import islice

from dwd.base.clock import Clock
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, stamp_ms
from dwd.base.limits import CALL_SECONDS
from dwd.base.units import DAY_MS, counted
from dwd.blocks.devices.purges import PurgeRouter, Purging
from dwd.blocks.healing.bundle_worker import BundleRewriter
from dwd.blocks.placement.topology import DeviceHealth, Topology
from dwd.blocks.store import ErasureBlockStore
from dwd.features.context import FeatureContext
from dwd.meta.client import MetaClient
from dwd.meta.core.control.job_rows import JobState
from dwd.meta.jobs.kinds import JobKind, JobPlan, RunningJob
from dwd.meta.jobs.store import JobStore
from dwd.meta.records import Records
from dwd.meta.trash.buckets import KIND as DELETED_KIND
from dwd.objects.bulk_delete import erasure
from dwd.objects.bulk_delete.core.spec import DeleteSpec
from dwd.objects.bulk_delete.listing import Listing
from dwd.raft.log.space import KEPT_MS
from dwd.runtime.worker import Progress

KIND = "trash.erase"
DUE_DAYS = 7
RETRY_MS = DAY_MS
"""The pause after a job that failed or was cancelled."""
BUCKETS_MAX = 200
"""The most buckets that one job covers. The next job takes the others."""


@frozen
class Purge:
    """The purges of one day whose blocks belonged to one bucket."""

    bucket: str
    unix_ms: int


class PurgeRecords(Records[Purge]):
    def __init__(self, meta: MetaClient, clock: Clock) -> None:
        super().__init__("trash.purged", Purge, meta=meta, clock=clock)

    async def add(self, buckets: Iterable[str], job: RunningJob) -> None:
        now_ms = self._clock.unix_ms()
        for bucket in sorted(buckets):
            await self.put(f"{bucket}/{now_ms // DAY_MS}", Purge(bucket=bucket, unix_ms=now_ms), fence=job.fence)


@frozen
class EraseKind:
    """Rewrites the bundles and compacts the volumes that hold deleted data of the recorded buckets."""

    meta: MetaClient
    clock: Clock
    jobs: JobStore
    rewriter: BundleRewriter
    purging: Purging
    topology: Topology
    name: str = KIND

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:  # noqa: ARG002 - nothing to override
        if arguments:
            raise InvalidArgument("trash.arguments", f"{KIND} takes no arguments")
        purges = [kept.value async for kept in PurgeRecords(self.meta, self.clock).each()]
        oldest_first = dict.fromkeys(purge.bucket for purge in sorted(purges, key=lambda purge: purge.unix_ms))
        if not (buckets := list(islice(oldest_first, BUCKETS_MAX))):
            raise NotFound("trash.no_match", "no purged data is waiting to be erased")
        return JobPlan(
            steps=("rewrite and collect blocks", "compact"),
            lines=(f"scan all volumes, and compact those with deleted data of {counted(len(buckets), 'bucket')}",),
            details=json.dumps(buckets).encode(),
        )

    async def run(self, job: RunningJob) -> None:
        buckets: list[str] = json.loads(job.plan.details)
        spec = DeleteSpec(bucket=buckets[0], prefix="", all_versions=True, pace=0)
        listing = Listing(meta=self.meta, clock=self.clock, spec=spec)
        await (self._collect_blocks, self._compact)[job.step](job, listing, buckets)

    async def verify(self, job: RunningJob) -> None:
        """Has nothing to check, because each device reports when it has no deleted data left."""

    async def cancelled(self, job: RunningJob) -> None:
        """Has nothing to clean up. The records stay for the next job."""

    async def _collect_blocks(self, job: RunningJob, listing: Listing, buckets: list[str]) -> None:
        deleted = [bucket for bucket in buckets if self.meta.view.records(f"{DELETED_KIND}/{bucket}/")]
        records = PurgeRecords(self.meta, self.clock)
        await records.add(deleted, job)  # their bundles go with their last entry
        shards = None
        while shards != (current := erasure.shards_of(listing, buckets)):  # a split may have moved a bundle
            shards = current
            await erasure.wait_for_block_release(job, listing, buckets)
            with_lost = await erasure.rewrite_bundles(job, listing, self.rewriter, buckets, may_skip=True)
            await records.add(with_lost, job)
            await erasure.wait_for_collector(job, listing, buckets)
            await self.meta.refresh_view(deadline=listing.soon())
        await erasure.wait_for_repairs(job)

    async def _compact(self, job: RunningJob, listing: Listing, buckets: list[str]) -> None:
        """Erases the data on the devices, and removes the records that are too old for any Raft log to matter."""
        records, row = PurgeRecords(self.meta, self.clock), await self.jobs.get(job.id, deadline=listing.soon())
        devices = {device for device, view in self.topology.devices().items() if view.health is not DeviceHealth.LOST}
        unable, with_orphans = await erasure.purge_devices(job, listing, self.purging, self.topology, devices, buckets)
        if unfinished := unable | with_orphans:
            await records.add(buckets, job)
        began_ms = min(stamp_ms(row.created), self.clock.unix_ms())  # a wrong clock may have advanced the stamps
        for kept in [kept async for kept in records.each()]:
            if kept.value.bucket in buckets and kept.value.unix_ms < began_ms - KEPT_MS:
                await records.remove(kept.name, fence=job.fence)
        rest = f"; the next job tries {counted(len(unfinished), 'device')} again" if unfinished else ""
        job.conclude(f"erased the deleted data of {counted(len(buckets), 'bucket')}{rest}")


class EraseStarter:
    """Starts the job on the control group's leader, DUE_DAYS after the day of a purge."""

    name = "trash.erase"
    idle_seconds = 3600.0

    def __init__(self, meta: MetaClient, clock: Clock, jobs: JobStore) -> None:
        self._meta, self._clock, self._jobs = meta, clock, jobs

    async def work(self) -> Progress:
        if self._meta.leads(CONTROL_GROUP) and await self._is_due():
            await self._jobs.start(KIND, {}, asked_by=self.name, deadline=self._clock.monotonic() + CALL_SECONDS)
        return Progress.IDLE

    async def _is_due(self) -> bool:
        now_ms, records = self._clock.unix_ms(), PurgeRecords(self._meta, self._clock)
        if all([now_ms // DAY_MS < kept.value.unix_ms // DAY_MS + DUE_DAYS async for kept in records.each()]):
            return False
        last = await self._jobs.page(over=True, kind=KIND, limit=1, deadline=self._clock.monotonic() + CALL_SECONDS)
        return all(row.state is JobState.DONE or stamp_ms(row.updated) + RETRY_MS <= now_ms for row in last.jobs)


def job_kinds(context: FeatureContext) -> tuple[JobKind, ...]:
    meta, clock = context.meta, context.clock
    rewriter = BundleRewriter(meta=meta, store=context.get(ErasureBlockStore), clock=clock)
    purging, topology = context.get(PurgeRouter), context.topology
    return (
        EraseKind(meta=meta, clock=clock, jobs=context.jobs, rewriter=rewriter, purging=purging, topology=topology),
    )


def build_workers(context: FeatureContext) -> tuple[EraseStarter]:
    return (EraseStarter(context.meta, context.clock, context.jobs),)
