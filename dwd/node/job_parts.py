"""Collects the dependencies of all job kinds from a node's components."""

from __future__ import annotations

from dwd.admin.context import RegionParts
from dwd.blocks.store import ErasureBlockStore
from dwd.devices.fragments import FragmentRouter
from dwd.devices.pacing import CEILING_BYTES
from dwd.devices.purges import Purging
from dwd.dr.parts import DrParts
from dwd.fleet.gather import Survey
from dwd.fleet.rpc.certificates import GrpcCertificates
from dwd.fleet.rpc.devices import GrpcDeviceFleet
from dwd.fleet.rpc.fleet import GrpcFleet
from dwd.healing.recount import Recount
from dwd.node.authority_job import Nodes
from dwd.node.control_topology import ControlTopology
from dwd.node.essentials import Essentials
from dwd.node.jobs import KindParts
from dwd.node.metadata import Metadata
from dwd.node.network import Network
from dwd.node.survival import failover_parts
from dwd.node.upgrades import node_upgrades
from dwd.observability.history.query import MetricHistory
from dwd.sharding.parts import ShardParts
from dwd.transfer.places import Places


def job_parts(
    essentials: Essentials,
    network: Network,
    metadata: Metadata,
    topology: ControlTopology,
    store: ErasureBlockStore,
    router: FragmentRouter,
    purging: Purging,
    places: Places,
    regions: RegionParts,
    dr: DrParts,
    shards: ShardParts,
    history: MetricHistory,
) -> KindParts:
    survey = _survey(essentials, network, metadata, topology)
    failover = failover_parts(essentials, network, metadata, survey)
    return KindParts(
        meta=metadata.client,
        clock=essentials.clock,
        recount=Recount(topology=topology, fragments=router, clock=essentials.clock),
        purging=purging,
        found=store.reports,
        survey=survey,
        devices=GrpcDeviceFleet(essentials.identity.node_id, network.channels),
        store=store,
        topology=topology,
        reencode_bytes_per_second=min(essentials.settings.repair.bytes_per_second, CEILING_BYTES),
        nodes=Nodes(metadata.client, GrpcCertificates(network.channels), essentials.clock),
        places=places,
        regions=regions,
        dr=dr,
        shards=shards.survey,
        trail=metadata.trail,
        trail_reader=metadata.trail_reader,
        failover=failover,
        upgrades=node_upgrades(essentials, network, metadata, failover, regions, dr, history),
    )


def _survey(essentials: Essentials, network: Network, metadata: Metadata, topology: ControlTopology) -> Survey:
    fleet = GrpcFleet(essentials.identity.node_id, network.channels, metadata.client.view)
    return Survey(meta=metadata.client, topology=topology, fleet=fleet, clock=essentials.clock)
