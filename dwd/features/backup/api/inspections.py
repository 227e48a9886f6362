"""Makes and serves the call with which a node has another node inspect a repository's directory."""

from typing import Any

import grpc

from dwd.base.ids import NodeId
from dwd.base.json_form import from_json, to_json
from dwd.features.backup.capture.inspector import Occasion, inspect_now
from dwd.features.backup.capture.policy_cursors import policy_cursors
from dwd.features.backup.context import dr_context
from dwd.features.backup.inspections import Inspection
from dwd.features.context import FeatureContext
from dwd.net.rpc.calls import call
from dwd.pb.admin.v1 import backups_pb2 as pb
from dwd.pb.admin.v1 import backups_pb2_grpc

ANSWER_SECONDS = 15.0

Context = grpc.aio.ServicerContext[Any, Any]


async def ask_node(context: FeatureContext, node: NodeId, policy: str) -> Inspection | None:
    """Returns the node's inspection of the policy's newest backup, or None if it has none. Raises DwError."""
    stub, request = backups_pb2_grpc.BackupsStub(context.channels.to(node)), pb.InspectBackupRequest(policy=policy)
    reply = await call(stub.InspectBackup, request, seconds=ANSWER_SECONDS + 1, mutation=False)
    return from_json(Inspection, reply.inspection) if reply.inspection else None


class InspectionServicer:
    def __init__(self, context: FeatureContext) -> None:
        self._dr = dr_context(context)

    async def InspectBackup(self, request: pb.InspectBackupRequest, context: Context) -> pb.InspectBackupReply:
        dr, name = self._dr, request.policy
        if (record := await policy_cursors(dr).find(name)) is None or (run := record.value.last) is None:
            return pb.InspectBackupReply()
        inspection = await inspect_now(dr, name, record.value, seconds=ANSWER_SECONDS, occasion=Occasion.PEER)
        inspection = inspection or dr.inspections.find(name, record.value.source.repo, run.backup)
        return pb.InspectBackupReply(inspection=to_json(inspection) if inspection else b"")
