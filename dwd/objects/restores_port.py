"""Defines the interface through which object requests look up versions in running or unfinished backup restores."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from dwd.base.errors import Unavailable
from dwd.base.frozen import frozen
from dwd.base.limits import KEY_BYTES_MAX
from dwd.base.versions import CURRENT, LATEST, Versioning
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.queries import HeadObject
from dwd.meta.core.shard.rows import ObjectRow
from dwd.meta.view import ControlView
from dwd.objects.regions_port import RemoteSource

NOT_HERE_YET, OBJECT_LOST = "restore.not_here_yet", "restore.object_lost"
ALL_VERSIONS = -1
_ABOVE_ALL_KEYS = "\U0010ffff" * (KEY_BYTES_MAX // 4 + 1)


@frozen
class KeySpan:
    """The keys from `start` up to, but without, `end`."""

    start: str
    end: str


class MissingObject(Unavailable):
    """The error for something that a restore has not written. `headers` decide who may learn of the object."""

    headers = b""
    """The object's encoded headers, if they are known. They are no field, because clients see those."""

    def with_headers(self, headers: bytes) -> MissingObject:
        self.headers = headers
        return self


class Restores(Protocol):
    """Answers for the versions that restores have not written."""

    async def require_complete(
        self, row: BucketRow, spans: Sequence[KeySpan], version: int, *, deadline: float
    ) -> None:
        """Raises Unavailable NOT_HERE_YET or OBJECT_LOST if the bucket may lack something in these spans.

        `version` is LATEST for the objects that clients see, ALL_VERSIONS, or the ID of one version.
        """
        ...

    async def require_buckets(self, name: str) -> None:
        """Raises Unavailable NOT_HERE_YET if a restore may have yet to create this bucket. "" stands for all."""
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


class RemoteRestores(Protocol):
    """Answers for what this region lacks because another one restores it, or because it has just joined."""

    async def require_complete(
        self, row: BucketRow, spans: Sequence[KeySpan], version: int, *, deadline: float
    ) -> None:
        """Works like `Restores.require_complete`."""
        ...

    async def require_buckets(self, name: str, *, deadline: float) -> None:
        """Raises Unavailable if this bucket may have yet to arrive. "" stands for all."""
        ...


@dataclass(slots=True)
class RestoresSocket:
    """Holds the `Restores` implementation. It is set late, because it depends on the object API."""

    port: Restores | None = None
    remote: RemoteRestores | None = None


def find_restores(view: ControlView, socket: RestoresSocket, bucket: str) -> Restores | None:
    """Returns the `Restores` implementation if a restore may concern the bucket. It takes one prepared answer."""
    return socket.port if view.restore_targets().includes(bucket) else None


def find_single_key(spans: Sequence[KeySpan], version: int) -> str | None:
    """Returns the key if the spans and the version select at most one object."""
    is_single = len(spans) == 1 and spans[0].end == spans[0].start + "\0" and version != ALL_VERSIONS
    return spans[0].start if is_single else None


async def read_present(
    meta: MetaClient, row: BucketRow, key: str, version: int, *, deadline: float
) -> ObjectRow | None:
    """Returns the version with this ID, or for LATEST the object that clients see, if this region has it."""
    name = CURRENT if version == LATEST and row.versioning is Versioning.OFF else version
    found = (await meta.read(HeadObject(bucket=row.name, key=key, version=name), deadline=deadline)).object
    return None if found is None or (found.marker and version == LATEST) else found


def end_of_prefix(prefix: str) -> str:
    """Returns a text that sorts after all keys with this prefix, and before all later keys."""
    return prefix + _ABOVE_ALL_KEYS
