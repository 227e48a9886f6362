"""Declares the gauges of vulnerability scans. Every node declares them, even if it has no advisory source."""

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
