"""Waiting for what has no event of its own: a condition with a deadline, never a time that should be enough."""

import asyncio
from collections.abc import Callable

PATIENCE_SECONDS = 30.0
"""Far above what anything here takes on a busy machine."""


async def until(holds: Callable[[], object], what: str = "a condition", seconds: float = PATIENCE_SECONDS) -> None:
    """Return once `holds()` is true, which other tasks or threads bring about."""
    loop = asyncio.get_running_loop()
    limit = loop.time() + seconds
    while not holds():
        assert loop.time() < limit, f"waited in vain for {what}"
        await asyncio.sleep(0.002)
