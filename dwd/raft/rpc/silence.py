"""Monitors the frames (batches of Raft messages) that arrive from peers.

It detects when a peer stops sending. When this node is busy, it asks peers to send fewer and larger frames.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Iterable

from dwd.base.ids import NodeId
from dwd.runtime.pulse import Pulse

LOOK_SECONDS = 0.25
STEADY_LOOKS = 3
SILENT_LOOKS = 2
TURNS_A_FRAME = 4
"""The number of event loop iterations budgeted for reading one frame.

This is one more than gRPC needs. Peers therefore send frames more slowly than this node reads them, and any backlog
shrinks.
"""
LATE_SECONDS = 0.01
GAP_MS_MIN, GAP_MS_MAX = 80, 400
"""The range of the gap, which is the pause that a busy node asks its peers to leave between frames.

Below the minimum, a node keeps up without a gap. At the maximum, two heartbeats still fit in an election timeout.
"""
OVERLOADED_MS, OVERLOADED_LOOKS = 200, 40
"""A node that requests a pause of OVERLOADED_MS or more counts as overloaded for the next OVERLOADED_LOOKS polls.

One poll would not be enough, because even an overloaded event loop has some short iterations.
"""
HEARD_LOOKS = 6
"""The number of polls without a frame after which an overloaded node may be dead rather than slow."""


class SilenceDetector:
    """Calls `changed` when a peer's frames stop or resume.

    It counts polls instead of time, so a pause of this process does not make peers look silent.
    """

    def __init__(self, changed: Callable[[NodeId], None]) -> None:
        self._changed = changed
        self._missed: set[NodeId] = set()
        self.gaps = Gaps()
        self.pulse = Pulse()
        self.heard: set[NodeId] = set()
        """The nodes that have sent a frame since the last poll."""
        self._poll_counts: dict[NodeId, tuple[int, int]] = {}
        """For each node, a score for how steadily its frames arrive, and the number of polls since its last frame.

        Infrequent heartbeats never count as steady.
        """

    async def run(self) -> None:
        """Runs until it is cancelled."""
        loop = asyncio.get_running_loop()
        while True:
            due = loop.time() + LOOK_SECONDS
            await asyncio.sleep(LOOK_SECONDS)
            if self.pulse.is_quiet:
                self.gaps.reset()
                await self.pulse.wait_until_active()
                continue
            await self.gaps.measure(loop.time() - due)
            self.poll()

    def poll(self) -> None:
        self.gaps.update_overload(self.heard)
        for node in self.heard | self._poll_counts.keys():
            steady, silent = self._poll_counts.pop(node, (0, 0))
            if node in self.heard:
                self._poll_counts[node] = (min(max(steady - 2 * silent, 0) + 1, 2 * STEADY_LOOKS), 0)
            elif silent + 1 < SILENT_LOOKS:
                self._poll_counts[node] = (steady, silent + 1)
            elif steady >= STEADY_LOOKS:
                self._missed.add(node)
                self._changed(node)
        for node in self.heard & self._missed:
            self._missed.remove(node)
            self._changed(node)
        self.heard.clear()


class Gaps:
    """Lets a busy node ask its peers for fewer and larger frames.

    gRPC delivers one message per stream every few event loop iterations, and buffers the rest without backpressure.
    With long iterations, as under large uploads, frames would queue without bound and every reply would be late. Each
    frame therefore carries a gap: the time that its sender needs to read one frame. Peers batch their messages to that
    sender for that long.

    `own_ms` is the gap that this node requests.
    """

    def __init__(self) -> None:
        self.own_ms = 0
        self.asked_ms: dict[NodeId, int] = {}
        """The gap that each peer requested in its last frame."""
        self._overloaded: dict[NodeId, int] = {}
        self._heard: deque[frozenset[NodeId]] = deque(maxlen=HEARD_LOOKS)

    def reset(self) -> None:
        """Stops requesting a pause between frames, and forgets which nodes are overloaded."""
        self.own_ms = 0
        self._overloaded.clear()

    def get_pause_seconds(self, node: NodeId) -> float:
        """Returns how long to wait between frames to `node`, as that node requested."""
        return min(self.asked_ms.get(node, 0), GAP_MS_MAX) / 1000

    def is_overloaded(self, node: NodeId) -> bool:
        """Returns whether `node` or this node is so slow that missing frames do not imply a broken link."""
        return node in self._overloaded

    def is_only_slow(self, node: NodeId) -> bool:
        """Returns whether frames from `node` still arrive, and overload explains its late replies."""
        return self.is_overloaded(node) and any(node in heard for heard in self._heard)

    def update_overload(self, heard: Iterable[NodeId] = ()) -> None:
        """Updates which nodes count as overloaded. `heard` lists those that sent a frame since the last poll."""
        self._heard.append(frozenset(heard))
        self._overloaded = {node: left - 1 for node, left in self._overloaded.items() if left > 1}
        for node, asked_ms in self.asked_ms.items():
            if max(self.own_ms, asked_ms) >= OVERLOADED_MS:
                self._overloaded[node] = OVERLOADED_LOOKS

    async def measure(self, late_seconds: float) -> None:
        """Updates `own_ms`, the pause between frames that this node requests, by timing a few loop iterations.

        It skips the measurement if no pause is requested and `late_seconds`, the delay of a timer, is small.
        """
        if late_seconds < LATE_SECONDS and not self.own_ms:
            return
        loop = asyncio.get_running_loop()
        began = loop.time()
        for _ in range(TURNS_A_FRAME):
            await asyncio.sleep(0)
        gap_ms = max(int((loop.time() - began) * 1000), self.own_ms // 2)
        self.own_ms = min(gap_ms, GAP_MS_MAX) if gap_ms >= GAP_MS_MIN else 0
