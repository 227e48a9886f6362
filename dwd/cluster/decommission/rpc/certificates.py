"""Which certificates nodes have and whom they trust, asked over gRPC: what rotating the authority waits for."""

from __future__ import annotations

from dwd.base.frozen import frozen
from dwd.base.ids import NodeId
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import Channels
from dwd.pb.admin.v1 import admin_pb2, admin_pb2_grpc

NODE_SECONDS = 5.0


@frozen
class Held:
    """Authorities by name: the one that signed the node's certificate, and those the node trusts."""

    issuer: str
    trusted: frozenset[str]


class GrpcCertificates:
    """`dwd.node.identity.authority_job.Certificates`."""

    def __init__(self, channels: Channels) -> None:
        self._channels = channels

    async def held(self, node: NodeId) -> Held:
        """Raises DwError when the node does not answer in time."""
        stub = admin_pb2_grpc.AdminStub(self._channels.to(node))
        reply = await call(stub.NodeStatus, admin_pb2.NodeStatusRequest(), seconds=NODE_SECONDS, mutation=False)
        found = reply.node.certificate
        return Held(issuer=found.issuer, trusted=frozenset(found.trusted))
