"""Builds the components that assess fault tolerance and run failovers within the region."""

from dwd.api.admin.context import SurvivalContext
from dwd.base.admission import Admission
from dwd.cluster.decommission.gather import Survey
from dwd.cluster.decommission.rpc.fleet import GrpcFleet
from dwd.cluster.failover.context import LocalContext
from dwd.cluster.failover.history import History
from dwd.cluster.failover.leader_handover import LeaderHandover
from dwd.cluster.failover.listener_state import ListenerState
from dwd.cluster.failover.rpc.traffic import GrpcTraffic
from dwd.cluster.survival.assessor import Assessor
from dwd.cluster.survival.autopilot import Autopilot
from dwd.cluster.survival.core.forecast import describe_node_loss_after
from dwd.cluster.survival.maintenance import Maintenance
from dwd.meta.jobs.store import JobStore
from dwd.meta.rpc.leaderships import GrpcLeaderships
from dwd.meta.view import TOPOLOGY
from dwd.node.blocks.control_topology import ControlTopology
from dwd.node.context import NodeContext
from dwd.node.metadata import Metadata
from dwd.node.network import Network


def build_failover_context(
    node_context: NodeContext, network: Network, metadata: Metadata, topology: ControlTopology
) -> LocalContext:
    fleet = GrpcFleet(node_context.identity.node_id, network.channels, metadata.client.view)
    survey = Survey(meta=metadata.client, topology=topology, fleet=fleet, clock=node_context.clock)
    survey.forecast = describe_node_loss_after
    history = History(metadata.client, node_context.clock)
    leaderships = GrpcLeaderships(node_context.identity.node_id, metadata.host, network.channels, node_context.clock)
    return LocalContext(
        assessor=Assessor(survey),
        history=history,
        handing=LeaderHandover(survey, leaderships, history),
        traffic=GrpcTraffic(network.channels),
    )


def build_survival_context(
    node_context: NodeContext, metadata: Metadata, failover: LocalContext, jobs: JobStore
) -> SurvivalContext:
    """Builds the components for fault tolerance and maintenance.

    It also makes this node's Raft replicas avoid leadership while a failover has closed the node to clients.
    """
    meta, clock = metadata.client, node_context.clock
    state = ListenerState(node_context.identity.node_id, meta.view.topology_or_none)

    def update_leadership_preference() -> None:
        metadata.host.avoid_leadership(wanted=state.admission() is not Admission.OPEN)

    meta.view.watch(update_leadership_preference, TOPOLOGY)
    update_leadership_preference()
    return SurvivalContext(
        assessor=failover.assessor,
        failovers=failover.history,
        autopilot=Autopilot(meta=meta, jobs=jobs, clock=clock, now_ms=metadata.host.unix_ms),
        maintenance=Maintenance(meta, clock, now_ms=metadata.host.unix_ms),
        door=state,
    )
