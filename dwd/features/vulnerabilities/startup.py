"""Starts the vulnerability scanner on nodes whose dwd.toml names a source of advisories.

Importing this module declares the scan gauges, so that every node has them.
"""

from dwd.features.context import FeatureContext
from dwd.features.vulnerabilities import metrics  # noqa: F401 - it declares the gauges
from dwd.features.vulnerabilities.config import Advisories


async def start(context: FeatureContext) -> None:
    if context.get(Advisories).database or context.get(Advisories).pip_audit:
        context.workers.add(await context.build("dwd.features.vulnerabilities.wiring:scan_worker"))
