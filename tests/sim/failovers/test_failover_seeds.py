"""A few simulated failovers in every test run; `make sim-failovers` runs many more."""

from collections import Counter

import pytest

from dwd.regions.failover.planned import STEPS
from tests.sim.failovers.world import ROUND_SECONDS, TOPOLOGIES, VERIFY, run
from tests.support.sampling import by_form


@pytest.mark.slow
def test_failover_keeps_its_promises_and_the_same_seed_is_the_same_run() -> None:
    first, again = (run(4, seconds=ROUND_SECONDS) for _ in range(2))
    assert not first.message, f"again: python -m tests.sim.failovers.run --seed 4 --seconds {ROUND_SECONDS:g}"
    assert first.counts["acknowledged quorum"]
    assert first.digest == again.digest


@pytest.mark.campaign
def test_promises_hold_with_faults_in_every_step() -> None:
    counts: Counter[str] = Counter()
    seeds = by_form(short=[1], long=range(1, 2 * len(TOPOLOGIES) + 1))
    for seed in seeds:
        report = run(seed)
        assert not report.message, f"again: python -m tests.sim.failovers.run --seed {seed}"
        counts += report.counts
    struck = {event.partition(" in ")[2] for event in counts if event.startswith("struck")}
    assert struck
    assert len(seeds) == 1 or struck >= {*STEPS, VERIFY, "fence and switch traffic"}
    assert counts["readmitted"]
    assert counts["silenced"]
