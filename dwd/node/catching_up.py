"""Finds out when the replicas of a node that has started hold what was committed while it was away.

A rolling restart waits for that. Otherwise it would take the next node away from a quorum that this one cannot join.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress

from dwd.base.clock import Clock
from dwd.base.errors import DwError, NotFound
from dwd.base.ids import GroupId
from dwd.raft.host.host import Host
from dwd.runtime.abreast import abreast

AT_ONCE = 32
ANSWER_SECONDS = 2.0
AGAIN_SECONDS = 0.05
LEADERLESS_SECONDS = 5.0
"""A group without a leader is waited for so long. It must not keep all its nodes from serving the other groups."""
NAMED_MAX = 5


class CatchingUp:
    """It looks once, after the start. A node that is busy later is not taken from its load balancer for that."""

    def __init__(self, host: Host, clock: Clock) -> None:
        self._host, self._clock = host, clock
        self._behind = set(host.groups())

    def why_not(self) -> str:
        """Is the check of readiness."""
        if not self._behind:
            return ""
        named = ", ".join(map(str, sorted(self._behind)[:NAMED_MAX]))
        return f"this node is catching up in {len(self._behind)} of its groups, among them {named}"

    async def run(self, is_connected: Callable[[], bool]) -> None:
        """Returns once no group is behind. A node that is cut off cannot tell which groups have a leader."""
        while not is_connected():  # noqa: ASYNC110 - it turns with time too, and nothing announces it
            await asyncio.sleep(AGAIN_SECONDS)
        patient_until = self._clock.monotonic() + LEADERLESS_SECONDS

        async def look(group: GroupId) -> None:
            with suppress(DwError):
                if self._can_catch_up(group, patient=self._clock.monotonic() < patient_until):
                    _ = await self._host.read_index(group, deadline=self._clock.monotonic() + ANSWER_SECONDS)
                self._behind.discard(group)

        while self._behind:
            await abreast(sorted(self._behind), look, at_once=AT_ONCE)
            await asyncio.sleep(AGAIN_SECONDS)

    def _can_catch_up(self, group: GroupId, *, patient: bool) -> bool:
        """Requests go to other nodes for a replica that cannot."""
        try:
            status = self._host.status(group)
        except NotFound:
            return False
        return self._host.serves(group) and not status.hindered and (patient or bool(status.leader_node))
