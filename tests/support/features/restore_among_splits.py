"""Splits and merges shards during backups and restores."""

import asyncio

from dwd.base.ids import GroupId, JobId
from dwd.cluster.sharding.resharder import Resharder
from dwd.meta.core.control.commands import BeginResharding
from dwd.meta.core.shard.resharding.commands import CloseShard, TrimShard
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.restore_site import Site
from tests.support.fakes.waiting import PATIENCE_SECONDS

CUT = b"photos\0m"


async def reshard(site: Site, *parents: GroupId) -> None:
    """Splits one shard at CUT, or merges two, and trims the children."""
    node, meta = site.node.node.groups, site.meta
    begin = BeginResharding(job=JobId(1 << 40), parents=parents, cut=CUT, voters=(node.id,))
    begun = await meta.control(begin, deadline=soon())
    await meta.shard(parents[0], CloseShard(resharding=begun.count), deadline=soon())
    resharder = Resharder(node=node.id, host=node.host, databases=node.databases, meta=meta, clock=CLOCK)
    async with asyncio.timeout(PATIENCE_SECONDS):
        while meta.view.topology().shard_map.reshardings:
            await meta.freshness.ensure()
            await resharder.work()
            await asyncio.sleep(0.01)
    for group in meta.shards():
        while (await meta.shard(group, TrimShard(limit=100), deadline=soon())).more:
            continue
