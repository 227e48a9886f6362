"""Remembers the nodes that this node has recently seen running twice, for the cluster status and the alerts."""

from __future__ import annotations

import structlog

from dwd.base.clock import Clock
from dwd.base.ids import NodeId, hex_id

REMEMBERED_SECONDS = 360.0
"""How long a sighting counts. It exceeds the five minutes that Kubernetes waits at most before a restart."""

_log = structlog.get_logger("dwd.addresses")


class TwinSightings:
    """Holds at most one sighting per node of the cluster."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._seen_at: dict[NodeId, float] = {}

    def record(self, node: NodeId, holder_address: str, twin: str) -> None:
        """Records that a second daemon, which `twin` locates, has tried to act as the node at `holder_address`."""
        if node not in self.list_recent():
            _log.warning("a node runs twice", peer=hex_id(node), address=holder_address, twin=twin)
        self._seen_at[node] = self._clock.monotonic()

    def list_recent(self) -> list[NodeId]:
        now = self._clock.monotonic()
        return [node for node, seen_at in self._seen_at.items() if now - seen_at < REMEMBERED_SECONDS]
