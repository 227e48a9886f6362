"""Everything that `dwctl top` shows, asked of all nodes at once and from their memory."""

from __future__ import annotations

import asyncio
from collections import defaultdict

from dwd.api.admin.context import PEER_SECONDS
from dwd.api.admin.events.reader import read_history
from dwd.api.admin.rpc.events import event_message
from dwd.api.admin.rpc.healing import cluster_healing
from dwd.api.admin.rpc.jobs import job_info
from dwd.api.admin.rpc.shards import ShardsServicer
from dwd.api.admin.rpc.status import cluster_status
from dwd.base.errors import DwError
from dwd.base.ids import NodeId, hex_id
from dwd.features.alerting.api.queries import worst_alerts
from dwd.features.alerting.wiring import alert_service
from dwd.features.context import FeatureContext
from dwd.features.diagnosis.api.peers import stub_of
from dwd.meta.core.control.events.commands import ListEvents
from dwd.net.rpc.calls import call
from dwd.pb.admin.v1 import diagnosis_pb2 as pb
from dwd.runtime.concurrency import map_concurrent
from dwd.runtime.observability import increments, metrics

JOBS_MAX = 100
EVENTS_MAX = 50
ALERTS_MAX = 100


async def overview(context: FeatureContext) -> pb.Overview:
    """Raises Unavailable on a node without a copy of control."""
    nodes = context.meta.view.topology().nodes
    status, heal, traffic, shards, (history, _) = await asyncio.gather(
        cluster_status(context),
        cluster_healing(context),
        map_concurrent(nodes, lambda row: _traffic(context, row.node)),
        ShardsServicer(context).listing(),
        read_history(context, ListEvents(latest=True, limit=EVENTS_MAX), led=False),
    )
    return pb.Overview(
        status=status,
        heal=heal,
        traffic=[one for one in traffic if one is not None],
        jobs=[job_info(context, row) for row in context.jobs.live()[:JOBS_MAX]],
        shards=shards.shards,
        events=map(event_message, history.events),
        alerts=await worst_alerts(alert_service(context), ALERTS_MAX),
    )


async def _traffic(context: FeatureContext, node: NodeId) -> pb.NodeTraffic | None:
    if node == context.node:
        return await traffic_here(context)
    try:
        stub = stub_of(context, node)
        return await call(stub.GetTraffic, pb.GetTrafficRequest(), seconds=PEER_SECONDS, mutation=False)
    except DwError:
        return None


async def traffic_here(context: FeatureContext) -> pb.NodeTraffic:
    """Tells what the gateway's metrics have counted, in its workers too."""
    await increments.gather()
    told = pb.NodeTraffic(node=hex_id(context.node), uptime_seconds=context.clock.monotonic() - context.started)
    operations: dict[str, pb.OperationTraffic] = defaultdict(pb.OperationTraffic)
    for one in metrics.instruments():
        match one.name, one:
            case "dwd.gateway.received", metrics.Counter() as counter:
                told.received_bytes = int(sum(counter.values().values()))
            case "dwd.gateway.sent", metrics.Counter() as counter:
                told.sent_bytes = int(sum(counter.values().values()))
            case "dwd.gateway.requests", metrics.Counter() as counter:
                for key, count in counter.values().items():
                    operation, status = operations[_label(key, "operation")], _label(key, "status")
                    operation.refused += int(count) if status.startswith("4") else 0
                    operation.failed += int(count) if status.startswith("5") else 0
            case "dwd.gateway.request.duration", metrics.Histogram() as histogram:
                told.bounds_seconds.extend(histogram.bounds)
                for key, shape in histogram.values().items():
                    operations[_label(key, "operation")].durations.extend(shape.counts)
            case _:
                pass
    for name, operation in operations.items():
        operation.name = name
        told.operations.append(operation)
    return told


def _label(key: metrics.Key, name: str) -> str:
    return str(dict(key).get(name, "other"))
