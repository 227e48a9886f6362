"""The settings of a running node."""

from __future__ import annotations

from dwd.api.admin.context import PEER_SECONDS, AdminContext
from dwd.base.ids import hex_id
from dwd.meta.core.control.lookup import node_named
from dwd.net.rpc.calls import call
from dwd.pb.admin.v1 import admin_pb2 as pb
from dwd.pb.admin.v1 import admin_pb2_grpc


async def list_settings(context: AdminContext, request: pb.ListSettingsRequest) -> pb.ListSettingsReply:
    """Lists the settings of the named node, or of this one. Raises NotFound, or Unavailable without an answer."""
    if not request.local and request.node:
        node = node_named(context.meta.view.topology(), request.node).node
        if node != context.node:
            stub = admin_pb2_grpc.AdminStub(context.channels.to(node))
            own = pb.ListSettingsRequest(local=True)
            return await call(stub.ListSettings, own, seconds=PEER_SECONDS, mutation=False)
    rows = (
        pb.Setting(section=row.section, key=row.key, value=row.value, is_default=row.is_default)
        for row in context.settings()
    )
    return pb.ListSettingsReply(node=hex_id(context.node), settings=rows)
