"""Fetches each node's certificate issuer and trusted CAs over gRPC.

A CA rotation uses this to wait until the nodes have switched to the new CA.
"""

from dwd.base.frozen import frozen
from dwd.base.ids import NodeId
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import Channels
from dwd.pb.admin.v1 import admin_pb2, admin_pb2_grpc

NODE_SECONDS = 5.0


@frozen
class Held:
    """The names of the CA that signed a node's certificate, and of the CAs that the node trusts."""

    issuer: str
    trusted: frozenset[str]


class GrpcCertificates:
    """Asks nodes about their certificates over gRPC (`dwd.node.identity.authority_job.Certificates`)."""

    def __init__(self, channels: Channels) -> None:
        self._channels = channels

    async def held(self, node: NodeId) -> Held:
        """Returns the node's issuer and trusted CAs. Raises DwError if the node does not respond in time."""
        stub = admin_pb2_grpc.AdminStub(self._channels.to(node))
        reply = await call(stub.NodeStatus, admin_pb2.NodeStatusRequest(), seconds=NODE_SECONDS, mutation=False)
        certificate = reply.node.certificate
        return Held(issuer=certificate.issuer, trusted=frozenset(certificate.trusted))
