"""Detects that a node's steady flow of frames has stopped, before its connection times out."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from dwd.base.ids import NodeId
from dwd.raft.rpc.gaps import Gaps

LOOK_SECONDS = 0.25
STEADY_LOOKS = 3
SILENT_LOOKS = 2


class SilenceDetector:
    """Calls `changed` when a silence begins or ends. It counts polls, so a pause of this process is not a silence."""

    def __init__(self, changed: Callable[[NodeId], None]) -> None:
        self._changed = changed
        self._missed: set[NodeId] = set()
        self.gaps = Gaps()
        self.heard: set[NodeId] = set()
        """The nodes that have sent a frame since the last poll."""
        self._looks: dict[NodeId, tuple[int, int]] = {}
        """How steadily each node's frames have arrived, and how many polls have found none since. Slow heartbeats never
        count as steady.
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
