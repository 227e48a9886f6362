"""Builds what a node has for its shards, and the workers that spread them and their leaders."""

from __future__ import annotations

from collections.abc import Callable

from dwd.jobs.book import JobBook
from dwd.meta.rpc.leaderships import GrpcLeaderships
from dwd.meta.workers.leaderships import LeadershipWorker
from dwd.node.essentials import Essentials
from dwd.node.metadata import Metadata
from dwd.node.network import Network
from dwd.runtime.worker import Worker
from dwd.sharding.books import Books
from dwd.sharding.claims import ClaimsWorker
from dwd.sharding.gauges import Gauges
from dwd.sharding.parts import ShardParts
from dwd.sharding.resharder import Resharder
from dwd.sharding.rpc.reports import GrpcReporters
from dwd.sharding.steering_worker import SteeringWorker
from dwd.sharding.survey import ShardSurvey


def shard_parts(
    essentials: Essentials, network: Network, metadata: Metadata, jobs: Callable[[], JobBook]
) -> ShardParts:
    node, meta, clock = essentials.identity.node_id, metadata.client, essentials.clock
    gauges = Gauges(node=node, host=metadata.host, meta=meta, meter=metadata.databases.meter, clock=clock)
    survey, books = ShardSurvey(meta.view, GrpcReporters(node, gauges, network.channels)), Books(meta, clock)
    steering = SteeringWorker(meta=meta, survey=survey, books=books, jobs=jobs, clock=clock)
    return ShardParts(gauges=gauges, survey=survey, books=books, steering=steering)


def shard_workers(
    essentials: Essentials, network: Network, metadata: Metadata, parts: ShardParts
) -> tuple[Worker, ...]:
    leaderships = GrpcLeaderships(essentials.identity.node_id, metadata.host, network.channels, essentials.clock)
    spreading = LeadershipWorker(
        client=metadata.client, leaderships=leaderships, loads=parts.steering.notable_loads, clock=essentials.clock
    )
    meta, clock = metadata.client, essentials.clock
    resharder = Resharder(
        node=essentials.identity.node_id, host=metadata.host, databases=metadata.databases, meta=meta, clock=clock
    )
    return parts.gauges, parts.steering, spreading, resharder, ClaimsWorker(meta=meta, clock=clock)
