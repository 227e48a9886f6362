"""Prepares SQL when a node starts: removes leftover temporary files and registers metrics.

The rest of the feature is built by `wiring` when SQL is first used.
"""

import asyncio
import shutil
from typing import TYPE_CHECKING

from dwd.features.sql.core.findings import Technique
from dwd.runtime.observability.metrics import Audience, counter, gauge

if TYPE_CHECKING:
    from dwd.features.context import FeatureContext

BUILT = "sql.query_service"
"""The key of the query service in `FeatureContext.components`, once it is built."""

SUSPICIOUS = counter(
    "dwd.sql.suspicious",
    "Queries flagged as possible SQL injection, by the first technique detected",
    "{query}",
    labels=("technique",),
    needed_by=Audience.ON_CALL,
)
_OPEN = gauge(
    "dwd.sql.open",
    "Queries that are running or waiting for a slot",
    "{query}",
    labels=("state",),
    needed_by=Audience.ON_CALL,
)
_NONE_OPEN = ((0, {"state": "running"}), (0, {"state": "waiting"}))


async def start(context: FeatureContext) -> None:
    await asyncio.to_thread(shutil.rmtree, context.paths.sql, ignore_errors=True)  # spills that a crash has left
    for technique in Technique:  # Prometheus sees no increase in a series that begins with its first finding
        SUSPICIOUS.add(0, technique=technique.value)
    built = context.components
    context.stack.callback(_OPEN.watch(lambda: built[BUILT].readings() if BUILT in built else _NONE_OPEN))
