"""What a failover asks of nodes."""

from __future__ import annotations

from typing import Protocol

from dwd.base.ids import NodeId


class Traffic(Protocol):
    async def requests_left(self, node: NodeId) -> int | None:
        """Returns the clients' requests in progress there, or None while it takes new ones. Raises what calls raise."""
        ...
