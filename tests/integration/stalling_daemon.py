"""The daemon, whose part in a split or merge stalls until the first old shard has been recovered on it.

    python -m tests.integration.stalling_daemon STEP run --config FILE

STEP is the first thing that it does not do: `close` (learn that the shard has closed), `create` or `publish`.
"""

import sys

import structlog

from dwd.cluster.sharding.resharder import Resharder
from dwd.node.cli import main
from dwd.raft.host.engine import Engine

STALLED = "the test stalls this node"


def stall(step: str) -> None:
    method = {"close": "_has_role_in", "create": "_create_children", "publish": "_publish"}[step]
    real, receive, replicas = getattr(Resharder, method), Engine.received, []

    def is_stalled(shard):
        return any(
            group == shard and group in host.groups() and host.status(group).replica == replica
            for host, group, replica in replicas
        )

    async def do_nothing():
        return False

    def stalling(resharder, change, *arguments):
        shard = change.parents[0]
        if not replicas:
            replicas.append((resharder._host, shard, resharder._host.status(shard).replica))
            structlog.get_logger("dwd.sharding").warning(STALLED)
        return do_nothing() if step != "close" and is_stalled(shard) else real(resharder, change, *arguments)

    def received(engine, node, group, messages):
        if not (step == "close" and is_stalled(group)):
            receive(engine, node, group, messages)

    setattr(Resharder, method, stalling)
    Engine.received = received


if __name__ == "__main__":
    stall(sys.argv.pop(1))
    main()
