"""Lists the changes of a bucket that another region has not acknowledged, a page at a time."""

from collections.abc import AsyncIterator, Callable

from dwd.base.errors import Conflict
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, RegionId
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.replication.queries import CountPosition, Sighting, SurveyPending
from dwd.regions.replication.lag import has_complete_feed


@frozen
class ListPosition:
    """How far a listing has come. `shards` is the hash of the bucket's shards when it began."""

    shards: int
    shard: GroupId
    within: CountPosition | None = None


async def read_pending_page(
    meta: MetaClient, bucket: str, region: RegionId, after: ListPosition | None, *, deadline: float
) -> tuple[list[Sighting], ListPosition | None]:
    """Returns a page of pending changes, which may be empty, and the position of the next page, if there is one.

    The pages include every change that was pending when the listing began, and still is. Raises Conflict if the bucket
    was resharded meanwhile, Unavailable while a shard does not track what the region lacks, and whatever
    `MetaClient` raises.
    """
    await meta.refresh_view(deadline=deadline)
    shards = tuple(sorted(meta.holders(bucket)))
    position = after or ListPosition(shards=hash(shards), shard=shards[0])
    if position.shards != hash(shards) or position.shard not in shards:
        raise Conflict("geo.resharded", f"the shards of bucket {bucket} have changed", hint="list the changes again")
    changes: list[Sighting] = []
    if await has_complete_feed(meta, position.shard, bucket, region, deadline=deadline):
        query = SurveyPending(bucket=bucket, region=region, position=position.within)
        page = await meta.read_group(position.shard, query, deadline=deadline)
        changes = [change for change in page.sightings if not change.left_out]
        if page.position is not None:
            return changes, ListPosition(shards=position.shards, shard=position.shard, within=page.position)
    following = next((shard for shard in shards if shard > position.shard), None)
    return changes, None if following is None else ListPosition(shards=position.shards, shard=following)


async def iter_pending_pages(
    meta: MetaClient, bucket: str, region: RegionId, new_deadline: Callable[[], float]
) -> AsyncIterator[list[Sighting]]:
    """Yields all the pages of `read_pending_page` that are not empty."""
    position = None
    while True:
        changes, position = await read_pending_page(meta, bucket, region, position, deadline=new_deadline())
        if changes:
            yield changes
        if position is None:
            return
