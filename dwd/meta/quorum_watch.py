"""Tells a process that is stopping when it is of no use to wait for its requests any longer."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from dwd.base.clock import Clock
from dwd.base.errors import Busy, DwError
from dwd.meta.client import MetaClient
from dwd.meta.core.control.queries import ListJobs

ANSWER_SECONDS = 2.5
"""Time enough for an election."""
AGAIN_SECONDS = 0.25


async def until_quorum_is_lost(meta: MetaClient, clock: Clock) -> None:
    """Returns once control does not answer a linearizable read, as when the whole cluster is stopped."""
    with suppress(DwError):
        while True:
            with suppress(Busy):  # a node under load has the most requests to lose
                _ = await meta.read(ListJobs(limit=1), deadline=clock.monotonic() + ANSWER_SECONDS)
            await asyncio.sleep(AGAIN_SECONDS)
