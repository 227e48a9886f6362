"""What repair and collection leave behind, recounted from the devices."""

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from dwd.base.errors import DwError, StorageFailed, Unavailable
from dwd.base.ids import BlockId, GroupId, LayoutEpoch, NodeId
from dwd.base.policy import Policy
from dwd.base.units import GIB
from dwd.blocks.core.breaker import FAILURES_MAX
from dwd.blocks.devices.bad_fragments import BadFragments
from dwd.blocks.devices.fragments import PutFragment
from dwd.blocks.devices.scrub_worker import ScrubWorker
from dwd.blocks.devices.scrubber import PIECE_BYTES
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.healing import gc
from dwd.blocks.healing.recount import FragmentState
from dwd.blocks.healing.repair import DEAD_AFTER_MS, Outcome
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.topology import DeviceHealth
from dwd.blocks.store import estimate_block_memory
from dwd.meta.core.shard.rows import OwnedBlock
from dwd.runtime.budget import ByteBudget
from tests.support.blocks.healing import BIG, NODE, OWNER, Heal
from tests.support.fakes.memory_blocks import MemoryCluster, NodeTopology


async def test_loans_go_home_when_their_devices_return(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path, nodes=8) as cluster:
        heal = Heal(cluster)
        cluster.kill(NodeId(5))
        cluster.kill(NodeId(6))
        blocks = [await heal.put(), await heal.put(BIG[:10_000])]
        assert any(block.handoffs for block in blocks)
        await heal.heal()
        assert not await heal.whole()
        cluster.revive(NodeId(5))
        cluster.revive(NodeId(6))
        await heal.heal()
        assert await heal.whole()
        assert await heal.fragments() == 6 + 3
        assert [await heal.get(b) for b in blocks] == [BIG, BIG[:10_000]]


async def test_reports_lead_to_repair_when_fragments_are_damaged_or_gone(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        heal = Heal(cluster)
        block = await heal.put()
        places = cluster.topology.layouts[-1].assigned_devices(block.block, 6)
        await cluster.device(places[0]).delete([FragmentKey(block.block, 0)])
        device = cluster.device(places[1])
        place = device.volumes.find_place(FragmentKey(block.block, 1))
        assert place is not None
        with device.volumes.policy.path(place.segment).open("r+b") as file:
            file.seek(place.offset + place.head + 70_000)
            file.write(b"rot")
        assert await heal.get(block) == BIG
        await heal.run(heal.reports)
        assert heal.catalogue.rows[block.block].missing == (0, 1)
        await heal.heal()
        assert await heal.whole()
        assert await heal.get(block) == BIG


async def test_blocks_are_rebuilt_elsewhere_when_a_device_is_lost_for_good(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path, nodes=7) as cluster:
        heal = Heal(cluster)
        blocks = [await heal.put() for _ in range(20)]
        cluster.kill(NodeId(7))
        for device in cluster.devices_of(NodeId(7)):
            cluster.topology.set_health(device, DeviceHealth.LOST)
        cluster.topology.relayout()
        await heal.heal()
        assert await heal.whole()
        assert all(heal.catalogue.rows[b.block].layout_epoch == 2 or not b.needs_repair for b in blocks)
        assert [await heal.get(b) for b in blocks] == [BIG] * 20


async def test_nothing_is_moved_when_a_node_is_away_for_a_short_time(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        heal = Heal(cluster)
        block = await heal.put()
        cluster.kill(NodeId(3))
        for device in cluster.devices_of(NodeId(3)):
            cluster.topology.set_health(device, DeviceHealth.DOWN, since_ms=cluster.clock.unix_ms())
        await heal.heal()
        assert heal.catalogue.rows[block.block] == block
        states = await heal.recounting.fetch_block_states([block], verify=False, deadline=cluster.soon)
        assert [s for _, s in states[0].fragments].count(FragmentState.AWAY) == 1
        assert states[0].spare_fragments == 1


async def test_given_up_blocks_leave_nothing_when_collected(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        heal = Heal(cluster)
        kept = await heal.put()
        blocks = [await heal.put() for _ in range(5)] + [await heal.put(BIG[:100])]
        for block in blocks:
            heal.catalogue.give_up(block.block)
        cluster.kill(NodeId(2))
        await heal.run(heal.gc)
        assert heal.catalogue.gc
        cluster.revive(NodeId(2))
        await heal.run(heal.gc)
        assert not heal.catalogue.gc
        assert await heal.fragments() == 6
        assert await heal.get(kept) == BIG


async def test_failed_writes_leave_nothing_when_leftovers_are_collected(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        heal = Heal(cluster)
        for node in (2, 3, 4, 5, 6):
            cluster.kill(NodeId(node), noticed=False)
        with pytest.raises(DwError):
            await heal.put()
        for node in (2, 3, 4, 5, 6):
            cluster.revive(NodeId(node))
        await heal.run(heal.leftovers)
        assert await heal.fragments() == 0


async def test_leftover_is_collected_when_its_put_lands_after_the_delete(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(gc, "LATE_PUT_SECONDS", 0.0)
    async with MemoryCluster(tmp_path) as cluster:
        heal, device = Heal(cluster), next(iter(NodeTopology(cluster.topology, NODE).devices()))
        key = FragmentKey(BlockId(bytes(15) + b"\1"), 0)
        heal.store.leftovers.add(device, key)
        await heal.run(heal.leftovers)
        late = PutFragment(device=device, key=key, layout_epoch=LayoutEpoch(1), head=b"head", content=b"late")
        await cluster.router(NODE).put(late, deadline=cluster.soon)
        assert await heal.fragments() == 1
        await heal.run(heal.leftovers)
        assert await heal.fragments() == 0


async def test_a_device_is_not_touched_when_its_marker_is_missing(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path, nodes=1) as cluster:
        (tmp_path / "empty").mkdir()
        with pytest.raises(StorageFailed) as refused:
            await cluster.open_device(tmp_path / "empty")
        assert refused.value.code == "blocks.device_missing"
        assert not list((tmp_path / "empty").iterdir())


async def test_repair_deletes_nothing_but_what_its_own_update_gave_up(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path, nodes=7) as cluster:
        heal = Heal(cluster)
        cluster.kill(NodeId(5))
        block = await heal.put()
        while not block.handoffs:
            block = await heal.put()
        (loan,) = block.handoffs
        cluster.revive(NodeId(5))
        (home,) = cluster.devices_of(NodeId(5))
        lender = cluster.device(loan.device)
        got = await lender.get(FragmentKey(block.block, loan.index), 0, 1 << 23)
        await cluster.device(home).put(
            [
                PutFragment(
                    device=home, key=got.head.key, layout_epoch=LayoutEpoch(1), head=got.head.raw, content=got.content
                )
            ]
        )
        for _ in range(FAILURES_MAX):  # asked, it answers; for fragments it is left alone at this moment
            heal.reader.latencies.record_start(home)
            heal.reader.latencies.record_failure(home)
        heal.reader.latencies._records[home].breaker.due = float("inf")
        cluster.topology.set_health(loan.device, DeviceHealth.DOWN, since_ms=cluster.clock.unix_ms())
        owned = OwnedBlock(stored=block, bucket="b", key="k")
        (account,) = await heal.repairer.repair(GroupId(1), [owned], deadline=cluster.soon)
        assert account.outcome is Outcome.WAITING
        assert await cluster.device(home).get(got.head.key, 0, 1)


async def test_a_block_is_made_whole_elsewhere_when_its_own_device_is_full(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with MemoryCluster(tmp_path, nodes=7) as cluster:
        heal = Heal(cluster)
        block = await heal.put()
        full = cluster.device(cluster.topology.layouts[-1].assigned_devices(block.block, 6)[2])
        await full.delete([FragmentKey(block.block, 2)])
        heal.catalogue.rows[block.block] = replace(block, missing=(2,))
        free_bytes = staticmethod(lambda path: (0 if path == full.path else 50 * GIB, 100 * GIB))
        monkeypatch.setattr(type(cluster.files), "free_bytes", free_bytes)
        full._looked_at = float("-inf")
        await heal.heal()
        row = heal.catalogue.rows[block.block]
        assert not row.missing
        assert [h.index for h in row.handoffs] == [2]
        monkeypatch.undo()
        full._looked_at = float("-inf")
        heal.queue.parked.clear()
        await heal.heal()
        assert await heal.whole()
        assert heal.catalogue.rows[block.block] == block


async def test_no_report_is_lost_when_metadata_does_not_answer(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        heal = Heal(cluster)
        blocks = [await heal.put(BIG[:1_000]) for _ in range(5)]
        for block in blocks:
            heal.store.reports.add(block, OWNER, 0, "missing")

        async def silent(*_: object, **__: object) -> None:
            raise Unavailable("meta.no_leader", "no leader")

        with monkeypatch.context() as patch:
            patch.setattr(heal.catalogue, "update_block", silent)
            with pytest.raises(Unavailable):
                await heal.reports.work()
        await heal.run(heal.reports)
        assert all(row.missing == (0,) for row in heal.catalogue.rows.values())


async def test_devices_are_asked_to_delete_once_when_another_one_is_away(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        heal = Heal(cluster)
        blocks = [await heal.put(BIG[:1_000]) for _ in range(12)]
        for block in blocks:
            heal.catalogue.give_up(block.block)
        cluster.kill(NodeId(2))
        await heal.run(heal.gc)
        assert 0 < len(heal.catalogue.gc) < len(blocks)
        for service in cluster.wire.services.values():
            for device in service.devices():
                await device.volumes.flush()
        ends = {d.id: d.volumes.tail for s in cluster.wire.services.values() for d in s.devices()}
        for _ in range(3):
            await heal.run(heal.gc)
        assert ends == {d.id: d.volumes.tail for s in cluster.wire.services.values() for d in s.devices()}
        cluster.revive(NodeId(2))
        await heal.run(heal.gc)
        assert not heal.catalogue.gc
        assert await heal.fragments() == 0


async def test_blocks_are_stored_in_fewer_fragments_when_the_layout_has_become_too_small_for_them(
    tmp_path: Path,
) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        heal = Heal(cluster)
        await heal.put()
        (gone,) = cluster.devices_of(NodeId(6))
        cluster.kill(NodeId(6))
        cluster.topology.set_health(gone, DeviceHealth.LOST)
        cluster.topology.relayout()
        await heal.heal()
        (row,) = heal.catalogue.rows.values()
        assert (row.profile, row.wanted, row.needs_repair) == ("rs-3-2", "rs-4-2", False)
        places = locate_fragments(NodeTopology(cluster.topology, NODE), row)
        assert len(set(places.values())) == 5
        assert gone not in places.values()
        assert await heal.get(row) == BIG


async def test_a_loan_ends_when_the_newest_layout_places_the_fragment_where_it_lies(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        heal = Heal(cluster)
        cluster.kill(NodeId(6))
        await heal.put()
        (old,) = cluster.devices_of(NodeId(6))
        cluster.topology.set_health(old, DeviceHealth.LOST)
        await heal.heal()
        await cluster.add_device(NodeId(6), 1)
        cluster.wire.dead.discard(NodeId(6))
        await heal.heal()
        (row,) = heal.catalogue.rows.values()
        assert (row.profile, len(row.handoffs)) == ("rs-4-2", 1), "stored as wanted on a device of no layout yet"
        cluster.topology.relayout()
        await heal.heal()
        (row,) = heal.catalogue.rows.values()
        assert not row.lacks_target_redundancy
        assert await heal.get(row) == BIG


async def test_what_blocks_survive_is_counted_by_bucket_while_devices_are_down(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        heal = Heal(cluster)
        for _ in range(3):
            await heal.put()
        await heal.heal()
        (known,) = heal.walker.get_failure_tolerance("b")
        assert known.rows_tell
        cluster.kill(NodeId(5))
        (known,) = heal.walker.get_failure_tolerance("b")
        assert (known.rows_tell, known.counts) == (False, None), "not counted yet"
        await heal.put()
        await heal.heal()
        (known,) = heal.walker.get_failure_tolerance("b")
        assert known.counts == {1: 3, 2: 1}, "what was written since survives two, as promised"
        assert heal.walker.get_failure_tolerance("other")[0].counts == {}
        cluster.revive(NodeId(5))
        assert heal.walker.get_failure_tolerance("b")[0].rows_tell


async def test_fallbacks_are_made_good_and_collected_when_their_devices_return(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        heal = Heal(cluster)
        for node in (3, 4, 5, 6):
            cluster.kill(NodeId(node))
        policy = Policy(profile="rs-4-2", allow_fallback=True)
        weak = await heal.store.write(BIG, policy=policy, owner=OWNER, deadline=cluster.soon)
        heal.catalogue.add(weak)
        await heal.heal()
        assert heal.catalogue.rows == {weak.block: weak}, "nothing to be done yet"
        assert not heal.queue.parked, "and it takes no place among what can be done"
        for node in (3, 4, 5, 6):
            cluster.revive(NodeId(node))
        await heal.heal()
        (row,) = heal.catalogue.rows.values()
        assert (row.profile, row.lacks_target_redundancy) == ("rs-4-2", False)
        await heal.run(heal.gc)
        assert await heal.fragments() == 6
        assert await heal.get(row) == BIG
        assert await heal.whole()


async def test_background_work_stays_within_its_bytes_when_repair_scrub_and_verifying_run_at_once(
    tmp_path: Path,
) -> None:
    async with MemoryCluster(tmp_path, nodes=7) as cluster:
        one = estimate_block_memory(parse_scheme("rs-4-2"), len(BIG))
        memory = ByteBudget(cluster.clock, 2 * one)
        for store in cluster.stores.values():
            store.background = memory
        heal = Heal(cluster)
        blocks = [await heal.put() for _ in range(12)]
        held = {node: ByteBudget(cluster.clock, PIECE_BYTES) for node in cluster.node_ids}
        for node, local in cluster.wire.services.items():
            local.background = held[node]
        for device in cluster.devices_of(NodeId(7)):
            cluster.topology.set_health(device, DeviceHealth.LOST)
        cluster.kill(NodeId(7))
        cluster.topology.relayout()
        local = cluster.wire.services[NODE]
        scrub = ScrubWorker(local=local, findings=BadFragments(), period_days=lambda: 7.0, clock=cluster.clock)
        await scrub.order("j1", cluster.devices_of(NODE), full_speed=True)
        async with asyncio.timeout(60), asyncio.TaskGroup() as group:
            for block in blocks:
                owned = OwnedBlock(stored=block, bucket=OWNER.bucket, key=OWNER.key)
                _ = group.create_task(heal.repairer.repair(GroupId(1), [owned], deadline=cluster.soon))
            _ = group.create_task(heal.recounting.fetch_block_states(blocks, verify=True, deadline=cluster.soon))
            _ = group.create_task(scrub.work())
        assert one < memory.peak <= 2 * one, "more blocks were repaired at once than there is room for"
        assert all(0 < budget.peak <= budget.limit or node == 7 for node, budget in held.items())
        assert not any(budget.used or budget.waiter_count for budget in (memory, *held.values()))


@pytest.mark.parametrize(("profile", "is_rebuilt"), [("rs-4-1", True), ("rs-3-2", False)])
async def test_maintenance_holds_back_a_rebuild_unless_the_block_is_exposed(
    tmp_path: Path, profile: str, *, is_rebuilt: bool
) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        heal, now_ms = Heal(cluster), cluster.clock.unix_ms()
        block = await heal.put(profile=profile)
        away = next(
            one
            for one in locate_fragments(heal.walker._topology, block).values()
            if one not in cluster.devices_of(NODE)
        )
        cluster.kill(cluster.topology.views[away].node)
        cluster.topology.set_health(away, DeviceHealth.DOWN, since_ms=now_ms - 2 * DEAD_AFTER_MS)
        cluster.topology._change(away, spared_until_ms=now_ms + 3_600_000)
        await heal.heal()
        assert (
            away not in locate_fragments(heal.walker._topology, heal.catalogue.rows[block.block]).values()
        ) is is_rebuilt
        assert await heal.get(block) == BIG
