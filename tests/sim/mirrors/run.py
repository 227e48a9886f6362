"""Runs simulated pairs of a voter and its mirror, one for each seed: `make sim-mirrors`."""

import sys

from tests.sim.mirrors.world import MirrorWorld, mirror_plan
from tests.sim.run import main

if __name__ == "__main__":
    sys.exit(main(mirror_plan, MirrorWorld, "tests.sim.mirrors.run"))
