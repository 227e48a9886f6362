"""Starts the vulnerability scanner on nodes whose dwd.toml names a source of advisories.

Importing this module declares the scan gauges, so that every node has them.
"""

from __future__ import annotations

from dwd.features.context import FeatureContext
from dwd.features.vulnerabilities.config import Advisories
from dwd.runtime.observability.metrics import Audience, gauge

FAILING = gauge(
    "dwd.advisories.failing",
    "Known vulnerabilities on this node that meet the severity threshold and are not ignored",
    "{finding}",
    needed_by=Audience.ON_CALL,
)
UNKNOWN = gauge(
    "dwd.advisories.unknown", "1 while this node's self-scan is incomplete or overdue", needed_by=Audience.ON_CALL
)


async def start(context: FeatureContext) -> None:
    if context.get(Advisories).database or context.get(Advisories).pip_audit:
        context.workers.add(await context.build("dwd.features.vulnerabilities.wiring:scan_worker"))
