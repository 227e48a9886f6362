"""Collects the dependencies of all job kinds from a node's components."""

from __future__ import annotations

from dwd.api.admin.context import RegionContext
from dwd.blocks.devices.fragments import FragmentRouter
from dwd.blocks.devices.pacing import CEILING_BYTES
from dwd.blocks.devices.purges import Purging
from dwd.blocks.healing.recount import Recount
from dwd.blocks.store import ErasureBlockStore
from dwd.cluster.decommission.gather import Survey
from dwd.cluster.decommission.rpc.certificates import GrpcCertificates
from dwd.cluster.decommission.rpc.devices import GrpcDeviceFleet
from dwd.cluster.decommission.rpc.fleet import GrpcFleet
from dwd.cluster.sharding.context import ShardContext
from dwd.features.backup.context import DrContext
from dwd.features.upgrade.wiring import node_upgrades
from dwd.node.authority_job import Nodes
from dwd.node.context import NodeContext
from dwd.node.control_topology import ControlTopology
from dwd.node.jobs import JobKindContext
from dwd.node.metadata import Metadata
from dwd.node.network import Network
from dwd.node.survival import failover_context
from dwd.objects.transfer.bucket_pair import BucketOpener
from dwd.runtime.observability.query import MetricHistory


def build_job_context(
    node_context: NodeContext,
    network: Network,
    metadata: Metadata,
    topology: ControlTopology,
    store: ErasureBlockStore,
    router: FragmentRouter,
    purging: Purging,
    places: BucketOpener,
    regions: RegionContext,
    dr: DrContext,
    shards: ShardContext,
    history: MetricHistory,
) -> JobKindContext:
    survey = _survey(node_context, network, metadata, topology)
    failover = failover_context(node_context, network, metadata, survey)
    return JobKindContext(
        meta=metadata.client,
        clock=node_context.clock,
        recount=Recount(topology=topology, fragments=router, clock=node_context.clock),
        purging=purging,
        found=store.reports,
        survey=survey,
        devices=GrpcDeviceFleet(node_context.identity.node_id, network.channels),
        store=store,
        topology=topology,
        reencode_bytes_per_second=min(node_context.settings.repair.bytes_per_second, CEILING_BYTES),
        nodes=Nodes(metadata.client, GrpcCertificates(network.channels), node_context.clock),
        places=places,
        regions=regions,
        dr=dr,
        shards=shards.survey,
        trail=metadata.trail,
        trail_reader=metadata.trail_reader,
        failover=failover,
        upgrades=node_upgrades(node_context, network, metadata, failover, regions, dr, history),
    )


def _survey(node_context: NodeContext, network: Network, metadata: Metadata, topology: ControlTopology) -> Survey:
    fleet = GrpcFleet(node_context.identity.node_id, network.channels, metadata.client.view)
    return Survey(meta=metadata.client, topology=topology, fleet=fleet, clock=node_context.clock)
