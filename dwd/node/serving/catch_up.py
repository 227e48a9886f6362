"""Detects when a restarted node's replicas have caught up with what was committed while it was down.

A rolling restart waits for this. Otherwise it would stop the next node before this one can take part in a quorum.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress

from dwd.base.clock import Clock
from dwd.base.errors import DwError, NotFound
from dwd.base.ids import GroupId
from dwd.raft.host.host import Host
from dwd.runtime.concurrency import for_each_concurrent

AT_ONCE = 32
ANSWER_SECONDS = 2.0
AGAIN_SECONDS = 0.05
LEADERLESS_SECONDS = 5.0
"""How long to wait for a leaderless group. It must not keep all its nodes from serving the other groups."""
NAMED_MAX = 5


class CatchUpCheck:
    """Checks only once, at startup, so a node that lags later under load stays in its load balancer."""

    def __init__(self, host: Host, clock: Clock) -> None:
        self._host, self._clock = host, clock
        self._behind = set(host.groups())

    def why_not(self) -> str:
        """Returns why the node is not ready, or an empty string."""
        if not self._behind:
            return ""
        named = ", ".join(map(str, sorted(self._behind)[:NAMED_MAX]))
        return f"this node is catching up in {len(self._behind)} of its groups, among them {named}"

    async def run(self, is_connected: Callable[[], bool]) -> None:
        """Returns once no group is behind. A node that is cut off cannot tell which groups have a leader."""
        while not is_connected():  # noqa: ASYNC110 - it also changes with time, and no event signals that
            await asyncio.sleep(AGAIN_SECONDS)
        patient_until = self._clock.monotonic() + LEADERLESS_SECONDS

        async def look(group: GroupId) -> None:
            with suppress(DwError):
                if self._can_catch_up(group, patient=self._clock.monotonic() < patient_until):
                    _ = await self._host.read_index(group, deadline=self._clock.monotonic() + ANSWER_SECONDS)
                self._behind.discard(group)

        while self._behind:
            await for_each_concurrent(sorted(self._behind), look, at_once=AT_ONCE)
            await asyncio.sleep(AGAIN_SECONDS)

    def _can_catch_up(self, group: GroupId, *, patient: bool) -> bool:
        """If a replica cannot catch up, requests for its group go to other nodes."""
        try:
            status = self._host.status(group)
        except NotFound:
            return False
        return self._host.serves(group) and not status.hindered and (patient or bool(status.leader_node))
