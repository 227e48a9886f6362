"""Decides whether the versions that a command removes go to the trash. See `Envelope.trash`."""

from dwd.base.ids import GroupId
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.control.state import Part
from dwd.meta.core.shard import commands
from dwd.meta.core.shard.replication.commands import MergeRemote
from dwd.meta.core.shard.replication.conflict_commands import CloseConflict
from dwd.meta.core.shard.restore.commands import PlaceVersions
from dwd.meta.core.shard.strong.commands import EnactDecree
from dwd.meta.disk.shortages import DiskShortages
from dwd.meta.trash.settings import trash_seconds
from dwd.meta.versioned_cache import PreparedCache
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


class TrashMarker:
    def __init__(self, view: ControlView, shortages: DiskShortages) -> None:
        self._shortages = shortages
        self._seconds: PreparedCache[str, int] = view.prepare(
            {Part.TOPOLOGY}, lambda bucket: trash_seconds(view.topology(), bucket)
        )

    def choose_mark(self, group: GroupId, bucket: BucketRow) -> int:
        """Returns the bucket's creation timestamp, or 0 if it keeps no trash or the shard's disks are full."""
        seconds, shortages = self._seconds[bucket.name], self._shortages.by_node()
        is_full = shortages and any(group in shortage.full_shards for shortage in shortages.values())
        return bucket.created if seconds and not is_full else 0
