"""Detects quorum loss, so that a stopping process does not wait for requests that cannot finish."""

import asyncio
from contextlib import suppress

from dwd.base.clock import Clock
from dwd.base.errors import Busy, DwError
from dwd.meta.client import MetaClient
from dwd.meta.core.control.queries import ListJobs

ANSWER_SECONDS = 2.5
"""The timeout of each read that tests for a quorum. It is long enough for an election."""
AGAIN_SECONDS = 0.25


async def wait_for_quorum_loss(meta: MetaClient, clock: Clock) -> None:
    """Returns once a linearizable read of the control Raft group fails, for example when the whole cluster stops."""
    with suppress(DwError):
        while True:
            with suppress(Busy):  # a node under load has the most requests to lose
                _ = await meta.read(ListJobs(limit=1), deadline=clock.monotonic() + ANSWER_SECONDS)
            await asyncio.sleep(AGAIN_SECONDS)
