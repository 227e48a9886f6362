"""Samples whether this node serves, and keeps that history on disk, so that a start can tell when it last served.

    data_dir/uptime.json   `dwd.features.slo.core.uptime.Uptime`, replaced as a whole

Invariant: the file is never ahead of the truth. After a crash, the time since the last save counts as not served.
"""

import asyncio
import math
import threading
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import structlog

from dwd.base.errors import DwError
from dwd.base.ids import GroupId, NodeId
from dwd.base.json_form import from_json, to_json
from dwd.features.slo.core.uptime import SAMPLE_SECONDS, Moment, Uptime, add_sample
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import Liveness
from dwd.runtime import changes
from dwd.runtime.files import Files

SAVE_SECONDS = 4
QUIET_SAVE_SECONDS = 30
"""The interval between saves on an idle node."""
_log = structlog.get_logger("dwd.slo")


class UptimeSampler:
    """Keeps this node's `Uptime`.

    It is not a worker, because a paused or throttled worker would look like a frozen node.
    """

    def __init__(
        self,
        files: Files,
        path: Path,
        *,
        read_moment: Callable[[], Moment],
        is_ready: Callable[[], bool],
        is_leader: Callable[[], bool],
    ) -> None:
        self._files, self._path = files, path
        self._read_moment, self._is_ready, self._is_leader = read_moment, is_ready, is_leader
        self._stored: Uptime | None = None
        self._writing = threading.Lock()
        self._is_failing = False
        self.uptime: Uptime | None = None
        """The history. It is None until the node has first served or led."""

    async def load(self) -> None:
        """Reads the history of earlier runs. Without one, only the log of outages tells when the node last served."""
        try:
            if await asyncio.to_thread(self._files.exists, self._path):
                self._stored = from_json(Uptime, await asyncio.to_thread(self._files.read, self._path))
        except DwError as error:
            _log.warning("cannot read when this node last served", error=str(error), hint="check the disk")

    def sample(self) -> None:
        is_ready = self._is_ready()
        if self.uptime is None and not is_ready and not self._is_leader():
            return  # the node has not reached its peers yet, which correct a wrong clock
        now = self._read_moment()
        old = self.uptime or self._stored or Uptime(last=now)
        self.uptime = add_sample(old, now, is_serving=is_ready)
        is_late = now.unix_seconds - old.last.unix_seconds > 2 * SAMPLE_SECONDS
        if is_late or old.is_serving != is_ready or old.jumps != self.uptime.jumps:
            changes.notify()

    async def save(self) -> None:
        if self.uptime is not None:
            await asyncio.to_thread(self._write, to_json(replace(self.uptime, is_serving=False)))

    async def sample_forever(self) -> None:
        while True:
            self.sample()
            await asyncio.sleep(SAMPLE_SECONDS)

    async def save_forever(self, is_quiet: Callable[[], bool]) -> None:
        """Saves apart from sampling, so that a slow disk delays no sample."""
        loop, saved_at = asyncio.get_running_loop(), -math.inf
        while True:
            await asyncio.sleep(SAVE_SECONDS)
            if not is_quiet() or loop.time() + SAVE_SECONDS - saved_at > QUIET_SAVE_SECONDS:
                saved_at = loop.time()
                await self.save()

    async def close(self) -> None:
        self.sample()
        await self.save()

    def _write(self, content: bytes) -> None:
        with self._writing:
            try:
                self._files.write_durably(self._path, content)
            except (DwError, OSError) as error:
                if not self._is_failing:
                    _log.warning("cannot record that this node serves", error=str(error), hint="check the disk")
                self._is_failing = True
            else:
                self._is_failing = False


def can_vouch_for_shards(topology: Topology, find_leader: Callable[[GroupId], NodeId]) -> bool:
    """Returns whether this node can tell that some shard serves. `find_leader` knows only the local replicas.

    Readiness needs only the control group. Once two nodes are down, all shards may have lost their quorums while that
    group keeps its own. A node without a shard replica cannot tell, and leaves it to the others.
    """
    down = [row for row in topology.nodes if row.liveness is Liveness.DOWN]
    return len(down) < 2 or any(find_leader(shard.group) for shard in topology.shard_map.ranges)
