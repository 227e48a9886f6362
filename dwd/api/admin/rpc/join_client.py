"""The client side of Join, which asks a running cluster to admit this node."""

from collections.abc import Mapping
from dataclasses import field

from dwd.api.admin.join_request import JoiningNode
from dwd.base.errors import DwError, NotFound, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import ClusterId, NodeId, hex_id, parse_hex_id
from dwd.net.pki.tokens import JoinToken
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import Channels
from dwd.pb.admin.v1 import admin_pb2 as pb
from dwd.pb.admin.v1 import admin_pb2_grpc

JOIN_SECONDS = 15.0
UNREACHABLE = "check that these addresses are reachable from this node; it is safe to retry the join"
ROTATED = "if the CA was rotated, create a new token with `dwctl node join-token`; also check the clocks"
"""The error hint for when a cluster node presents a certificate that the join token's CA did not sign."""


@frozen
class JoinResult:
    """The cluster's reply to a join.

    `certificate` and `authority` are PEM. `nodes` holds the members' gRPC addresses.
    """

    cluster: ClusterId
    certificate: bytes
    authority: bytes
    sealed_keyring: bytes = field(repr=False)
    nodes: Mapping[NodeId, str]
    settings: Mapping[str, str]


class _EmptyDirectory:
    """A node address resolver that knows no nodes. A joining node connects by address, not by node ID."""

    def address(self, node_id: NodeId) -> str:
        raise NotFound("node.unknown", f"this node has no address for node {hex_id(node_id)}")


async def ask_to_join(token: JoinToken, joining: JoiningNode) -> JoinResult:
    """Sends the join request to the token's addresses in turn, until a node accepts or rejects it.

    Raises AlreadyExists (the name is taken), PermissionDenied (token used or unknown), Unavailable (nobody answers).
    """
    request = _build_request(joining)
    channels = Channels(token.credential, _EmptyDirectory())
    failed: list[str] = []
    untrusted = False
    try:
        for address in token.addresses:
            stub = admin_pb2_grpc.AdminStub(channels.get_channel_at(address))
            try:
                reply: pb.JoinReply = await call(stub.Join, request, seconds=JOIN_SECONDS, mutation=False)
            except DwError as error:
                if not error.retryable:
                    raise
                failed.append(f"{address}: {error.message}")
                untrusted = untrusted or error.code == "rpc.untrusted"
            else:
                return _decode_reply(reply)
    finally:
        await channels.close()
    raise Unavailable(
        "join.no_node_answers",
        "no node in the cluster accepted the join request:\n  " + "\n  ".join(failed),
        hint=ROTATED if untrusted else UNREACHABLE,
    )


def _build_request(joining: JoiningNode) -> pb.JoinRequest:
    return pb.JoinRequest(
        name=joining.name,
        node_id=hex_id(joining.node),
        certificate_request=joining.request,
        sealing_key=joining.sealing_key,
        grpc=joining.addresses.grpc,
        s3=joining.addresses.s3,
        admin=joining.addresses.admin,
        region=joining.domain.region,
        zone=joining.domain.zone,
        rack=joining.domain.rack,
        version_newest=joining.version_newest,
        own_settings=joining.own_settings,
    )


def _decode_reply(reply: pb.JoinReply) -> JoinResult:
    return JoinResult(
        cluster=ClusterId(reply.cluster_id),
        certificate=reply.certificate,
        authority=reply.authority,
        sealed_keyring=reply.sealed_keyring,
        nodes={NodeId(parse_hex_id(node.id)): node.grpc for node in reply.nodes},
        settings=dict(reply.settings),
    )
