"""Builds the components that measure the load of the metadata shards and balance them."""

from __future__ import annotations

from dwd.cluster.sharding.balancer_worker import BalancerWorker
from dwd.cluster.sharding.context import ShardContext
from dwd.cluster.sharding.gauges import Gauges
from dwd.cluster.sharding.rpc.reports import GrpcReporters
from dwd.cluster.sharding.store import BalancerStore
from dwd.cluster.sharding.survey import ShardSurvey
from dwd.meta.jobs.store import JobStore
from dwd.node.context import NodeContext
from dwd.node.metadata import Metadata
from dwd.node.network import Network


def build_shard_context(
    node_context: NodeContext, network: Network, metadata: Metadata, jobs: JobStore
) -> ShardContext:
    node, meta, clock = node_context.identity.node_id, metadata.client, node_context.clock
    gauges = Gauges(
        node=node,
        host=metadata.host,
        meta=meta,
        meter=metadata.databases.meter,
        clock=clock,
        databases=metadata.databases,
    )
    survey, store = ShardSurvey(meta.view, GrpcReporters(node, gauges, network.channels)), BalancerStore(meta, clock)
    balancer = BalancerWorker(meta=meta, survey=survey, store=store, jobs=jobs, clock=clock)
    return ShardContext(gauges=gauges, survey=survey, store=store, balancer=balancer)
