"""The daemon, which ignores the Raft messages of the groups that a file lists, and closes shards without waiting.

python -m tests.integration.lagging_daemon LIST run --config FILE
"""

import asyncio
import os
import sys
from pathlib import Path
from unittest.mock import AsyncMock

from dwd.api.admin.rpc import recovery
from dwd.base.errors import Conflict
from dwd.cluster.sharding import resharding
from dwd.cluster.sharding.map_repairer import MapRepairer
from dwd.node.cli import main
from dwd.node.membership import recovery_record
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


def abandon_recovery() -> None:
    """Fails the command just before it repairs the map, and makes the node take over soon."""
    recovery.repair_shard_map = AsyncMock(side_effect=Conflict("recover.stale", "interrupted"))
    recovery_record.ABANDONED_SECONDS, recovery_record.CHECK_SECONDS = 5, 1


if __name__ == "__main__":
    ignore_groups(Path(sys.argv.pop(1)))
    resharding._describe_wait = lambda *_: ""  # as if the lagging node had been down at that moment
    delay_map_repair()
    if os.environ.get("ABANDON_RECOVERY"):
        abandon_recovery()
    main()
