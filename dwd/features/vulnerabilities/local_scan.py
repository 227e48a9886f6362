"""Holds this node's list of installed software components, and the result of its last vulnerability scan."""

import asyncio
from collections.abc import Callable

from dwd.features.vulnerabilities.core.values import Component, NodeScan, ScanOutcome
from dwd.features.vulnerabilities.inventory import list_installed_components
from dwd.features.vulnerabilities.metrics import FAILING, UNKNOWN
from dwd.runtime.observability import metrics


class LocalScan:
    """The components of this node, and its last scan."""

    def __init__(self, node: str) -> None:
        self.node = node
        self._components: tuple[Component, ...] = ()
        self._latest: Callable[[], NodeScan | None] | None = None

    async def components(self) -> tuple[Component, ...]:
        """Returns the installed components.

        The list is cached, because the process runs the same versions until it restarts.
        """
        self._components = self._components or await asyncio.to_thread(list_installed_components)
        return self._components

    def last_scan(self) -> NodeScan:
        if self._latest is None:
            why = "self-scanning is disabled: [advisories] in the node's dwd.toml specifies no source"
            return NodeScan(node=self.node, verdict=ScanOutcome.UNKNOWN, doubts=(why,))
        why = "the node's first scan has not finished"
        return self._latest() or NodeScan(
            node=self.node, verdict=ScanOutcome.UNKNOWN, is_configured=True, doubts=(why,)
        )

    def set_scan_source(self, latest: Callable[[], NodeScan | None]) -> None:
        """Makes `latest` the source of this node's scan results, and starts reporting them as gauges.

        A node without an advisory source never calls this, so it has no gauge readings or alerts.
        """
        self._latest = latest
        FAILING.watch(self._count_failing)
        UNKNOWN.watch(lambda: float(bool(self.last_scan().doubts)))

    def _count_failing(self) -> metrics.Reading:
        last = self.last_scan()
        return sum(finding.fails for finding in last.findings) if last.scanned_unix_ms else ()
