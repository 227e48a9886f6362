"""Finds the new shards of a split or merge that requests wait for, although the shard map does not list them yet."""

from collections.abc import Mapping

from dwd.api.admin.context import AdminContext
from dwd.base.errors import DwError, WrongShard
from dwd.base.ids import GroupId, NodeId
from dwd.meta.core.control.shard_map import Resharding
from dwd.meta.core.shard.resharding.commands import GetShardStanding
from dwd.pb.admin.v1 import admin_pb2 as pb

STATUS_READ_SECONDS = 1.0


async def list_awaited_shards(context: AdminContext, replies: Mapping[NodeId, pb.NodeStatusReply]) -> list[GroupId]:
    """Returns the new shards whose parent has closed while one of their voters does not respond.

    With all its voters, a split only pauses requests, and the cluster does not count as unavailable.
    """
    awaited: list[GroupId] = []
    for change in context.meta.view.topology().shard_map.reshardings:
        if change.published or replies.keys() >= set(change.voters):
            continue
        exists = any(change.has_child(GroupId(view.group)) for reply in replies.values() for view in reply.groups)
        if exists or await has_closed(context, change, seconds=STATUS_READ_SECONDS):
            awaited += (child.group for child in change.children)
    return awaited


async def has_closed(context: AdminContext, change: Resharding, *, seconds: float) -> bool:
    """Returns whether the first parent says that it has closed. A parent without a leader says nothing."""
    try:
        standing = await context.meta.read_group(
            change.parents[0], GetShardStanding(), deadline=context.deadline(seconds)
        )
    except WrongShard:
        return True
    except DwError:
        return False
    return bool(standing.closed_for)
