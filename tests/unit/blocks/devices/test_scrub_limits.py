"""Scheduled scrubs keep to the yearly budget of a hard disk and to the time window, and let the disk rest."""

import pytest

from dwd.base.daily_window import format_daily_window, parse_daily_window
from dwd.base.errors import InvalidArgument
from dwd.base.ids import NodeId
from dwd.base.settings.proposal import Texts
from dwd.base.units import DAY_MS, HOUR_MS
from dwd.blocks.devices.bad_fragments import BadFragments
from dwd.blocks.devices.core.scrub_schedule import (
    PERIOD_DAYS,
    WINDOW,
    Schedule,
    ScrubLimits,
    ScrubState,
    plan_schedule,
    resolve_limits,
)
from dwd.blocks.devices.scrub_worker import ScrubWorker
from dwd.blocks.healing.sample import plan_samples
from tests.support.blocks.fragments import fragment, only_device
from tests.support.fakes.memory_blocks import MemoryCluster

FULL_DISK = 16 * 10**12
NODE = NodeId(1)


def scrub_for_a_year(settings, *, is_rotating=True, size=FULL_DISK):
    """Returns the terabytes read, the passes finished, and the hours of the day of each hour with reading."""
    stored, state, read, hours = Texts(settings), ScrubState(), 0, []
    limits, days = resolve_limits(stored, NODE), PERIOD_DAYS.effective_value(stored, node=NODE)
    left = 0
    for now_ms in range(HOUR_MS, 365 * DAY_MS, HOUR_MS):
        schedule = plan_schedule(state.current, now_ms, days, limits, is_rotating=is_rotating)
        if schedule.window.seconds_until_open(now_ms):
            continue
        if state.is_due(now_ms, schedule.period_days, holds=True):
            state, left = state.begin(now_ms, size), size
        if state.current.running:
            current = type(state.current)(began_ms=state.current.began_ms, total_bytes=size, done_bytes=size - left)
            step = min(left, plan_schedule(current, now_ms, days, limits, is_rotating=is_rotating).rate * 3600 + 1)
            read, left = read + step, left - step
            hours.append(now_ms // HOUR_MS % 24)
            state = state if left else state.end(now_ms)
    return read / 1e12, state.last.number, hours


@pytest.mark.parametrize("tier", ["smb", "high-stakes"])
def test_full_hard_disk_stays_within_the_budget_and_rests_by_default(tier):
    terabytes, passes, hours = scrub_for_a_year({"blocks.tier": tier})
    assert terabytes <= 180 + FULL_DISK / 1e12
    assert passes >= 11
    assert len(hours) < 365 * 24 / 4


@pytest.mark.parametrize(
    ("settings", "options"),
    [
        ({"scrub.period": "7"}, {}),
        ({PERIOD_DAYS.key(node=NODE): "7"}, {}),
        ({"scrub.yearly_budget": "unlimited"}, {}),
        ({}, {"is_rotating": False}),
        ({}, {"size": 10**12}),
    ],
)
def test_period_holds_when_it_is_set_or_the_budget_does_not_bind(settings, options):
    assert scrub_for_a_year(settings, **options)[1] >= 51


@pytest.mark.parametrize("is_rotating", [True, False])
def test_period_is_kept_within_a_window(is_rotating):
    _, passes, hours = scrub_for_a_year({"scrub.window": "22-2", "scrub.period": "14"}, is_rotating=is_rotating)
    assert set(hours) == {22, 23, 0, 1}
    assert passes >= 25


@pytest.mark.parametrize(
    ("typed", "stored"),
    [("22:00-06:00", "22:00-06:00"), ("1-5", "01:00-05:00"), ("20:30 \N{EN DASH} 24:00 utc", "20:30-24:00")],
)
def test_window_is_read_as_people_type_it(typed, stored):
    assert format_daily_window(WINDOW.parse(typed)) == stored


@pytest.mark.parametrize("typed", ["22:00", "3-3", "25:00-02:00", "10:60-12:00", "22:00-06:00 CET", "night"])
def test_bad_window_is_refused_with_an_example(typed):
    with pytest.raises(InvalidArgument) as refusal:
        WINDOW.parse(typed)
    assert "22:00-06:00" in refusal.value.hint


class SetClock:
    now_ms = 12 * HOUR_MS

    def unix_ms(self):
        return self.now_ms

    def monotonic(self):
        return self.now_ms / 1000


async def test_worker_waits_for_the_window_unless_the_scrub_is_requested(tmp_path, monkeypatch):
    monkeypatch.setattr("dwd.blocks.devices.device.is_rotating", lambda _: True)
    async with MemoryCluster(tmp_path, nodes=1) as cluster:
        device, clock = await only_device(cluster), SetClock()
        await device.put([fragment(device, 1)])
        worker = ScrubWorker(
            local=cluster.wire.services[NODE],
            findings=BadFragments(),
            period_days=lambda: 7.0,
            clock=clock,
            limits=lambda: ScrubLimits(window=parse_daily_window("22-6")),
        )

        async def count_passes():
            for _ in range(4):
                clock.now_ms += 1000
                await worker.work()
            return worker.states()[device.id][0].last.number

        assert await count_passes() == 0
        await worker.order("job-1", [device.id], full_speed=False)
        assert await count_passes() == 1
        clock.now_ms += 8 * DAY_MS
        assert await count_passes() == 1
        clock.now_ms += 11 * HOUR_MS
        assert await count_passes() == 2


@pytest.mark.parametrize(("is_rotating", "hours_with_samples"), [(True, 2), (False, 7 * 8)])
def test_samples_keep_to_the_window_and_let_hard_disks_rest(is_rotating, hours_with_samples):
    schedules = [Schedule(period_days=7.0, is_rotating=is_rotating, window=parse_daily_window("22-6"))]
    plans = {hour: plan_samples(hour * HOUR_MS, 7.0, schedules) for hour in range(24, 8 * 24)}
    intervals = {hour: interval for hour, (wait, interval) in plans.items() if not wait}
    assert len(intervals) == hours_with_samples
    assert all(hour % 24 >= 22 or hour % 24 < 6 for hour in intervals)
    assert sum(3600 / interval for interval in intervals.values()) == pytest.approx(1000)
