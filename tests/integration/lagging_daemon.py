"""The daemon, which ignores the Raft messages of the groups that a file lists, and closes shards without waiting.

python -m tests.integration.lagging_daemon LIST run --config FILE
"""

from __future__ import annotations

import asyncio
import sys
from pathlib import Path

from dwd.cluster.sharding import resharding
from dwd.cluster.sharding.map_repairer import MapRepairer
from dwd.node.cli import main
from dwd.raft.host.engine import Engine

REPAIR_DELAY_SECONDS = 5


def ignore_groups(listing: Path) -> None:
    receive = Engine.received

    def received(engine, node, group, messages):
        if str(group) not in listing.read_text().split():
            receive(engine, node, group, messages)

    Engine.received = received


def delay_map_repair() -> None:
    """Gives clients time to reach the recovered groups first."""
    run = MapRepairer.run

    async def run_late(repairer, **options):
        await asyncio.sleep(REPAIR_DELAY_SECONDS)
        return await run(repairer, **options)

    MapRepairer.run = run_late


if __name__ == "__main__":
    ignore_groups(Path(sys.argv.pop(1)))
    resharding._describe_wait = lambda *_: ""  # as if the lagging node had been down at that moment
    delay_map_repair()
    main()
