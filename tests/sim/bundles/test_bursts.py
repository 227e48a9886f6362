"""Simulated bundles in every test run; `make sim-bundles` runs many more."""

import pytest

from tests.sim.bundles.world import run


@pytest.mark.slow
def test_no_object_is_harmed_by_its_neighbours_or_by_rewriting() -> None:
    report = run(1, seconds=20)
    assert not report.message, "again: python -m tests.sim.bundles.run --seed 1 --verbose"
    assert report.counts["MoveMembers"]
