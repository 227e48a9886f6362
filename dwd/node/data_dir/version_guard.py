"""Stops a node whose binary is too old for its cluster, and records the cluster's active version in node.json.

The active version determines which data formats the cluster may use. At startup, a binary reads the recorded version
to check that it supports the data.
"""

import asyncio
import threading
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress

import structlog

from dwd.base.errors import DwError, NotFound, VersionRefused
from dwd.base.ids import CONTROL_GROUP
from dwd.base.releases import SERIES, series_for_active_version
from dwd.meta.client import MetaClient
from dwd.meta.local import Consensus
from dwd.net.pki.identity import mark_finalized
from dwd.node.context import NodeContext
from dwd.node.data_dir.data_marker import read_marker, write_marker
from dwd.node.metadata import Metadata
from dwd.runtime.config.paths import Paths
from dwd.runtime.files import Files
from dwd.runtime.worker import UNTIL_CHANGE, Progress

_VERSION_NEWER = "meta.version_newer"
_log = structlog.get_logger("dwd.node")


class VersionGuard:
    """The worker that saves the cluster's active version. It does no I/O until the version changes.

    `on_outside` stops the node, and is called if this binary does not support the version.
    """

    name = "node.window"
    idle_seconds = 5.0
    quiet_seconds = UNTIL_CHANGE

    def __init__(
        self,
        *,
        host: Consensus,
        meta: MetaClient,
        files: Files,
        paths: Paths,
        on_outside: Callable[[VersionRefused], None],
    ) -> None:
        self._host = host
        self._meta = meta
        self._files = files
        self._path = paths.data_marker
        self._on_outside = on_outside
        self._identity = paths.identity
        self._marked = 0
        self._writing = threading.Lock()  # a write that was cancelled may still run when the node stops

    async def work(self) -> Progress:
        try:
            self._require_supported()
        except VersionRefused as refusal:
            self._on_outside(refusal)
        else:
            await self.save_version()
        return Progress.IDLE

    async def save_version(self) -> None:
        """Saves the highest active version of this node's Raft groups. Raises StorageFailed or Corrupt."""
        version = max(map(self._meta.version, filter(self._host.serves, self._host.groups())), default=0)
        # A new replica climbs through all earlier versions, which says nothing about its cluster.
        if version != self._marked and version >= SERIES[0].version:
            await asyncio.to_thread(self._write, version)

    def _write(self, version: int) -> None:
        with self._writing:
            if (marker := read_marker(self._files, self._path)).version != version:
                write_marker(self._files, self._path, cluster=marker.cluster, node=marker.node, version=version)
            # The identity outlives a data directory that was emptied.
            mark_finalized(
                self._identity, series_for_active_version(version).name if version > SERIES[0].version else ""
            )
            self._marked = version

    def _require_supported(self) -> None:
        """Raises VersionRefused if the control Raft group's version is too new for this binary.

        The check of node.json at startup is not enough. That file is outdated if this node was down when the version
        rose, or if its data directory is new.
        """
        if not self._host.serves(CONTROL_GROUP):
            with suppress(NotFound):
                failed = self._host.status(CONTROL_GROUP).failed
                if isinstance(failed, VersionRefused) and failed.code == _VERSION_NEWER:
                    raise failed


@asynccontextmanager
async def guard_version(node_context: NodeContext, metadata: Metadata) -> AsyncIterator[VersionGuard]:
    """Yields a `VersionGuard`, and saves the active version once more on exit.

    The last save is needed because a rollback of an upgrade starts the earlier binary immediately. That binary reads
    the saved version.
    """
    worker = VersionGuard(
        host=metadata.host,
        meta=metadata.client,
        files=node_context.files,
        paths=node_context.paths,
        on_outside=node_context.on_fatal,
    )
    try:
        yield worker
    finally:
        try:
            await worker.save_version()
        except DwError as error:
            _log.error("cannot save the active version", code=error.code, error=error.message)
