"""Detects when a newly added region has received all of a bucket's existing objects, which is called seeding.

Until then, the region serves reads of missing objects from other regions.

Each bucket is tracked separately. The job in `dwd.regions.failover.seed_job` waits for all buckets before a new region
accepts clients.
"""

from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.errors import DwError, InvariantViolation
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, RegionId
from dwd.base.regions import Region
from dwd.base.replication import SEEDED
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.replication.entries import make_not_replicated_error
from dwd.objects.completeness import is_being_restored
from dwd.objects.read_through import open_seeding
from dwd.regions.membership.ports import Ask, Links
from dwd.regions.replication import shard_config
from dwd.regions.replication.lag import read_backlogs
from dwd.regions.replication.object_replicator import LOCAL_SECONDS
from dwd.regions.replication.read_through_server import require_shared_bucket
from dwd.regions.replication.selected_buckets import SelectedBuckets
from dwd.runtime.concurrency import iter_with_pauses
from dwd.runtime.worker import Progress

LOOK_SECONDS = 2.0


@frozen
class SeededAnswer:
    """The progress of seeding one bucket.

    `sent` means that the caller has all changes up to the timestamp `mark`, except those that it rejected. `whole`
    means that the responder has a complete copy of the bucket.
    """

    mark: int
    sent: bool
    whole: bool


@frozen
class AskSeeded(Ask[SeededAnswer]):
    """Asks whether a region has sent a bucket's changes up to the timestamp `mark`.

    The first request uses 0, which means all current changes. Later requests repeat the `mark` of the reply.
    """

    bucket: str
    identity: int
    seeding: str
    mark: int


class SeedWatch:
    """A `Worker` that marks each bucket as seeded once its initial copy has arrived.

    It runs on the leader of the control Raft group, but any node answers `AskSeeded`.
    """

    name = "geo.seeded"
    idle_seconds = LOOK_SECONDS

    def __init__(self, *, meta: MetaClient, links: Links, clock: Clock) -> None:
        self._meta, self._links, self._clock = meta, links, clock
        self._marks: dict[AskSeeded, dict[RegionId, int]] = {}
        self._unseeded = SelectedBuckets(meta.view, self._find_open_seeding)
        links.serve(AskSeeded, self._report_progress)

    def invalidate(self) -> None:
        """Makes the next run recheck all buckets."""
        self._unseeded.invalidate()

    async def work(self) -> Progress:
        """Marks each bucket as seeded once its source regions have sent all of its existing objects."""
        federation = self._meta.view.federation()
        if federation is None or not self._meta.leads(CONTROL_GROUP):
            return Progress.IDLE
        marks: dict[AskSeeded, dict[RegionId, int]] = {}
        unreachable: set[RegionId] = set()
        async for name in iter_with_pauses(sorted(await self._unseeded.read(federation.own))):
            if ask := self._find_open_seeding(federation.own, name):  # the bucket may have changed meanwhile
                marks[ask] = self._marks.get(ask, {})
                sources = self._meta.view.replication(name).source_regions(federation, seeding=True)
                if await self._is_seeding_done(ask, sources, marks[ask], unreachable):
                    await self._meta.set_bucket_document(
                        name, SEEDED, ask.seeding.encode(), fenced=False, deadline=self._new_deadline()
                    )
        self._marks = marks
        return Progress.IDLE

    def _find_open_seeding(self, own: Region, bucket: str) -> AskSeeded | None:
        view = self._meta.view
        settings = shard_config.try_get_replication(view, bucket)
        if settings is None or not (seeding := open_seeding(view, own, settings, bucket)):
            return None
        return AskSeeded(bucket=bucket, identity=view.shared_bucket_id(bucket), seeding=seeding, mark=0)

    async def _is_seeding_done(
        self, ask: AskSeeded, sources: tuple[Region, ...], marks: dict[RegionId, int], unreachable: set[RegionId]
    ) -> bool:
        """Asks the source regions, and returns whether they have sent all of the bucket's existing objects.

        A region that does not answer is ignored if another region that answers has the whole bucket.
        """
        answers: list[SeededAnswer] = []
        for region in (source for source in sources if source.number not in unreachable):
            try:
                marked = replace(ask, mark=marks.get(region.number, 0))
                answers.append(await self._links.ask(region, marked, deadline=self._new_deadline()))
                marks[region.number] = answers[-1].mark
            except InvariantViolation:
                raise
            except DwError as error:
                if error.code == "federation.unreachable":
                    unreachable.add(region.number)
        complete = [reply for reply in answers if reply.whole]
        return all(reply.sent for reply in complete or answers) and bool(complete or len(answers) == len(sources))

    async def _report_progress(self, asking: Region, ask: AskSeeded) -> SeededAnswer:
        meta, view, deadline = self._meta, self._meta.view, self._new_deadline()
        row, federation = require_shared_bucket(view, asking, ask.bucket, ask.identity), view.federation()
        settings = view.replication(row.name)
        if federation is None or settings.compute_seeding_id(asking, ask.identity) != ask.seeding:
            raise make_not_replicated_error(row.name)
        seeded, head = not open_seeding(view, federation.own, settings, row.name), row.created
        for group in meta.holders(row.name):
            share = (await shard_config.read_replication_states(meta, group, bucket=row.name, deadline=deadline)).get(
                row.name
            )
            if share is None or share.adopting or share.identity != ask.identity:
                raise make_not_replicated_error(row.name)
            head = max(head, share.head)
        pending = await read_backlogs(meta, bucket=row.name, without_parked=True, deadline=deadline)
        mark = ask.mark or head
        sent = not any(backlog.region == asking.number and backlog.oldest <= mark for backlog in pending)
        if is_being_restored(view, row.name):  # this region has yet to get the objects itself
            return SeededAnswer(mark=0, sent=False, whole=False)
        return SeededAnswer(
            mark=mark if seeded else 0, sent=sent, whole=seeded and settings.is_full_replica(federation.own)
        )

    def _new_deadline(self) -> float:
        return self._clock.monotonic() + LOCAL_SECONDS
