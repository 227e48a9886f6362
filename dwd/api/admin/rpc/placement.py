"""The Placement service, which shows the devices that hold the fragments of an object."""

from collections.abc import Iterator

from dwd.api.admin.context import OPERATOR, AdminContext
from dwd.api.admin.rpc.base import Context, Servicer
from dwd.base.blocks import StoredBlock, is_remote_tier_profile
from dwd.base.errors import InvalidArgument
from dwd.base.ids import hex_id
from dwd.base.versions import CURRENT
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.healing.core.needs import BlockNeeds
from dwd.blocks.placement.core.profiles import Kind, parse_scheme
from dwd.meta.core.shard.queries import GetObject
from dwd.meta.core.shard.rows import PlacedBlock
from dwd.objects.context import require_object
from dwd.objects.core.names import KEY
from dwd.objects.version_ids import resolve_version
from dwd.pb.admin.v1 import placement_pb2 as pb
from dwd.pb.admin.v1 import placement_pb2_grpc

BLOCKS_PER_PAGE = 32
OFFSET_MAX = 2**62
"""The largest offset that a request may give. It keeps offsets within SQLite's 64-bit integers."""


class PlacementServicer(Servicer, placement_pb2_grpc.PlacementServicer):
    async def LocateObject(self, request: pb.LocateObjectRequest, context: Context) -> pb.ObjectPlacement:
        node, bucket, key = self._context, request.bucket, request.key
        KEY.check(key)
        if request.offset > OFFSET_MAX:
            raise InvalidArgument(
                "placement.offset", "the offset exceeds the maximum object size", hint="omit the offset"
            )
        deadline = node.deadline()
        await node.objects.bucket(OPERATOR, bucket, deadline=deadline)
        named = request.version
        version = await resolve_version(node.meta, bucket, key, named, deadline=deadline) if named else CURRENT
        query = GetObject(bucket=bucket, key=key, offset=request.offset, limit=BLOCKS_PER_PAGE, version=version)
        answer = await node.meta.read(query, deadline=deadline)
        row = require_object(answer, bucket, key, request.version)
        return pb.ObjectPlacement(
            bucket=bucket,
            key=key,
            size=row.size,
            shard=node.meta.view.group_of(bucket, key),
            inline=row.inline_bytes >= 0,
            blocks=[_describe_block(node, placed) for placed in answer.blocks],
            next_offset=answer.blocks[-1].end if answer.more else 0,
        )


def _describe_block(context: AdminContext, placed: PlacedBlock) -> pb.BlockPlacement:
    """Describes a block's placement and health. Raises Unavailable blocks.layout_unknown."""
    row = placed.owned.stored
    placement = pb.BlockPlacement(
        block=row.block.hex(),
        offset=placed.offset,
        length=placed.end - placed.offset,
        profile=row.profile,
        shared=placed.member is not None,
        state="elsewhere",
    )
    if not is_remote_tier_profile(row.profile):
        placement.fragments.extend(_describe_fragments(context, row))
        placement.needed = parse_scheme(row.profile).data
        if assessment := context.healing.walker.assess(row):
            placement.state, placement.survives = _classify_block(assessment), assessment.survives
    return placement


def _describe_fragments(context: AdminContext, row: StoredBlock) -> Iterator[pb.FragmentPlacement]:
    scheme, device_by_index = parse_scheme(row.profile), locate_fragments(context.topology, row)
    devices, members = context.topology.devices(), context.meta.view.topology()
    handed_off = {handoff.index for handoff in row.handoffs}
    for index in range(scheme.fragments):
        kind = "copy" if scheme.kind is Kind.COPIES else "data" if index < scheme.data else "parity"
        fragment = pb.FragmentPlacement(index=index, kind=kind, state="missing", lent=index in handed_off)
        if index in device_by_index:
            fragment.device, fragment.state = hex_id(device_by_index[index]), "lost"
            if view := devices.get(device_by_index[index]):
                member = members.node(view.node)
                fragment.node = member.name if member else hex_id(view.node)
                fragment.state, fragment.zone = view.health.value, view.zone
        yield fragment


def _classify_block(assessment: BlockNeeds) -> str:
    if assessment.survives < 0:
        return "unreadable"
    return "exposed" if assessment.exposed else "degraded" if assessment.degraded else "whole"
