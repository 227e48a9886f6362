"""Runs simulated clusters whose shards split, merge and move, one for each seed: `make sim-shards`."""

import sys

from tests.sim.run import main
from tests.sim.shards.plan import shard_plan
from tests.sim.shards.world import ShardWorld

if __name__ == "__main__":
    sys.exit(main(shard_plan, ShardWorld, "tests.sim.shards.run"))
