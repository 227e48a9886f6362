"""The client side of the SetAside service."""

from collections.abc import Callable

import grpc

from dwd.base.frozen import frozen
from dwd.net.rpc.calls import translate_grpc_errors
from dwd.node.later_changes.files import LaterChange
from dwd.pb.admin.v1 import set_aside_pb2 as pb
from dwd.pb.admin.v1 import set_aside_pb2_grpc


@frozen
class ObjectHead:
    """The fields of `SetAsideObjectHead`."""

    version: str
    latest: bool
    in_cluster: str
    headers: dict[str, str]
    tags: dict[str, str]


async def fetch_object(
    channel: grpc.aio.Channel, name: str, change: LaterChange, customer_key: bytes, write: Callable[[bytes], object]
) -> ObjectHead:
    """Passes the object's content to `write`, and returns its metadata. Raises the daemon's error, or Unavailable."""
    request = pb.ReadSetAsideObjectRequest(
        name=name,
        group=change.group,
        bucket=change.bucket,
        key=change.key,
        version_stamp=change.version_stamp,
        customer_key=customer_key,
    )
    head = pb.SetAsideObjectHead()
    with translate_grpc_errors(sent=False):
        async for part in set_aside_pb2_grpc.SetAsideStub(channel).ReadSetAsideObject(request):
            head = part.head if part.HasField("head") else head
            write(part.data)
    return ObjectHead(
        version=head.version,
        latest=head.latest,
        in_cluster=head.in_cluster,
        headers=dict(head.headers),
        tags=dict(head.tags),
    )
