"""Runs simulated clusters with a relay tree, one for each seed: `make sim-relays`. The same seed is the same run."""

import sys

from tests.sim.relays.world import RelayWorld, relay_plan
from tests.sim.run import main

if __name__ == "__main__":
    sys.exit(main(relay_plan, RelayWorld, "tests.sim.relays.run"))
