"""Builds the monitor of attacks on this node, and plugs it into the doors."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial

from dwd.base.ids import CONTROL_GROUP
from dwd.meta.core.control.state import Part
from dwd.monitor.findings import Findings
from dwd.monitor.rpc.reports import GrpcLeaders
from dwd.monitor.worker import Monitor
from dwd.node.background import Background
from dwd.runtime.pacing import PACE_FULL


@contextmanager
def monitoring(background: Background) -> Iterator[Monitor]:
    """Enter it before the listeners start, so that lockouts hold from the first request on."""
    essentials, metadata = background.essentials, background.metadata
    monitor = Monitor(
        meta=metadata.client,
        leader=partial(metadata.host.leader_node, CONTROL_GROUP),
        leaders=GrpcLeaders(background.network.channels),
        findings=Findings(metadata.trail, metadata.trail_reader),
        clock=essentials.clock,
    )
    monitor.follow()
    monitor.sentry.plug(essentials.seam)
    background.workers.add(monitor, pace=PACE_FULL)
    with ExitStack() as stack:
        stack.callback(metadata.client.view.watch(monitor.follow, frozenset({Part.TOPOLOGY, Part.RECORDS})))
        yield monitor
