"""Queries the daemons' status, certificates and disks for the checks that run before an upgrade.

It uses only calls that the previous release supports, because the nodes may still run it.
"""

from dwd.api.admin.rpc.snapshot import decode_snapshot
from dwd.api.admin.snapshot import ClusterSnapshot
from dwd.base.ids import NodeId
from dwd.base.json_form import from_json
from dwd.features.diagnosis.core.machine import Disk, Machine
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import Channels
from dwd.pb.admin.v1 import admin_pb2, admin_pb2_grpc, diagnosis_pb2, diagnosis_pb2_grpc

STATUS_SECONDS = 10.0
MACHINE_SECONDS = 5.0
"""The timeout for reading a node's disk usage. A node of any release needs up to 3 seconds for that."""


class GrpcVitals:
    """Reads daemon status and disk usage over gRPC, even from the local node. Implements `preflight.Vitals`."""

    def __init__(self, node: NodeId, channels: Channels) -> None:
        self._node, self._channels = node, channels

    async def status(self) -> ClusterSnapshot:
        stub = admin_pb2_grpc.AdminStub(self._channels.to(self._node))
        reply = await call(stub.ClusterStatus, admin_pb2.ClusterStatusRequest(), seconds=STATUS_SECONDS, mutation=False)
        return decode_snapshot(reply)

    async def disks(self, node: NodeId) -> tuple[Disk, ...]:
        """Returns the node's disks, as listed in its diagnostic file machine.json."""
        stub = diagnosis_pb2_grpc.DiagnosisStub(self._channels.to(node))
        request = diagnosis_pb2.GetPieceRequest(name="machine.json")
        piece = await call(stub.GetPiece, request, seconds=MACHINE_SECONDS, mutation=False)
        return from_json(Machine, piece.content).disks
