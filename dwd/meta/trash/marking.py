"""Decides whether the versions that a command removes go to the trash. See `Envelope.trash`."""

from __future__ import annotations

from dwd.base.ids import GroupId
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard import commands
from dwd.meta.core.shard.replication.commands import MergeRemote
from dwd.meta.core.shard.replication.conflict_commands import CloseConflict
from dwd.meta.core.shard.restore.commands import PlaceVersions
from dwd.meta.core.shard.strong.commands import EnactDecree
from dwd.meta.disk.shortages import DiskShortages
from dwd.meta.trash.settings import trash_seconds
from dwd.meta.view import ControlView

Removing = (
    commands.PutObject
    | commands.DeleteObject
    | commands.DeleteSeen
    | commands.DeleteVersion
    | commands.DeleteVersions
    | commands.CopyInsideShard
    | commands.CompleteUpload
    | commands.ExpireVersions
    | commands.RevertKeys
    | MergeRemote
    | CloseConflict
    | EnactDecree
    | PlaceVersions
)
"""The commands that fill the trash. DropCopies is none of them, because its data must leave the region."""
CACHED_MAX = 10_000


class TrashMarker:
    def __init__(self, view: ControlView, shortages: DiskShortages) -> None:
        self._view, self._shortages = view, shortages
        self._topology: Topology | None = None
        self._seconds: dict[str, int] = {}

    def choose_mark(self, group: GroupId, bucket: BucketRow) -> int:
        """Returns the bucket's creation timestamp, or 0 if it keeps no trash or the shard's disks are full."""
        topology = self._view.topology()
        if topology is not self._topology or len(self._seconds) > CACHED_MAX:
            self._topology, self._seconds = topology, {}
        if (seconds := self._seconds.get(bucket.name)) is None:
            seconds = self._seconds[bucket.name] = trash_seconds(topology, bucket.name)
        shortages = self._shortages.by_node()
        is_full = shortages and any(group in shortage.full_shards for shortage in shortages.values())
        return bucket.created if seconds and not is_full else 0
