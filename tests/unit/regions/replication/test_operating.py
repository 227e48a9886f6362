"""Schedules, shares of bandwidth, the watch on lag, and trees over several shards."""

from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.base.errors import InvalidArgument
from dwd.base.ids import GroupId, RegionId, Stamp
from dwd.base.regions import Region
from dwd.meta.core.shard.replication import anti_entropy
from dwd.meta.core.shard.replication.rows import Backlog, Slot
from dwd.regions.replication.lag_watch import LagWatch
from dwd.regions.replication.schedule import parse_schedule, rate_at
from dwd.regions.replication.throttle import Throttle
from dwd.regions.replication.tree import TellSightings, Trees, root_of
from dwd.runtime.observability.metrics import Gauge, instruments
from tests.support.fakes.meta_group import SHARD
from tests.support.fakes.meta_nodes import CLOCK
from tests.support.fakes.regions import BUCKET, federation
from tests.support.fakes.waiting import until

US = RegionId(2)


@pytest.mark.parametrize(
    ("day", "hour", "megabytes"),
    [(1, 8, 50), (5, 17, 50), (5, 18, 9), (6, 12, 0), (7, 23, 2), (2, 5, 2), (2, 6, 9), (3, 5, 9), (7, 5, 9)],
)
def test_first_rule_that_applies_holds(day: int, hour: int, megabytes: int) -> None:
    rules = parse_schedule("Mon-Fri 08:00-18:00 50MB/s; sun-mon 22:00-6:00 2 MB/s; Thu,Sat unlimited; 9MB/s")
    moment = datetime(2024, 1, day, hour, tzinfo=UTC)  # the first was a Monday
    assert rate_at(rules, int(moment.timestamp() * 1000)) == megabytes * 10**6


@pytest.mark.parametrize("text", ["Mon", "5MB/h", "5Mb/s", "0B/s", "25:00-26:00 5MB/s", "1..2MB/s", "1MB/s;" * 17])
def test_malformed_schedule_is_refused(text: str) -> None:
    with pytest.raises(InvalidArgument):
        parse_schedule(text)


def test_nodes_share_a_limit_by_the_shards_that_have_something_to_send() -> None:
    def owing(parked: int) -> list[Backlog]:
        return [Backlog(bucket=BUCKET, region=US, operations=1, bytes=1, oldest=Stamp(1), parked=parked)]

    lag: Any = SimpleNamespace(by_shard=lambda: {1: owing(0), 2: owing(0), 3: owing(0), 4: owing(1), 5: []})
    nodes: list[Any] = [SimpleNamespace(leads=led.__contains__) for led in ({1, 2}, {3, 4, 5})]
    assert [Throttle(meta=meta, lag=lag, clock=CLOCK).share(US) for meta in nodes] == [2 / 3, 1 / 3]


async def test_watch_feeds_gauges_and_reads_only_what_has_changed(tmp_path: Path) -> None:
    async with federation(tmp_path, "eu", "us") as world:
        eu, _ = world.sites
        await until(lambda: eu.rows("SELECT 1 FROM write_gate WHERE revision = 1"))  # the last that moves the shard
        watch = LagWatch(meta=eu.meta, clock=CLOCK)
        world.wires.cut("eu", "us")
        await watch.work()
        await eu.put("k", b"123")
        await watch.work()
        scanned = watch.by_shard()[SHARD]
        await watch.work()
        assert watch.by_shard()[SHARD] is scanned
        (size,) = [one for one in instruments() if isinstance(one, Gauge) and one.name == "dwd.geo.lag.size"]
        with watch.export_gauges():
            assert size.callbacks()[-1]() == [(3, {"region": "us"})]


@pytest.mark.slow
async def test_two_shards_give_the_tree_of_one_that_holds_all(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Two regions that are apart stand for the shards."""
    monkeypatch.setattr(anti_entropy, "PAGE_ROWS", 2)
    async with federation(tmp_path, "eu", "us") as world:
        sites, keys = world.sites, "abcdefg"
        world.wires.cut("eu", "us")
        for number, key in enumerate(keys):
            await sites[number % 2].put(key, b"x")
        both: Any = SimpleNamespace(
            view=sites[0].meta.view,
            holders=lambda _: (GroupId(0), GroupId(1)),
            read_group=lambda group, query, deadline: sites[group].meta.read_group(SHARD, query, deadline=deadline),
        )
        trees, identity = Trees(both, CLOCK), both.view.shared_bucket_id(BUCKET)
        leaves = tuple(node.number for node in await trees.nodes(BUCKET, identity, tuple(range(64))))
        seen: list[Slot] = []
        for more in (True, True, True, False):
            ask = TellSightings(bucket=BUCKET, identity=identity, leaves=leaves, after=seen[-1] if seen else None)
            page = await trees.list_entries(Region(number=US, name="us"), ask)
            seen += [one.slot for one in page.sightings]
            assert page.more == more
        assert sorted(slot.key for slot in seen) == list(keys)
        root = root_of(await trees.nodes(BUCKET, identity))
        world.wires.heal()
        await world.converge()
        assert root == root_of(await Trees(sites[0].meta, CLOCK).nodes(BUCKET, identity))
