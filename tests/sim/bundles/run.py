"""Runs simulated bundles, once for each seed: `make sim-bundles`. The same seed is the same run."""

import sys

from tests.sim.bundles.world import run
from tests.sim.regions.run import main

if __name__ == "__main__":
    sys.exit(main(run, "tests.sim.bundles.run"))
