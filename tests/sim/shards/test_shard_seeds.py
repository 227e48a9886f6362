"""One world of splits, merges and moves in every test run; `make sim-shards` runs many more."""

import pytest

from tests.sim.shards.plan import shard_plan
from tests.sim.shards.world import ShardWorld
from tests.sim.world import run


@pytest.mark.slow
def test_promises_hold_when_shards_split_and_merge_under_faults() -> None:
    outcome = run(shard_plan(1, seconds=12), ShardWorld)
    assert not outcome.violations, "again: python -m tests.sim.shards.run --seed 1 --seconds 12"
    assert all(outcome.counts[what] for what in ("faults", "shard maps published"))
