"""Notices a node whose frames have come steadily and now stay away, before a connection times out."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from dwd.base.ids import NodeId
from dwd.raft.rpc.gaps import Gaps

LOOK_SECONDS = 0.25
STEADY_LOOKS = 3
SILENT_LOOKS = 2


class Hearing:
    """`changed` is called when a silence begins and ends. Looks are counted, so a pause of this process is none."""

    def __init__(self, changed: Callable[[NodeId], None]) -> None:
        self._changed = changed
        self._missed: set[NodeId] = set()
        self.gaps = Gaps()
        self.heard: set[NodeId] = set()
        """The nodes that a frame has come from since the last look."""
        self._looks: dict[NodeId, tuple[int, int]] = {}
        """How steadily frames of the node have come, and how many looks have found none since. Slow beats never count
        as steady.
        """

    async def run(self) -> None:
        """Runs until it is cancelled."""
        loop = asyncio.get_running_loop()
        while True:
            due = loop.time() + LOOK_SECONDS
            await asyncio.sleep(LOOK_SECONDS)
            await self.gaps.measure(loop.time() - due)
            self.look()

    def look(self) -> None:
        self.gaps.look(self.heard)
        for node in self.heard | self._looks.keys():
            steady, silent = self._looks.pop(node, (0, 0))
            if node in self.heard:
                self._looks[node] = (min(max(steady - 2 * silent, 0) + 1, 2 * STEADY_LOOKS), 0)
            elif silent + 1 < SILENT_LOOKS:
                self._looks[node] = (steady, silent + 1)
            elif steady >= STEADY_LOOKS:
                self._missed.add(node)
                self._changed(node)
        for node in self.heard & self._missed:
            self._missed.remove(node)
            self._changed(node)
        self.heard.clear()
