"""The Raft gRPC service: receives frames (batches of Raft messages), serves snapshots, and creates and drops replicas.

Callers are authorized by the gRPC server before they reach this service.
"""

from collections.abc import AsyncGenerator, Callable, Mapping
from contextlib import aclosing
from typing import TYPE_CHECKING, Any

import grpc
import structlog

from dwd.base.errors import PermissionDenied, Unavailable, VersionRefused
from dwd.base.ids import GroupId, NodeId, ReplicaId, hex_id
from dwd.net.rpc.exchange.grpc_carriers import GrpcServed
from dwd.net.rpc.guard import peer_of
from dwd.net.rpc.server import RpcServer
from dwd.net.rpc.wire_versions import WireVersions, parse_wire_versions
from dwd.pb.raft.v1 import raft_pb2 as pb
from dwd.pb.raft.v1 import raft_pb2_grpc as wire
from dwd.raft.quorum_loss.epochs import EpochAction, Epochs, epoch_name
from dwd.raft.rpc import decode, encode
from dwd.raft.rpc.silence import SilenceDetector
from dwd.raft.telemetry import REFUSED
from dwd.raft.transport import TransportHandler

if TYPE_CHECKING:  # generic in the stubs only
    Context = grpc.aio.ServicerContext[Any, Any]

_log = structlog.get_logger("dwd.raft")

SERVICE = "dwd.raft.v1.Raft"


class RaftService:
    """Serves Raft calls, and refuses them until `open` is called.

    `announce` sends a node the local recovery epoch, which identifies the cluster's last recovery from quorum loss.
    `introduce` is called with the peer addresses that come with each request to create a replica.
    """

    def __init__(
        self,
        node: NodeId,
        epochs: Epochs,
        announce: Callable[[NodeId], None],
        introduce: Callable[[Mapping[NodeId, str]], None],
        versions: WireVersions,
        silence: SilenceDetector | None = None,
    ) -> None:
        self._silence = silence or SilenceDetector(lambda _node: None)
        self._node = node
        self._epochs = epochs
        self._announce = announce
        self.introduce = introduce
        self._versions = versions
        self._logged_refusals: dict[NodeId, str] = {}
        """The last refusal logged for each node, to avoid repeating it.

        Only cluster members can reach this service, so the dictionary is bounded.
        """
        self._handler: TransportHandler | None = None

    def register(self, server: RpcServer) -> None:
        server.add_generic(
            SERVICE,
            {
                "Deliver": grpc.stream_unary_rpc_method_handler(self.deliver),
                "FetchSnapshot": grpc.unary_stream_rpc_method_handler(
                    self.fetch_snapshot,
                    request_deserializer=pb.SnapshotRequest.FromString,
                    response_serializer=pb.SnapshotItem.SerializeToString,
                ),
            },
        )
        server.add(lambda grpc_server: wire.add_RaftAdminServicer_to_server(_Admin(self), grpc_server))

    def open(self, handler: TransportHandler) -> None:
        self._handler = handler

    def close(self) -> None:
        self._handler = None

    def require_handler(self) -> TransportHandler:
        """Returns the host's handler. Raises Unavailable before the host has started, and after it has stopped."""
        if self._handler is None:
            raise Unavailable("raft.not_running", "Raft has not started on this node yet, or has stopped")
        return self._handler

    async def deliver(self, _: object, context: Context) -> bytes:
        """Receives one peer's stream of frames, and passes their messages to the host.

        The first misdirected or malformed frame ends the stream.
        """
        caller = caller_node(context)
        self._check_version(caller, context)
        stream: GrpcServed[bytes] = GrpcServed(context)
        while (encoded := await stream.read()) is not None:
            handler = self.require_handler()
            self._silence.heard.add(caller)
            source, target, epoch, parcels, self._silence.gaps.asked_ms[caller] = decode.frame(encoded)
            if source != caller:
                raise PermissionDenied(
                    "raft.wrong_source", "the sender's identity does not match the source of the message"
                )
            if target != self._node:
                raise VersionRefused("raft.wrong_target", "the message is addressed to a different node")
            if epoch != self._epochs.current:
                await self.check_epoch(caller, epoch)
            for group, messages in parcels.items():
                handler.received(caller, group, messages)
        return b""

    def _check_version(self, caller: NodeId, context: Context) -> None:
        """Checks that the caller shares a wire version with this node. Raises VersionRefused or InvalidArgument."""
        try:
            self._versions.require_common(parse_wire_versions(context.invocation_metadata() or ()))
        except VersionRefused as error:
            REFUSED.add(1, reason="wire_version")
            if self._logged_refusals.get(caller) != error.message:
                self._logged_refusals[caller] = error.message
                _log.error("node rejected", peer=hex_id(caller), error=error.message, hint=error.hint)
            raise
        _ = self._logged_refusals.pop(caller, None)

    async def check_epoch(self, caller: NodeId, epoch: int) -> None:
        """Raises PermissionDenied on a recovery epoch mismatch. An outdated caller is also sent the current epoch."""
        verdict = await self._epochs.check_peer_epoch(caller, epoch)
        if verdict is EpochAction.ACCEPT:
            return
        if verdict is EpochAction.REFUSE_OLD:
            self._announce(caller)
        raise PermissionDenied(
            "raft.epoch_refused",
            (
                f"the caller is at recovery epoch {epoch_name(epoch)}, but this node is at "
                f"{epoch_name(self._epochs.current)}"
            ),
            hint="run `dwd rejoin` on the node with the older epoch",
        )

    async def fetch_snapshot(self, request: pb.SnapshotRequest, context: Context) -> AsyncGenerator[pb.SnapshotItem]:
        await self.check_epoch(caller_node(context), request.epoch)
        items = self.require_handler().serve_snapshot(caller_node(context), decode.snapshot_request(request))
        async with aclosing(items):
            async for item in items:
                yield encode.snapshot_item(item)


class _Admin(wire.RaftAdminServicer):
    def __init__(self, service: RaftService) -> None:
        self._service = service

    async def CreateReplica(self, request: pb.CreateReplicaRequest, context: Context) -> pb.CreateReplicaReply:
        handler = self._service.require_handler()
        await self._service.check_epoch(caller_node(context), request.epoch)
        self._service.introduce({NodeId(node): address for node, address in request.addresses.items()})
        await handler.prepare_replica(GroupId(request.group), ReplicaId(request.replica), witness=request.witness)
        return pb.CreateReplicaReply()

    async def DropReplica(self, request: pb.DropReplicaRequest, context: Context) -> pb.DropReplicaReply:
        handler = self._service.require_handler()
        await self._service.check_epoch(caller_node(context), request.epoch)
        await handler.drop_replica(GroupId(request.group), ReplicaId(request.replica))
        return pb.DropReplicaReply()


def caller_node(context: Context) -> NodeId:
    """Returns the calling node's ID. Raises PermissionDenied if the caller is not a node."""
    node = peer_of(context).node_id
    if node is None:
        raise PermissionDenied("raft.nodes_only", "only cluster nodes can send Raft messages")
    return node
