"""The sketch of hot keys keeps its bounds, the sample is fair, and the meter counts what clients ask."""

from collections import Counter
from statistics import median

from dwd.base.ids import GroupId
from dwd.meta.core.load_sketch import HOT_KEYS, SAMPLE_KEYS, LoadSketch
from dwd.meta.core.shard.queries import GetCounts, HeadObject, ListObjects
from dwd.meta.store.meter import Meter
from tests.support.fakes.virtual_time import SeededRng

SHARD = GroupId(1)


def reads_of(meter: Meter, keys: list[str]) -> LoadSketch:
    for key in keys:
        meter.record_query(SHARD, HeadObject(bucket="b", key=key), 0.0)
    return meter.pop_counters()[SHARD].reads


def test_counts_keep_their_bounds_when_keys_are_evicted_and_tallies_joined() -> None:
    rng, meter, tally = SeededRng(1), Meter(), LoadSketch()
    keys = [str(int(5_000 ** rng.uniform(0, 1))) for _ in range(12_000)]
    for at in range(0, len(keys), 1_500):
        tally.merge_from(reads_of(meter, keys[at : at + 1_500]))
    assert tally.operations == len(keys)
    assert 0 < tally.floor <= len(keys) / (HOT_KEYS + 1)
    assert len(tally.hot) <= 2 * HOT_KEYS
    assert len(tally.sample) <= 2 * SAMPLE_KEYS
    for key, true in Counter(f"b\0{key}" for key in keys).items():
        count, error = tally.hot.get(key, (tally.floor, tally.floor))
        assert count - error <= true <= count


def test_sample_finds_the_median_when_the_load_is_periodic_and_tallies_differ_in_size() -> None:
    meter = Meter()
    tally = reads_of(meter, [f"{100 + at % 64}" for at in range(8_000)])
    tally.merge_from(reads_of(meter, ["000"] * 800))
    assert 125 <= median(int(key[2:]) for _, key in tally.sample) <= 132


def test_meter_counts_listings_but_no_scans_of_background_work() -> None:
    meter = Meter()
    meter.record_query(SHARD, GetCounts(), 1.0)
    assert not meter.has_more()
    meter.record_query(SHARD, ListObjects(bucket="b"), 0.25)
    assert meter.pop_counters()[SHARD].reads == LoadSketch(operations=1, seconds=0.25)


def test_meter_keeps_the_rest_when_it_hands_over_a_part() -> None:
    meter = Meter()
    for group in (1, 2, 3):
        meter.record_query(GroupId(group), HeadObject(bucket="b", key="k" * 100), 0.0)
    assert list(meter.pop_counters(300)) == [1, 2]
    assert list(meter.pop_counters()) == [3]
