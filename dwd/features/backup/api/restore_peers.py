"""Makes and serves the calls between nodes with which a restore spreads."""

from typing import Any

import grpc

from dwd.base.ids import NodeId
from dwd.base.json_form import from_json, to_json
from dwd.features.backup.context import dr_context
from dwd.features.backup.restore.core.projection import Machine
from dwd.features.backup.restore.peers import POLL_SECONDS, SliceOrder, SliceStatus
from dwd.features.backup.restore.slice_server import RestoreSliceServer
from dwd.features.backup.restore.sources import Sources
from dwd.features.context import FeatureContext, per_node
from dwd.net.rpc.calls import call
from dwd.pb.admin.v1 import restores_pb2 as pb
from dwd.pb.admin.v1 import restores_pb2_grpc

PROBE_SECONDS = 5.0
POLL_GRACE_SECONDS = 10.0

Context = grpc.aio.ServicerContext[Any, Any]


@per_node
def restore_sources(context: FeatureContext) -> Sources:
    """Builds the node's `Sources`, whose memory budget its own restores share with the slices of other nodes."""
    return Sources(dr_context(context))


class GrpcRestorePeers:
    """Implements `RestorePeers`."""

    def __init__(self, context: FeatureContext) -> None:
        self._context = context

    async def probe(self, node: NodeId, repo: str, backup: str) -> Machine:
        stub = restores_pb2_grpc.RestoresStub(self._context.channels.to(node))
        request = pb.ProbeForRestoreRequest(repo=repo, backup=backup)
        reply = await call(stub.ProbeForRestore, request, seconds=PROBE_SECONDS, mutation=False)
        return Machine(id=reply.machine, cores=reply.cores)

    async def restore(self, node: NodeId, order: SliceOrder, bytes_per_second: int) -> SliceStatus:
        stub = restores_pb2_grpc.RestoresStub(self._context.channels.to(node))
        request = pb.RestoreSliceRequest(order=to_json(order), bytes_per_second=bytes_per_second)
        reply = await call(stub.RestoreSlice, request, seconds=POLL_SECONDS + POLL_GRACE_SECONDS, mutation=False)
        return from_json(SliceStatus, reply.status)


class RestorePeerServicer:
    """Serves the methods of the service `Restores` that only nodes may call."""

    def __init__(self, context: FeatureContext) -> None:
        self._slices = RestoreSliceServer(restore_sources(context))

    async def ProbeForRestore(self, request: pb.ProbeForRestoreRequest, context: Context) -> pb.ProbeForRestoreReply:
        machine = await self._slices.probe(request.repo, request.backup)
        return pb.ProbeForRestoreReply(machine=machine.id, cores=machine.cores)

    async def RestoreSlice(self, request: pb.RestoreSliceRequest, context: Context) -> pb.RestoreSliceReply:
        status = await self._slices.restore(from_json(SliceOrder, request.order), request.bytes_per_second)
        return pb.RestoreSliceReply(status=to_json(status))
