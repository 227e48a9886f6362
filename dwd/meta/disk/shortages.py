"""Refuses new objects in shards whose metadata disks are full. Every process of every node makes this check.

A node that is low on space reports this in a record of the control group, the Raft group for cluster-wide state. Only
commands that store objects are refused.

The check runs before a command is proposed, not when it is applied. Replicas may see different reports, so a check at
apply time could make them diverge.
"""

from dwd.base.errors import NoSpace, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, NodeId, hex_id
from dwd.base.json_form import from_json
from dwd.meta.core.control.rows import Liveness
from dwd.meta.core.control.state import Part
from dwd.meta.core.shard import commands
from dwd.meta.core.shard.replication.commands import MergeRemote, StageRemote
from dwd.meta.core.shard.restore.commands import PlaceVersions, StageSaved
from dwd.meta.versioned_cache import PreparedCache
from dwd.meta.view import ControlView

KIND = "node.disk_shortage"
INLINE_BYTES_WHILE_LOW = 128
"""The largest object body stored in the metadata while space is low.

Moving such a small body to a block would save nothing, because the block's row takes as much space.
"""
_STORING = frozenset(
    {
        commands.PutObject,
        commands.StageBlocks,
        commands.CopyInsideShard,
        commands.CreateUpload,
        commands.PutPart,
        commands.SharePart,
        commands.RevertKeys,
        StageRemote,
        StageSaved,
        PlaceVersions,
    }
)


@frozen
class DiskShortage:
    """A report that a node with shard replicas is low on disk space.

    `full_shards` lists the node's shards in which the voters that still have space do not form a quorum.
    """

    is_full: bool = False
    full_shards: tuple[int, ...] = ()


class DiskShortages:
    """Looks up disk shortages in the local replica of the control group."""

    def __init__(self, view: ControlView) -> None:
        self._view = view
        self._by_node: PreparedCache[None, dict[NodeId, DiskShortage]] = view.prepare(
            {Part.TOPOLOGY}, lambda _: self._load(), record_kinds={KIND}
        )

    def by_node(self) -> dict[NodeId, DiskShortage]:
        """Returns the shortages of the nodes that are up and run a release that reports them."""
        try:
            return self._by_node[None]
        except Unavailable:  # this node has no copy yet
            return {}

    def find_nodes_with_space(self) -> set[NodeId]:
        """Returns the nodes that are up and have not reported a full disk."""
        topology = self._view.topology_or_none()
        up = {row.node for row in (topology.nodes if topology else ()) if row.liveness is Liveness.UP}
        return up - {node for node, shortage in self.by_node().items() if shortage.is_full}

    def limit_inline_bytes(self, configured: int) -> int:
        """Returns the size of the largest object body to store in the metadata. Larger bodies are stored in blocks."""
        return min(configured, INLINE_BYTES_WHILE_LOW) if self.by_node() else configured

    def check_command(self, group: GroupId, command: object) -> None:
        """Raises NoSpace if the command would store an object in a full shard."""
        if type(command) in _STORING or (type(command) is MergeRemote and _has_body(command)):
            self._require_space(group)

    def check_upload(self, bucket: str, key: str) -> None:
        """Raises NoSpace if the key's shard is full, so that no body is written in vain."""
        if self.by_node():
            self._require_space(self._view.group_of(bucket, key))

    def _load(self) -> dict[NodeId, DiskShortage]:
        bodies = {row.path: row.body for row in self._view.records(f"{KIND}/")}
        return {
            row.node: from_json(DiskShortage, body)
            for row in (self._view.topology().nodes if bodies else ())
            if row.liveness is Liveness.UP and (body := bodies.get(f"{KIND}/{hex_id(row.node)}"))
        }

    def _require_space(self, group: GroupId) -> None:
        for node, shortage in self.by_node().items():
            if group in shortage.full_shards:
                raise NoSpace(
                    "meta.no_space",
                    f"the metadata disk of node {hex_id(node)} is full",
                    hint="delete objects, or free space on the file system of its data_dir",
                )


def _has_body(command: MergeRemote) -> bool:
    return command.content is not None and not command.content.marker
