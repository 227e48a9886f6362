"""Builds what a node has for its shards, and the workers that spread them and their leaders."""

from __future__ import annotations

from dwd.cluster.sharding.balancer_worker import BalancerWorker
from dwd.cluster.sharding.claims import ClaimsWorker
from dwd.cluster.sharding.context import ShardContext
from dwd.cluster.sharding.gauges import Gauges
from dwd.cluster.sharding.resharder import Resharder
from dwd.cluster.sharding.rpc.reports import GrpcReporters
from dwd.cluster.sharding.store import BalancerStore
from dwd.cluster.sharding.survey import ShardSurvey
from dwd.meta.jobs.store import JobStore
from dwd.meta.rpc.leaderships import GrpcLeaderships
from dwd.meta.workers.leaderships import LeadershipWorker
from dwd.node.context import NodeContext
from dwd.node.metadata import Metadata
from dwd.node.network import Network
from dwd.runtime.worker import Worker


def shard_context(node_context: NodeContext, network: Network, metadata: Metadata, jobs: JobStore) -> ShardContext:
    node, meta, clock = node_context.identity.node_id, metadata.client, node_context.clock
    gauges = Gauges(node=node, host=metadata.host, meta=meta, meter=metadata.databases.meter, clock=clock)
    survey, store = ShardSurvey(meta.view, GrpcReporters(node, gauges, network.channels)), BalancerStore(meta, clock)
    balancer = BalancerWorker(meta=meta, survey=survey, store=store, jobs=jobs, clock=clock)
    return ShardContext(gauges=gauges, survey=survey, store=store, balancer=balancer)


def shard_workers(
    node_context: NodeContext, network: Network, metadata: Metadata, parts: ShardContext
) -> tuple[Worker, ...]:
    leaderships = GrpcLeaderships(node_context.identity.node_id, metadata.host, network.channels, node_context.clock)
    spreading = LeadershipWorker(
        client=metadata.client, leaderships=leaderships, loads=parts.balancer.notable_loads, clock=node_context.clock
    )
    meta, clock = metadata.client, node_context.clock
    resharder = Resharder(
        node=node_context.identity.node_id, host=metadata.host, databases=metadata.databases, meta=meta, clock=clock
    )
    return parts.gauges, parts.balancer, spreading, resharder, ClaimsWorker(meta=meta, clock=clock)
