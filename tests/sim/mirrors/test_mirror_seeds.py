"""Runs one simulated voter with its mirror. `make sim-mirrors` runs many more."""

import pytest

from tests.sim.mirrors.world import MirrorWorld, mirror_plan
from tests.sim.world import run


@pytest.mark.slow
def test_mirror_that_is_reported_in_sync_has_every_acknowledged_entry() -> None:
    outcome = run(mirror_plan(1), MirrorWorld)
    assert not outcome.violations, "again: python -m tests.sim.mirrors.run --seed 1"
    assert outcome.counts["operations"] > 0
    assert outcome.counts["faults"] > 0
    assert outcome.counts["handovers"] > 1
