"""Keeps a node's own components and last scan. It imports little, because most nodes have no advisory source."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from dwd.features.vulnerabilities.core.values import Component, NodeScan, ScanOutcome
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience

_FAILING = metrics.gauge(
    "dwd.advisories.failing",
    "Known vulnerabilities in what this node runs that reach its threshold and are not ignored",
    "{finding}",
    needed_by=Audience.ON_CALL,
)
_UNKNOWN = metrics.gauge(
    "dwd.advisories.unknown", "1 while this node's scan of itself is incomplete or overdue", needed_by=Audience.ON_CALL
)


class LocalScan:
    """The components of this node, and its last scan."""

    def __init__(self, node: str) -> None:
        self.node = node
        self._components: tuple[Component, ...] = ()
        self._standing: Callable[[], NodeScan | None] | None = None

    async def components(self) -> tuple[Component, ...]:
        """Lists the components once. An update on disk fixes nothing until the daemon restarts."""
        self._components = self._components or await asyncio.to_thread(_installed)
        return self._components

    def last_scan(self) -> NodeScan:
        if self._standing is None:
            why = "it does not scan itself: [advisories] in its dwd.toml names no source"
            return NodeScan(node=self.node, verdict=ScanOutcome.UNKNOWN, doubts=(why,))
        why = "its first scan has not ended"
        return self._standing() or NodeScan(
            node=self.node, verdict=ScanOutcome.UNKNOWN, is_configured=True, doubts=(why,)
        )

    def follow(self, standing: Callable[[], NodeScan | None]) -> None:
        """Publishes a worker's scans, also as gauges. A node without a source has none, and so raises no alert."""
        self._standing = standing
        _FAILING.watch(self._failing)
        _UNKNOWN.watch(lambda: float(bool(self.last_scan().doubts)))

    def _failing(self) -> metrics.Reading:
        last = self.last_scan()
        return sum(one.fails for one in last.findings) if last.scanned_unix_ms else ()


def _installed() -> tuple[Component, ...]:
    from dwd.features.vulnerabilities.inventory import installed

    return installed()
