"""Defines the interface of a repository's storage backend, called a target."""

from collections.abc import AsyncIterator, Sequence
from typing import Protocol, runtime_checkable

from dwd.base.errors import DwError, NoSpace
from dwd.base.frozen import frozen
from dwd.base.units import MIB

FILE_BYTES_MAX = 512 * MIB
STALE_LOCK = "repository.stale_lock"
"""The error code for a file that cannot be created, because an abandoned write of unknown content may still arrive."""


def is_target_full(error: DwError) -> bool:
    """Returns whether the error means that a backup target is full.

    A target's errors name a file. Errors from the cluster's own disks do not.
    """
    return isinstance(error, NoSpace) and "file" in error.fields


@frozen
class StoredFile:
    """A file in a listing. `modified_unix_ms` is by the target's clock, which may be wrong."""

    path: str
    size: int
    modified_unix_ms: int


@runtime_checkable
class OverwritingTarget(Protocol):
    """A target whose deletions may arrive late, so that a file must not be deleted in order to write it again."""

    async def overwrite(self, path: str, content: bytes) -> None:
        """Replaces a damaged file in one step."""
        ...


class Target(Protocol):
    """Keeps files that never change. Every call ends in bounded time, and raises a DwError if the target fails."""

    async def put(self, path: str, pieces: Sequence[bytes]) -> bool:
        """Creates a file durably, whole or not at all. Returns False and changes nothing if it exists."""
        ...

    async def get(self, path: str, offset: int = 0, length: int = FILE_BYTES_MAX) -> bytes:
        """Reads up to `length` bytes from `offset`. Raises Corrupt repository.missing if the file does not exist."""
        ...

    async def exists(self, path: str) -> bool: ...

    def files(self, folder: str = "", *, after: str = "") -> AsyncIterator[StoredFile]:
        """Yields, in order, the files below `folder` whose paths sort after `after`. A folder ends with a slash."""
        ...

    async def delete(self, path: str) -> None:
        """Removes a file if it exists."""
        ...

    async def can_retain(self) -> bool:
        """Returns whether the target has object lock."""
        ...

    async def retain(self, path: str, until_unix_ms: int) -> None:
        """Locks a file against deletion until the given time. Fails if the target has no object lock."""
        ...

    async def hold(self, path: str, *, held: bool) -> None:
        """Sets or lifts the legal hold on a file. It fails if the target has no object lock."""
        ...
