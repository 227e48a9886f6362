"""Records the history of this node's metrics, and connects it to the histories of the other nodes."""

import asyncio
from contextlib import suppress

from dwd.base.ids import NodeId
from dwd.features.context import FeatureContext, per_node
from dwd.features.metrics.api.cluster import ClusterHistory, build_peer_query_function
from dwd.features.metrics.api.servicer import MetricsServicer
from dwd.features.metrics.archive import Archive
from dwd.features.metrics.local import DISK_SECONDS, LocalHistory
from dwd.runtime.observability import increments, metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.quiet import QuietWatch
from dwd.runtime.serial import ThreadLanes
from dwd.runtime.turns import run_in_steps
from dwd.runtime.worker import Progress

_FAILING = metrics.gauge(
    "dwd.history.disk.failing",
    "1 while this node keeps its metrics history in memory only",
    needed_by=Audience.ON_CALL,
)
_SIZE = metrics.gauge("dwd.history.size", "Size of the metrics history on disk", "By", needed_by=Audience.PLANNERS)
_LEFT_OUT = metrics.gauge(
    "dwd.history.series.left_out",
    "Series not recorded in the metrics history because of the series limit",
    "{series}",
    needed_by=Audience.DEVELOPERS,
)
_EVICTED = metrics.counter(
    "dwd.history.evicted",
    "Chunks of the metrics history evicted early for lack of space",
    "{chunk}",
    needed_by=Audience.PLANNERS,
)


class HistoryWorker:
    """Samples the metrics every ten seconds.

    It does not raise disk failures. A worker that raises an error is run less often, which would lose samples.
    """

    name = "metrics.history"

    def __init__(self, local: LocalHistory, quiet: QuietWatch | None = None) -> None:
        self.begun = False
        self._local, self._quiet = local, quiet

    @property
    def idle_seconds(self) -> float:
        return self._local.seconds_to_sample()

    async def work(self) -> Progress:
        """Recovers the stored history on the first call, and takes one sample on each later call."""
        if self.begun:
            await increments.gather_process_metrics()
            is_quiet = self._quiet is not None and self._quiet.period is not None
            await self._local.sample(is_quiet=is_quiet)
        else:
            await self._local.begin()
            self.begun = True
        return Progress.IDLE


@per_node
def cluster_history(context: FeatureContext) -> ClusterHistory:
    node, clock = context.node, context.clock

    def names() -> dict[NodeId, str]:
        topology = context.meta.view.topology_or_none()
        rows = () if topology is None else topology.nodes
        return {node: context.node_name} | {row.node: row.name for row in rows}

    archive = Archive(context.paths.metric_history, vfs=context.vfs, on_evicted=_EVICTED.add)
    lanes = ThreadLanes(threads=1, name="dwd-history")
    lane = lanes.lane("history")
    local = LocalHistory(archive, clock=clock, thread=lane.submit, turns=run_in_steps)
    worker = HistoryWorker(local, context.workers.quiet)

    async def close() -> None:
        await context.workers.stop(worker.name)
        with suppress(TimeoutError):
            async with asyncio.timeout(DISK_SECONDS):
                if worker.begun:
                    await local.end()
                lane.close(archive.close)
                await lanes.close()

    context.workers.add(worker)
    context.stack.callback(_FAILING.watch(lambda: int(bool(local.disk_error))))
    context.stack.callback(_SIZE.watch(lambda: archive.used_bytes))
    context.stack.callback(_LEFT_OUT.watch(lambda: local.sampler.left_out))
    context.stack.push_async_callback(close)
    return ClusterHistory(local, node=node, names=names, calls=build_peer_query_function(context.channels), clock=clock)


def servicer(context: FeatureContext) -> MetricsServicer:
    return MetricsServicer(cluster_history(context), context.clock)
