"""Makes and serves the calls between nodes with which backups share their scan and measure the free space."""

import asyncio
from functools import partial
from typing import Any

import grpc

from dwd.api.admin.rpc.base import call_nodes
from dwd.api.admin.rpc.protection import add_capacity
from dwd.base.ids import GroupId, NodeId, hex_id
from dwd.base.json_form import from_json, to_json
from dwd.features.backup.capture.hold_limits import FreeSpace, MetadataDisk
from dwd.features.backup.capture.scanner import SliceResult
from dwd.features.backup.capture.spread import SliceRequest, SliceServer
from dwd.features.backup.context import dr_context
from dwd.features.context import FeatureContext
from dwd.net.rpc.calls import call
from dwd.pb.admin.v1 import admin_pb2, backups_pb2_grpc
from dwd.pb.admin.v1 import backups_pb2 as pb

SLICE_GRACE_SECONDS = 120.0
"""How long a slice may take beyond its planned length, to finish its uploads."""

Context = grpc.aio.ServicerContext[Any, Any]
COPIES = 3
"""How often a byte is assumed to be stored, if the usable capacity is unknown."""


class GrpcPeers:
    """Implements `Peers` and `SpaceMeter`."""

    def __init__(self, context: FeatureContext) -> None:
        self._context = context

    async def scan(self, node: NodeId, request: SliceRequest) -> SliceResult:
        stub = backups_pb2_grpc.BackupsStub(self._context.channels.to(node))
        message, seconds = pb.ScanForBackupRequest(slice=to_json(request)), request.order.seconds + SLICE_GRACE_SECONDS
        reply = await call(stub.ScanForBackup, message, seconds=seconds, mutation=False)
        return from_json(SliceResult, reply.result)

    async def measure_space(self) -> FreeSpace | None:
        replies: dict[NodeId, pb.GetFreeSpaceReply] = await call_nodes(
            self._context,
            lambda channel: backups_pb2_grpc.BackupsStub(channel).GetFreeSpace,
            pb.GetFreeSpaceRequest(),
            partial(_measure_local_space, self._context),
        )
        status = admin_pb2.ClusterStatusReply(devices=[info for reply in replies.values() for info in reply.devices])
        add_capacity(self._context, status)
        usable = status.usable_capacity  # it is 0 while too few nodes answer for the profile
        free_bytes = usable.free_bytes if usable.total_bytes else sum(d.free_bytes for d in status.devices) // COPIES
        disks = (
            MetadataDisk(free_bytes=r.free_bytes, total_bytes=r.total_bytes, shards=tuple(map(GroupId, r.shards)))
            for r in replies.values()
        )
        return FreeSpace(object_bytes=free_bytes, disks=tuple(disks)) if status.devices else None


class PeerServicer:
    """Serves the methods of the service `Backups` that only nodes may call."""

    def __init__(self, context: FeatureContext) -> None:
        self._context, self._slices = context, SliceServer(dr_context(context))

    async def ScanForBackup(self, request: pb.ScanForBackupRequest, context: Context) -> pb.ScanForBackupReply:
        return pb.ScanForBackupReply(result=to_json(await self._slices.scan(from_json(SliceRequest, request.slice))))

    async def GetFreeSpace(self, request: pb.GetFreeSpaceRequest, context: Context) -> pb.GetFreeSpaceReply:
        return await _measure_local_space(self._context)


async def _measure_local_space(context: FeatureContext) -> pb.GetFreeSpaceReply:
    free, total = await asyncio.to_thread(context.files.free_bytes, context.paths.data)
    shards = [shard for shard in context.meta.shards() if context.meta.position(shard)]
    reply = pb.GetFreeSpaceReply(free_bytes=free, total_bytes=total, shards=shards)
    for report in await context.blocks.devices():
        if not report.failed and not report.hung:
            reply.devices.add(
                id=hex_id(report.device),
                node=hex_id(context.node),
                used_bytes=report.used,
                free_bytes=report.free,
                trash_bytes=report.trash,
                total_bytes=report.total,
                file_system_id=report.file_system_id,
            )
    return reply
