"""Defines the interface through which object requests look up versions in running or unfinished backup restores."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol

from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.rows import ObjectRow
from dwd.objects.regions_port import RemoteSource


class Restores(Protocol):
    """Serves reads of versions that a running restore has not written yet."""

    def are_running(self) -> bool:
        """Returns whether a restore is running, so that `find` is worth calling. Uses only local state."""
        ...

    async def find(self, row: BucketRow, key: str, version: int, *, deadline: float) -> RemoteSource | None:
        """Returns a source in the backup, or None to serve locally. Raises Unavailable restore.not_here_yet."""
        ...

    async def cover(self, row: BucketRow, key: str) -> bool:
        """Returns whether a running or unfinished restore may write the key. Uses only local state."""
        ...

    async def unplaced(self, row: BucketRow, key: str, version: int, *, deadline: float) -> ObjectRow | None:
        """Returns the row of a version that a running or unfinished restore has yet to write, or None.

        Raises Unavailable.
        """
        ...

    async def has_unplaced(self, row: BucketRow, *, deadline: float) -> bool:
        """Returns whether an unfinished restore still has versions to write to the bucket. Raises Unavailable."""
        ...


@dataclass(slots=True)
class RestoresSocket:
    """Holds the `Restores` implementation. It is set late, because it depends on the object API."""

    port: Restores | None = None

    def running(self) -> Restores | None:
        """Returns the `Restores` implementation while a restore is running, and otherwise None."""
        return self.port if self.port is not None and self.port.are_running() else None
