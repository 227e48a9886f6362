"""From a node's meter to control: exact over crashes, outages and clocks that jump, and quiet while nothing happens."""

import shutil

import pytest

from dwd.base.ids import CONTROL_GROUP
from dwd.features.slo import spool
from dwd.features.slo.core.batch import Sample
from dwd.features.slo.core.budgets import State
from dwd.features.slo.core.periods import Exclusion
from tests.unit.features.slo.site import Site

EXPOSED = Sample(codes=("blocks.degraded",), nodes=("n3",))


async def test_good_requests_reach_control_each_minute_and_failures_within_seconds(site: Site) -> None:
    await site.tick()
    site.requests(10)
    await site.tick(58)
    assert (await site.standing()).state is State.NO_DATA
    await site.tick()
    assert await site.counts() == (10, 0)
    site.requests(1, failed=2)
    await site.tick(6)
    assert await site.counts() == (13, 2)


async def test_idle_node_writes_once_an_hour(site: Site) -> None:
    await site.tick()
    position, site.files.steps = site.meta.position(CONTROL_GROUP), 1_000
    for _ in range(359):
        await site.tick(10)
    assert (site.meta.position(CONTROL_GROUP), site.files.steps) == (position, 1_000)
    assert (await site.standing("exposure")).burn["5m"] == 0
    await site.tick(10)
    assert await site.counts("exposure") == (3_602, 0)


async def test_crash_loses_only_what_came_after_the_last_tick_and_a_stop_nothing(site: Site) -> None:
    await site.tick()
    site.requests(5)
    await site.tick()
    site.requests(100)
    await site.boot()
    site.requests(2)
    await site.collector.close()
    await site.boot()
    await site.send()
    assert await site.counts() == (7, 0)
    assert not list(site.directory.iterdir())


async def test_counts_of_an_outage_arrive_later_in_their_own_minutes_and_once(site: Site) -> None:
    site.led = False
    for _ in range(10):
        await site.count(0, failed=3)
    site.clock.advance(2 * 3_600)
    copy = shutil.copytree(site.directory, site.directory.with_name("copy"))
    site.led = True
    for _ in range(2):  # the second time, the files have outlived their sending
        shutil.copytree(copy, site.directory, dirs_exist_ok=True)
        await site.boot()
        await site.send()
        found = await site.standing()
        assert (found.counts.bad, set(found.burn)) == (30, {"6h", "3d"})


async def test_batch_counts_once_when_its_sender_crashed_before_the_answer(site: Site) -> None:
    site.led = False
    await site.count(4)
    await site.meta.control(site.spool.oldest(), deadline=site.clock.monotonic())
    site.led = True
    await site.boot()
    await site.send()
    assert await site.counts() == (4, 0)


async def test_counts_go_to_control_when_the_disk_is_full(site: Site) -> None:
    site.files.space_bytes = 0
    await site.count(3, failed=1)
    assert await site.counts() == (4, 1)


async def test_damaged_file_and_overflow_drop_their_batches_alone(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    site.led = False
    for good in (1, 20, 300):
        site.requests(good)
        await site.tick(60)
    first, second, third = sorted(site.directory.iterdir())
    second.write_bytes(b"{")
    monkeypatch.setattr(spool, "SPOOL_BYTES_MAX", first.stat().st_size + third.stat().st_size - 1)
    await site.boot()
    await site.spool.trim()
    site.led = True
    await site.send()
    assert await site.counts() == (300, 0)


async def test_clock_that_jumps_makes_up_no_seconds(site: Site) -> None:
    site.exposure = EXPOSED
    await site.tick(6)
    site.go_to("2023-11-15T15:00Z")
    await site.tick(6)
    site.go_to("2023-11-15T12:00Z")
    await site.tick(6)
    site.go_to("2023-11-16T00:00Z")
    assert await site.counts("exposure") == (12, 12), "the seconds that came twice count once"


async def test_exposure_takes_minutes_off_the_budget_and_is_explained(site: Site) -> None:
    await site.tick()
    whole = (await site.standing("exposure")).seconds_left
    site.exposure = EXPOSED
    for _ in range(5):
        await site.tick(6)
    found = await site.standing("exposure")
    assert (whole, found.seconds_left) == pytest.approx((864 * 60, 864 * 60 - 30))
    told = await site.reader.explain(found, site.reader.rolling_period())
    assert [(one.name, one.bad) for one in (*told.nodes, *told.codes)] == [("n3", 30), ("blocks.degraded", 30)]


async def test_no_bucket_is_blamed_for_seconds_that_concern_none(site: Site) -> None:
    await site.tick()
    for sample in (Sample(codes=("meta.voter_down",)), Sample(codes=("blocks.degraded",), buckets=("photos",))):
        site.exposure = sample
        await site.tick(6)
    told = await site.reader.explain(await site.standing("exposure"), site.reader.rolling_period())
    assert [(one.name, told.share(one.bad)) for one in told.buckets] == [("photos", 0.5)]


async def test_maintenance_consumes_no_budget_and_is_told(site: Site) -> None:
    now = site.reader.now
    site.windows = [Exclusion(start=now + 60, end=now + 120, why="new switches")]
    for _ in range(3):
        await site.count(9, failed=1)
    await site.reader.log_maintenance({"s1": site.windows[0], "s2": Exclusion(start=now + 999, end=now + 9999, why="")})
    await site.reader.log_maintenance({})
    counts = (await site.standing()).counts
    assert (counts.total, counts.bad, counts.excluded_total, counts.excluded_bad) == (20, 2, 10, 1)
    assert site.reader.list_maintenance_windows(site.reader.rolling_period()) == tuple(site.windows)


async def test_exposure_that_ends_a_sleep_is_not_charged_to_the_quiet_time(site: Site) -> None:
    await site.tick()
    total, _ = await site.counts("exposure")
    site.quiet_at, site.exposure = site.clock.monotonic() + 6.5, Sample(codes=("blocks.degraded",))
    await site.tick(8)
    assert await site.counts("exposure") == (total + 8, 2)
