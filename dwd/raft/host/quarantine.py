"""Quarantines a Raft replica whose state machine may be corrupt, until the leader's snapshot replaces its state.

A quarantined replica keeps its vote and log, and counts toward quorums. It does not lead, serve reads or snapshots,
apply entries, or compact its log. The state machine records the quarantine on disk.

On each tick, the replica requests a snapshot from its leader, unless it is already fetching one. If the snapshot's
position is within the replica's log, the log is kept. Otherwise, the snapshot replaces the log, as in any snapshot
install.

This module does not detect corruption. Other modules do, and call `Host.quarantine`.
"""

from collections.abc import Callable
from functools import partial

import structlog

from dwd.base.errors import Busy, Corrupt, NoSpace, SafetyRefused, StorageFailed
from dwd.raft.core.types import MemberRole
from dwd.raft.host.engine import Engine
from dwd.raft.host.replica import Replica
from dwd.raft.ports import StateMachine
from dwd.raft.telemetry import QUARANTINES

_log = structlog.get_logger("dwd.raft")


class Quarantines:
    """Starts quarantines for a host's replicas."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine

    async def begin(self, replica: Replica, reason: str) -> None:
        """Durably quarantines the replica. Raises SafetyRefused, NoSpace or StorageFailed."""
        if replica.quarantined is not None:
            return
        voters = replica.core.status().configuration.voters()
        if not any(voter.role is MemberRole.VOTER for voter in voters if voter.replica != replica.id):
            raise SafetyRefused(
                "raft.quarantine_alone",
                f"this is the only data voter of group {replica.group}, so no other replica can reseed it",
                hint="restore the group from a backup, or add voters",
            )
        replica.applier.halt()
        try:
            await self.run_on_machine(replica, lambda machine: machine.quarantine(reason))
        except NoSpace, Busy:
            replica.applier.resume()
            raise
        if replica.closed or replica.quarantined is not None:
            return
        QUARANTINES.add(1, group=replica.group)
        _log.error("replica is quarantined", **replica.names(), reason=reason)
        replica.begin_quarantine(reason)

    async def run_on_machine[T](self, replica: Replica, work: Callable[[StateMachine], T]) -> T:
        """Runs `work` on the state machine and propagates its errors.

        Corrupt also stops the replica, and StorageFailed stops the node.
        """
        try:
            return await replica.applier.run(partial(work, replica.applier.machine))
        except (Corrupt, StorageFailed) as error:
            if not replica.closed and not isinstance(error, NoSpace):
                self._engine.fail(replica.group, error)
            raise
