"""The Geo service: lag, dead letters, comparisons and bandwidth, as messages."""

from __future__ import annotations

import re
from collections.abc import Sequence
from enum import StrEnum

from dwd.api.admin.context import AdminContext
from dwd.api.admin.rpc.base import Context, Servicer
from dwd.api.admin.settings.changes import change, parse_edit
from dwd.base.crdt.clock import SKEW_MS_MAX
from dwd.base.errors import DwError, InvalidArgument, NotFound
from dwd.base.ids import GroupId, Stamp, stamp_ms
from dwd.base.regions import Federation, Region, RegionState
from dwd.base.settings.declaration import Stored
from dwd.base.settings.keys import Scope
from dwd.base.units import format_bytes
from dwd.base.versions import is_displaced
from dwd.meta.core.control.queries import GetBucket, GetTopology
from dwd.meta.core.shard.replication.queries import Delivery, Sighting, SurveyFailures, SurveyKey
from dwd.meta.core.shard.replication.rows import Backlog
from dwd.net.rpc.guard import peer_of
from dwd.objects.core.names import version_name
from dwd.pb.admin.v1 import geo_pb2 as pb
from dwd.pb.admin.v1 import geo_pb2_grpc
from dwd.regions.membership.config_paxos import STEP_SECONDS
from dwd.regions.replication import dead_letters
from dwd.regions.replication.anti_entropy import Bookmark
from dwd.regions.replication.comparison import BucketDiff, Cause
from dwd.regions.replication.lag import backlogs, lag_of, shard_backlogs
from dwd.regions.replication.schedule import BANDWIDTH, parse_schedule, rate_at
from dwd.runtime.concurrency import map_concurrent

LISTED_MAX = 1_000
_NEXT = re.compile(r"([0-9]{1,3}):([0-9]{1,4}):(.*)")
"""The number of a region, a leaf and a bucket."""
_STATES = {Delivery.ACKNOWLEDGED: "arrived", Delivery.UNDER_WAY: Cause.UNDER_WAY, Delivery.PARKED: Cause.REFUSED}


class LinkState(StrEnum):
    """Where several are true, the last one is told."""

    CURRENT = "current"
    SENDING = "sending"
    THROTTLED = "throttled"
    WAITING = "waiting"
    REFUSED = "refused"
    UNREACHABLE = "unreachable"
    PAUSED = "paused"


class GeoServicer(Servicer, geo_pb2_grpc.GeoServicer):
    async def GeoStatus(self, request: pb.GeoStatusRequest, context: Context) -> pb.GeoStatusReply:
        federation, peers = await chosen(self._context)
        found = await backlogs(self._context.meta, deadline=self._context.deadline())

        async def link_to(region: Region) -> pb.GeoLink:
            its = [one for one in found if one.region == region.number]
            link = pb.GeoLink(region=region.name, lag=self._figures(its))
            link.state, link.why = await link_state(self._context, federation, region, its)
            return link

        return pb.GeoStatusReply(region=federation.own.name, links=await map_concurrent(peers, link_to))

    async def GeoLag(self, request: pb.GeoLagRequest, context: Context) -> pb.GeoLagReply:
        meta, bucket, deadline = self._context.meta, request.bucket, self._context.deadline()
        config = (await chosen(self._context, bucket))[0].charter
        found: list[tuple[GroupId | None, Backlog]] = []
        if request.by_shard:
            for group in meta.holders(bucket) if bucket else meta.shards():
                found += [(group, one) for one in await shard_backlogs(meta, group, bucket=bucket, deadline=deadline)]
        else:
            found += [(None, one) for one in await backlogs(meta, bucket=bucket, deadline=deadline)]
        reply = pb.GeoLagReply(more=len(found) > LISTED_MAX)
        for shard, one in sorted(found, key=lambda pair: pair[1].oldest)[:LISTED_MAX]:
            region = config.numbered(one.region).name
            reply.backlogs.add(bucket=one.bucket, region=region, shard=shard, lag=self._figures([one]))
        return reply

    async def KeyLag(self, request: pb.GeoSelection, context: Context) -> pb.GeoChanges:
        meta, bucket, deadline = self._context.meta, request.bucket, self._context.deadline()
        if not bucket or not request.key:
            raise InvalidArgument("geo.selection", "a bucket and a key are required")
        _, peers = await chosen(self._context, bucket, request.region)
        reply = pb.GeoChanges()
        for region in filter(meta.view.replication(bucket).holds, peers):
            query = SurveyKey(bucket=bucket, region=region.number, key=request.key)
            page = await meta.read_key(bucket, request.key, query, deadline=deadline)
            if not page.sightings:
                raise NotFound(
                    "geo.no_such_key",
                    "this region has no record of a change to that key",
                    hint="run the command in the region where the key was written",
                )
            shown = page.sightings[: LISTED_MAX // len(peers)]
            reply.changes.extend(self._change(bucket, region, one, _state(one)) for one in shown)
            reply.more |= page.more or len(shown) < len(page.sightings)
        return reply

    async def ListDeadLetters(self, request: pb.GeoSelection, context: Context) -> pb.GeoChanges:
        meta, deadline = self._context.meta, self._context.deadline()
        changes: list[pb.GeoChange] = []
        for bucket, region in await self._refusing(request):
            async for page in dead_letters.pages(meta, bucket, region.number, key=request.key, deadline=deadline):
                changes += [self._change(bucket, region, one, Cause.REFUSED) for one in page]
                if len(changes) > LISTED_MAX:
                    return pb.GeoChanges(changes=changes[:LISTED_MAX], more=True)
        return pb.GeoChanges(changes=changes)

    async def RetryDeadLetters(self, request: pb.RetryDeadLettersRequest, context: Context) -> pb.RetryDeadLettersReply:
        meta, deadline, reply = self._context.meta, self._context.deadline(), pb.RetryDeadLettersReply()
        for bucket, region in await self._refusing(request.which):
            reply.retried += await dead_letters.retry(
                meta, bucket, region.number, key=request.which.key, force=request.force, deadline=deadline
            )
        return reply

    async def VerifyRegions(self, request: pb.CompareRegionsRequest, context: Context) -> pb.CompareRegionsReply:
        return await self._compare(request, mend=False)

    async def SyncRegions(self, request: pb.CompareRegionsRequest, context: Context) -> pb.CompareRegionsReply:
        return await self._compare(request, mend=True)

    async def GetBandwidth(self, request: pb.GetBandwidthRequest, context: Context) -> pb.BandwidthReply:
        _, peers = await chosen(self._context, region=request.region)
        topology = await self._context.meta.read(GetTopology(), deadline=self._context.deadline())
        return pb.BandwidthReply(limits=[self._limit(one, topology) for one in peers])

    async def SetBandwidth(self, request: pb.SetBandwidthRequest, context: Context) -> pb.BandwidthReply:
        federation, _ = await chosen(self._context, region=request.region)
        region = federation.charter.named(request.region)
        requested = parse_edit(BANDWIDTH, request.schedule.strip() or None, region=region.number)
        await change(self._context, [requested], by=str(peer_of(context)))
        return pb.BandwidthReply(limits=[self._limit(region, self._context.meta.view.topology())])

    async def _refusing(self, which: pb.GeoSelection) -> list[tuple[str, Region]]:
        if which.key and not which.bucket:
            raise InvalidArgument("geo.selection", "a key requires a bucket")
        _, peers = await chosen(self._context, which.bucket, which.region)
        found = await backlogs(self._context.meta, bucket=which.bucket, deadline=self._context.deadline())
        return [(one.bucket, peer) for one in found for peer in peers if one.parked and one.region == peer.number]

    async def _compare(self, request: pb.CompareRegionsRequest, *, mend: bool) -> pb.CompareRegionsReply:
        """Takes the next slice of the first region that is not done."""
        reply = pb.CompareRegionsReply(began_unix_ms=self._context.clock.unix_ms() + SKEW_MS_MAX)
        mark = _NEXT.fullmatch(request.next or "0:0:")
        if mark is None:
            raise InvalidArgument("geo.selection", "`next` is not a value from an earlier response")
        federation, peers = await chosen(self._context, request.bucket, request.region)
        if not peers:
            why = "is a witness" if federation.own.witness else "is the only region that stores objects"
            message = f"nothing to compare: region {federation.own.name} {why}"
            raise InvalidArgument(
                "geo.no_peer", message, hint="run `dwctl region list` to see which regions store objects"
            )
        left = [peer for peer in peers if peer.number >= int(mark[1])]
        if not left:
            return reply
        region, reply.next = left[0], f"{left[1].number}:0:" if left[1:] else ""
        start = Bookmark(mark[3], int(mark[2])) if region.number == int(mark[1]) else Bookmark()
        if not request.bucket and start == Bookmark() and not await self._compare_accounts(region, reply):
            return reply
        results, following = await self._context.regions.anti_entropy.compare(
            federation.own, region, start, bucket=request.bucket, mend=mend
        )
        reply.comparisons.extend(self._comparison(federation.own, found) for found in results)
        if following is not None:
            reply.next = f"{region.number}:{following.leaf}:{following.bucket}"
        return reply

    async def _compare_accounts(self, region: Region, reply: pb.CompareRegionsReply) -> bool:
        """Notices buckets that only the other region has. Returns whether it answers."""
        try:
            if not await self._context.regions.accounts.is_equal(region, deadline=self._context.deadline(STEP_SECONDS)):
                reply.comparisons.add(region=region.name, trouble="users, keys or buckets are still being replicated")
        except DwError as error:
            reply.comparisons.add(region=region.name, trouble=error.message)
            return False
        return True

    def _comparison(self, own: Region, found: BucketDiff) -> pb.BucketComparison:
        info = pb.BucketComparison(
            bucket=found.bucket,
            region=found.region.name,
            under_way=found.counts[Cause.UNDER_WAY],
            missing=found.counts[Cause.MISSING],
            refused=found.counts[Cause.REFUSED],
            damaged=found.counts[Cause.DAMAGED],
            differences=[
                self._change(found.bucket, own if one.lacked_here else found.region, one.newer, one.cause)
                for one in found.examples
            ],
            oldest_unix_ms=stamp_ms(Stamp(found.oldest)),
            trouble="" if found.trouble is None else found.trouble.message,
        )
        if found.here is not None and found.there is not None:
            info.by_rules = found.by_rules and found.here != found.there
            info.equal = not (found.counts.total() or found.trouble) if info.by_rules else found.here == found.there
            info.root_here, info.versions_here = found.here.digest.hex(), found.here.versions
            info.root_there, info.versions_there = found.there.digest.hex(), found.there.versions
        return info

    def _change(self, bucket: str, region: Region, one: Sighting, state: str) -> pb.GeoChange:
        return pb.GeoChange(
            bucket=bucket,
            key=one.slot.key,
            version=version_name(one.slot.name),
            kind="conflict record" if is_displaced(one.slot.name) else "deletion" if one.deleted else "write",
            region=region.name,
            state=state,
            bytes=one.size,
            age_seconds=max(self._context.clock.unix_ms() - stamp_ms(one.since), 0) / 1000,
            why=one.reason,
        )

    def _figures(self, found: Sequence[Backlog]) -> pb.GeoLagFigures:
        lag = lag_of(found, self._context.clock.unix_ms())
        return pb.GeoLagFigures(
            seconds=lag.seconds, operations=lag.operations, bytes=lag.bytes, dead_letters=lag.parked
        )

    def _limit(self, region: Region, stored: Stored) -> pb.BandwidthLimit:
        found = BANDWIDTH.resolve(stored, Scope(region=region.number))
        schedule = found.value if found.key else ""
        rate = rate_at(parse_schedule(schedule), self._context.clock.unix_ms())
        return pb.BandwidthLimit(region=region.name, schedule=schedule, bytes_per_second=rate)


async def chosen(context: AdminContext, bucket: str = "", region: str = "") -> tuple[Federation, tuple[Region, ...]]:
    """Returns the federation with all peers, or the named one. Raises NotFound, InvalidArgument."""
    federation = await context.regions.paxos.federation(deadline=context.deadline())
    if bucket and (await context.meta.read(GetBucket(name=bucket), deadline=context.deadline())).bucket is None:
        raise NotFound("objects.no_such_bucket", f"bucket {bucket[:64]!r} not found", hint="see `dwctl bucket list`")
    peers = () if federation.own.witness else federation.peers()
    if region and federation.charter.named(region) not in peers:
        raise InvalidArgument(
            "geo.no_peer",
            f"this region does not replicate objects to {region}",
            hint="run `dwctl geo status` to see the destinations",
        )
    return federation, tuple(peer for peer in peers if region in {"", peer.name})


async def link_state(
    context: AdminContext, federation: Federation, region: Region, backlogs: Sequence[Backlog]
) -> tuple[LinkState, str]:
    """Returns the state of the link that has these backlogs, and its reason."""
    if federation.own.state is RegionState.REMOVED:
        return LinkState.UNREACHABLE, f"region {federation.own.name} was removed from the federation"
    for one in (federation.own, region):
        if one.state is RegionState.PAUSED:
            return LinkState.PAUSED, f"until `dwctl region resume {one.name}`"
    try:
        await context.regions.paxos.greet(region, federation.charter, deadline=context.deadline(STEP_SECONDS))
    except DwError as error:
        return LinkState.UNREACHABLE, error.message
    return await _open_link_state(context, region, backlogs)


def _state(one: Sighting) -> str:
    return "in no rule" if one.left_out and one.delivery is Delivery.ACKNOWLEDGED else _STATES[one.delivery]


async def _open_link_state(context: AdminContext, region: Region, backlogs: Sequence[Backlog]) -> tuple[LinkState, str]:
    if not backlogs:
        return LinkState.CURRENT, ""
    if any(one.parked for one in backlogs):
        return LinkState.REFUSED, "see `dwctl geo dead-letters list`"
    oldest = min(backlogs, key=lambda one: one.oldest)
    if why := await _hindrance(context, oldest):
        return LinkState.WAITING, f"{oldest.bucket}: {why}"
    limit = context.regions.throttle.limit(region.number)
    return (LinkState.THROTTLED, f"limited to {format_bytes(limit)}/s") if limit else (LinkState.SENDING, "")


async def _hindrance(context: AdminContext, backlog: Backlog) -> str:
    """Failures of single versions stand in the shards. Those of whole turns are known to the node that sends."""
    meta, bucket = context.meta, backlog.bucket
    if not meta.view.shared_bucket(bucket):
        return "the bucket is not shared; run `dwctl region accounts` to see why"
    for route, error in context.regions.sender.troubles().items():
        if (route.bucket, route.region) == (bucket, backlog.region):
            return error.message
    query, deadline = SurveyFailures(bucket=bucket, region=backlog.region, parked=False), context.deadline()
    for group in meta.holders(bucket):
        for one in (await meta.read_group(group, query, deadline=deadline)).sightings:
            return one.reason
    return ""
