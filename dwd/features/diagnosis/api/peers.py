"""The other nodes, as diagnosis calls them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dwd.api.admin.context import PEER_SECONDS
from dwd.base.ids import NodeId
from dwd.features.context import FeatureContext
from dwd.meta.core.control.rows import NodeRow
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import ChannelKind
from dwd.pb.admin.v1 import diagnosis_pb2 as pb
from dwd.pb.admin.v1 import diagnosis_pb2_grpc

if TYPE_CHECKING:
    from dwd.pb.admin.v1.diagnosis_pb2_grpc import DiagnosisAsyncStub


def stub_of(context: FeatureContext, node: NodeId, lane: ChannelKind = ChannelKind.URGENT) -> DiagnosisAsyncStub:
    """Raises NotFound for a node without a known address."""
    return diagnosis_pb2_grpc.DiagnosisStub(context.channels.to(node, lane))


def neighbours(context: FeatureContext, most: int) -> list[NodeRow]:
    """Returns the nodes that follow this one in the ring of ids. So each node is called by as many as it calls."""
    topology = context.meta.view.topology_or_none()
    others = [row for row in (topology.nodes if topology else ()) if row.node != context.node]
    return sorted(others, key=lambda row: (row.node < context.node, row.node))[:most]


async def ping(context: FeatureContext, node: NodeId, load: bytes = b"") -> None:
    """Sends `load` to a node, on the lane of its size. Raises DwError."""
    stub = stub_of(context, node, ChannelKind.BULK if load else ChannelKind.URGENT)
    _ = await call(stub.Ping, pb.PingRequest(load=load), seconds=PEER_SECONDS, mutation=False)
