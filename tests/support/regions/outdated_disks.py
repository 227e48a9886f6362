"""Two regions, one of which can start with outdated disks."""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from unittest.mock import patch

from dwd.base.regions import FederationConfig
from dwd.base.replication import Replication
from dwd.base.units import DAY_MS
from dwd.meta.core.control.replication.federation_config import encode_charter
from dwd.objects.bodies import GivenBody
from dwd.objects.values import ObjectHeaders
from dwd.regions.replication.rollback import worker
from tests.sim.regions.links import Wan
from tests.sim.regions.nemesis import Nemesis, leap
from tests.sim.regions.report import Report
from tests.sim.regions.site import Site
from tests.sim.regions.world import all_regions
from tests.support.fakes.regions import BUCKET, USER
from tests.support.fakes.virtual_time import SeededRng, run_mortally

Scenario = Callable[[Site, Site, Nemesis], Awaitable[None]]
SETTLE_SECONDS = worker.TELL_SECONDS + 2 * worker.LOOK_SECONDS
"""Virtual time in which changes travel, and a watermark is told."""


def in_two_regions(scenario: Scenario, *, third: str = "") -> Callable[[Path], None]:
    async def live(root: Path, wan: Wan) -> None:
        regions = (*all_regions()[:2], *(one for one in all_regions() if one.name == third))
        eu, us, *_ = sites = [Site(region, (b"",), root / region.name, wan) for region in regions]
        try:
            for site in sites:
                await site.initialise()
                charter = FederationConfig(identity=eu.region.cluster, revision=1, regions=regions)
                await site.parts.paxos.learn(encode_charter(charter), deadline=site.soon())
            await eu.objects.create_bucket(USER, BUCKET, deadline=eu.soon())
            await asyncio.sleep(3)
            await scenario(eu, us, Nemesis(wan, sites))
        finally:
            for site in sites:
                site.crash()

    def test(tmp_path: Path) -> None:
        report = Report(tell=None)
        with patch("dwd.node.regions.webhooks"), patch("dwd.regions.replication.sender.QUIET_SECONDS", 1.0):
            run_mortally(live(tmp_path, Wan(SeededRng(1), report)))
        assert not report.checker, report

    return test


async def put(site: Site, *keys: str) -> None:
    for key in keys:
        body = GivenBody(key.encode())
        await site.objects.put(USER, BUCKET, key, body, headers=ObjectHeaders(), deadline=site.soon())


async def delete(site: Site, *keys: str) -> None:
    for key in keys:
        await site.objects.delete(USER, BUCKET, key, deadline=site.soon())


def keys(site: Site) -> set[str]:
    return {key.decode() for (key,) in site.rows("SELECT key FROM objects UNION SELECT key FROM displaced")}


async def forget_deletions(*sites: Site) -> None:
    await asyncio.sleep(SETTLE_SECONDS)
    leap(sites, 8 * DAY_MS)
    await asyncio.sleep(3)
    assert not any(site.rows("SELECT 1 FROM entries WHERE deleted") for site in sites)


async def caught_up(site: Site) -> None:
    await asyncio.sleep(SETTLE_SECONDS)
    assert site.regions.why_not_ready() == ""


async def make_strong(site: Site, settings: Replication | None = None) -> None:
    await site.parts.strong.turn_on(BUCKET, settings or Replication(), deadline=site.soon())
    assert not await site.parts.strong.finish_transition(BUCKET, patience_seconds=10, deadline=site.soon())
