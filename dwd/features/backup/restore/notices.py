"""Tells the other regions which buckets this region restores, so that they do not show a part of one as whole.

The notice is a replicated record. It is written before the restore creates a bucket, and travels ahead of that bucket.
`dwd.regions.replication.restore_checks` acts on it.

Invariant: a target leaves the notice only when it lacks nothing here, and every region has what was restored.
"""

from collections.abc import Sequence
from dataclasses import replace

from dwd.base import gates
from dwd.base.ids import CONTROL_GROUP, JobId
from dwd.base.regions import Federation, RegionState
from dwd.features.backup.context import DrContext
from dwd.features.backup.restore.gaps import GAPS_MAX, list_places
from dwd.meta.replicated.records import RecordKind, ReplicatedRecords
from dwd.meta.restore_targets import ALL_BUCKETS, NOTICE_KIND, Lack, RestorePlace, RestorePlaces
from dwd.regions.replication.lag import read_backlogs, read_high_watermark
from dwd.runtime.worker import Progress

NOTICES = RecordKind(name=NOTICE_KIND, shape=RestorePlaces, since=gates.RESTORE_NOTICES)


async def announce_restores(dr: DrContext, delivered: Sequence[RestorePlace] = ()) -> tuple[RestorePlace, ...]:
    """Brings this region's notice up to date, and returns it. `delivered` are places with a longer `reached`."""
    federation = dr.meta.view.federation()
    if federation is None or dr.meta.version(CONTROL_GROUP) < NOTICES.since:
        return ()
    await dr.meta.refresh_view(deadline=dr.deadline())

    def revise(old: RestorePlaces | None) -> RestorePlaces | None:
        places = _plan_notice(old.places if old else (), list_places(dr), delivered, federation)
        return RestorePlaces(places=places) if places else None

    name = federation.own.cluster
    if revise(old := NOTICES.find(dr.meta.view, name)) != old:
        await ReplicatedRecords(NOTICES, meta=dr.meta, clock=dr.clock).update(name, revise)
    return (NOTICES.find(dr.meta.view, name) or RestorePlaces()).places


def _plan_notice(
    old: Sequence[RestorePlace],
    current: Sequence[RestorePlace],
    delivered: Sequence[RestorePlace],
    federation: Federation,
) -> tuple[RestorePlace, ...]:
    """A place whose state changes may have got objects, so it has then reached no region."""
    reached = {(place.job, place.lack): place.reached for place in (*old, *delivered)}
    jobs = {place.job for place in current}
    gone = [replace(place, lack=Lack.NOTHING, has_buckets=True) for place in old if place.job not in jobs]
    places = [replace(place, reached=reached.get((place.job, place.lack), ())) for place in (*current, *gone)]
    awaiting = {peer.number for peer in federation.peers() if peer.state is not RegionState.FENCED}
    ended = [place for place in places[len(current) :] if not awaiting.issubset(place.reached)]
    if len(ended) > GAPS_MAX:  # a region has been away for long, and one place can stand for all
        common = set(ended[0].reached).intersection(*(place.reached for place in ended))
        latest = max(ended, key=lambda place: place.job)
        ended = [replace(latest, bucket=ALL_BUCKETS, prefix="", reached=tuple(sorted(common)))]
    return (*places[: len(current)], *ended)


class NoticeKeeper:
    """A worker that keeps the notice up to date. It runs on the control group's leader."""

    name = "restore.notices"
    idle_seconds = 2.0

    def __init__(self, dr: DrContext) -> None:
        self._dr = dr
        self._marks: dict[tuple[JobId, Lack], int] = {}
        """For each restore that no longer runs, a timestamp that none of its writes exceeds."""

    async def work(self) -> Progress:
        dr, federation = self._dr, self._dr.meta.view.federation()
        if federation is None or not dr.meta.leads(CONTROL_GROUP):
            return Progress.IDLE
        peers, marks, delivered = {peer.number for peer in federation.peers()}, {}, []
        for place in await announce_restores(dr):
            if place.is_running or peers.issubset(place.reached):
                continue
            state = place.job, place.lack
            marks[state] = self._marks.get(state) or await read_high_watermark(dr.meta, deadline=dr.deadline())
            if marks[state]:
                backlogs = await read_backlogs(
                    dr.meta, bucket=place.bucket, without_parked=True, deadline=dr.deadline()
                )
                behind = {backlog.region for backlog in backlogs if backlog.oldest <= marks[state]}
                delivered.append(replace(place, reached=tuple(sorted((peers - behind).union(place.reached)))))
        self._marks = marks
        if delivered:
            await announce_restores(dr, delivered)
        return Progress.IDLE
