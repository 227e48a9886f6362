"""The client side of IssueOperator, which requests an operator certificate from the local daemon."""

from dataclasses import field

from dwd.base.frozen import frozen
from dwd.base.ids import NodeId
from dwd.net.pki.credentials import Credential
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import Channels
from dwd.pb.admin.v1 import operators_pb2 as pb
from dwd.pb.admin.v1 import operators_pb2_grpc

ISSUE_SECONDS = 30.0


@frozen
class OperatorGrant:
    """An operator's new credentials. `certificate` and `authority` are PEM.

    `nodes` holds each node's ID, name and addresses, in the form that the operator's cluster.json file uses.
    """

    name: str
    role: str
    expires_unix_ms: int
    cluster_name: str
    nodes: tuple[dict[str, str], ...]
    certificate: bytes = field(repr=False)
    authority: bytes = field(repr=False)
    local_until_unix_ms: int = 0
    """If not 0, the cluster has no quorum. Only this node admits the operator, until then or until it is back."""


class _FixedDirectory:
    """A node address resolver that returns the same address for every node."""

    def __init__(self, address: str) -> None:
        self._address = address

    def address(self, node_id: NodeId) -> str:
        return self._address


async def ask_for_operator(
    credential: Credential, node: NodeId, address: str, *, name: str, role: str, request: bytes
) -> OperatorGrant:
    """Asks the local daemon, `node`, to add an operator. Raises the daemon's error, or Unavailable."""
    channels = Channels(credential, _FixedDirectory(address))
    try:
        stub = operators_pb2_grpc.OperatorsStub(channels.to(node))
        message = pb.AddOperatorRequest(name=name, role=role, certificate_request=request)
        reply: pb.IssuedOperator = await call(stub.IssueOperator, message, seconds=ISSUE_SECONDS, mutation=True)
    finally:
        await channels.close()
    return OperatorGrant(
        name=reply.operator.name,
        role=reply.operator.role,
        expires_unix_ms=reply.operator.ends_unix_ms,
        cluster_name=reply.cluster_name,
        nodes=tuple({"id": n.id, "name": n.name, "grpc": n.grpc, "s3": n.s3, "admin": n.admin} for n in reply.nodes),
        certificate=reply.certificate,
        authority=reply.authority,
        local_until_unix_ms=reply.local_until_unix_ms,
    )
