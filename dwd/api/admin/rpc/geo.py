"""The Geo service, with which operators monitor and control replication between regions.

It reports replication lag, compares the objects of two regions, and sets bandwidth limits. It also lists and retries
dead letters, which are changes that another region has refused.
"""

import base64
import re
from collections.abc import Sequence
from enum import StrEnum

from dwd.api.admin.context import AdminContext
from dwd.api.admin.rpc.base import Context, Servicer
from dwd.api.admin.settings.changes import change, parse_edit
from dwd.api.plugins.access import ADMINS, make_role_error
from dwd.base.crdt.clock import SKEW_MS_MAX
from dwd.base.errors import Conflict, DwError, InvalidArgument, NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, Stamp, stamp_ms
from dwd.base.json_form import from_json, to_json
from dwd.base.regions import Federation, Region, RegionState
from dwd.base.settings.declaration import Stored
from dwd.base.settings.frameworks import enabled_frameworks
from dwd.base.settings.keys import Scope
from dwd.base.units import format_bytes
from dwd.base.versions import RESERVED, REVOKED, is_hidden_version
from dwd.meta.codec import encode_value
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
from dwd.regions.replication.lag import lag_of, read_backlogs, read_shard_backlogs
from dwd.regions.replication.pending import ListPosition, read_pending_page
from dwd.regions.replication.schedule import BANDWIDTH, parse_schedule, rate_at
from dwd.runtime.concurrency import map_concurrent

LISTED_MAX = 1_000
_NEXT = re.compile(r"([0-9]{1,3}):([0-9]{1,4}):(.*)")
"""Matches the continuation token of a region comparison: a region number, a Merkle tree leaf and a bucket name."""
_STATES = {Delivery.ACKNOWLEDGED: "arrived", Delivery.UNDER_WAY: Cause.UNDER_WAY, Delivery.PARKED: Cause.REFUSED}


class LinkState(StrEnum):
    """The state of replication to one region. If several states apply, the one declared last here is reported."""

    CURRENT = "current"
    SENDING = "sending"
    THROTTLED = "throttled"
    WAITING = "waiting"
    REFUSED = "refused"
    UNREACHABLE = "unreachable"
    PAUSED = "paused"


@frozen
class _ListToken:
    """Where a list of unreplicated changes continues."""

    region: int
    position: ListPosition | None = None


class GeoServicer(Servicer, geo_pb2_grpc.GeoServicer):
    async def GeoStatus(self, request: pb.GeoStatusRequest, context: Context) -> pb.GeoStatusReply:
        federation, peers = await select_peer_regions(self._context)
        all_backlogs = await read_backlogs(self._context.meta, deadline=self._context.deadline())

        async def describe_link(region: Region) -> pb.GeoLink:
            region_backlogs = [backlog for backlog in all_backlogs if backlog.region == region.number]
            link = pb.GeoLink(region=region.name, lag=self._summarize_lag(region_backlogs))
            link.state, link.why = await probe_link_state(self._context, federation, region, region_backlogs)
            return link

        return pb.GeoStatusReply(region=federation.own.name, links=await map_concurrent(peers, describe_link))

    async def GeoLag(self, request: pb.GeoLagRequest, context: Context) -> pb.GeoLagReply:
        meta, bucket, deadline = self._context.meta, request.bucket, self._context.deadline()
        config = (await select_peer_regions(self._context, bucket))[0].charter
        entries: list[tuple[GroupId | None, Backlog]] = []
        if request.by_shard:
            for group in meta.holders(bucket) if bucket else meta.shards():
                entries += [
                    (group, backlog)
                    for backlog in await read_shard_backlogs(meta, group, bucket=bucket, deadline=deadline)
                ]
        else:
            entries += [(None, backlog) for backlog in await read_backlogs(meta, bucket=bucket, deadline=deadline)]
        reply = pb.GeoLagReply(more=len(entries) > LISTED_MAX)
        for shard, backlog in sorted(entries, key=lambda pair: pair[1].oldest)[:LISTED_MAX]:
            region = config.region_by_number(backlog.region).name
            reply.backlogs.add(bucket=backlog.bucket, region=region, shard=shard, lag=self._summarize_lag([backlog]))
        return reply

    async def KeyLag(self, request: pb.GeoSelection, context: Context) -> pb.GeoChanges:
        """Lists the replication state of one key's versions in each peer region."""
        meta, bucket, deadline = self._context.meta, request.bucket, self._context.deadline()
        if not bucket or not request.key:
            raise InvalidArgument("geo.selection", "a bucket and a key are required")
        _, peers = await select_peer_regions(self._context, bucket, request.region)
        reply = pb.GeoChanges()
        for region in filter(meta.view.replication(bucket).is_stored_in, peers):
            query = SurveyKey(bucket=bucket, region=region.number, key=request.key)
            page = await meta.read_key(bucket, request.key, query, deadline=deadline)
            if not page.sightings:
                raise NotFound(
                    "geo.no_such_key",
                    "this region has no record of a change to that key",
                    hint="run the command in the region where the key was written",
                )
            shown = page.sightings[: LISTED_MAX // len(peers)]
            reply.changes.extend(
                self._describe_change(bucket, region, version, _describe_delivery(version)) for version in shown
            )
            reply.more |= page.more or len(shown) < len(page.sightings)
        return reply

    async def ListUnreplicated(self, request: pb.ListUnreplicatedRequest, context: Context) -> pb.ListUnreplicatedReply:
        meta, bucket = self._context.meta, request.bucket
        if not bucket:
            raise InvalidArgument("geo.selection", "a bucket is required", hint="`dwctl geo lag` shows those that lag")
        federation, peers = await select_peer_regions(self._context, bucket, request.region)
        role = self._context.role_of(peer_of(context))
        if role not in ADMINS and enabled_frameworks(meta.view.topology(), bucket):
            raise make_role_error(role, "is not allowed to list keys under a compliance framework", ADMINS)
        if not (holders := list(filter(meta.view.replication(bucket).is_stored_in, peers))):
            message = f"bucket {bucket} is not replicated to {request.region or 'any other region'}"
            raise InvalidArgument("geo.no_peer", message, hint=f"see `dwctl geo bucket {bucket}`")
        token = _parse_list_token(request.after) if request.after else _ListToken(region=holders[0].number)
        if (region := next((holder for holder in holders if holder.number == token.region), None)) is None:
            raise Conflict(
                "geo.regions_changed", f"the regions of {bucket} have changed", hint="list the changes again"
            )
        changes, position = await read_pending_page(
            meta, bucket, region.number, token.position, deadline=self._context.deadline()
        )
        later = next(
            (_format_list_token(holder.number, None) for holder in holders if holder.number > region.number), ""
        )
        return pb.ListUnreplicatedReply(
            changes=(self._describe_change(bucket, region, each, _STATES[each.delivery]) for each in changes),
            next_after=later if position is None else _format_list_token(region.number, position),
            source=federation.own.name,
            regions=(holder.name for holder in holders),
        )

    async def ListDeadLetters(self, request: pb.GeoSelection, context: Context) -> pb.GeoChanges:
        meta, deadline = self._context.meta, self._context.deadline()
        changes: list[pb.GeoChange] = []
        for bucket, region in await self._find_dead_letters(request):
            async for page in dead_letters.list_dead_letters(
                meta, bucket, region.number, key=request.key, deadline=deadline
            ):
                changes += [self._describe_change(bucket, region, letter, Cause.REFUSED) for letter in page]
                if len(changes) > LISTED_MAX:
                    return pb.GeoChanges(changes=changes[:LISTED_MAX], more=True)
        return pb.GeoChanges(changes=changes)

    async def RetryDeadLetters(self, request: pb.RetryDeadLettersRequest, context: Context) -> pb.RetryDeadLettersReply:
        meta, deadline, reply = self._context.meta, self._context.deadline(), pb.RetryDeadLettersReply()
        for bucket, region in await self._find_dead_letters(request.which):
            reply.retried += await dead_letters.retry_dead_letters(
                meta, bucket, region.number, key=request.which.key, force=request.force, deadline=deadline
            )
        return reply

    async def VerifyRegions(self, request: pb.CompareRegionsRequest, context: Context) -> pb.CompareRegionsReply:
        """Compares the next batch of objects with a peer region, without repairing differences."""
        return await self._compare_next_batch(request, mend=False)

    async def SyncRegions(self, request: pb.CompareRegionsRequest, context: Context) -> pb.CompareRegionsReply:
        """Compares the next batch of objects with a peer region, and repairs the differences."""
        return await self._compare_next_batch(request, mend=True)

    async def GetBandwidth(self, request: pb.GetBandwidthRequest, context: Context) -> pb.BandwidthReply:
        _, peers = await select_peer_regions(self._context, region=request.region)
        topology = await self._context.meta.read(GetTopology(), deadline=self._context.deadline())
        return pb.BandwidthReply(limits=[self._describe_limit(peer, topology) for peer in peers])

    async def SetBandwidth(self, request: pb.SetBandwidthRequest, context: Context) -> pb.BandwidthReply:
        federation, _ = await select_peer_regions(self._context, region=request.region)
        region = federation.charter.region_by_name(request.region)
        requested = parse_edit(BANDWIDTH, request.schedule.strip() or None, region=region.number)
        await change(self._context, [requested], by=str(peer_of(context)))
        return pb.BandwidthReply(limits=[self._describe_limit(region, self._context.meta.view.topology())])

    async def _find_dead_letters(self, selection: pb.GeoSelection) -> list[tuple[str, Region]]:
        if selection.key and not selection.bucket:
            raise InvalidArgument("geo.selection", "a key requires a bucket")
        _, peers = await select_peer_regions(self._context, selection.bucket, selection.region)
        all_backlogs = await read_backlogs(
            self._context.meta, bucket=selection.bucket, deadline=self._context.deadline()
        )
        return [
            (backlog.bucket, peer)
            for backlog in all_backlogs
            for peer in peers
            if backlog.region == peer.number  # the count of a long backlog may lack its dead letters
        ]

    async def _compare_next_batch(self, request: pb.CompareRegionsRequest, *, mend: bool) -> pb.CompareRegionsReply:
        """Compares the next batch of objects with the first peer region that is not yet fully compared.

        With `mend`, it also repairs the differences.
        """
        reply = pb.CompareRegionsReply(began_unix_ms=self._context.clock.unix_ms() + SKEW_MS_MAX)
        token = _NEXT.fullmatch(request.next or "0:0:")
        if token is None:
            raise InvalidArgument("geo.selection", "`next` is not a value from an earlier response")
        federation, peers = await select_peer_regions(self._context, request.bucket, request.region)
        if not peers:
            why = "is a witness" if federation.own.witness else "is the only region that stores objects"
            message = f"nothing to compare: region {federation.own.name} {why}"
            raise InvalidArgument(
                "geo.no_peer", message, hint="run `dwctl region list` to see which regions store objects"
            )
        remaining = [peer for peer in peers if peer.number >= int(token[1])]
        if not remaining:
            return reply
        region, reply.next = remaining[0], f"{remaining[1].number}:0:" if remaining[1:] else ""
        start = Bookmark(token[3], int(token[2])) if region.number == int(token[1]) else Bookmark()
        if not request.bucket and start == Bookmark() and not await self._compare_accounts(region, reply):
            return reply
        results, bookmark = await self._context.regions.anti_entropy.compare(
            federation.own, region, start, bucket=request.bucket, mend=mend
        )
        reply.comparisons.extend(self._describe_diff(federation.own, diff) for diff in results)
        if bookmark is not None:
            reply.next = f"{region.number}:{bookmark.leaf}:{bookmark.bucket}"
        return reply

    async def _compare_accounts(self, region: Region, reply: pb.CompareRegionsReply) -> bool:
        """Compares users, keys and buckets with a peer region, and returns whether the peer responded.

        This detects entries that only the peer has. A difference or an error is added to `reply`.
        """
        try:
            if not await self._context.regions.accounts.has_same_accounts(
                region, deadline=self._context.deadline(STEP_SECONDS)
            ):
                reply.comparisons.add(region=region.name, trouble="users, keys or buckets are still being replicated")
        except DwError as error:
            reply.comparisons.add(region=region.name, trouble=error.message)
            return False
        return True

    def _describe_diff(self, own: Region, diff: BucketDiff) -> pb.BucketComparison:
        info = pb.BucketComparison(
            bucket=diff.bucket,
            region=diff.region.name,
            under_way=diff.counts[Cause.UNDER_WAY],
            missing=diff.counts[Cause.MISSING],
            refused=diff.counts[Cause.REFUSED],
            damaged=diff.counts[Cause.DAMAGED],
            differences=[
                self._describe_change(
                    diff.bucket, own if example.lacked_here else diff.region, example.newer, example.cause
                )
                for example in diff.examples
            ],
            oldest_unix_ms=stamp_ms(Stamp(diff.oldest)),
            trouble="" if diff.trouble is None else diff.trouble.message,
        )
        if diff.here is not None and diff.there is not None:
            info.by_rules = diff.by_rules and diff.here != diff.there
            info.equal = not (diff.counts.total() or diff.trouble) if info.by_rules else diff.here == diff.there
            info.root_here, info.versions_here = diff.here.digest.hex(), diff.here.versions
            info.root_there, info.versions_there = diff.there.digest.hex(), diff.there.versions
        return info

    def _describe_change(self, bucket: str, region: Region, version: Sighting, state: str) -> pb.GeoChange:
        return pb.GeoChange(
            bucket=bucket,
            key=version.slot.key,
            version=version_name(version.slot.name),
            kind=_name_change(version),
            region=region.name,
            state=state,
            bytes=version.size,
            age_seconds=max(self._context.clock.unix_ms() - stamp_ms(version.since), 0) / 1000,
            why=version.reason,
        )

    def _summarize_lag(self, entries: Sequence[Backlog]) -> pb.GeoLagFigures:
        lag = lag_of(entries, self._context.clock.unix_ms())
        return pb.GeoLagFigures(
            seconds=lag.seconds,
            operations=lag.operations,
            bytes=lag.bytes,
            dead_letters=lag.parked,
            is_estimate=lag.is_estimate,
        )

    def _describe_limit(self, region: Region, stored: Stored) -> pb.BandwidthLimit:
        layer = BANDWIDTH.resolve(stored, Scope(region=region.number))
        schedule = layer.value if layer.key else ""
        rate = rate_at(parse_schedule(schedule), self._context.clock.unix_ms())
        return pb.BandwidthLimit(region=region.name, schedule=schedule, bytes_per_second=rate)


def _format_list_token(region: int, position: ListPosition | None) -> str:
    return base64.urlsafe_b64encode(to_json(_ListToken(region=region, position=position))).decode()


def _parse_list_token(text: str) -> _ListToken:
    try:
        token = from_json(_ListToken, base64.urlsafe_b64decode(text))
        if token.position and token.position.within:
            encode_value(token.position.within)  # it rejects numbers that are out of range
    except (ValueError, DwError) as error:
        raise InvalidArgument("geo.selection", "`after` is not a value from an earlier response") from error
    return token


async def select_peer_regions(
    context: AdminContext, bucket: str = "", region: str = ""
) -> tuple[Federation, tuple[Region, ...]]:
    """Returns the federation and its peer regions, or only the named peer. Raises NotFound or InvalidArgument."""
    federation = await context.regions.paxos.read_federation(deadline=context.deadline())
    if bucket and (await context.meta.read(GetBucket(name=bucket), deadline=context.deadline())).bucket is None:
        raise NotFound("objects.no_such_bucket", f"bucket {bucket[:64]!r} not found", hint="see `dwctl bucket list`")
    peers = () if federation.own.witness else federation.peers()
    if region and federation.charter.region_by_name(region) not in peers:
        raise InvalidArgument(
            "geo.no_peer",
            f"this region does not replicate objects to {region}",
            hint="run `dwctl geo status` to see the destinations",
        )
    return federation, tuple(peer for peer in peers if region in {"", peer.name})


async def probe_link_state(
    context: AdminContext, federation: Federation, region: Region, backlogs: Sequence[Backlog]
) -> tuple[LinkState, str]:
    """Probes the replication link to `region`. Returns the link's state and the reason for that state."""
    if federation.own.state is RegionState.REMOVED:
        return LinkState.UNREACHABLE, f"region {federation.own.name} was removed from the federation"
    for end in (federation.own, region):
        if end.state is RegionState.PAUSED:
            return LinkState.PAUSED, f"until `dwctl region resume {end.name}`"
    try:
        await context.regions.paxos.exchange_config(region, federation.charter, deadline=context.deadline(STEP_SECONDS))
    except DwError as error:
        return LinkState.UNREACHABLE, error.message
    return await _classify_reachable_link(context, region, backlogs)


def _describe_delivery(version: Sighting) -> str:
    return "in no rule" if version.left_out and version.delivery is Delivery.ACKNOWLEDGED else _STATES[version.delivery]


async def _classify_reachable_link(
    context: AdminContext, region: Region, backlogs: Sequence[Backlog]
) -> tuple[LinkState, str]:
    if not backlogs:
        return LinkState.CURRENT, ""
    if any(backlog.parked for backlog in backlogs):
        return LinkState.REFUSED, "see `dwctl geo dead-letters list`"
    oldest = min(backlogs, key=lambda backlog: backlog.oldest)
    if why := await _explain_stuck_backlog(context, oldest):
        return LinkState.WAITING, f"{oldest.bucket}: {why}"
    limit = context.regions.throttle.limit(region.number)
    return (LinkState.THROTTLED, f"limited to {format_bytes(limit)}/s") if limit else (LinkState.SENDING, "")


async def _explain_stuck_backlog(context: AdminContext, backlog: Backlog) -> str:
    """Returns why a replication backlog is stuck, or "" if no reason is known.

    It checks two sources. This node's replication sender knows which batches have failed. The metadata shards store the
    failures of individual object versions.
    """
    meta, bucket = context.meta, backlog.bucket
    if not meta.view.shared_bucket_id(bucket):
        return "the bucket is not shared; run `dwctl region accounts` to see why"
    for route, error in context.regions.sender.get_route_errors().items():
        if (route.bucket, route.region) == (bucket, backlog.region):
            return error.message
    query, deadline = SurveyFailures(bucket=bucket, region=backlog.region, parked=False), context.deadline()
    for group in meta.holders(bucket):
        for failure in (await meta.read_group(group, query, deadline=deadline)).sightings:
            return failure.reason
    return ""


def _name_change(version: Sighting) -> str:
    if version.slot.name in {RESERVED, REVOKED}:
        return "reservation"
    if is_hidden_version(version.slot.name):
        return "conflict record"
    return "deletion" if version.deleted else "write"
