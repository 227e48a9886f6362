"""Runs simulated clusters on networks that half work, one for each seed: `make sim-routes`."""

import sys

from tests.sim.routes.world import RouteWorld, route_plan
from tests.sim.run import main

if __name__ == "__main__":
    sys.exit(main(route_plan, RouteWorld, "tests.sim.routes.run"))
