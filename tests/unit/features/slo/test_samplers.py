"""When a second is bad for exposure, and when for replication lag."""

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.base.ids import NodeId, RegionId, stamp_from_unix_ms
from dwd.base.slo.objectives import Indicator, Objective
from dwd.blocks.healing.counts import WalkCounts, sum_walk_counts
from dwd.features.slo.core.batch import Sample
from dwd.features.slo.core.budgets import describe_unmeasured
from dwd.features.slo.samplers import Samplers
from dwd.meta.core.control.commands import SetNodeLiveness
from dwd.meta.core.control.rows import Liveness
from dwd.meta.core.shard.replication.rows import Backlog
from tests.support.fakes.meta_nodes import add_node, soon
from tests.unit.features.slo.site import Site

EXPOSURE = Objective(name="e", indicator=Indicator.EXPOSURE, target=0.99)
LAG = Objective(name="l", indicator=Indicator.REPLICATION_LAG, target=0.99, bound_seconds=60)


def samplers(site: Site, shards: list[WalkCounts], lag: Any = None, uncounted: Any = ()) -> Samplers:
    return Samplers(
        meta=site.meta,
        host=site.node.groups.host,
        clock=site.clock,
        blocks=lambda: sum_walk_counts(shards),
        lag=lag,
        uncounted=lambda: uncounted,
    )


async def test_data_is_exposed_while_blocks_voters_or_the_quorum_lack(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    shards = [WalkCounts(degraded=0, degraded_buckets={"healed"})]
    sample = samplers(site, shards)
    await site.meta.control(add_node(2), deadline=soon())
    await site.meta.control(SetNodeLiveness(node=NodeId(2), liveness=Liveness.DOWN), deadline=soon())
    assert not sample(EXPOSURE).codes, "n2 holds nothing"
    shards.append(WalkCounts(degraded=1, degraded_buckets={"photos"}))
    assert sample(EXPOSURE) == Sample(codes=("blocks.degraded",), nodes=("n2",), buckets=("photos",))
    assert [bool(sample(replace(EXPOSURE, bucket=name)).codes) for name in ("photos", "healed")] == [True, False]
    shards.pop()
    await site.meta.control(SetNodeLiveness(node=NodeId(1), liveness=Liveness.DOWN), deadline=soon())
    assert sample(EXPOSURE).codes == ("meta.voter_down",)
    monkeypatch.setattr(site.node.groups.host, "leader_node", lambda _: 0)
    site.clock.advance(9)
    assert "meta.no_quorum" not in sample(EXPOSURE).codes
    site.clock.advance(1)
    assert "meta.no_quorum" in sample(EXPOSURE).codes


async def test_lag_is_judged_as_of_when_it_was_known(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    oldest = stamp_from_unix_ms(site.clock.unix_ms() - 65_000)
    backlogs = (Backlog(bucket="photos", region=RegionId(2), operations=1, bytes=1, oldest=oldest),)
    lag = SimpleNamespace(age_seconds=1.0, backlogs=backlogs, of_bucket=lambda _: ())
    sample = samplers(site, [], lag)
    assert sample(LAG) is None, "a cluster that is no region has no data"
    federation = SimpleNamespace(peers=lambda: [SimpleNamespace(name="us", number=2)])
    monkeypatch.setattr(site.meta.view, "federation", lambda: federation)
    assert sample(LAG) == Sample(codes=("region us",), buckets=("photos",))
    assert sample(replace(LAG, bucket="other")) == Sample()
    lag.age_seconds = 10.0
    assert sample(LAG) == Sample()
    lag.age_seconds = 61.0
    assert sample(LAG) is None


@pytest.mark.parametrize("degraded", [0, 1])
async def test_first_count_of_a_shard_is_charged_from_the_election(site: Site, degraded: int) -> None:
    shards, uncounted = list[WalkCounts](), [site.meta.view.topology().shard_map.ranges[0].group]
    sample = samplers(site, shards, uncounted=uncounted)
    assert sample(EXPOSURE) == Sample()
    site.clock.advance(100)
    uncounted.clear()
    shards.append(WalkCounts(degraded=degraded))
    site.exposure = sample(EXPOSURE)
    await site.tick(0)
    assert (await site.counts("exposure"))[1] == 100 * degraded
    site.clock.advance(2)
    assert sample(EXPOSURE).late_seconds == 0


async def test_first_count_charges_nothing_for_the_blocks_of_another_shard(site: Site) -> None:
    uncounted = [site.meta.view.topology().shard_map.ranges[0].group]
    sample = samplers(site, [WalkCounts(degraded=1)], uncounted=uncounted)
    sample(EXPOSURE)
    site.clock.advance(100)
    uncounted.clear()
    assert sample(EXPOSURE).late_seconds == 0


async def test_time_in_which_no_node_counted_is_named(site: Site) -> None:
    await site.tick()
    site.clock.advance(3_600)
    assert describe_unmeasured(await site.reader.read_current_statuses()) == "", "good time may wait for an hour"
    site.clock.advance(7_200)
    await site.boot()
    await site.tick()
    assert (await site.standing("exposure")).unmeasured_seconds == 7_198
    assert "No data for" in describe_unmeasured(await site.reader.read_current_statuses())
