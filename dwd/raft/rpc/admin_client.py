"""Client calls with which a Raft group's leader creates and drops the group's replicas on other nodes."""

from collections.abc import Callable, Mapping

from dwd.base.ids import GroupId, NodeId, ReplicaId
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import Channels
from dwd.pb.raft.v1 import raft_pb2 as pb
from dwd.pb.raft.v1 import raft_pb2_grpc as wire
from dwd.raft.quorum_loss.epochs import Epochs

ADMIN_SECONDS = 10.0


async def create_replica(
    channels: Channels,
    epochs: Epochs,
    addresses: Callable[[], Mapping[NodeId, str]],
    node: NodeId,
    group: GroupId,
    replica: ReplicaId,
    *,
    witness: bool = False,
    seconds: float = ADMIN_SECONDS,
) -> None:
    """Calls `Host.create_replica` on `node`, and sends it the peer addresses.

    It is idempotent, so it can be retried after an unknown outcome. Raises DwError.
    """
    stub = wire.RaftAdminStub(channels.to(node))
    request = pb.CreateReplicaRequest(group=group, replica=replica, witness=witness, epoch=epochs.current)
    request.addresses.update({int(peer): address for peer, address in addresses().items()})
    await call(stub.CreateReplica, request, seconds=seconds, mutation=True)


async def drop_replica(
    channels: Channels,
    epochs: Epochs,
    node: NodeId,
    group: GroupId,
    replica: ReplicaId,
    *,
    seconds: float = ADMIN_SECONDS,
) -> None:
    """Calls `Host.drop_replica` on `node` for a removed member. It is idempotent. Raises DwError."""
    stub = wire.RaftAdminStub(channels.to(node))
    request = pb.DropReplicaRequest(group=group, replica=replica, epoch=epochs.current)
    await call(stub.DropReplica, request, seconds=seconds, mutation=True)
