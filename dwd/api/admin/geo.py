"""How the link to another region stands, and why changes wait on it."""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum

from dwd.api.admin.context import AdminContext
from dwd.base.errors import DwError, InvalidArgument, NotFound
from dwd.base.regions import Federation, Region, RegionState
from dwd.base.units import format_bytes
from dwd.meta.core.control.queries import GetBucket
from dwd.meta.core.shard.replication.queries import SurveyFailures
from dwd.meta.core.shard.replication.rows import Backlog
from dwd.regions.membership.config_paxos import STEP_SECONDS


class LinkState(StrEnum):
    """Where several are true, the last one is told."""

    CURRENT = "current"
    SENDING = "sending"
    THROTTLED = "throttled"
    WAITING = "waiting"
    REFUSED = "refused"
    UNREACHABLE = "unreachable"
    PAUSED = "paused"


async def chosen(context: AdminContext, bucket: str = "", region: str = "") -> tuple[Federation, tuple[Region, ...]]:
    """Returns the federation with all peers, or the named one. Raises NotFound, InvalidArgument."""
    federation = await context.regions.paxos.federation(deadline=context.deadline())
    if bucket and (await context.meta.read(GetBucket(name=bucket), deadline=context.deadline())).bucket is None:
        raise NotFound("objects.no_such_bucket", f"there is no bucket {bucket[:64]!r}", hint="see `dwctl bucket list`")
    peers = () if federation.own.witness else federation.peers()
    if region and federation.charter.named(region) not in peers:
        raise InvalidArgument(
            "geo.no_peer", f"no objects travel from here to {region}", hint="`dwctl geo status` shows where they go"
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
        return "it is not shared; `dwctl region accounts` says why"
    for route, error in context.regions.sender.troubles().items():
        if (route.bucket, route.region) == (bucket, backlog.region):
            return error.message
    query, deadline = SurveyFailures(bucket=bucket, region=backlog.region, parked=False), context.deadline()
    for group in meta.holders(bucket):
        for one in (await meta.read_group(group, query, deadline=deadline)).sightings:
            return one.reason
    return ""
