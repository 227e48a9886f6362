"""Causes write conflicts among three regions."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import Any
from unittest.mock import patch

from dwd.base.errors import Unavailable
from dwd.base.regions import Region, RegionState
from dwd.meta.core.control.replication.federation_config import encode_charter
from dwd.meta.core.control.rows import BucketRow
from dwd.regions.replication.messages import Acknowledgement, Offered
from dwd.regions.replication.receiver import Receiver
from tests.sim.regions.nemesis import Nemesis
from tests.sim.regions.site import Site
from tests.support.regions.outdated_disks import in_two_regions

in_three_regions = partial(in_two_regions, third="ap")


async def lose(lost: Site, net: Nemesis, state: RegionState = RegionState.FENCED) -> None:
    net.isolate(lost, lost)
    charter = (await lost.parts.paxos.read_federation(deadline=lost.soon())).charter
    regions = tuple(replace(one.region, state=state) if one is lost else one.region for one in net.sites)
    fenced = encode_charter(replace(charter, revision=charter.revision + 1, regions=regions))
    for site in net.sites:
        if site is not lost:
            await site.parts.paxos.learn(fenced, deadline=site.soon())


@contextmanager
def delayed(which: Callable[[Offered], bool] = lambda one: one.content is not None) -> Iterator[None]:
    take = Receiver._receive_change

    async def late(self: Receiver, sender: Region, row: BucketRow, one: Offered, *rest: Any) -> Acknowledgement:
        if which(one):
            raise Unavailable("test.delayed", "it is still under way")
        return await take(self, sender, row, one, *rest)

    with patch.object(Receiver, "_receive_change", late):
        yield
