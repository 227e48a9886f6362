"""The command that deletes many versions at once."""

from __future__ import annotations

from dataclasses import dataclass

from dwd.base.ids import Stamp
from dwd.base.versions import Versioning

DELETE_VERSIONS_VERSION = 15
BATCH_MAX = 250
"""The versions that one command takes, and the blocks that it gives up: some ten milliseconds of the shard's thread."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NamedVersion:
    key: str
    version: int
    """A stamp, NULL_VERSION or CURRENT."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DeleteVersions:
    """Deletes up to BATCH_MAX versions for good, in the order given. Receipt.count says how many went.

    A version stays if it is locked or was written after `until`. So does a delete marker that still hides a version.
    Unless `marking` is OFF, nothing is deleted: each current version gets a delete marker, as a client would give it.
    """

    bucket: str
    bucket_epoch: int
    until: Stamp
    marking: Versioning
    versions: tuple[NamedVersion, ...]
