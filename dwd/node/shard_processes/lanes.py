"""Reserves threads for applying the logs of two Raft groups: the control group and the audit group.

All other groups share a pool of threads, which pass log entries to child processes (shard processes) and wait for them.
One hung process may block that whole pool.
"""

from dwd.base.ids import AUDIT_GROUP, CONTROL_GROUP
from dwd.runtime.serial import ThreadLane, ThreadLanes

_RESERVED_LANES = frozenset(f"group-{group}" for group in (CONTROL_GROUP, AUDIT_GROUP))
"""The work queues that get their own threads. The names must match those in `dwd.raft.host.lifecycle`."""


class SeparateLanes(ThreadLanes):
    """Reserves separate threads for the control group and the audit group."""

    def __init__(self, *, threads: int, name: str) -> None:
        super().__init__(threads=threads, name=name)
        self._reserved = ThreadLanes(threads=len(_RESERVED_LANES), name=name)

    def lane(self, name: str) -> ThreadLane:
        """Returns the named work queue, which runs on reserved threads for the control and audit groups."""
        return self._reserved.lane(name) if name in _RESERVED_LANES else super().lane(name)

    async def close(self) -> None:
        await self._reserved.close()
        await super().close()
