"""Transfers this node's leaderships before it stops, so that nobody waits for an election.

The transfers have a time limit. A group whose leadership has not moved by then holds an election once this node is
gone.

While the node stops, its heartbeat replies say that it does not want to lead. Two nodes that stop together therefore
transfer nothing to each other. For the same reason, the new leaders do not hand the groups back, even if this node has
a higher priority.

Source: Ongaro's thesis 3.10.
"""

import asyncio
from collections.abc import Awaitable, Callable

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.ids import GroupId, NodeId
from dwd.raft.core.types import Role
from dwd.raft.host.engine import Engine
from dwd.raft.telemetry import HANDED_OVER

_log = structlog.get_logger("dwd.raft")

Transfer = Callable[[GroupId, float], Awaitable[NodeId]]
"""Transfers a group's leadership to any suitable voter, within a deadline."""


async def hand_over_all(engine: Engine, transfer: Transfer, clock: Clock, *, seconds: float) -> None:
    """Transfers all of this node's leaderships. Returns once each transfer succeeds or fails, or after `seconds`."""
    engine.quiet.resume()
    for replica in engine.replicas.values():
        if replica.core.is_mirror:  # it may be hibernating, and then answers a heartbeat before its next tick
            replica.update_leader_eligibility(clock.monotonic())
    led = [
        group
        for group, replica in engine.replicas.items()
        if replica.soft.role is Role.LEADER and len(replica.configurations[-1][1].voters()) > 1
    ]
    if not led:
        return
    began = clock.monotonic()
    deadline = began + seconds

    async def try_transfer(group: GroupId) -> bool:
        try:
            await transfer(group, deadline)
        except (DwError, TimeoutError) as error:
            _log.info("leadership transfer failed", group=group, error=str(error))
            return False
        return True

    moved = sum(await asyncio.gather(*(try_transfer(group) for group in led)))
    HANDED_OVER.add(moved, reason="stop")
    _log.info("leaderships transferred", groups=moved, of=len(led), seconds=round(clock.monotonic() - began, 3))
