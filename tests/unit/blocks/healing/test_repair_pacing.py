"""Repair gives way to clients only where that helps them. The pacers run on modelled disks in virtual time."""

import asyncio
from itertools import pairwise

import pytest

from dwd.base.ids import DeviceId
from dwd.base.units import MIB
from dwd.blocks.devices.pacing import CEILING_BYTES, URGENT_SHARE
from dwd.runtime.pacing import PAUSE_PERIOD_SECONDS, PAUSE_SECONDS, ROUTINE_PAUSE_PERIODS, WINDOW_SECONDS
from tests.support.meta.virtual_time import virtually
from tests.unit.blocks.healing.disk_model import IDLE_RATE, PIECE_BYTES, Model

QUEUED = 8
"""How many requests repair offers a disk at once."""


async def start_repair_beside(model, start_clients):
    """Returns the clients' p99 latency before repair started."""
    start_clients()
    _, undisturbed = await model.measure(30)
    model.start_loops(model.repair, QUEUED * len(model.disks))
    return undisturbed


async def wait_until_after_a_pause(model):
    """Waits for the moment from which a change of load goes unmeasured the longest."""
    await asyncio.sleep(-model.clock.unix_ms() / 1000 % PAUSE_PERIOD_SECONDS + PAUSE_SECONDS + 1)


def overload(model):
    """Makes every write slow that follows soon after background work."""

    async def write(disk):
        disk.pacer.record_client_write(0.2 if model.clock.monotonic() < disk.free_at + 0.4 else 0.02)

    model.start_clients(write, 20)


@virtually
async def test_repair_uses_the_whole_disk_without_clients():
    model = Model()
    model.start_loops(model.repair, QUEUED)
    assert (await model.measure(PAUSE_PERIOD_SECONDS + 5))[0] > 0.98


@pytest.mark.slow
@pytest.mark.parametrize("has_baseline", [True, False])
@virtually
async def test_slow_syncs_beside_cached_reads_do_not_slow_repair(has_baseline):
    model = Model()
    model.start_clients(model.read_cached, 30)
    if has_baseline:
        await start_repair_beside(model, lambda: model.start_clients(model.write, 3))
    else:
        model.start_loops(model.repair, QUEUED)
        await asyncio.sleep(5)
        model.start_clients(model.write, 3)
        await asyncio.sleep(PAUSE_PERIOD_SECONDS)
    assert (await model.measure(60))[0] > 0.85


@virtually
async def test_repair_keeps_its_rate_until_it_knows_how_slow_writes_are_without_it():
    model = Model()
    model.start_loops(model.repair, QUEUED)
    await wait_until_after_a_pause(model)
    model.start_clients(model.write, 3)
    assert (await model.measure(20))[0] > 0.8


@virtually
async def test_slow_writes_do_not_hide_that_repair_slows_reads():
    model = Model()

    async def write(disk):
        disk.pacer.record_client_write(0.3)

    model.start_clients(write, 5)
    undisturbed = await start_repair_beside(model, lambda: model.start_clients(model.read, 30))
    await asyncio.sleep(10)
    assert (await model.measure(60))[1] < 2.2 * undisturbed


@pytest.mark.slow
@pytest.mark.parametrize(("reads_per_second", "share_min"), [(5, 0.5), (30, 0.25), (90, 0.05)])
@virtually
async def test_cold_reads_take_about_twice_as_long_at_most(reads_per_second, share_min):
    model = Model()
    undisturbed = await start_repair_beside(model, lambda: model.start_clients(model.read, reads_per_second))
    await asyncio.sleep(10)
    share, p99 = await model.measure(90)
    assert share > share_min
    assert p99 < 2.2 * undisturbed


@virtually
async def test_repair_begins_no_request_between_the_data_and_the_sync_of_a_write():
    model, starts = Model(), []
    await start_repair_beside(model, lambda: model.start_clients(model.write_and_sync, 3))
    await asyncio.sleep(10)
    disk = model.disks[0]
    transfer = disk.transfer
    disk.transfer = lambda size: starts.append(size) or transfer(size)
    share, _ = await model.measure(60)
    after_data = [second for first, second in pairwise(starts) if 0 < first < PIECE_BYTES]
    assert after_data.count(PIECE_BYTES) < 0.05 * len(after_data)
    assert share > 0.6


@virtually
async def test_repair_goes_on_beside_writes_that_never_pause():
    model = Model()
    await start_repair_beside(model, lambda: model.start_loops(model.write_and_sync, 2))
    assert (await model.measure(60))[0] > 0.1


@virtually
async def test_repair_and_clients_share_a_saturated_disk():
    model = Model()
    undisturbed = await start_repair_beside(model, lambda: model.start_loops(model.read, 8))
    await asyncio.sleep(10)
    share, p99 = await model.measure(60)
    assert share > 0.1
    assert p99 < 2 * undisturbed


@virtually
async def test_repair_resumes_when_clients_became_slower_by_themselves():
    model = Model()
    await start_repair_beside(model, lambda: model.start_clients(model.write, 10))
    await wait_until_after_a_pause(model)
    model.sync_seconds *= 5
    await asyncio.sleep(PAUSE_PERIOD_SECONDS + 5)
    assert (await model.measure(60))[0] > 0.85


@pytest.mark.slow
@virtually
async def test_limit_falls_when_heavy_load_becomes_light():
    model = Model()
    heavy = model.start_loops(model.read, 8)
    await start_repair_beside(model, lambda: model.start_clients(model.read, 20))
    await asyncio.sleep(10)
    for task in heavy:
        task.cancel()
    await asyncio.sleep(2 * ROUTINE_PAUSE_PERIODS * PAUSE_PERIOD_SECONDS)
    assert (await model.measure(30))[1] < 0.06, "a full queue of repair would take 0.1 s"


@pytest.mark.slow
@pytest.mark.parametrize("lags_from_start", [True, False])
@virtually
async def test_lag_that_repair_does_not_cause_does_not_slow_it(lags_from_start):
    model = Model()
    model.pacing.lag = lambda: 0.3 if lags_from_start or model.clock.monotonic() > 40 else 0.001
    model.start_clients(model.write, 3)
    await start_repair_beside(model, lambda: model.start_clients(model.read_cached, 30))
    await asyncio.sleep(PAUSE_PERIOD_SECONDS + 15)
    assert (await model.measure(60))[0] > 0.85


@pytest.mark.parametrize("noisy", ["lag", "writes"])
@virtually
async def test_other_programs_that_load_the_processor_do_not_stall_repair_until_the_next_pause(noisy):
    model = Model()
    model.start_clients(model.write, 3)
    await start_repair_beside(model, lambda: model.start_clients(model.read_cached, 30))
    await wait_until_after_a_pause(model)
    if noisy == "lag":
        model.pacing.lag = lambda: 0.02 * model.rng.lognormvariate(0, 1)
    else:
        model.sync_seconds *= 5
    await asyncio.sleep(15)
    assert (await model.measure(10))[0] > 0.35


@virtually
async def test_bursts_of_lag_that_miss_the_pauses_are_not_blamed_on_repair():
    model = Model()
    await start_repair_beside(model, lambda: model.start_clients(model.read_cached, 30))
    model.pacing.lag = lambda: 0.05 if 4 < model.clock.unix_ms() / 1000 % 5 < 4.7 else 0.001
    await asyncio.sleep(4 * PAUSE_PERIOD_SECONDS)
    assert (await model.measure(PAUSE_PERIOD_SECONDS))[0] > 0.35


@virtually
async def test_repair_slows_down_until_the_lag_that_it_causes_ends():
    model, lags = Model(), [0.0]
    model.pacing.lag = lambda: lags[-1]
    await start_repair_beside(model, lambda: model.start_clients(model.read_cached, 30))
    shares = []
    for _ in range(120):
        shares.append((await model.measure(1))[0])
        lags.append(0.2 if shares[-1] > 0.5 else 0.001)
    assert sum(lag > 0.1 for lag in lags) < 0.2 * len(lags)
    assert sum(shares) / len(shares) > 0.25


@pytest.mark.slow
@virtually
async def test_pauses_of_many_disks_do_not_add_up():
    model = Model(disks=6)
    model.start_clients(model.write, 20)
    await asyncio.sleep(20)

    async def rebuild_from_all(_):
        await asyncio.gather(*(model.repair(disk) for disk in model.disks))

    model.start_loops(rebuild_from_all, 2)
    model.sync_seconds *= 5  # every disk now needs a pause
    await asyncio.sleep(PAUSE_PERIOD_SECONDS + 5)
    assert (await model.measure(PAUSE_PERIOD_SECONDS))[0] > 0.7


@virtually
async def test_disk_that_gets_no_repair_during_the_pause_measures_its_baseline_too():
    model = Model()
    model.start_clients(model.write, 10)
    await asyncio.sleep(10)
    await wait_until_after_a_pause(model)

    async def repair_after_other_disks(disk):
        if (offset := (model.clock.unix_ms() / 1000 + 0.2) % PAUSE_PERIOD_SECONDS) < PAUSE_SECONDS:
            await asyncio.sleep(PAUSE_SECONDS - offset)
        await model.repair(disk)

    model.start_loops(repair_after_other_disks, 2)
    model.sync_seconds *= 5
    await asyncio.sleep(PAUSE_PERIOD_SECONDS)
    assert (await model.measure(10))[0] > 0.85


@pytest.mark.parametrize("work", ["repair", "scrub"])
@virtually
async def test_deadline_holds_for_repair_but_not_for_scrubs(work):
    model = Model()
    model.pacing.get_floors = lambda: {DeviceId(0): IDLE_RATE / 2}
    overload(model)
    await asyncio.sleep(10)
    model.start_loops(getattr(model, work), QUEUED)
    await asyncio.sleep(20)
    share, _ = await model.measure(2 * PAUSE_PERIOD_SECONDS)
    assert 0.5 <= share < 0.6 if work == "repair" else 0.01 < share < 0.1


@virtually
async def test_repair_returns_to_full_speed_when_clients_leave():
    model = Model()
    clients = model.start_clients(model.read, 90)
    await start_repair_beside(model, lambda: None)
    await asyncio.sleep(10)
    clients.cancel()
    await asyncio.sleep(WINDOW_SECONDS + 1)
    assert (await model.measure(5))[0] > 0.98


@virtually
async def test_exposed_blocks_are_repaired_whatever_clients_experience():
    model = Model()
    overload(model)
    await asyncio.sleep(10)
    model.start_loops(lambda disk: model.repair(disk, urgent=True), QUEUED)
    await asyncio.sleep(20)
    assert (await model.measure(30))[0] * IDLE_RATE == pytest.approx(URGENT_SHARE * CEILING_BYTES, rel=0.03)
    assert model.disks[0].pacer.has_urgent_repairs


@virtually
async def test_fixed_rate_holds_whatever_clients_experience():
    model = Model()
    model.pacing.fixed = 20.0 * MIB
    await start_repair_beside(model, lambda: overload(model))
    assert (await model.measure(40))[0] * IDLE_RATE == pytest.approx(20 * MIB, rel=0.03)
    model.pacing.fixed = None
    await asyncio.sleep(PAUSE_PERIOD_SECONDS)
    assert (await model.measure(20))[0] * IDLE_RATE < 10 * MIB


@virtually
async def test_small_fragment_waits_its_turn_when_a_large_one_came_first():
    model = Model()
    model.pacing.fixed, pacer = float(MIB), model.disks[0].pacer
    await pacer.admit(3 * PIECE_BYTES, urgent=False)
    waiting = [model.start(pacer.admit(size, urgent=False)) for size in (2 * PIECE_BYTES, 1)]
    await model.start(pacer.admit(1, urgent=True))
    await asyncio.sleep(0.5)
    assert not any(task.done() for task in waiting)
    await asyncio.gather(*waiting)


@virtually
async def test_scrub_gives_way_to_the_rebuild_of_a_lost_device():
    model, scrubbed = Model(), []
    model.pacing.get_floors = lambda: {DeviceId(0): 1.0}

    async def scrub(disk):
        scrubbed.append(await model.scrub(disk))

    model.start_loops(model.repair, 1)
    model.start_loops(scrub, 1)
    await asyncio.sleep(20)
    assert 0 < len(scrubbed) * PIECE_BYTES < 0.05 * model.done_bytes
