"""Backlogs that are too long to count in one call. Here a call has no time, and a page has three rows."""

from dataclasses import replace
from pathlib import Path

import pytest

from dwd.meta import backlog_counter
from dwd.meta.core.shard.replication.commands import AdvanceFeed, SettleDebts
from dwd.meta.core.shard.replication.queries import CountBacklog, FeedPage, GetBacklogs
from dwd.meta.core.shard.replication.rows import Debt
from dwd.regions.failover.core.inventory import Direction
from dwd.regions.failover.core.obstacles import find_replication_obstacles
from dwd.regions.failover.core.reports import Arrears, sum_arrears, total_backlog
from dwd.regions.replication import lag
from dwd.regions.replication.lag_watch import LagWatch
from tests.support.fakes.meta_group import SHARD
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.regions import BUCKET, federation

OBJECTS, PAGE, US = 20, 3, 2


@pytest.fixture
async def eu(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    async with federation(tmp_path, "eu", "us") as world:
        site = world.sites[0]
        for worker in site.workers.snapshot():
            await site.workers.remove(worker.name)
        monkeypatch.setattr(lag, "COUNT_SECONDS", 0.0)
        monkeypatch.setattr(backlog_counter, "ROWS_MIN", PAGE)
        monkeypatch.setattr(backlog_counter, "REST_FACTOR", 0)
        for number in range(OBJECTS):
            await site.put(f"k{number:02}", b"x" * number)
        yield site


async def read(site, **options):
    return await lag.read_backlogs(site.meta, deadline=soon(), **options)


async def read_exactly(site, **options):
    return (await site.meta.read_group(SHARD, GetBacklogs(bucket=BUCKET, **options), deadline=soon())).backlogs


def as_estimates(backlogs):
    return tuple(replace(backlog, is_estimate=True) for backlog in backlogs)


async def finish_count(site):
    for _ in range(OBJECTS):
        backlogs = await read(site)
    return backlogs


async def pass_feed(site, *, delivered=0, parked=0):
    """Moves the cursor to the end. The first entries are delivered, the next are refused, and the rest are queued."""
    page = await site.meta.read_group(SHARD, FeedPage(bucket=BUCKET, region=US, after=0), deadline=soon())
    entries = [parcel.entry for parcel in page.parcels][delivered:]
    owed = tuple(Debt(slot=entry.slot, changed=entry.changed, parked=n < parked) for n, entry in enumerate(entries))
    command = AdvanceFeed(bucket=BUCKET, region=US, after=0, until=page.until, owed=owed)
    await site.meta.shard(SHARD, command, deadline=soon())
    return owed


async def test_a_call_reads_few_rows_and_never_understates_the_backlog(eu, monkeypatch):
    await eu.put("k00", b"the oldest change is now at the end of the feed")
    await eu.delete("k01")
    (exact,) = await read_exactly(eu)
    rows, original = [], eu.meta.backlogs._read

    async def count_rows(group, query, *, deadline):
        answer = await original(group, query, deadline=deadline)
        if isinstance(query, CountBacklog):
            rows.extend(part.operations for part in answer.parts)
        return answer

    monkeypatch.setattr(eu.meta.backlogs, "_read", count_rows)
    (first,) = await read(eu)
    assert sum(rows) == 2 * PAGE
    assert first.oldest <= exact.oldest
    assert first.bytes >= exact.bytes
    assert await finish_count(eu) == as_estimates([exact])
    assert (exact.operations, exact.oldest) == (OBJECTS, eu.rows("SELECT min(since) FROM entries")[0][0])


async def test_new_writes_show_at_once_and_deliveries_with_the_next_count(eu):
    await finish_count(eu)
    await eu.put("new", b"12345")
    assert await read(eu) == as_estimates(await read_exactly(eu))
    await pass_feed(eu, delivered=5, parked=4)
    assert (await read(eu))[0].operations >= OBJECTS + 1 - 5
    (counted,) = await finish_count(eu)
    assert (counted.operations, counted.parked) == (OBJECTS + 1 - 5, 4)
    assert (counted,) == as_estimates(await read_exactly(eu))


async def test_a_backlog_that_becomes_short_is_exact_at_once(eu):
    await finish_count(eu)
    owed = await pass_feed(eu, delivered=OBJECTS - 2)
    assert [(backlog.operations, backlog.is_estimate) for backlog in await read(eu)] == [(2, False)]
    await eu.meta.shard(SHARD, SettleDebts(bucket=BUCKET, region=US, paid=owed), deadline=soon())
    assert await read(eu) == ()


async def test_an_earlier_count_of_only_dead_letters_does_not_prove_that_nothing_is_pending(eu):
    owed = await pass_feed(eu, parked=OBJECTS)
    await finish_count(eu)
    assert await read(eu, without_parked=True) == ()
    retried = Debt(slot=owed[-1].slot, changed=owed[-1].changed)
    await eu.meta.shard(SHARD, SettleDebts(bucket=BUCKET, region=US, owed=(retried,)), deadline=soon())
    assert [backlog.operations for backlog in await read(eu, without_parked=True)] == [1]


async def test_the_lag_cache_keeps_counting_a_shard_that_does_not_change(eu):
    watch = LagWatch(meta=eu.meta, clock=CLOCK)
    for _ in range(OBJECTS):
        await watch.work()
    assert watch.backlogs == as_estimates(await read_exactly(eu))


async def test_an_exact_count_is_no_estimate(eu):
    assert await read(eu) != await read_exactly(eu)
    assert await read(eu, exact=True) == await read_exactly(eu)


@pytest.mark.parametrize("queued", [0, 1])
async def test_the_lag_of_a_long_backlog_does_not_include_what_was_delivered(eu, queued):
    ((newest_delivered,),) = eu.rows("SELECT max(changed) FROM entries")
    await pass_feed(eu, delivered=OBJECTS - queued)
    for number in range(OBJECTS):
        await eu.put(f"later{number:02}", b"x")
    (estimate,), (exact,) = await read(eu), await read_exactly(eu)
    assert estimate.operations > exact.operations
    assert newest_delivered <= estimate.oldest <= exact.oldest


@pytest.mark.parametrize(("exact", "problem"), [(False, "us is at most 1 h behind eu"), (True, "us is 1 h behind eu")])
async def test_readiness_shows_an_estimate_as_an_upper_bound(eu, exact, problem):
    backlogs, in_an_hour = await read(eu, exact=exact), CLOCK.unix_ms() + 3_600_000
    arrears = sum_arrears([Arrears(), total_backlog(backlogs, in_an_hour)])
    direction = Direction(*eu.meta.view.federation().charter.members())
    assert [finding.problem for finding in find_replication_obstacles(direction, arrears)] == [problem]
    assert lag.lag_of(backlogs, in_an_hour).is_estimate is not exact
