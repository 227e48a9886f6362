"""When shards are split and merged, and what holds that back."""

from dataclasses import replace

import pytest

from dwd.cluster.sharding.core.budget import ChangeBudget
from dwd.cluster.sharding.core.criteria import CRITERIA, Mode, resolve_mode
from dwd.cluster.sharding.core.decisions import Action, Hold
from dwd.cluster.sharding.core.facts import Load
from dwd.cluster.sharding.core.keys import KeyLoad
from dwd.cluster.sharding.core.rules import read_sharding_rules
from tests.support.fakes.manual_clock import EPOCH_MS
from tests.unit.cluster.sharding.world import EVEN, KEYS, World, nodes_in, shard, shards, with_hot_key

DAY_MS = 86_400_000


def aggressive(*found: object, **settings: str) -> World:
    return World(nodes_in("aaa", mode="aggressive", **settings), found or [shard(1)])  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("nodes", "mode"),
    [
        (1, "manual"),
        (2, "conservative"),
        (9, "conservative"),
        (10, "aggressive"),
        (99, "aggressive"),
        (100, "predictive"),
    ],
)
def test_intelligent_mode_picks_by_the_number_of_nodes(nodes: int, mode: str) -> None:
    assert resolve_mode(Mode.INTELLIGENT, nodes) == read_sharding_rules(nodes_in("a" * nodes)).mode == mode


@pytest.mark.parametrize("mode", CRITERIA)
def test_shard_is_split_at_the_load_median_when_it_stays_above_the_limit_of_its_mode(mode: Mode) -> None:
    world, limit = World(nodes_in("aaa", mode=mode), [shard(1)]), 1_000 * CRITERIA[mode].split_at
    assert world.run(30, lambda _: limit - 1) == []
    ((window, decision),) = world.run(CRITERIA[mode].hot_windows, lambda _: limit)
    assert window == 30 + CRITERIA[mode].hot_windows
    assert (decision.outcome_text, decision.arguments) == ("split at b/50", {"shard": "1", "at": KEYS[50].hex()})


@pytest.mark.parametrize("settings", [{"mode": "manual"}, {"mode": "aggressive", "paused": "on"}])
def test_nothing_is_decided_when_manual_or_paused(settings: dict[str, str]) -> None:
    assert World(nodes_in("aaaaaa", **settings), shards(4, objects=10**9)).run(20, lambda _: 10**6) == []


def test_single_node_splits_for_size_alone_unless_manual_is_set():
    world = World(nodes_in("a"), [shard(1, on=(1,), objects=100_000_000)])
    assert {decision.action for _, decision in world.run(200)} == {Action.SPLIT}
    assert max(one.objects for one in world.shards) < 5_000_000
    assert World(nodes_in("a", mode="manual"), [shard(1, on=(1,), objects=100_000_000)]).run(30) == []
    assert World(nodes_in("a"), shards(3, on=(1,))).run(30, lambda _: 10**6) == []


@pytest.mark.parametrize("load", [Load(log_bytes=9 << 20), Load(processor=0.3), Load(reads=500, writes=500)])
def test_each_measure_of_load_splits(load: Load) -> None:
    assert [decision.outcome_text for _, decision in aggressive(shard(1, load=load)).run(3)] == ["split at b/50"]


def test_streak_outlasts_a_waver_but_not_a_lull() -> None:
    assert aggressive().run(30, lambda window: 1_500 if window % 3 else 700) == []
    assert aggressive().run(5, lambda window: 1_100 if window % 2 else 900)[0][0] == 5


def test_single_hot_key_is_reported_once_and_never_split() -> None:
    world = aggressive()
    world.keys = with_hot_key(0.9)
    ((_, decision),) = world.run(200, lambda _: 5_000)
    assert decision.held is Hold.SINGLE_KEY
    assert "b/70 has 90% of the load" in decision.considered[0]


def test_shard_with_a_hot_key_is_split_when_the_other_keys_are_too_busy_as_well() -> None:
    world = aggressive()
    world.keys = with_hot_key(0.7)
    assert world.run(3, lambda _: 5_000)[0][1].held is None


@pytest.mark.parametrize(
    ("keys", "held"),
    [(replace(EVEN, earlier=tuple((b"a" + key, 1.0) for key in KEYS)), Hold.MOVING_LOAD), (KeyLoad(), Hold.NO_KEYS)],
)
def test_shard_is_not_split_when_no_key_would_divide_its_load(keys: KeyLoad, held: Hold) -> None:
    world = aggressive()
    world.keys = keys
    assert [decision.held for _, decision in world.run(20, lambda _: 5_000)] == [held]


def test_shards_that_no_split_helps_leave_others_their_turn() -> None:
    hopeless = [replace(one, load=Load(reads=9_000)) for one in shards(10)[1:]]
    world = aggressive(replace(shards(10)[0], load=Load(reads=1_000)), *hopeless)
    assert [decision.shard for _, decision in world.run(4) if decision.held is None] == [1]


def test_large_shard_is_split_at_the_key_median_even_beside_a_hot_key() -> None:
    world = aggressive(shard(1, objects=6_000_000, load=Load(reads=2_000)))
    world.keys = with_hot_key(0.9)
    ((_, decision),) = world.run(3)
    assert (decision.outcome_text, decision.arguments) == ("split at the key median", {"shard": "1"})
    assert aggressive(shard(1, objects=1, bytes=1 << 50)).run(5) == []


@pytest.mark.parametrize(("tier", "minutes"), [("smb", 60), ("enterprise", 30), ("high-stakes", 5), ("hyperscale", 1)])
def test_second_split_waits_for_the_gap_of_the_tier(tier: str, minutes: int) -> None:
    world = aggressive(*shards(2, load=Load(reads=1_200)))
    world.keys = KeyLoad(operations=100, sample=EVEN.sample + tuple((b"d" + key, 1.0) for key in KEYS))
    (row, *_) = world.topology.settings
    world.topology = replace(
        world.topology, settings=(*world.topology.settings, replace(row, name="blocks.tier", value=tier))
    )
    assert [window for window, decision in world.run(70) if decision.held is None] == [3, 3 + minutes]


def test_budget_allows_the_first_change_and_holds_the_next_for_a_day() -> None:
    ledger = ChangeBudget()
    assert ledger.allows(3_000_000, 1_000_000, EPOCH_MS)
    world = aggressive(*shards(2, objects=10), minimum_gap="1s", window="10m")
    world.ledger = ledger.with_charge(3_000_000, EPOCH_MS, begins_gap=True)
    assert [(window, decision.held) for window, decision in world.run(150)] == [(60, Hold.BUDGET), (144, None)]


def test_splits_neither_use_the_budget_nor_wait_for_it() -> None:
    world = aggressive(*shards(2, objects=6_000_000))
    world.ledger = ChangeBudget().with_charge(10**9, EPOCH_MS, begins_gap=True)
    assert [(window, decision.held) for window, decision in world.run(9)] == [(3, None), (4, None)]
    assert world.ledger.count_moved_keys(world.now_ms) == 10**9


def test_splits_by_size_wait_for_a_gap_that_was_set() -> None:
    world = aggressive(*shards(2, objects=6_000_000), minimum_gap="10m")
    assert [window for window, decision in world.run(20) if decision.held is None] == [3, 13]


def test_shard_with_few_objects_is_split_when_its_database_is_large() -> None:
    ((_, decision),) = aggressive(shard(1, objects=500_000, database_bytes=3 << 30)).run(9)
    assert (decision.outcome_text, decision.seen) == (
        "split at the key median",
        "3 GiB of database, 150% of the limit",
    )


@pytest.mark.parametrize(
    ("others", "held"),
    [([{1, 2, 3}], None), ([{1}, {2}, {7}, {7}], None), ([{1}, {1, 7}], Hold.OTHER_JOB), ([{7}] * 16, Hold.OTHER_JOB)],
)
def test_split_by_size_runs_beside_a_few_other_jobs(others: list[set[int]], held: Hold | None) -> None:
    world = aggressive(shard(1, objects=6_000_000))
    world.job, world.job_voters = "j7", others
    assert [decision.held for _, decision in world.run(5)] == [held]


@pytest.mark.slow
def test_splits_keep_up_when_100_million_small_objects_arrive_in_a_day_at_the_defaults() -> None:
    world, largest = World(nodes_in("abc"), [shard(1)]), 0
    for _ in range(24 * 60):
        added = 70_000 // len(world.shards)
        world.shards = [
            replace(old, objects=old.objects + added, database_bytes=old.database_bytes + 2_000 * added)
            for old in world.shards
        ]
        world.run(1)
        largest = max(largest, *(now.database_bytes for now in world.shards))
    assert largest < 6 << 30


def test_clock_that_was_days_ahead_holds_nothing_up() -> None:
    world = aggressive(shard(1, objects=6_000_000))
    world.ledger = ChangeBudget().with_charge(10**9, EPOCH_MS + 2 * DAY_MS, begins_gap=True)
    assert world.run(3)[0][1].held is None


def test_dry_run_and_a_live_job_are_told_once_each() -> None:
    world = aggressive(dry_run="on")
    world.job = "j7"
    assert [decision.held for _, decision in world.run(9, lambda _: 5_000)] == [Hold.OTHER_JOB]
    world.job = ""
    assert [decision.outcome_text for _, decision in world.run(9)] == ["do not split at b/50: dry run"]
    assert world.ledger == ChangeBudget()


def test_work_of_a_job_on_a_shard_is_no_reason_to_split_it() -> None:
    world = aggressive()
    world.job, world.concerned = "j7", {world.shards[0].group}
    assert world.run(9, lambda _: 4_000) == []
    world.job, world.concerned = "", set()
    assert world.run(9, lambda window: 4_000 * 0.5 ** (window - 9)) == []


def test_no_split_is_made_when_nodes_have_their_fill_of_shards() -> None:
    world = World(nodes_in("a", mode="aggressive"), shards(64, on=(1,)))
    assert [decision.held for _, decision in world.run(3, lambda _: 5_000)] == [Hold.TOO_MANY]


def test_cold_small_neighbours_are_merged_down_to_the_shards_of_the_founding() -> None:
    found = [shard(1, b"", b"c\0m"), shard(2, b"c\0m", b"i-"), shard(3, b"i-", b"k\0"), shard(4, b"k\0")]
    world = aggressive(*found, minimum_gap="1s")
    assert [(window, decision.action) for window, decision in world.run(300)] == [
        (60, Action.MERGE),
        (61, Action.MERGE),
    ]
    assert [one.start for one in world.shards] == [b"", b"i-"]


@pytest.mark.parametrize("facts", [{"load": Load(reads=130)}, {"objects": 50_001}])
def test_neighbours_stay_apart_when_they_are_warm_or_large_together(facts: dict[str, object]) -> None:
    assert aggressive(*shards(2, **facts)).run(100) == []


def test_merge_is_given_up_when_its_plan_warns() -> None:
    ((_, merge),) = aggressive(*shards(2)).run(60)
    assert (merge.with_warnings(()).held, merge.with_warnings(("backups begin anew",)).held) == (None, Hold.REFUSED)


def test_shard_that_is_busy_once_a_day_is_not_merged_at_night() -> None:
    world = aggressive(*shards(2), window="5m")
    assert world.run(600, lambda window: 800 if window % 288 < 30 else 0) == []


def test_rising_load_is_split_before_it_reaches_the_limit_only_when_predictive() -> None:
    def rising(window: int) -> float:
        return max(0, window - 5) * 20.0

    world = World(nodes_in("aaa", mode="predictive"), [shard(1)])
    window, decision = world.run(50, rising)[0]
    assert (decision.outcome_text, 800 <= rising(window) < 900) == ("split at b/50", True)
    assert "the forecast reaches the limit of 1,000 in 8 min" in decision.seen
    assert aggressive().run(56, rising) == []


def test_forecast_splits_nothing_when_it_has_been_too_far_off() -> None:
    world = World(nodes_in("aaa", mode="predictive"), [shard(1)])
    decided = world.run(200, lambda window: window % 16 * 60.0)
    assert {decision.held for _, decision in decided} == {Hold.FORECAST_ERROR}


def test_one_jump_below_the_limit_is_no_trend() -> None:
    world = World(nodes_in("aaa", mode="predictive"), [shard(1)])
    assert world.run(120, lambda window: 800 - 400 * 0.5 ** max(0, window - 60)) == []


def test_halves_inherit_the_seasons_of_their_shard() -> None:
    world = aggressive(split_objects="10")
    world.run(60, lambda window: window * 10.0)
    learnt = world.balancer.watches[world.shards[0].group].forecaster.seasons
    world.shards = [shard(2, end=b"b\0m"), shard(3, b"b\0m")]
    world.run(1)
    assert learnt.has_daily_pattern
    assert [watch.forecaster.seasons for watch in world.balancer.watches.values()] == [learnt.without_base_level()] * 2
