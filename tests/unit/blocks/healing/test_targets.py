"""The node that is to hold a fragment makes it, and the leader copes with whatever that node does."""

import asyncio
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from dwd.base.balance import Strategy
from dwd.base.blocks import Owner, StoredBlock
from dwd.base.errors import Conflict, DeadlineExceeded, DwError, InvalidArgument, NoSpace, OutcomeUnknown, Unavailable
from dwd.base.ids import BlockId, GroupId, LayoutEpoch, NodeId
from dwd.base.json_form import to_json
from dwd.blocks.devices.fragments import Purpose
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.healing import heal_queue, rebuild
from dwd.blocks.healing.core.needs import Cause, Urgency
from dwd.blocks.healing.heal_queue import HealQueue, Item
from dwd.blocks.healing.rebuild_messages import BlockOrder, FragmentAt, RebuildOrder, RebuildReport
from dwd.blocks.healing.repair_log import RepairState
from dwd.blocks.healing.repair_worker import RepairWorker
from dwd.blocks.healing.rpc.rebuilds import GrpcRebuilds, serve_rebuilds
from dwd.blocks.reports import Report, Reports
from dwd.meta.core.shard.rows import OwnedBlock
from dwd.net.pki.authority import create_authority
from dwd.net.rpc.bulk.tickets import BulkMode
from dwd.net.rpc.channels import ChannelKind, Channels
from dwd.net.rpc.server import RpcServer
from dwd.node.device_processes.rebuild_calls import RebuildOptions, RebuildReply
from dwd.node.device_processes.rebuild_dispatcher import RebuildDispatcher
from dwd.runtime.budget import ByteBudget
from dwd.runtime.clock import SystemClock
from tests.support.blocks.healing import BIG, NODE, Heal
from tests.support.blocks.network import Addresses, Everyone, credential_of
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.memory_blocks import CLUSTER, MemoryCluster
from tests.support.fakes.waiting import until

TARGET = NodeId(2)


async def lose(heal: Heal, count: int, node: NodeId = TARGET) -> dict[FragmentKey, bytes]:
    """Store blocks until so many have lost their fragment on the node, and return those fragments with their heads."""
    (home,) = heal.cluster.devices_of(node)
    device, lost = heal.cluster.device(home), {}
    while len(lost) < count:
        row = await heal.put()
        places = heal.cluster.topology.layouts[-1].assigned_devices(row.block, 6)
        if home not in places or row.lacks_target_redundancy:
            del heal.catalogue.rows[row.block]
            continue
        key = FragmentKey(row.block, places.index(home))
        got = await device.get(key, 0, len(BIG))
        lost[key] = bytes(got.head.raw) + bytes(got.content)
        heal.catalogue.add(replace(row, missing=(key.index,)))
    await device.delete(list(lost))
    return lost


def one_at_a_time(heal: Heal) -> None:
    heal.rebuilds.of(TARGET)._batchers[Purpose.REPAIR].window = ByteBudget(heal.cluster.clock, 1)


@pytest.fixture(autouse=True)
def patient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rebuild, "BEGIN_SECONDS", 60.0)


async def test_one_order_and_one_command_bring_back_the_same_bytes_when_a_node_lost_many(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        heal = Heal(cluster)
        lost = await lose(heal, 24)
        swaps = heal.catalogue.update_blocks = AsyncMock(wraps=heal.catalogue.update_blocks)
        await heal.heal()
        assert [(node, len(order.blocks)) for node, order in heal.rebuilds.orders] == [(TARGET, 24)]
        assert (swaps.await_count, heal.store.background.peak) == (1, 0)
        assert [entry.state for entry in heal.ledger.take()] == [RepairState.DONE] * 24
        for key, before in lost.items():
            got = await cluster.device(cluster.devices_of(TARGET)[0]).get(key, 0, len(BIG))
            assert bytes(got.head.raw) + bytes(got.content) == before


@pytest.mark.parametrize("knows", [True, False])
async def test_the_leader_does_the_work_only_when_the_target_does_not_know_the_call(
    tmp_path: Path, knows: bool
) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        heal, addresses = Heal(cluster), Addresses()
        await lose(heal, 2)
        authority = create_authority(CLUSTER, clock=cluster.clock)
        server = RpcServer("127.0.0.1:0", credential_of(authority, TARGET), Everyone(), clock=cluster.clock)
        if knows:
            serve_rebuilds(server, heal.rebuilds.of(TARGET), cluster.clock)
        else:
            heal.catalogue.update_blocks = AsyncMock(return_value=0)
        addresses.known[TARGET] = f"127.0.0.1:{await server.start()}"
        channels = Channels(credential_of(authority, NODE), addresses)
        heal.repairer._others = GrpcRebuilds(channels, cluster.clock)
        try:
            await asyncio.wait_for(channels.to(TARGET, ChannelKind.BULK).channel_ready(), 60)
            await heal.heal()
        finally:
            await channels.close()
            await server.stop(0)
        assert await heal.whole()
        assert (bool(cluster.stores[TARGET].background.peak), not heal.store.background.peak) == (knows, knows)


@pytest.mark.parametrize("error", [Unavailable("rpc.unavailable", "died"), DeadlineExceeded("rpc.deadline", "hangs")])
async def test_fragments_go_on_loan_when_the_target_never_reports(tmp_path: Path, error: DwError) -> None:
    async with MemoryCluster(tmp_path, nodes=7) as cluster:
        heal = Heal(cluster)
        await lose(heal, 2)
        heal.rebuilds.after[TARGET] = AsyncMock(side_effect=error)
        await heal.heal()
        assert [(len(row.handoffs), row.missing) for row in heal.catalogue.rows.values()] == [(1, ())] * 2
        heal.rebuilds.after.clear()
        heal.queue.retry_deferred()
        await heal.heal()
        assert await heal.whole()


async def test_no_block_is_parked_when_devices_changed_while_it_was_under_way(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        heal = Heal(cluster)
        await lose(heal, 1)

        async def comes_back() -> None:
            heal.rebuilds.before.clear()
            heal.queue.retry_deferred()
            raise Unavailable("rpc.unavailable", "it was away")

        heal.rebuilds.before[TARGET] = comes_back
        await heal.heal()
        assert await heal.whole()


async def test_other_targets_go_on_when_one_hangs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(heal_queue, "BATCH_BYTES", 1)
    monkeypatch.setattr("dwd.blocks.healing.repair_worker.BATCHES_MAX", 4)
    async with MemoryCluster(tmp_path) as cluster, asyncio.TaskGroup() as tasks:
        heal, wakes = Heal(cluster), asyncio.Event()
        await lose(heal, 5)
        await lose(heal, 5, NodeId(3))
        heal.rebuilds.before[TARGET] = wakes.wait
        healing = tasks.create_task(heal.heal())
        await until(lambda: heal.repairs.healed.blocks == 5)
        wakes.set()
        await healing
        assert await heal.whole()


async def test_a_late_report_changes_nothing_when_a_new_leader_healed_otherwise(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path, nodes=7) as cluster:
        old, new, rows = Heal(cluster), Heal(cluster), {}
        new.catalogue.rows = old.catalogue.rows
        await lose(old, 3)

        async def take_over() -> None:
            cluster.topology.set_writable(cluster.devices_of(TARGET)[0], False)
            cluster.topology.relayout()
            await new.heal()
            rows.update(new.catalogue.rows)

        old.rebuilds.before[TARGET] = take_over
        await old.heal()
        assert old.catalogue.rows == rows
        assert await old.whole()


async def test_the_others_are_healed_when_a_block_of_the_batch_is_deleted_and_one_is_wrong(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        heal = Heal(cluster)
        deleted, wrong, *others = blocks = [key.block for key in await lose(heal, 4)]
        heal.catalogue.add(replace(heal.catalogue.rows[wrong], crc32c=1))
        heal.rebuilds.after[TARGET] = AsyncMock(side_effect=lambda: heal.catalogue.rows.pop(deleted, None))
        await heal.heal()
        held = await cluster.device(cluster.devices_of(TARGET)[0]).held(blocks, verify=False)
        assert [fragment.key.block for fragment in held] == others
        assert [row.block for row in heal.catalogue.rows.values() if row.missing] == [wrong] == list(heal.queue.parked)


async def test_no_copy_is_deleted_when_nobody_knows_whether_the_rows_changed(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path, nodes=7) as cluster:
        heal = Heal(cluster)
        await lose(heal, 3)
        await heal.heal()
        cluster.topology.set_writable(cluster.devices_of(TARGET)[0], False)
        cluster.topology.relayout()
        unknown = AsyncMock(side_effect=OutcomeUnknown("meta.outcome_unknown", "no answer"))
        heal.catalogue.update_blocks = heal.catalogue.update_block = unknown
        await heal.heal()
        assert len(heal.queue.parked) == 3
        assert await heal.whole()


async def test_nothing_more_is_read_when_the_target_is_full(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        heal = Heal(cluster)
        await lose(heal, 3)
        one_at_a_time(heal)
        put = cluster.wire.services[TARGET].put_many = AsyncMock(side_effect=NoSpace("blocks.device_full", "full"))
        await heal.heal()
        assert put.await_count == len(heal.rebuilds.orders)
        assert [parked.code for parked in heal.queue.parked.values()] == ["blocks.device_full"] * 3


async def test_blocks_come_back_without_failing_when_the_pace_is_slow(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rebuild, "BEGIN_SECONDS", 0.0)
    async with MemoryCluster(tmp_path) as cluster:
        heal = Heal(cluster)
        await lose(heal, 3)
        one_at_a_time(heal)
        await heal.heal()
        assert [len(order.blocks) for _, order in heal.rebuilds.orders] == [3, 2, 1]
        assert [entry.state for entry in heal.ledger.take()] == [RepairState.DONE] * 3


async def test_an_order_is_declined_when_it_is_impossible_or_too_new(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path, nodes=2) as cluster:
        rebuilder = Heal(cluster).rebuilds.of(TARGET)
        for index, epoch, kind in ((6, 1, InvalidArgument), (-1, 1, InvalidArgument), (0, 2, Conflict)):
            make = (FragmentAt(index=index, device=cluster.devices_of(TARGET)[0]),)
            order = RebuildOrder(blocks=(BlockOrder(owned=item(1).owned, make=make),), layout_epoch=LayoutEpoch(epoch))
            with pytest.raises(kind):
                await rebuilder.rebuild(order, deadline=cluster.soon)


def item(number: int, **changes: Any) -> Item:
    block = BlockId(bytes([number]) * 16)
    row = StoredBlock(block=block, profile="rs-4-2", length=1, crc32c=0, layout_epoch=LayoutEpoch(1))
    owned = OwnedBlock(stored=row, bucket="b", key="k")
    usual = Item(group=GroupId(1), owned=owned, cause=Cause.DEAD, urgency=Urgency.DEGRADED, margin=1, since_ms=0)
    return replace(usual, **changes)


def test_moves_are_held_on_order_and_repairs_never() -> None:
    queue = HealQueue(ManualClock())
    queue.moves_held = True
    assert all(map(queue.try_enqueue, (item(9, urgency=Urgency.MOVE), item(1))))
    assert [[each.block[0] for each in queue.take()] for _ in range(2)] == [[1], []]
    queue.moves_held = False
    assert [each.block[0] for each in queue.take()] == [9]


def test_shards_take_turns_when_no_exposed_block_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(heal_queue, "BATCH_BYTES", 2)
    monkeypatch.setattr(heal_queue, "QUEUE_MAX", 5)
    queue = HealQueue(ManualClock())
    waiting = (item(9, urgency=Urgency.MOVE), item(1), item(2), item(3), item(4, group=2))
    assert all(map(queue.try_enqueue, (*waiting, item(5, urgency=Urgency.EXPOSED, target=TARGET))))
    assert not queue.try_enqueue(item(6))
    assert queue.take({TARGET}) == []
    assert [[each.block[0] for each in queue.take()] for _ in range(5)] == [[5], [1, 2], [4], [3], []]


async def test_a_new_block_is_begun_at_once_when_another_batch_hangs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dwd.blocks.healing.repair_worker.TURN_SECONDS", 3_600.0)
    queue, resume = HealQueue(clock := ManualClock()), asyncio.Event()
    worker = RepairWorker(repairer=Mock(), catalogue=Mock(), queue=queue, walker=Mock(), ledger=Mock(), clock=clock)
    batches = worker._run_batch = Mock(side_effect=lambda _: resume.wait())
    queue.try_enqueue(item(1))
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(worker.work())
        await until(lambda: batches.call_count == 1)
        queue.try_enqueue(item(2, urgency=Urgency.EXPOSED))
        await until(lambda: batches.call_count == 2)
        resume.set()


async def test_an_exposed_block_is_begun_when_slow_batches_keep_its_target_busy(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(heal_queue, "BATCH_BYTES", 1)
    async with MemoryCluster(tmp_path, nodes=2) as cluster:
        heal = Heal(cluster)
        batches = heal.repairs._run_batch = AsyncMock()
        for first, urgency in ((10, Urgency.MOVE), (20, Urgency.EXPOSED)):
            assert all(heal.queue.try_enqueue(item(first + n, urgency=urgency, target=TARGET)) for n in range(4))
            heal.repairs._start_batches()
        await asyncio.gather(*heal.repairs._batches)
        assert [call.args[0][0].block[0] for call in batches.call_args_list] == [10, 11, 12, 20, 21, 22]


async def test_every_device_gets_a_batch_when_there_are_many(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(heal_queue, "BATCH_BYTES", 1)
    async with MemoryCluster(tmp_path, nodes=2) as cluster:
        heal = Heal(cluster)
        batches = heal.repairs._run_batch = AsyncMock()
        assert all(heal.queue.try_enqueue(item(number, target=number % 60)) for number in range(240))
        heal.repairs._start_batches()
        await asyncio.gather(*heal.repairs._batches)
        assert [call.args[0][0].target for call in batches.call_args_list] == list(range(60))


async def test_the_daemon_rebuilds_only_when_the_process_of_the_device_ends() -> None:
    clock, owned, reports, fallback = ManualClock(), item(1).owned, Reports(), AsyncMock()
    bad = Report(block=owned.stored, owner=Owner(bucket="b", key="k"), indexes=frozenset({1}), cause="corrupt")
    reply = RebuildReply(report=RebuildReport(blocks=()), bad_fragments=[bad], silent_nodes=frozenset())
    process = Mock(id=7, call=AsyncMock(side_effect=[to_json(reply), Unavailable("gateway.no_answer", "killed")]))
    dispatcher = RebuildDispatcher(
        processes={6: Mock(), 7: process},
        fallback=fallback,
        options=RebuildOptions(node=NODE, bulk=BulkMode.TLS, read_balance=Strategy.ADAPTIVE, concurrent_blocks=8),
        topology=Mock(devices=dict),
        channels=Mock(credential=credential_of(create_authority(CLUSTER, clock=SystemClock()), NODE)),
        reports=reports,
        clock=clock,
    )
    order = RebuildOrder(blocks=(BlockOrder(owned=owned, make=(FragmentAt(index=0, device=7),)),), layout_epoch=1)
    assert await dispatcher.rebuild(order, deadline=clock.monotonic() + 60) == reply.report
    assert (reports.take(9), fallback.rebuild.await_count) == ([bad], 0)
    assert await dispatcher.rebuild(order, deadline=clock.monotonic() + 60) is fallback.rebuild.return_value


async def test_batches_stay_within_the_memory_and_urgent_ones_wait_for_no_other(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        heal, memory = Heal(cluster), ByteBudget(cluster.clock, 4 * len(BIG))
        cluster.stores[TARGET].background, (device,) = memory, cluster.devices_of(TARGET)
        blocks = tuple(
            BlockOrder(
                owned=OwnedBlock(stored=heal.catalogue.rows[key.block], bucket="b", key="k"),
                make=(FragmentAt(index=key.index, device=device),),
            )
            for key in await lose(heal, 9)
        )
        order, rebuilder = RebuildOrder(blocks=blocks, layout_epoch=1), heal.rebuilds.of(TARGET)
        async with memory.hold(memory.limit, deadline=cluster.soon):
            urgent = await rebuilder.rebuild(replace(order, urgent=True), deadline=cluster.soon)
        usual = await rebuilder.rebuild(order, deadline=cluster.soon)
        assert [(len(each.written), each.failure) for each in (*urgent.blocks, *usual.blocks)] == [(1, b"")] * 18
        assert (memory.peak, memory.used) == (memory.limit, 0)


async def test_only_exposed_blocks_are_taken_while_an_empty_queue_is_filled() -> None:
    queue = HealQueue(ManualClock())
    with queue.filling():
        assert all(map(queue.try_enqueue, (item(3), item(9, urgency=Urgency.EXPOSED))))
        assert [[each.block[0] for each in queue.take_across_shards()] for _ in range(2)] == [[9], []]
        assert queue.try_enqueue(item(2, group=2))
        offered = queue.watch_next_enqueue()
    assert offered.done()
    with queue.filling():
        assert [each.block[0] for each in queue.take_across_shards()] == [2, 3]
