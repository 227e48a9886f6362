"""Runs simulated failovers and failbacks, one federation for each seed: `make sim-failovers`."""

import sys

from tests.sim.failovers.world import run
from tests.sim.regions.run import main

if __name__ == "__main__":
    sys.exit(main(run, "tests.sim.failovers.run"))
