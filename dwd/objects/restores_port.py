"""What requests know of restores from backups that are under way or unfinished."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol

from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.rows import ObjectRow
from dwd.objects.regions_port import RemoteSource


class Restores(Protocol):
    """Serves reads of versions that a running restore has not written yet."""

    def are_running(self) -> bool:
        """Returns whether `find` is worth a call. It asks nobody."""
        ...

    async def find(self, row: BucketRow, key: str, version: int, *, deadline: float) -> RemoteSource | None:
        """Returns None where the cluster answers by itself. Raises Unavailable restore.not_here_yet."""
        ...

    async def cover(self, row: BucketRow, key: str) -> bool:
        """Returns whether a running or unfinished restore may place versions of the key. It asks nobody."""
        ...

    async def unplaced(self, row: BucketRow, key: str, version: int, *, deadline: float) -> ObjectRow | None:
        """Returns a version that only the backup of a running or unfinished restore has. Raises Unavailable."""
        ...

    async def has_unplaced(self, row: BucketRow, *, deadline: float) -> bool:
        """Returns whether such a backup has any version for the bucket. Raises Unavailable."""
        ...


@dataclass(slots=True)
class RestoresSocket:
    """Holds the port, which is built on the object API and therefore after it."""

    port: Restores | None = None

    def running(self) -> Restores | None:
        return self.port if self.port is not None and self.port.are_running() else None
