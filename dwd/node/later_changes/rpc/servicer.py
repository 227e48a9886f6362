"""The SetAside service, with which `dwd set-aside export` reads objects through the local daemon."""

from collections.abc import AsyncIterator

from dwd.api.admin.rpc.base import Context
from dwd.base.errors import PermissionDenied
from dwd.base.ids import GroupId, hex_id, parse_hex_id
from dwd.base.units import MIB
from dwd.features.context import FeatureContext
from dwd.meta.core.shard.queries import GetObject
from dwd.net.rpc.guard import peer_of
from dwd.node.later_changes.object_reader import SetAsideObject
from dwd.objects.context import object_info
from dwd.pb.admin.v1 import set_aside_pb2 as pb
from dwd.pb.admin.v1 import set_aside_pb2_grpc

PART_BYTES = MIB


class SetAsideServicer(set_aside_pb2_grpc.SetAsideServicer):
    def __init__(self, context: FeatureContext) -> None:
        self._context = context

    async def ReadSetAsideObject(
        self, request: pb.ReadSetAsideObjectRequest, context: Context
    ) -> AsyncIterator[pb.SetAsideObjectPart]:
        if (peer := peer_of(context)).node_id != self._context.node:
            hint = "run the command on the node that it connects to"
            raise PermissionDenied("set_aside.other_node", f"{peer} is not this node", hint=hint)
        directory = self._context.paths.set_aside / hex_id(parse_hex_id(request.name))
        query = GetObject(bucket=request.bucket, key=request.key, version=request.version_stamp)
        stored = SetAsideObject(self._context, directory, GroupId(request.group), query)
        row, is_latest = await stored.read_row()
        info = object_info(row)
        user_headers = {f"x-amz-meta-{name}": value for name, value in info.headers.user.items()}
        head = pb.SetAsideObjectHead(
            version=info.version,
            latest=is_latest,
            in_cluster=await stored.compare_with_cluster(row),
            headers={"content-type": info.headers.content_type, **info.headers.system, **user_headers},
            tags=info.headers.tags,
        )
        yield pb.SetAsideObjectPart(head=head)
        async for chunk in stored.read_data(row, request.customer_key):
            for start in range(0, len(chunk), PART_BYTES):
                yield pb.SetAsideObjectPart(data=bytes(chunk[start : start + PART_BYTES]))
