"""A holder of a strong bucket is started with outdated disks."""

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from dwd.base.errors import Unavailable
from dwd.base.regions import RegionState
from dwd.base.replication import Replication
from dwd.meta.core.control.replication.federation_config import encode_charter
from dwd.meta.core.shard.replication.conflict_commands import Keep
from dwd.objects.bodies import GivenBody
from dwd.objects.values import ObjectHeaders
from tests.sim.regions.decisions import open_cases
from tests.sim.regions.nemesis import Nemesis
from tests.sim.regions.site import Site
from tests.support.fakes.regions import BUCKET, USER
from tests.support.regions.outdated_disks import (
    SETTLE_SECONDS,
    caught_up,
    delete,
    forget_deletions,
    in_two_regions,
    keys,
    make_strong,
    put,
)

pytestmark = pytest.mark.slow


def sizes(site: Site, table: str) -> dict[str, int]:
    return dict(site.rows(f"SELECT CAST(key AS TEXT), size FROM {table}"))


@in_two_regions
async def test_plain_writes_on_disks_from_before_the_pact_replace_nothing(eu: Site, us: Site, net: Nemesis) -> None:
    await put(eu, "old", "kept", "gone")
    await delete(eu, "gone")
    await forget_deletions(eu, us)
    restore = us.back_up()
    await make_strong(eu)
    await put(eu, "voted")
    await asyncio.sleep(SETTLE_SECONDS)
    net.cut(eu, us)
    restore()
    for key in ("old", "voted", "new"):
        await us.objects.put(USER, BUCKET, key, GivenBody(b"x"), headers=ObjectHeaders(), deadline=us.soon())
    await delete(us, "kept")
    net.heal(eu, us)
    await asyncio.sleep(SETTLE_SECONDS)
    await caught_up(us)
    for site in (eu, us):
        assert sizes(site, "objects") == {"old": 3, "kept": 4, "voted": 5}
        assert sizes(site, "displaced") == {"old": 1, "voted": 1, "new": 1}
        assert (await site.objects.head(USER, BUCKET, "voted", deadline=site.soon())).size == 5
    assert us.rows("SELECT 1 FROM events WHERE kind = 'region.writes_withdrawn'", control=True)
    await forget_deletions(eu)
    cases = await open_cases(eu)
    for case in cases:
        await case.keep_one(Keep.CURRENT, deadline=eu.soon())
    assert (len(cases), sizes(eu, "displaced")) == (3, {})


@in_two_regions
async def test_disks_from_a_moment_before_the_pact_are_noticed(eu: Site, us: Site, net: Nemesis) -> None:
    restore = us.back_up()
    us.workers.pause("geo.rollback")
    await make_strong(eu)
    restore()
    with pytest.raises(Unavailable, match="was started with outdated disks"):
        await put(us, "k")


@in_two_regions
async def test_old_disks_revive_nothing_in_a_strong_bucket(eu: Site, us: Site, net: Nemesis) -> None:
    await put(eu, "kept", "deleted before")
    await asyncio.sleep(2)
    before = us.back_up()
    await delete(eu, "deleted before")
    await make_strong(eu)
    await put(eu, "deleted after")
    await asyncio.sleep(2)
    after = us.back_up()
    await asyncio.sleep(2)
    await delete(eu, "deleted after")
    await forget_deletions(eu, us)
    for restore in (after, before):
        restore()
        await caught_up(us)
        assert keys(eu) == keys(us) == {"kept"}
        assert (await us.objects.head(USER, BUCKET, "kept", deadline=us.soon())).size == 4


@in_two_regions
async def test_unvoted_writes_stay_back_when_a_failover_has_ended_the_purge(eu: Site, us: Site, net: Nemesis) -> None:
    async def become(state: RegionState, *sites: Site) -> None:
        was = max((site.meta.view.federation().charter for site in (eu, us)), key=lambda one: one.revision)
        charter = replace(was, revision=was.revision + 1, regions=(replace(eu.region, state=state, epoch=2), us.region))
        for site in sites:
            await site.parts.paxos.learn(encode_charter(charter), deadline=site.soon())

    restore = us.back_up()
    await make_strong(eu)
    await put(eu, "voted")
    net.cut(eu, us)
    restore()
    await us.objects.put(USER, BUCKET, "voted", GivenBody(b"x"), headers=ObjectHeaders(), deadline=us.soon())
    us.workers.pause("geo.rollback")
    net.heal(eu, us)
    await asyncio.sleep(5)
    assert "catching up" in us.regions.why_not_ready()
    net.cut(eu, us)
    await become(RegionState.FENCED, us)
    us.workers.resume("geo.rollback")
    await caught_up(us)
    us.workers.pause("geo.rollback")  # so that the sender is the first to reach the peer
    await asyncio.sleep(5)
    await become(RegionState.ACTIVE, eu, us)
    net.heal(eu, us)
    await asyncio.sleep(2 * SETTLE_SECONDS)
    us.workers.resume("geo.rollback")
    await asyncio.sleep(SETTLE_SECONDS)
    await caught_up(us)
    assert sizes(eu, "objects") == sizes(us, "objects") == {"voted": 5}


@in_two_regions
async def test_old_disks_that_make_the_bucket_again_replace_nothing(eu: Site, us: Site, net: Nemesis) -> None:
    await eu.objects.delete_bucket(USER, BUCKET, deadline=eu.soon())
    await asyncio.sleep(3)
    restore = us.back_up()
    await eu.objects.create_bucket(USER, BUCKET, deadline=eu.soon())
    await asyncio.sleep(3)
    await make_strong(eu)
    await put(eu, "voted")
    net.cut(eu, us)
    restore()
    await us.objects.create_bucket(USER, BUCKET, deadline=us.soon())
    await us.objects.put(USER, BUCKET, "voted", GivenBody(b"x"), headers=ObjectHeaders(), deadline=us.soon())
    net.heal(eu, us)
    await asyncio.sleep(SETTLE_SECONDS)
    await caught_up(us)
    assert sizes(eu, "objects") == {"voted": 5}
    assert sizes(us, "objects") == {"voted": 1}


def test_old_disks_serve_once_the_only_other_voter_is_failed_over(tmp_path: Path) -> None:
    async def scenario(eu: Site, us: Site, net: Nemesis) -> None:
        ap = net.sites[2]
        await put(eu, "kept")
        await asyncio.sleep(2)
        restore = us.back_up()
        await make_strong(eu, Replication(regions=("eu", "us")))
        await put(eu, "voted")
        await asyncio.sleep(SETTLE_SECONDS)
        eu.crash()
        net.cut(ap, us)
        restore()
        await us.objects.put(USER, BUCKET, "voted", GivenBody(b"x"), headers=ObjectHeaders(), deadline=us.soon())
        net.heal(ap, us)
        await asyncio.sleep(SETTLE_SECONDS)
        assert "catching up" in us.regions.why_not_ready()
        regions = (replace(eu.region, state=RegionState.FENCED, epoch=2), us.region, ap.region)
        await ap.parts.paxos.change(lambda charter: replace(charter, regions=regions), deadline=ap.soon())
        await asyncio.sleep(4 * SETTLE_SECONDS)
        await caught_up(us)
        assert sizes(ap, "objects") == sizes(us, "objects") == {"kept": 4, "voted": 5}
        assert sizes(us, "displaced") == {"voted": 1}

    in_two_regions(scenario, third="ap")(tmp_path)
