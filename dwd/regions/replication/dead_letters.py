"""Lists and retries the changes that another region has rejected."""

from collections.abc import AsyncIterator
from dataclasses import replace

from dwd.base.ids import RegionId
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.replication.queries import Sighting, SurveyFailures
from dwd.meta.core.shard.replication.rows import Debt, Slot
from dwd.regions.replication.horizon_check import predates_bucket_deletion
from dwd.regions.replication.tree import queue_retries


async def list_dead_letters(
    meta: MetaClient, bucket: str, region: RegionId, *, key: str = "", deadline: float
) -> AsyncIterator[list[Sighting]]:
    """Yields pages of the changes that `region` rejected, for a bucket or one key. Raises as `MetaClient` does."""
    for group in (meta.view.group_of(bucket, key),) if key else meta.holders(bucket):
        query = SurveyFailures(bucket=bucket, region=region, parked=True, after=Slot(key=key, name=0))
        while True:
            page = await meta.read_group(group, query, deadline=deadline)
            wanted = [entry for entry in page.sightings if key in {"", entry.slot.key}]
            yield wanted
            if not page.more or len(wanted) < len(page.sightings):
                break
            query = replace(query, after=wanted[-1].slot)


async def retry_dead_letters(
    meta: MetaClient, bucket: str, region: RegionId, *, key: str = "", force: bool, deadline: float
) -> int:
    """Queues the changes that `region` rejected for an immediate retry, and returns how many there are.

    A change that is rejected again becomes a dead letter again.
    """
    count = 0
    async for page in list_dead_letters(meta, bucket, region, key=key, deadline=deadline):
        retries = []
        for entry in page:
            reason = entry.reason if predates_bucket_deletion(entry.reason) and not force else ""
            retries.append(Debt(slot=entry.slot, changed=entry.changed, reason=reason, forced=force))
        await queue_retries(meta, bucket, region, retries, deadline=deadline)
        count += len(retries)
    return count
