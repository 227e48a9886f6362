"""Declares the gauges on every node, and loads the scanner only where dwd.toml names a source of advisories."""

from __future__ import annotations

from dwd.features.context import FeatureContext
from dwd.features.vulnerabilities import metrics  # noqa: F401 - it declares the gauges
from dwd.features.vulnerabilities.config import Advisories


async def start(context: FeatureContext) -> None:
    if context.get(Advisories).database or context.get(Advisories).pip_audit:
        context.workers.add(await context.build("dwd.features.vulnerabilities.wiring:scan_worker"))
