"""One world with a relay tree in every test run; `make sim-relays` runs many more."""

import pytest

from tests.sim.relays.world import RelayWorld, relay_plan
from tests.sim.world import run


@pytest.mark.slow
def test_promises_hold_when_relays_are_under_faults() -> None:
    outcome = run(relay_plan(1, seconds=8), RelayWorld)
    assert not outcome.violations, "again: python -m tests.sim.relays.run --seed 1 --seconds 8"
    assert all(outcome.counts[what] for what in ("faults", "relayed entries", "relayed reads"))
