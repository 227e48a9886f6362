"""Emptying while earlier writes of another region are under way. These regions run in virtual time."""

import asyncio
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from unittest.mock import patch

import pytest

from dwd.objects.bulk_delete.core.spec import EMPTY
from dwd.objects.bulk_delete.job import EmptyingKind
from tests.sim.regions.nemesis import Nemesis
from tests.sim.regions.site import Site
from tests.support.fakes.regions import BUCKET
from tests.support.fakes.solo_job import SoloJob
from tests.support.regions.conflicts import delayed
from tests.support.regions.outdated_disks import in_two_regions, keys, put

pytestmark = pytest.mark.slow


async def empty(site: Site, when_blocked: Callable[[], None] = lambda: None) -> str:
    async def wait(seconds: float) -> None:
        if job.blockers:
            when_blocked()
        await asyncio.sleep(seconds)

    kind = EmptyingKind(EMPTY, site.meta, site.clock, site.parts.failover.gate.find_pending_senders)
    job = SoloJob(await kind.plan({"bucket": BUCKET}, force=False), {"bucket": BUCKET})
    with patch.multiple(job, wait=wait, shard=partial(site.meta.shard, deadline=site.soon() + 100)):
        await kind.run(job)
    await kind.verify(job)
    return job.result


@in_two_regions
async def test_earlier_write_of_another_region_is_deleted_too(eu: Site, us: Site, net: Nemesis) -> None:
    with ExitStack() as delay:
        delay.enter_context(delayed())
        await put(us, "earlier")
        await asyncio.sleep(1)
        result = await empty(eu, delay.close)
    await asyncio.sleep(10)
    assert keys(eu) == keys(us) == set()
    assert "may still arrive" not in result


@in_two_regions
async def test_result_names_a_region_that_is_cut_off(eu: Site, us: Site, net: Nemesis) -> None:
    await put(eu, "here")
    net.isolate(eu, us)
    assert "writes from us may still arrive" in await empty(eu)
    assert not keys(eu)
