"""Tests the connectivity between nodes, and calls other nodes for diagnosis."""

from typing import TYPE_CHECKING

from dwd.api.admin.context import PEER_SECONDS
from dwd.base.errors import DwError
from dwd.base.ids import NodeId, hex_id
from dwd.base.units import natural_sort_key
from dwd.features.context import FeatureContext
from dwd.meta.core.control.rows import NodeRow
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import ChannelKind
from dwd.net.rpc.routes.table import TEST_SECONDS
from dwd.pb.admin.v1 import diagnosis_pb2 as pb
from dwd.pb.admin.v1 import diagnosis_pb2_grpc
from dwd.runtime.concurrency import for_each_concurrent, map_concurrent

TESTED_MAX = 16
"""The most peers that a node tests, because testing all pairs of nodes costs too much.

A peer that the node reaches only by a fallback route is reported even if it is not among those tested.
"""
ASK_SECONDS = 3 * TEST_SECONDS + PEER_SECONDS
ASKED_AT_ONCE = 32
if TYPE_CHECKING:
    from dwd.pb.admin.v1.diagnosis_pb2_grpc import DiagnosisAsyncStub


async def collect_links(context: FeatureContext) -> pb.ShowLinksReply:
    """Collects the results of each node's connection tests.

    Raises Unavailable if this node has no copy of the cluster topology.
    """
    by_node: dict[str, pb.NodeLinks] = {}

    async def fetch_links(row: NodeRow) -> None:
        try:
            if row.node == context.node:
                links = await probe_local_links(context)
            else:
                stub = diagnosis_stub_for(context, row.node)
                links = await call(stub.GetLinks, pb.GetLinksRequest(), seconds=ASK_SECONDS, mutation=False)
        except DwError as error:
            links = pb.NodeLinks(error=error.message)
        links.node, by_node[row.name] = row.name, links

    rows = context.meta.view.topology().nodes
    await for_each_concurrent(rows, fetch_links, at_once=ASKED_AT_ONCE)
    return pb.ShowLinksReply(nodes=[by_node[name] for name in sorted(by_node, key=natural_sort_key)])


async def probe_local_links(context: FeatureContext) -> pb.NodeLinks:
    """Tests whether and by which route this node reaches its peers."""
    peers = {row.node for row in choose_peers_to_probe(context, TESTED_MAX)}

    async def test_link(peer: NodeId) -> pb.NodeLink:
        route = await context.routes.probe_node(peer) if peer in peers else detours[peer]
        if route is None:
            return pb.NodeLink(to=name_of(context, peer), state="unreachable")
        via = "" if route.via is None else name_of(context, route.via)
        return pb.NodeLink(to=name_of(context, peer), state=route.kind, via=via)

    detours = context.routes.detours()
    links = await map_concurrent(peers | detours.keys(), test_link)
    return pb.NodeLinks(links=sorted(links, key=lambda result: natural_sort_key(result.to)))


def name_of(context: FeatureContext, node: NodeId) -> str:
    """Returns the node's name, or its ID if the name is unknown here."""
    topology = context.meta.view.topology_or_none()
    row = None if topology is None else topology.node(node)
    return hex_id(node) if row is None else row.name


def diagnosis_stub_for(
    context: FeatureContext, node: NodeId, lane: ChannelKind = ChannelKind.URGENT
) -> DiagnosisAsyncStub:
    """Returns a Diagnosis client for the node. Raises NotFound if its address is unknown."""
    return diagnosis_pb2_grpc.DiagnosisStub(context.channels.to(node, lane))


def choose_peers_to_probe(context: FeatureContext, most: int) -> list[NodeRow]:
    """Returns up to `most` nodes that follow this node in a ring ordered by ID.

    Each node is therefore probed by as many nodes as it probes.
    """
    topology = context.meta.view.topology_or_none()
    others = [row for row in (topology.nodes if topology else ()) if row.node != context.node]
    return sorted(others, key=lambda row: (row.node < context.node, row.node))[:most]


async def ping(context: FeatureContext, node: NodeId, load: bytes = b"") -> None:
    """Pings a node, over the bulk channel if there is a payload. Raises DwError."""
    stub = diagnosis_stub_for(context, node, ChannelKind.BULK if load else ChannelKind.URGENT)
    _ = await call(stub.Ping, pb.PingRequest(load=load), seconds=PEER_SECONDS, mutation=False)
