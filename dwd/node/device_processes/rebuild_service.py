"""Opens a `RebuildSession` when a device process is asked to rebuild fragments, and closes it when requests stop.

The session's module is imported at the first request, so a process that never rebuilds does not load gRPC.
"""

import asyncio
import socket
from collections import deque
from functools import cache
from statistics import median
from typing import TYPE_CHECKING

from dwd.base.clock import Clock
from dwd.base.errors import Unavailable
from dwd.base.ids import LayoutEpoch
from dwd.blocks.devices.fragments import Fragments
from dwd.node.device_processes.messages import ProcessConfig
from dwd.node.device_processes.server import ShardServer
from dwd.node.processes.build import compute_build_id
from dwd.node.processes.calls import IpcClient
from dwd.node.processes.methods import invoke
from dwd.runtime.tasks import Tasks

if TYPE_CHECKING:
    from dwd.node.device_processes.rebuild_session import RebuildSession

IDLE_SECONDS = 15.0
PROBE_SECONDS = 0.25
PROBES_KEPT = 5


class RebuildService:
    """Serves the daemon's rebuild requests in a device process, and opens a session on demand (`ProcessRebuilds`)."""

    def __init__(
        self,
        config: ProcessConfig,
        local: Fragments,
        siblings: socket.socket,
        daemon: IpcClient,
        clock: Clock,
        tasks: Tasks,
    ) -> None:
        self._config, self._local, self._siblings, self._clock, self._tasks = config, local, siblings, clock, tasks
        self._daemon = daemon
        self._session: RebuildSession | None = None
        self._opening = asyncio.Lock()
        self._running, self._idle_since = 0, 0.0
        self._lags: deque[float] = deque(maxlen=PROBES_KEPT)

    @property
    def lag_seconds(self) -> float:
        return median(self._lags) if self._lags else 0.0

    async def rebuild(self, call: bytes) -> bytes:
        self._running += 1
        try:
            async with self._opening:
                session = self._session = self._session or await self._open(call)
            return await session.rebuild(call)
        finally:
            self._running, self._idle_since = self._running - 1, self._clock.monotonic()

    async def _open(self, call: bytes) -> RebuildSession:
        if (make := await asyncio.to_thread(_import_session, self._config.build)) is None:
            raise Unavailable("blocks.device_process", "another version was installed since this process started")
        session = make(call, self._config.marker.device, self._local, self._siblings, self._fetch_layout, self._clock)
        _ = self._tasks.spawn(self._monitor_until_idle(session), name="rebuild")
        return session

    async def _fetch_layout(self, epoch: LayoutEpoch) -> bytes:
        return await invoke(self._daemon, ShardServer.fetch_layout, epoch)

    async def _monitor_until_idle(self, session: RebuildSession) -> None:
        """Measures the event loop's lag until the session is idle, and then closes the session."""
        try:
            while (now := self._clock.monotonic()) < self._idle_since + IDLE_SECONDS or self._running:
                await asyncio.sleep(PROBE_SECONDS)
                self._lags.append(self._clock.monotonic() - now - PROBE_SECONDS)
        finally:
            self._session = None
            self._lags.clear()
            await session.close()


@cache
def _import_session(build: str) -> type[RebuildSession] | None:
    """Imports `RebuildSession`. Returns None instead if the installed code has changed since this process started."""
    if build != compute_build_id():
        return None
    from dwd.node.device_processes.rebuild_session import RebuildSession  # noqa: PLC0415 - see the module's docstring

    return RebuildSession
