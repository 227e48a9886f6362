"""Requests for one snapshot share its copy."""

import asyncio
from unittest.mock import Mock

from dwd.raft.host.copies import Copies
from dwd.runtime.clock import SystemClock
from tests.support.fakes.raft_cluster import GROUP, PATIENT
from tests.support.fakes.virtual_time import SeededRng


class WatchedFuture(asyncio.Future):
    """Fails a caller that would otherwise block the event loop for good."""

    awaits = 0

    def __await__(self):
        self.awaits += 1
        assert self.awaits < 100, "a finished future is awaited in a loop"
        return super().__await__()


async def test_request_is_answered_when_it_arrives_just_as_the_copy_finishes(tmp_path):
    work, lanes = WatchedFuture(), Mock()
    lanes.lane().submit.return_value = work
    copies = Copies(tmp_path, node=1, lanes=lanes, options=PATIENT, clock=SystemClock(), rng=SeededRng())
    first, second = (copies.serve(Mock(group=GROUP, target=n, token=0, index_min=1), Mock()) for n in (2, 3))

    async def ask_as_it_finishes():
        work.set_result((Mock(index=1), 4096, b""))
        return await anext(second)

    early, late = await asyncio.gather(anext(first), ask_as_it_finishes())
    assert early.token == late.token
    await first.aclose()
    await second.aclose()
