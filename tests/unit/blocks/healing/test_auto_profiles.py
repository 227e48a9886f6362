"""Repair converts the blocks of `auto` buckets as the cluster changes, and the walker reports what is stored."""

import os
from collections import Counter
from dataclasses import replace
from itertools import count
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from dwd.base.blocks import Owner, get_placement_bits
from dwd.base.policy import Policy
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.healing.auto_profiles import AutoProfiles
from dwd.blocks.healing.converter import Converter
from dwd.blocks.healing.heal_queue import HealQueue
from dwd.blocks.healing.inventory import Inventory
from dwd.blocks.healing.reencode import Reencoder
from dwd.blocks.healing.repair import DEAD_AFTER_MS, Repairer
from dwd.blocks.healing.repair_log import RepairLog
from dwd.blocks.healing.repair_worker import RepairWorker
from dwd.blocks.healing.walker import Walker
from dwd.meta.core.control.rows import NodeStanding
from dwd.meta.core.shard.queries import Holding, HoldingsAnswer
from dwd.runtime.passes import Passes
from tests.support.fakes.block_walker import NobodyAsked
from tests.support.fakes.memory_blocks import MemoryCluster, NodeTopology
from tests.support.fakes.memory_catalogue import MemoryCatalogue
from tests.support.fakes.memory_rebuilds import MemoryRebuilds

OWNER, DATA = Owner(bucket="b", key="k"), os.urandom(140_000)


class Shard(MemoryCatalogue):
    storage_class = ""

    async def read_group(self, group, query, *, deadline):
        counts = Counter(row.profile for row in self.rows.values()).items()
        rows = (Holding(bucket="b", profile=scheme, missing=0, lent=False, blocks=blocks) for scheme, blocks in counts)
        return HoldingsAnswer(counted=True, holdings=tuple(rows))

    def _page(self, blocks, limit):
        page = super()._page(blocks, limit)
        return replace(page, blocks=tuple(replace(owned, storage_class=self.storage_class) for owned in page.blocks))


class Site:
    """The repair of node 1, for one bucket."""

    def __init__(self, cluster):
        self.cluster, self.shard, self.store = cluster, Shard(), cluster.stores[1]
        self.profile, self.draining, self.nearly_full = "auto", set(), set()
        self.topology, self.passes = NodeTopology(cluster.topology, 1), Passes(cluster.clock)
        self.settings, self.standing = {}, NodeStanding.ACTIVE
        self.restart()

    def restart(self):
        clock, revisions, rebuilds = self.cluster.clock, count(), MemoryRebuilds(self.cluster)
        control = SimpleNamespace(
            setting=lambda key: self.settings.get(key, ""),
            device=lambda device: SimpleNamespace(node=1, draining=device in self.draining),
            node=lambda _: SimpleNamespace(standing=self.standing),
        )
        self.view = view = SimpleNamespace(
            topology=lambda: control,
            revision=lambda _: next(revisions),
            bucket=lambda name: SimpleNamespace(name=name, policy=Policy(profile=self.profile)),
            has_records=lambda _: False,
        )
        profiles = AutoProfiles(view=view, topology=self.topology, store=self.store)
        self.queue = HealQueue(clock)
        common = {"topology": self.topology, "catalogue": self.shard, "clock": clock}
        inventory = Inventory(meta=self.shard, profiles=profiles, passes=self.passes, clock=clock)
        self.walker = Walker(
            **common, queue=self.queue, presence=NobodyAsked(), dead_after_ms=DEAD_AFTER_MS, inventory=inventory
        )
        common["fragments"] = self.cluster.router(1)
        converter = Converter(
            **common, profiles=profiles, store=self.store, find_nearly_full=AsyncMock(return_value=self.nearly_full)
        )
        repairer = Repairer(
            **common, rebuilder=rebuilds.of(1), others=rebuilds, anew=Reencoder(self.store), converter=converter
        )
        self.repairs = RepairWorker(
            repairer=repairer,
            catalogue=self.shard,
            queue=self.queue,
            walker=self.walker,
            ledger=RepairLog(":memory:"),
            clock=clock,
        )

    async def put(self, profile, wanted=""):
        row = await self.store.write(DATA, policy=Policy(profile=profile), owner=OWNER, deadline=self.cluster.soon)
        self.shard.add(replace(row, wanted=wanted))
        return row

    async def heal(self):
        """Returns the block's scheme afterwards."""
        for _ in range(3):
            await self.walker.work()
            await self.repairs.work()
        (row,) = self.shard.rows.values()
        views = await self.store.read(row, owner=OWNER, offset=0, length=row.length, deadline=self.cluster.soon)
        assert b"".join(views) == DATA
        assert not row.wanted
        return row.profile

    def stop_writing_to(self, node, *, drained):
        (device,) = self.cluster.devices_of(node)
        self.draining.update([device] if drained else [])
        self.cluster.topology.set_writable(device, False)
        self.cluster.topology.relayout()


@pytest.fixture
async def site(tmp_path, monkeypatch):
    monkeypatch.setattr("dwd.blocks.healing.inventory.REST_SECONDS_PER_COUNTER", 0)
    monkeypatch.setattr("dwd.blocks.healing.walker.REST_SHARE", 0)
    async with MemoryCluster(tmp_path, nodes=4) as cluster:
        yield Site(cluster)


async def test_single_copy_is_reported_and_then_converted_at_the_pace_of_repair(site, monkeypatch):
    await site.put("none")
    await site.walker.work()
    before = site.walker.summarize_protection()
    assert (before.single_copy_blocks, before.underprotected_blocks, before.tolerances) == (1, 1, {(0, 0)})
    assert (site.walker.get_health_counts().degraded, site.walker.get_health_counts().at_risk) == (0, 1)
    monkeypatch.setattr("dwd.blocks.devices.pacing.DevicePacer.admit", admit := AsyncMock())
    assert await site.heal() == "rs-2-2"
    assert admit.await_count == 1 + 4
    after = site.walker.summarize_protection()
    assert (after.single_copy_blocks, after.underprotected_blocks, after.tolerances) == (0, 0, {(2, 2)})


@pytest.mark.parametrize(("profile", "named"), [("none", set()), ("replica-3", {"b"})])
async def test_nothing_waits_when_the_profile_is_explicit(site, profile, named):
    site.profile = profile
    await site.put("none")
    assert await site.heal() == "none"
    stored = site.walker.summarize_protection()
    assert (stored.single_copy_blocks, stored.underprotected_blocks, stored.unconverted_buckets) == (1, 0, named)
    assert not site.walker.get_health_counts().at_risk


@pytest.mark.parametrize("obstacle", ["down", "dead but unnoticed", "nearly full"])
async def test_block_stays_as_it_is_while_a_device_cannot_take_its_fragment(site, obstacle):
    holders = locate_fragments(site.topology, await site.put("none")).values()
    other = next(view for view in site.topology.devices().values() if view.node != 1 and view.device not in holders)
    if obstacle == "nearly full":
        site.nearly_full.add(other.device)
    else:
        site.cluster.kill(other.node, noticed=obstacle == "down")
    assert await site.heal() == "none"
    assert site.walker.summarize_protection().underprotected_blocks == 1
    assert len(site.queue.parked) == (obstacle != "down")
    site.nearly_full.clear()
    site.cluster.revive(other.node)
    site.queue.retry_deferred()
    assert await site.heal() == "rs-2-2"


@pytest.mark.parametrize(("drained", "narrowest"), [(True, "replica-2"), (False, "replica-3")])
async def test_only_a_drain_lowers_protection_and_growth_restores_the_scheme(site, drained, narrowest):
    await site.put("auto")
    site.stop_writing_to(4, drained=drained)
    assert await site.heal() == "replica-3"
    site.stop_writing_to(3, drained=drained)
    assert site.walker.summarize_protection().is_recounting
    assert await site.heal() == narrowest
    for device in site.topology.devices():
        site.cluster.topology.set_writable(device, True)
    site.cluster.topology.relayout()
    assert await site.heal() == "rs-2-2"


async def test_row_stops_waiting_for_a_scheme_that_no_longer_fits(site):
    await site.put("replica-3", wanted="rs-4-2")
    assert await site.heal() == "replica-3"


async def test_reduced_redundancy_is_kept_and_causes_no_pass_after_a_restart(site):
    site.shard.storage_class = "REDUCED_REDUNDANCY"
    await site.put("rs-2-1")
    assert await site.heal() == "rs-2-1"
    site.restart()
    site.shard.block_page = AsyncMock(side_effect=AssertionError("read all rows"))
    await site.heal()
    assert not site.walker.summarize_protection().underprotected_blocks


async def test_no_more_conversions_are_tried_while_many_wait_for_space(site, monkeypatch):
    monkeypatch.setattr("dwd.blocks.healing.row_scanner.NO_SPACE_DEFERRED_MAX", 1)
    site.nearly_full.update(site.topology.devices())
    await site.put("none")
    await site.heal()
    await site.put("none")
    await site.walker.work()
    assert (len(site.queue), site.walker.summarize_protection().underprotected_blocks) == (0, 2)


async def test_only_blocks_that_do_not_fit_are_converted_when_turned_off(site):
    site.settings = {"blocks.auto_convert@bucket/b": "off"}
    await site.put("none")
    assert await site.heal() == "none"
    stored = site.walker.summarize_protection()
    assert (stored.single_copy_blocks, stored.underprotected_blocks, stored.is_recounting) == (1, 0, False)
    site.settings = {}
    assert await site.heal() == "rs-2-2"
    site.settings = {"blocks.auto_convert@bucket/b": "off"}
    site.stop_writing_to(4, drained=True)
    assert await site.heal() == "replica-3"


async def test_conversion_resumes_after_it_was_turned_off_during_a_pass(site, monkeypatch):
    monkeypatch.setattr("dwd.blocks.healing.walker.PAGE", 1)
    rows = sorted([await site.put("none"), await site.put("none")], key=lambda row: get_placement_bits(row.block))
    site.shard.rows[rows[0].block] = replace(rows[0], profile="rs-2-2")
    await site.walker.work()
    site.settings["blocks.auto_convert"] = "off"
    await site.walker.work()
    site.settings.clear()
    assert site.walker.summarize_protection().underprotected_blocks == 1


@pytest.mark.parametrize(("standing", "scheme"), [(NodeStanding.ACTIVE, "replica-2"), (NodeStanding.DRAINING, "none")])
async def test_only_the_drain_of_a_node_leaves_a_single_copy(site, standing, scheme):
    site.standing = standing
    await site.put("replica-2")
    for node in (2, 3, 4):
        site.stop_writing_to(node, drained=True)
    assert await site.heal() == scheme


async def test_block_of_a_bucket_in_the_trash_does_not_hold_up_a_drain(site, monkeypatch):
    site.view.bucket, site.view.has_records = lambda _: None, lambda _: True
    site.view.records = lambda _: ()
    monkeypatch.setattr("dwd.meta.trash.buckets._read_namesakes", lambda *_: ([SimpleNamespace()], True))
    site.stop_writing_to(4, drained=True)
    await site.put("replica-3")
    assert await site.heal() == "replica-3"
    site.stop_writing_to(3, drained=True)
    assert await site.heal() == "replica-2"


async def test_drain_keeps_all_copies_when_the_replacement_disk_turns_read_only(site):
    site.stop_writing_to(4, drained=False)
    await site.put("replica-3")
    site.stop_writing_to(3, drained=True)
    assert await site.heal() == "replica-3"


async def test_blocks_are_converted_when_the_count_leaves_them_to_the_refill(site, monkeypatch):
    monkeypatch.setattr("dwd.blocks.healing.walker.SMALL_SHARD_ROWS", 0)
    monkeypatch.setattr("dwd.blocks.healing.walker.PAGE", 1)
    monkeypatch.setattr("dwd.blocks.healing.row_scanner.QUEUED_AT_ONCE", 0)
    for _ in range(3):
        await site.put("replica-2")
    for _ in range(8):
        await site.walker.work()
    assert len(site.queue) == 3
