"""Builds the monitor of attacks on this node, and plugs it into the doors."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial

from dwd.base.ids import CONTROL_GROUP
from dwd.features.intrusion.detection_log import DetectionLog
from dwd.features.intrusion.rpc.reports import GrpcLeaders
from dwd.features.intrusion.worker import IntrusionWorker
from dwd.meta.core.control.state import Part
from dwd.node.background import Background
from dwd.runtime.pacing import PACE_FULL


@contextmanager
def intrusion_worker(background: Background) -> Iterator[IntrusionWorker]:
    """Enter it before the listeners start, so that lockouts hold from the first request on."""
    node_context, metadata = background.node_context, background.metadata
    monitor = IntrusionWorker(
        meta=metadata.client,
        leader=partial(metadata.host.leader_node, CONTROL_GROUP),
        leaders=GrpcLeaders(background.network.channels),
        findings=DetectionLog(metadata.trail, metadata.trail_reader),
        clock=node_context.clock,
    )
    monitor.follow()
    monitor.intrusion.plug(node_context.middleware)
    background.workers.add(monitor, pace=PACE_FULL)
    with ExitStack() as stack:
        stack.callback(metadata.client.view.watch(monitor.follow, frozenset({Part.TOPOLOGY, Part.RECORDS})))
        yield monitor
