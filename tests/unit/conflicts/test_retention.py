"""What conflict records keep, for how long, and who pays for it. These regions run in virtual time."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from dwd.base.errors import PermissionDenied, Unavailable
from dwd.base.regions import Region
from dwd.base.replication import REPLICATION, Replication, Rule, encode_replication
from dwd.base.versions import is_displaced
from dwd.geo.messages import Acknowledgement, Offered
from dwd.geo.receiver import Receiver
from dwd.meta.core.control.quota_commands import Holder, Quota, SetQuota
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.shared.conflict_commands import Keep
from dwd.objects.bodies import GivenBody
from dwd.objects.documents import keep_document
from dwd.objects.values import ObjectHeaders
from tests.sim.regions.checkers import convergence
from tests.sim.regions.decisions import open_cases
from tests.sim.regions.nemesis import Nemesis
from tests.sim.regions.site import Site
from tests.twins.regions import BUCKET, USER
from tests.unit.geo.test_rollback import delete, in_two_regions

pytestmark = pytest.mark.slow

LOST, WON = 100, 10
"""Writes are told apart by their sizes."""
in_three_regions = partial(in_two_regions, third="ap")


async def put(site: Site, size: int, key: str = "k") -> None:
    await site.objects.put(USER, BUCKET, key, GivenBody(bytes(size)), headers=ObjectHeaders(), deadline=site.soon())
    await asyncio.sleep(0.01)


def sizes(site: Site, table: str) -> list[int]:
    return sorted(size for (size,) in site.rows(f"SELECT size FROM {table}"))


async def clash(eu: Site, us: Site, net: Nemesis) -> None:
    net.isolate(eu, us)
    await put(eu, LOST)
    await put(us, WON)
    net.heal(eu, us)
    await asyncio.sleep(5)
    assert sizes(eu, "displaced") == sizes(us, "displaced") == [LOST]


async def settled(*sites: Site) -> None:
    await asyncio.sleep(6)
    assert not list(convergence(sites))
    assert not any(site.rows("SELECT 1 FROM debts") for site in sites)


@contextmanager
def delayed(which: Callable[[Offered], bool] = lambda one: one.content is not None) -> Iterator[None]:
    take = Receiver._take

    async def late(self: Receiver, sender: Region, row: BucketRow, one: Offered, *rest: Any) -> Acknowledgement:
        if which(one):
            raise Unavailable("test.delayed", "it is still under way")
        return await take(self, sender, row, one, *rest)

    with patch.object(Receiver, "_take", late):
        yield


@pytest.mark.parametrize("keep", [Keep.LOSER, Keep.BOTH, Keep.MERGED])
def test_record_stays_until_its_replacement_has_arrived(tmp_path: Path, keep: Keep) -> None:
    async def scenario(eu: Site, us: Site, net: Nemesis) -> None:
        await clash(eu, us, net)
        (case,) = await open_cases(eu)
        with delayed():
            if keep is Keep.BOTH:
                await case.keep_both(".lost", deadline=eu.soon())
            elif keep is Keep.MERGED:
                await case.keep_merged(bytes(LOST), case.record.loser_row, deadline=eu.soon())
            else:
                await case.keep_one(keep, deadline=eu.soon())
            await asyncio.sleep(2)
            assert sizes(us, "displaced") == [LOST]
        await settled(eu, us)
        assert LOST in sizes(us, "objects")

    in_two_regions(scenario)(tmp_path)


@in_two_regions
async def test_record_stays_when_its_replacement_loses_in_turn(eu: Site, us: Site, net: Nemesis) -> None:
    await clash(eu, us, net)
    (case,) = await open_cases(eu)
    with delayed():
        await case.keep_one(Keep.LOSER, deadline=eu.soon())
        await put(us, 1)
        await asyncio.sleep(2)
        assert sizes(us, "displaced") == [LOST]
    await settled(eu, us)
    assert sizes(us, "displaced") == [LOST]


@in_two_regions
async def test_record_waits_as_a_dead_letter_until_a_refused_replacement_is_deleted(
    eu: Site, us: Site, net: Nemesis
) -> None:
    await clash(eu, us, net)
    await us.meta.control(SetQuota(holder=Holder.BUCKET, name=BUCKET, quota=Quota(bytes=WON)), deadline=us.soon())
    (case,) = await open_cases(eu)
    await case.keep_both(".lost", deadline=eu.soon())
    with patch("dwd.geo.lanes.PARKED_MS", 1000):
        await asyncio.sleep(3)
        assert (sizes(us, "displaced"), eu.rows("SELECT parked FROM debts")) == ([LOST], [(1,), (1,)])
        await delete(eu, "k.lost")
        await settled(eu, us)


@in_three_regions
async def test_partial_region_drops_the_record_for_itself_alone(eu: Site, us: Site, net: Nemesis) -> None:
    ap = net.sites[2]
    await clash(eu, us, net)
    settings = encode_replication(Replication(rules=(Rule(region="ap", prefix="other/"),)))
    await keep_document(eu.context, BUCKET, REPLICATION, settings, deadline=eu.soon())
    await asyncio.sleep(3)
    assert sizes(ap, "displaced") == [LOST]
    net.cut(eu, us)
    (case,) = await open_cases(eu)
    await case.keep_both(".lost", deadline=eu.soon())
    await asyncio.sleep(5)
    assert (sizes(ap, "displaced"), sizes(us, "displaced"), sizes(ap, "debts")) == ([], [LOST], [])
    net.heal(eu, us)
    await settled(eu, us)


@in_two_regions
async def test_overruled_winner_stays_when_its_record_is_late(eu: Site, us: Site, net: Nemesis) -> None:
    await clash(eu, us, net)
    (case,) = await open_cases(eu)
    with delayed(lambda one: is_displaced(one.slot.name) and not one.register.deleted):
        await replace(case, automatic=True).keep_one(Keep.LOSER, deadline=eu.soon())
        await asyncio.sleep(2)
        assert (sizes(us, "objects"), sizes(us, "displaced")) == ([LOST], [WON])
    await settled(eu, us)


@in_three_regions
async def test_record_stays_when_a_second_ruling_puts_its_replacement_aside(eu: Site, us: Site, net: Nemesis) -> None:
    ap = net.sites[2]
    net.isolate(ap, ap)
    net.cut(eu, us)
    for site, size in ((ap, 1), (eu, LOST), (us, WON)):
        await put(site, size)
    net.heal(eu, us)
    await asyncio.sleep(4)
    with delayed(lambda one: one.content is not None and one.content.size == LOST):
        for size in (LOST, 1):
            (case,) = (one for one in await open_cases(eu) if one.record.loser_row.size == size)
            await replace(case, automatic=True).keep_one(Keep.LOSER, deadline=eu.soon())
        await asyncio.sleep(2)
        assert (sizes(us, "objects"), sizes(us, "displaced")) == ([1], [WON, LOST])
    await settled(eu, us, ap)


@in_two_regions
async def test_former_holder_does_not_wait_for_a_replacement_that_lost(eu: Site, us: Site, net: Nemesis) -> None:
    await clash(eu, us, net)
    (case,) = await open_cases(eu)
    with delayed():
        await case.keep_one(Keep.LOSER, deadline=eu.soon())
        await put(us, 1)
        settings = encode_replication(Replication(regions=("us",)))
        await keep_document(eu.context, BUCKET, REPLICATION, settings, deadline=eu.soon())
        await asyncio.sleep(6)
    assert (sizes(eu, "debts"), sizes(us, "displaced")) == ([], [LOST])


@in_two_regions
async def test_next_arbiter_closes_a_record_whose_replacement_it_has(eu: Site, us: Site, net: Nemesis) -> None:
    await clash(eu, us, net)
    with delayed(lambda one: one.register.deleted):
        for site in (eu, us):
            (case,) = await open_cases(site)
            await replace(case, automatic=True).keep_both(".lost", deadline=site.soon())
            await asyncio.sleep(1)
    await settled(eu, us)
    assert (sizes(us, "objects"), sizes(us, "displaced")) == ([WON, LOST], [])


def test_region_of_an_earlier_version_stores_no_replacement(tmp_path: Path) -> None:
    async def scenario(eu: Site, us: Site, net: Nemesis) -> None:
        for group in eu.shards:
            await eu.meta.set_version(group, 19, deadline=eu.soon())
        await clash(eu, us, net)
        (case,) = await open_cases(eu)
        await case.keep_both(".lost", deadline=eu.soon())
        await settled(eu, us)
        assert [len(one.rows("SELECT 1 FROM entries WHERE history LIKE '%.lost%'")) for one in (eu, us)] == [1, 0]

    with patch("tests.sim.regions.site.NEWEST", 18):
        in_two_regions(scenario)(tmp_path)


@pytest.mark.parametrize(("deleted", "rewrite_loses"), [(True, False), (True, True), (False, False)])
def test_deletion_of_a_loser_is_known_after_a_rewrite(tmp_path: Path, deleted: bool, rewrite_loses: bool) -> None:
    async def scenario(eu: Site, us: Site, net: Nemesis) -> None:
        ap = net.sites[2]
        net.isolate(us, us)
        await put(ap, 1)
        await delete(ap, "k")  # an earlier deletion says nothing of the loser
        await put(ap, LOST)
        await asyncio.sleep(1)
        await put(us, WON)
        net.heal(eu, us)
        net.isolate(ap, ap)
        await asyncio.sleep(3)
        if deleted:
            await delete(ap, "k")
        await put(ap, 2)
        await put(ap, 3)
        if rewrite_loses:
            await put(us, 4)
        net.heal(eu, us)
        await asyncio.sleep(4)
        found = {case.record.loser_row.size: case.record.is_loser_deleted for case in await open_cases(eu)}
        assert found.pop(LOST) == deleted
        assert set(found.values()) == {False}

    in_three_regions(scenario)(tmp_path)


@pytest.mark.parametrize(("holder", "name"), [(Holder.BUCKET, BUCKET), (Holder.USER, USER.user)])
def test_records_count_against_quotas_for_clients_alone(tmp_path: Path, holder: Holder, name: str) -> None:
    async def scenario(eu: Site, us: Site, net: Nemesis) -> None:
        await eu.meta.control(SetQuota(holder=holder, name=name, quota=Quota(bytes=LOST + WON)), deadline=eu.soon())
        await clash(eu, us, net)
        with pytest.raises(PermissionDenied, match=r"conflict records take 100 bytes.*dwctl geo conflict resolve"):
            await put(eu, 1, "refused")
        await put(us, 2, "replicated")
        await settled(eu, us)
        (case,) = await open_cases(eu)
        await case.keep_one(Keep.LOSER, deadline=eu.soon())
        await asyncio.sleep(3)
        await put(eu, WON - 2, "fits")

    in_two_regions(scenario)(tmp_path)
