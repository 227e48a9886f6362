"""A few simulated federations in every test run; `make sim-regions` runs many more."""

import pytest

from tests.sim.regions.world import run

SECONDS = 8.0


@pytest.mark.slow
def test_promises_hold_under_faults_and_the_same_seed_is_the_same_run() -> None:
    seeds = (3, 1, 3)
    reports = [run(seed, seconds=SECONDS) for seed in seeds]
    for seed, report in zip(seeds, reports, strict=True):
        assert not report.message, f"again: python -m tests.sim.regions.run --seed {seed} --seconds {SECONDS:g}"
        assert report.counts["MergeRemote"]
    assert reports[0].digest == reports[2].digest != reports[1].digest


@pytest.mark.slow
def test_conditional_writes_have_one_winner_under_faults_and_failovers() -> None:
    report = run(2, seconds=1.0)
    assert not report.message, "again: python -m tests.sim.regions.run --seed 2 --seconds 1"
    assert all(report.counts[event] for event in ("_append", "_replace", "ReserveKey"))
