"""The history of this node's metrics: its file, its thread, its worker, and the way to the histories of the others."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager, suppress
from dataclasses import dataclass

from dwd.base.ids import NodeId
from dwd.features.metrics.api.cluster import ClusterHistory, grpc_calls
from dwd.features.metrics.archive import Archive
from dwd.features.metrics.local import DISK_SECONDS, LocalHistory
from dwd.node.context import NodeContext
from dwd.node.metadata import Metadata
from dwd.node.network import Network
from dwd.runtime.observability import increments, metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.serial import ThreadLanes
from dwd.runtime.turns import in_turns
from dwd.runtime.worker import Progress

_FAILING = metrics.gauge(
    "dwd.history.disk.failing",
    "1 while this node keeps the history of its metrics in memory only",
    needed_by=Audience.ON_CALL,
)
_SIZE = metrics.gauge(
    "dwd.history.size", "What the history of metrics takes on disk", "By", needed_by=Audience.PLANNERS
)
_LEFT_OUT = metrics.gauge(
    "dwd.history.series.left_out",
    "Series that the history does not record, because there are too many",
    "{series}",
    needed_by=Audience.DEVELOPERS,
)
_EVICTED = metrics.counter(
    "dwd.history.evicted",
    "Chunks of the history that went before their time, for want of room",
    "{chunk}",
    needed_by=Audience.PLANNERS,
)


class HistoryWorker:
    """Takes a sample every ten seconds. A disk that fails is no error here: backing off would cost samples."""

    name = "metrics.history"

    def __init__(self, local: LocalHistory) -> None:
        self.begun = False
        self._local = local

    @property
    def idle_seconds(self) -> float:
        return self._local.seconds_to_sample()

    async def work(self) -> Progress:
        if self.begun:
            await increments.gather()
            await self._local.sample()
        else:
            await self._local.begin()
            self.begun = True
        return Progress.IDLE


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeHistory:
    """Open it before the workers and close it after them: it takes a last sample then."""

    cluster: ClusterHistory
    worker: HistoryWorker

    @classmethod
    @asynccontextmanager
    async def open(cls, node_context: NodeContext, network: Network, metadata: Metadata) -> AsyncIterator[NodeHistory]:
        node, clock = node_context.identity.node_id, node_context.clock

        def names() -> dict[NodeId, str]:
            topology = metadata.client.view.topology_or_none()
            rows = () if topology is None else topology.nodes
            return {node: node_context.settings.node.name} | {row.node: row.name for row in rows}

        archive = Archive(node_context.paths.metric_history, vfs=node_context.vfs, on_evicted=_EVICTED.add)
        lanes = ThreadLanes(threads=1, name="dwd-history")
        lane = lanes.lane("history")
        local = LocalHistory(archive, clock=clock, thread=lane.submit, turns=in_turns)
        worker = HistoryWorker(local)
        with ExitStack() as stack:
            stack.callback(_FAILING.watch(lambda: int(bool(local.trouble))))
            stack.callback(_SIZE.watch(lambda: archive.used_bytes))
            stack.callback(_LEFT_OUT.watch(lambda: local.sampler.left_out))
            cluster = ClusterHistory(local, node=node, names=names, calls=grpc_calls(network.channels), clock=clock)
            try:
                yield cls(cluster=cluster, worker=worker)
            finally:
                with suppress(TimeoutError):
                    async with asyncio.timeout(DISK_SECONDS):
                        if worker.begun:
                            await local.end()
                        lane.close(archive.close)
                        await lanes.close()
