"""Implements the Diagnosis service. Data for `dwctl top` is fetched concurrently from every node's memory."""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import aclosing
from dataclasses import replace
from functools import partial
from typing import Any

import grpc

from dwd.api.admin.context import PEER_SECONDS
from dwd.api.admin.events.reader import read_history
from dwd.api.admin.rpc.events import event_message
from dwd.api.admin.rpc.feeds.follow import follow_feed
from dwd.api.admin.rpc.feeds.local import read_local_feed
from dwd.api.admin.rpc.healing import fetch_heal_status
from dwd.api.admin.rpc.jobs import job_info
from dwd.api.admin.rpc.shards import ShardsServicer
from dwd.api.admin.rpc.status import cluster_status
from dwd.base.errors import DwError, InvalidArgument
from dwd.base.ids import NodeId, hex_id
from dwd.features.alerting.api.queries import list_worst_alerts
from dwd.features.alerting.wiring import alert_service
from dwd.features.context import FeatureContext
from dwd.features.diagnosis.api import bundle_files, links, refusals, sources
from dwd.features.diagnosis.api.bundle_files import PIECE_SECONDS
from dwd.features.diagnosis.api.links import diagnosis_stub_for
from dwd.features.diagnosis.api.measurer import Measurer
from dwd.features.diagnosis.core.doctor import Result, all_checks, evaluate_checks
from dwd.features.diagnosis.core.facts import Facts, Source
from dwd.features.diagnosis.points import DOCTOR_CHECKS
from dwd.meta.core.control.events.commands import ListEvents
from dwd.meta.core.control.lookup import resolve_node
from dwd.net.rpc.calls import call
from dwd.pb.admin.v1 import diagnosis_pb2 as pb
from dwd.pb.admin.v1 import diagnosis_pb2_grpc
from dwd.runtime.concurrency import map_concurrent
from dwd.runtime.config.installation import Installation
from dwd.runtime.observability import increments, metrics

SOURCE_SECONDS = PIECE_SECONDS + 2.0
_SOURCES: Mapping[Source, Callable[[FeatureContext], Awaitable[sources.Addition]]] = {
    Source.STATUS: sources.read_status_facts,
    Source.MACHINES: sources.read_machine_facts,
    Source.PORTS: sources.probe_ports,
    Source.DEVICES: sources.read_device_facts,
    Source.WORKERS: sources.read_worker_facts,
    Source.CONTROL: sources.control,
    Source.GOALS: sources.read_goal_facts,
    Source.POLICIES: sources.read_policy_facts,
}
FEED_SECONDS = 30.0
"""How long a stream lasts. Its reader then asks again, which checks the reader's rights again."""
JOBS_MAX = 100
EVENTS_MAX = 50
ALERTS_MAX = 100
Context = grpc.aio.ServicerContext[Any, Any]


class DiagnosisServicer(diagnosis_pb2_grpc.DiagnosisServicer):
    def __init__(self, context: FeatureContext) -> None:
        self._context = context
        self._measurer = Measurer(context)

    async def RunChecks(self, request: pb.RunChecksRequest, context: Context) -> pb.RunChecksReply:
        return await run_checks(self._context, frozenset(request.skip))

    async def GetOverview(self, request: pb.GetOverviewRequest, context: Context) -> pb.Overview:
        return await gather_overview(self._context)

    async def GetTraffic(self, request: pb.GetTrafficRequest, context: Context) -> pb.NodeTraffic:
        return await read_local_traffic(self._context)

    async def GetPiece(self, request: pb.GetPieceRequest, context: Context) -> pb.Piece:
        """Returns one of a node's files for a support bundle."""
        return await bundle_files.fetch_bundle_file(self._context, self._resolve_node(request.node), request.name)

    async def MeasurePart(self, request: pb.MeasurePartRequest, context: Context) -> pb.MeasurePartReply:
        """Runs one benchmark, such as that of the disks, on the requested node."""
        return await self._measurer.measure(self._resolve_node(request.node), request.part)

    async def ShowLinks(self, request: pb.ShowLinksRequest, context: Context) -> pb.ShowLinksReply:
        """Returns the results of every node's connection tests."""
        return await links.collect_links(self._context)

    async def GetLinks(self, request: pb.GetLinksRequest, context: Context) -> pb.NodeLinks:
        """Tests only this node's connections to its peers."""
        return await links.probe_local_links(self._context)

    async def ListRefusals(self, request: pb.ListRefusalsRequest, context: Context) -> pb.ListRefusalsReply:
        return await refusals.collect_refusals(self._context, request.caller)

    async def GetRefusals(self, request: pb.ListRefusalsRequest, context: Context) -> pb.ListRefusalsReply:
        return await refusals.read_local_refusals(self._context, request.caller)

    async def FollowFeed(self, request: pb.FeedRequest, context: Context) -> AsyncIterator[pb.FeedPage]:
        end = self._context.clock.monotonic() + FEED_SECONDS
        async with aclosing(follow_feed(self._context, request)) as pages:
            async for page in pages:
                yield page
                if page.ends_round and self._context.clock.monotonic() >= end:
                    return

    async def ReadFeed(self, request: pb.ReadFeedRequest, context: Context) -> pb.FeedPage:
        return await read_local_feed(self._context, request)

    async def Ping(self, request: pb.PingRequest, context: Context) -> pb.PingReply:
        return pb.PingReply()

    def _resolve_node(self, name: str) -> NodeId:
        """Returns the ID of the named node. Raises NotFound.

        An empty name means this node. An empty name and this node's own ID work even if the node has no copy of the
        cluster topology.
        """
        if name in {"", hex_id(self._context.node)}:
            return self._context.node
        return resolve_node(self._context.meta.view.topology(), name).node


async def gather_overview(context: FeatureContext) -> pb.Overview:
    """Gathers the data for `dwctl top`. Raises Unavailable if this node has no copy of the cluster topology."""
    nodes = context.meta.view.topology().nodes
    status, heal, traffic, shards, (history, _) = await asyncio.gather(
        cluster_status(context),
        fetch_heal_status(context),
        map_concurrent(nodes, lambda row: _fetch_traffic(context, row.node)),
        ShardsServicer(context).list_shards(),
        read_history(context, ListEvents(latest=True, limit=EVENTS_MAX), led=False),
    )
    return pb.Overview(
        status=status,
        heal=heal,
        traffic=[reply for reply in traffic if reply is not None],
        jobs=[job_info(context, row) for row in context.jobs.live()[:JOBS_MAX]],
        shards=shards.shards,
        events=map(event_message, history.events),
        alerts=await list_worst_alerts(alert_service(context), ALERTS_MAX),
    )


async def _fetch_traffic(context: FeatureContext, node: NodeId) -> pb.NodeTraffic | None:
    if node == context.node:
        return await read_local_traffic(context)
    try:
        stub = diagnosis_stub_for(context, node)
        return await call(stub.GetTraffic, pb.GetTrafficRequest(), seconds=PEER_SECONDS, mutation=False)
    except DwError:
        return None


async def read_local_traffic(context: FeatureContext) -> pb.NodeTraffic:
    """Returns this node's S3 traffic counters, including those of its gateway workers."""
    await increments.gather_process_metrics()
    traffic = pb.NodeTraffic(node=hex_id(context.node), uptime_seconds=context.clock.monotonic() - context.started)
    operations: dict[str, pb.OperationTraffic] = defaultdict(pb.OperationTraffic)
    for instrument in metrics.instruments():
        match instrument.name, instrument:
            case "dwd.gateway.received", metrics.Counter() as counter:
                traffic.received_bytes = int(sum(counter.values().values()))
            case "dwd.gateway.sent", metrics.Counter() as counter:
                traffic.sent_bytes = int(sum(counter.values().values()))
            case "dwd.gateway.requests", metrics.Counter() as counter:
                for key, count in counter.values().items():
                    operation, status = operations[_get_label(key, "operation")], _get_label(key, "status")
                    operation.refused += int(count) if status.startswith("4") else 0
                    operation.failed += int(count) if status.startswith("5") else 0
            case "dwd.gateway.request.duration", metrics.Histogram() as histogram:
                traffic.bounds_seconds.extend(histogram.bounds)
                for key, shape in histogram.values().items():
                    operations[_get_label(key, "operation")].durations.extend(shape.counts)
            case _:
                pass
    for name, operation in operations.items():
        operation.name = name
        traffic.operations.append(operation)
    return traffic


def _get_label(key: metrics.Key, name: str) -> str:
    return str(dict(key).get(name, "other"))


async def run_checks(context: FeatureContext, skip: frozenset[str]) -> pb.RunChecksReply:
    """Gathers facts from all sources concurrently, each with a timeout, and runs the checks of `dwctl doctor`.

    Raises InvalidArgument for an unknown check, or Unavailable if this node has no copy of the cluster topology.
    """
    added = await DOCTOR_CHECKS.load_active(context)
    checks = all_checks(added)
    if unknown := skip - {check.name for check in checks}:
        hint = "run `dwctl doctor --all` to list the checks"
        raise InvalidArgument("doctor.no_check", f"unknown check {min(unknown)[:64]!r}", hint=hint)
    topology = context.meta.view.topology()
    facts = Facts(now_ms=context.clock.unix_ms(), asked=context.get(Installation).name)
    reads = [_read_source(name, source, context) for name, source in _SOURCES.items()]
    reads += [
        _read_source(name, partial(_read_feature_source, name, source), context)
        for feature in added
        for name, source in feature.sources.items()
    ]
    for addition in await asyncio.gather(*reads):
        facts = addition(facts)
    return pb.RunChecksReply(
        cluster=topology.cluster.name if topology.cluster else context.cluster,
        nodes=len(topology.nodes),
        nodes_examined=len(facts.machines),
        checks=[_to_message(result, skipped=result.check.name in skip) for result in evaluate_checks(facts, checks)],
    )


async def _read_feature_source(
    source: str, read: Callable[[Any], Awaitable[object]], context: FeatureContext
) -> sources.Addition:
    result = await read(context)
    return lambda facts: replace(facts, of_features={**facts.of_features, source: result})


async def _read_source(
    source: str, read: Callable[[FeatureContext], Awaitable[sources.Addition]], context: FeatureContext
) -> sources.Addition:
    try:
        async with asyncio.timeout(SOURCE_SECONDS):
            return await read(context)
    except TimeoutError:
        why = f"no response within {SOURCE_SECONDS:.0f} s"
    except DwError as error:
        why = error.message
    return lambda facts: replace(facts, missing={**facts.missing, source: f"{source}: {why}"})


def _to_message(result: Result, *, skipped: bool) -> pb.CheckResult:
    check = result.check
    message = pb.CheckResult(
        name=check.name, fault=check.fault if skipped else result.fault, consequence=check.consequence, state="skipped"
    )
    if not skipped:
        message.state, message.more = result.state, result.more
        message.missing.extend(result.missing)
        for finding in result.findings:
            severity = finding.severity.name.lower()
            message.findings.add(
                severity=severity, subject=finding.subject, evidence=finding.evidence, command=finding.command
            )
    return message
