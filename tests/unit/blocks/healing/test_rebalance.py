"""Blocks follow the newest layout: copied, read back, then removed from where they were; readers never notice."""

import asyncio
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from dwd.base.errors import NotFound
from dwd.base.ids import NodeId
from dwd.blocks.devices.fragments import CopyKey
from dwd.blocks.devices.service import LocalFragments
from dwd.blocks.devices.volume_workers import SweptHere
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.healing.core.needs import Cause, Urgency
from dwd.blocks.healing.orphans import OrphanOptions, OrphanWorker
from dwd.blocks.healing.repair_log import RepairFilter, RepairState
from dwd.blocks.placement.topology import DeviceHealth
from dwd.runtime.worker import Progress
from tests.support.blocks.healing import BIG, NODE, Heal, LaterClock
from tests.support.fakes.memory_blocks import MemoryCluster, NodeTopology
from tests.support.fakes.memory_catalogue import CatalogueOwner


async def on(cluster: MemoryCluster, node: NodeId) -> int:
    """Fragments on a node."""
    return sum([s.fragments for s in await cluster.wire.services[node].stats()])


async def test_fragments_are_copied_as_they_are_when_a_node_joins(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        heal = Heal(cluster)
        blocks = [await heal.put() for _ in range(12)]
        cluster.node_ids.append(NodeId(7))
        cluster.wire.services[NodeId(7)] = type(cluster.wire.services[NODE])(cluster.clock)
        await cluster.add_device(NodeId(7), 0)
        cluster.topology.relayout()
        await heal.heal()
        assert await heal.whole()
        assert {row.layout_epoch for row in heal.catalogue.rows.values()} == {2}
        assert await on(cluster, NodeId(7)) > 0
        assert await heal.fragments() == 12 * 6
        heal.ledger.flush(heal.ledger.take(), 0)
        entries = heal.ledger.find(RepairFilter())
        assert {(e.cause, e.state, e.decoded) for e in entries} == {(Cause.MOVE.value, RepairState.DONE, False)}
        assert all(len(e.read) == len(e.written) for e in entries)
        assert [await heal.get(b) for b in blocks] == [BIG] * 12


async def test_repair_log_names_the_parity_that_replaced_a_dead_data_fragment(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path, nodes=7) as cluster:
        heal = Heal(cluster)
        await heal.put()
        (row,) = heal.catalogue.rows.values()
        devices = locate_fragments(NodeTopology(cluster.topology, NODE), row)
        cluster.topology.set_health(devices[0], DeviceHealth.LOST)
        await heal.heal()
        heal.ledger.flush(heal.ledger.take(), 0)
        (entry,) = heal.ledger.find(RepairFilter())
        assert len(entry.read) >= 4
        assert set(entry.read) <= devices.items() - {(0, devices[0])}


async def test_nothing_is_left_on_a_node_when_its_devices_drain(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path, nodes=7) as cluster:
        heal = Heal(cluster)
        blocks = [await heal.put() for _ in range(12)]
        await heal.heal()
        before = await on(cluster, NodeId(7))
        for device in cluster.devices_of(NodeId(7)):
            cluster.topology.views[device] = _draining(cluster.topology.views[device])
        cluster.topology.relayout()
        await heal.heal()
        assert before > 0 == await on(cluster, NodeId(7))
        assert await heal.whole()
        assert [await heal.get(b) for b in blocks] == [BIG] * 12


async def test_copies_that_no_other_device_can_take_are_stranded_and_wait_once_they_are_away(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path, nodes=3) as cluster:
        heal = Heal(cluster)
        for _ in range(4):
            await heal.put(profile="replica-3")
        await heal.heal()
        assert heal.walker.sum_counts().stranded == 0
        for device in cluster.devices_of(NodeId(3)):
            cluster.topology.views[device] = _draining(cluster.topology.views[device])
        cluster.topology.relayout()
        await heal.heal()
        found = heal.walker.sum_counts()
        assert (found.stranded, found.waiting, found.degraded, found.todo) == (4, 0, 0, {})
        for device in cluster.devices_of(NodeId(3)):
            cluster.topology.set_health(device, DeviceHealth.DOWN, since_ms=1)
        await heal.heal()
        found = heal.walker.sum_counts()
        assert (found.stranded, found.waiting, found.degraded) == (0, 4, 4)


def _draining(view: Any) -> Any:
    return replace(view, writable=False)


async def test_the_old_copy_stays_when_the_new_one_cannot_be_read_back(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with MemoryCluster(tmp_path, nodes=7) as cluster:
        heal = Heal(cluster)
        blocks = [await heal.put() for _ in range(6)]
        await heal.heal()
        for device in cluster.devices_of(NodeId(7)):
            cluster.topology.views[device] = _draining(cluster.topology.views[device])
        cluster.topology.relayout()

        async def unreadable(_self: Any, _device: Any, held: Any, _deadline: float) -> Any:
            return [replace(fragment, sound=False) for fragment in held]

        monkeypatch.setattr(LocalFragments, "_verify_fragments", unreadable)
        before = dict(heal.catalogue.rows)
        await heal.walker.work()
        await heal.run(heal.repairs)
        moved = [b for b in blocks if heal.catalogue.rows[b.block] != before[b.block]]
        assert all(heal.catalogue.rows[b.block].handoffs == () for b in moved)
        assert heal.queue.parked
        assert [await heal.get(b) for b in blocks] == [BIG] * 6
        monkeypatch.undo()
        heal.queue.retry_deferred()
        await heal.heal()
        assert await on(cluster, NodeId(7)) == 0


async def test_the_most_exposed_blocks_are_first_when_much_is_to_be_done(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path, nodes=8) as cluster:
        heal = Heal(cluster)
        blocks = [await heal.put() for _ in range(10)]
        await heal.heal()
        exposed = blocks[7]
        held = locate_fragments(NodeTopology(cluster.topology, NODE), exposed)
        for index in (0, 1):
            await cluster.device(held[index]).delete([FragmentKey(exposed.block, index)])
        row = heal.catalogue.rows[exposed.block]
        heal.catalogue.rows[exposed.block] = type(row)(
            **{name: getattr(row, name) for name in row.__slots__} | {"missing": (0, 1)}
        )
        cluster.node_ids.append(NodeId(9))
        for device in cluster.devices_of(NodeId(8)):
            cluster.topology.views[device] = _draining(cluster.topology.views[device])
        cluster.topology.relayout()
        while await heal.walker.work() is Progress.BUSY:
            continue
        (first,) = heal.queue.take()
        assert (first.block, first.urgency, first.margin) == (exposed.block, Urgency.EXPOSED, 0)


async def test_strays_go_after_two_answers_when_a_node_returns_late(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path, nodes=7) as cluster:
        heal = Heal(cluster)
        for _ in range(10):
            await heal.put()
        cluster.kill(NodeId(7))
        for device in cluster.devices_of(NodeId(7)):
            cluster.topology.set_health(device, DeviceHealth.DOWN, since_ms=1)
        await heal.heal()
        strays = await on(cluster, NodeId(7))
        assert strays > 0
        cluster.topology.views = {
            d: (_draining(v) if v.node == NodeId(7) else v) for d, v in cluster.topology.views.items()
        }
        cluster.topology.relayout()
        cluster.revive(NodeId(7))
        await heal.heal()
        clock = LaterClock()
        worker = OrphanWorker(
            local=SweptHere(cluster.wire.services[NodeId(7)]),
            owner=CatalogueOwner(heal.catalogue, clock),
            fragments=cluster.router(NODE),
            topology=NodeTopology(cluster.topology, NODE),
            clock=clock,
            options=OrphanOptions(grace_seconds=100.0),
        )
        clock.hours += 1
        await heal.run(worker)
        assert await on(cluster, NodeId(7)) == strays
        clock.hours += 1
        await heal.run(worker)
        assert await on(cluster, NodeId(7)) == 0
        assert await heal.whole()


async def test_no_stray_is_relied_on_when_a_node_returns_late(tmp_path: Path) -> None:
    """What lay there before may be under removal at this moment: every copy that a row names was written for it."""
    async with MemoryCluster(tmp_path, nodes=7) as cluster:
        heal = Heal(cluster)
        blocks = [await heal.put() for _ in range(10)]
        cluster.kill(NodeId(7))
        for device in cluster.devices_of(NodeId(7)):
            cluster.topology.set_health(device, DeviceHealth.DOWN, since_ms=1)
        await heal.heal()
        (home,) = cluster.devices_of(NodeId(7))
        device = cluster.device(home)
        strays = [CopyKey(held.key, held.copy) for held in await device.held([b.block for b in blocks], verify=False)]
        assert strays
        cluster.revive(NodeId(7))
        heal.queue.parked.clear()
        await heal.heal()
        named = {
            FragmentKey(row.block, index)
            for row in heal.catalogue.rows.values()
            for index, place in locate_fragments(NodeTopology(cluster.topology, NODE), row).items()
            if place == home
        }
        assert named == {stray.key for stray in strays}
        await device.delete_copies(strays)  # an orphan sweep that had seen them
        assert await heal.whole()


async def test_a_copy_written_since_stays_when_an_older_one_is_to_be_deleted(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        heal = Heal(cluster)
        block = await heal.put()
        device = cluster.device(cluster.topology.layouts[-1].assigned_devices(block.block, 6)[0])
        key = FragmentKey(block.block, 0)
        (seen,) = [h for h in await device.held([block.block], verify=False) if h.key == key]
        place = device.volumes.find_place(key)
        assert place is not None
        head, content = await device.volumes.read(key, 0, 1 << 20)
        again = device.volumes.put([(key, head.raw, content)])
        await device.delete_copies([CopyKey(key, seen.copy)])  # while the newer one is on its way
        await again
        await device.delete_copies([CopyKey(key, seen.copy)])
        await device.volumes.flush()
        await device.delete_copies([CopyKey(key, seen.copy)])
        (now,) = [h for h in await device.held([block.block], verify=True) if h.key == key]
        assert now.sound
        assert now.copy != seen.copy
        await device.delete_copies([CopyKey(key, now.copy)])
        assert not [h for h in await device.held([block.block], verify=False) if h.key == key]


async def test_leftovers_of_writes_go_but_what_repair_wrote_there_stays(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        heal = Heal(cluster)
        block = await heal.put()
        places = cluster.topology.layouts[-1].assigned_devices(block.block, 6)
        await cluster.device(places[0]).delete([FragmentKey(block.block, 0)])
        heal.store.reports.add(block, _owner(), 0, "missing")
        await heal.run(heal.reports)
        await heal.heal()
        assert await heal.whole()
        for index in (0, 1):
            heal.store.leftovers.add(places[index], FragmentKey(block.block, index))
        await heal.run(heal.leftovers)
        held = {h.key.index for d in places for h in await cluster.device(d).held([block.block], verify=False)}
        assert held == {0, 2, 3, 4, 5}


def _owner() -> Any:
    from tests.support.blocks.healing import OWNER  # noqa: PLC0415 - one line of a helper

    return OWNER


async def test_two_leaders_do_no_harm_when_they_heal_at_once(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path, nodes=7) as cluster:
        old, new = Heal(cluster), Heal(cluster)
        new.catalogue = old.catalogue
        for part in (new.walker, new.repairs, new.repairer, new.presence):
            part._catalogue = old.catalogue
        blocks = [await old.put() for _ in range(10)]
        for device in cluster.devices_of(NodeId(7)):
            cluster.topology.views[device] = _draining(cluster.topology.views[device])
        cluster.topology.relayout()
        await asyncio.gather(old.heal(), new.heal())
        assert await old.whole()
        assert [await old.get(b) for b in blocks] == [BIG] * 10


async def test_moved_copy_stays_when_its_shard_was_split_and_the_new_leader_finished_the_move(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path, nodes=2) as cluster:
        heal, successor = Heal(cluster), Heal(cluster)
        block = await heal.put(profile="none")
        successor.catalogue.rows = heal.catalogue.rows
        (source,) = locate_fragments(NodeTopology(cluster.topology, NODE), block).values()
        cluster.topology.set_writable(source, False)
        cluster.topology.relayout()

        async def lose_shard(*_: Any, **__: Any) -> None:
            await successor.heal()
            raise NotFound("raft.no_group", "the shard was split")

        heal.catalogue.update_block = lose_shard
        await heal.heal()
        assert await heal.get(block) == BIG
