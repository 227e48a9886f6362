"""What pre-flight asks the daemons. Release 1.0 answers all of it."""

from __future__ import annotations

from dwd.base.ids import NodeId
from dwd.base.json_form import from_json
from dwd.features.diagnosis.core.machine import Disk, Machine
from dwd.features.upgrade.core.preflight import Credential, Daemon
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import Channels
from dwd.pb.admin.v1 import admin_pb2, admin_pb2_grpc, diagnosis_pb2, diagnosis_pb2_grpc

STATUS_SECONDS = 10.0
MACHINE_SECONDS = 5.0
"""A node of any release takes up to 3 seconds to examine its disks."""


class GrpcVitals:
    """`dwd.features.upgrade.preflight.Vitals`. The status is asked of this node, over the wire as of any other."""

    def __init__(self, node: NodeId, channels: Channels) -> None:
        self._node, self._channels = node, channels

    async def status(self) -> tuple[list[Daemon], list[Credential]]:
        stub = admin_pb2_grpc.AdminStub(self._channels.to(self._node))
        told = await call(stub.ClusterStatus, admin_pb2.ClusterStatusRequest(), seconds=STATUS_SECONDS, mutation=False)
        daemons = [
            Daemon(name=one.name, up=one.state == "up", release=one.version, failed_over=one.failed_over)
            for one in told.nodes
        ]
        held: list[tuple[str, admin_pb2.Certificate | admin_pb2.Authority]] = [
            *((one.name, one.certificate) for one in told.nodes if one.certificate.ends_unix_ms),
            *(("the CA", one) for one in told.authorities if one.state == "signing"),
        ]
        return daemons, [
            Credential(holder=name, seconds_left=(one.ends_unix_ms - told.now_unix_ms) / 1000, alarmed=bool(one.alarm))
            for name, one in held
        ]

    async def disks(self, node: NodeId) -> tuple[Disk, ...]:
        stub = diagnosis_pb2_grpc.DiagnosisStub(self._channels.to(node))
        request = diagnosis_pb2.GetPieceRequest(name="machine.json")
        piece = await call(stub.GetPiece, request, seconds=MACHINE_SECONDS, mutation=False)
        return from_json(Machine, piece.content).disks
