"""Sends a node's intrusion detection reports and queries to the leader of the control Raft group."""

from dataclasses import fields

from dwd.base.ids import NodeId
from dwd.features.intrusion.core.activity import Failures, Report, Use
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import Channels
from dwd.pb.admin.v1 import monitor_pb2 as pb
from dwd.pb.admin.v1 import monitor_pb2_grpc

CALL_SECONDS = 2.0
_USE_FIELDS = tuple(field.name for field in fields(Use))


class GrpcLeaders:
    """Calls the control group leader over gRPC. It implements `dwd.features.intrusion.worker.Leaders`."""

    def __init__(self, channels: Channels) -> None:
        self._channels = channels

    async def tell(self, node: NodeId, report: Report) -> None:
        """Sends an activity report to the leader `node`."""
        stub = monitor_pb2_grpc.MonitorStub(self._channels.to(node))
        _ = await call(stub.ReportRequests, encode_report(report), seconds=CALL_SECONDS, mutation=True)

    async def failing(self, node: NodeId) -> list[tuple[str, int]]:
        """Fetches the addresses with the most failed sign-ins, and their counts, from the leader `node`."""
        stub = monitor_pb2_grpc.MonitorStub(self._channels.to(node))
        reply = await call(stub.TellFailing, pb.TellFailingRequest(), seconds=CALL_SECONDS, mutation=False)
        return [(entry.address, entry.failures) for entry in reply.failing]


def encode_report(report: Report) -> pb.ReportRequestsRequest:
    return pb.ReportRequestsRequest(
        uses=(pb.CallerUse(**{name: getattr(use, name) for name in _USE_FIELDS}) for use in report.uses),
        failures=(
            pb.AddressFailures(address=entry.address, count=entry.count, keys=entry.keys, unknown=entry.unknown)
            for entry in report.failures
        ),
    )


def decode_report(reported: pb.ReportRequestsRequest) -> Report:
    return Report(
        uses=tuple(Use(**{name: getattr(use, name) for name in _USE_FIELDS}) for use in reported.uses),
        failures=tuple(
            Failures(address=entry.address, count=entry.count, keys=dict(entry.keys), unknown=set(entry.unknown))
            for entry in reported.failures
        ),
    )
