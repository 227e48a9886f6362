"""From what replicas count to the load of a shard and its keys."""

from collections.abc import Iterable

import pytest

from dwd.base.ids import GroupId, NodeId
from dwd.cluster.sharding.core.facts import Leadership, Load, Report, combine_shard_reports
from dwd.cluster.sharding.core.keys import HotKey, KeyLoad, Median, Spread, find_load_median, key_text, sum_key_loads
from dwd.cluster.sharding.core.windows import Windows
from dwd.cluster.sharding.rpc.reports import decode_report, encode_report
from dwd.meta.core.control.rows import ShardRange
from dwd.meta.core.load_sketch import LoadSketch, Traffic
from dwd.meta.core.shard.queries import HeadObject
from dwd.meta.core.shard.ranges import LAST
from dwd.meta.store.meter import Meter
from tests.unit.cluster.sharding.world import voters, with_hot_key

SHARD = GroupId(1)


def median_after(*windows: Iterable[int], trickle: float = 0.0) -> Median:
    """Reads these keys, one minute for each list."""
    meter, replica, now = Meter(), Windows(0.0), 0.0
    for now, keys in zip(range(60, 10_000, 60), windows, strict=False):
        for key in keys:
            meter.record_query(SHARD, HeadObject(bucket="b", key=f"{key:05}"), 0.0)
        replica.add(meter.pop_counters()[SHARD])
        replica.close(now, 60)
    return find_load_median(replica.compute_load_by_key(now, with_writes=True), b"", LAST, trickle=trickle)


def test_load_is_true_at_once_and_then_fades_by_half_a_window() -> None:
    replica = Windows(0.0)
    for window in range(1, 21):
        replica.add(
            Traffic(reads=LoadSketch(operations=600, seconds=6), writes=LoadSketch(operations=60, bytes=120, seconds=3))
        )
        replica.close(60.0 * window, 60)
        load = replica.load(60.0 * window, 60, with_writes=True)
        assert (load.reads, load.writes, load.log_bytes, load.processor) == pytest.approx((10, 1, 2, 0.15))
    faded = replica.load(60.0 * 21, 60, with_writes=False)
    assert (faded.reads, faded.writes, faded.processor) == pytest.approx((5, 0, 0.05), rel=0.001)


def test_median_is_that_of_the_load_and_not_of_the_keys() -> None:
    skewed = [*range(1_000), *list(range(900, 1_000)) * 20]
    median = median_after(skewed, skewed, skewed)
    assert median.spread is Spread.SHARED
    assert b"b\x0000920" <= median.key <= b"b\x0000940"


def test_rising_names_a_single_key_and_a_trickle_have_no_median() -> None:
    assert median_after(range(1_000), range(1_000, 2_000)).spread is Spread.MOVING
    assert median_after(range(20)).spread is Spread.IDLE
    assert median_after([7] * 500, trickle=10).spread is Spread.IDLE
    single = median_after([7] * 900 + list(range(100, 200)))
    assert (single.spread, key_text(single.hottest), round(single.hottest_share, 3)) == (
        Spread.SINGLE_KEY,
        "b/00007",
        0.9,
    )


def test_replica_that_does_not_list_a_key_adds_its_bound_to_the_error() -> None:
    one = KeyLoad(operations=50, hot=(HotKey(key=b"k", operations=30, error=1),), unlisted=1)
    both = sum_key_loads([one, KeyLoad(operations=50, unlisted=2)])
    assert (both.hot, both.unlisted) == ((HotKey(key=b"k", operations=32, error=3),), 3)


def test_reports_cross_the_wire_and_the_leader_of_the_later_term_is_believed() -> None:
    def report(node: int, term: int) -> Report:
        leads = Leadership(term=term, members=voters((1, 2, 3)), objects=term, bytes=9) if term else None
        return Report(group=SHARD, node=NodeId(node), load=Load(reads=node), leads=leads, keys=with_hot_key(0.5))

    reports = [report(1, 4), report(2, 5), report(3, 0)]
    assert [decode_report(one.node, encode_report(one)) for one in reports] == reports
    led, silent = combine_shard_reports(
        [ShardRange(start=b"", group=SHARD), ShardRange(start=b"m", group=GroupId(2))], reports
    )
    assert (led.leader, led.objects, led.load.reads, led.end, led.voters) == (2, 5, 6, b"m", (1, 2, 3))
    assert (silent.leader, silent.end) == (0, LAST)


def test_key_is_shown_without_characters_that_steer_a_terminal() -> None:
    assert key_text("b\0ü\x1b[2J".encode() + b"\xc3") == "b/ü\\x1b[2J\\xc3"
