"""Defines bucket versioning modes, Object Lock state and internal version IDs.

A version's internal ID, also called its name, is the timestamp of its write. IDs do not repeat, because each command in
a metadata shard's Raft log has a higher timestamp than the one before. No real timestamp is a small number, so small
numbers have special meanings, such as CURRENT.
"""

from enum import IntEnum

from dwd.base.frozen import frozen
from dwd.base.ids import Stamp


class Versioning(IntEnum):
    """What a write does with the version that was there before."""

    OFF = 0
    """Overwrites the previous version. Versioning was never enabled."""
    ENABLED = 1
    """Keeps the previous version."""
    SUSPENDED = 2
    """Writes the "null" version, replacing any earlier "null" version and keeping the others."""


CURRENT = 0
"""Selects the latest version, unless that is a delete marker. Objects in unversioned buckets also have this ID."""
NULL_VERSION = 1
"""The "null" version, which was written before versioning was enabled or while it was suspended."""
LATEST = 2
"""Selects the latest version, even if it is a delete marker."""
DISPLACED = 1 << 62
"""The lowest version ID of conflict records, which are writes that lost a conflict with another region's write."""
RESERVED, REVOKED = DISPLACED + 1, DISPLACED + 2
"""The IDs of the tombstones that record which region may write a key conditionally. They are not conflict records."""
DRAFTED = DISPLACED | 1 << 61
"""The lowest version ID of drafts, which are writes to a strongly consistent bucket that await the regions' vote."""


def conflict_version_id(dot: int) -> int:
    """Returns the version ID of a write's conflict record. `dot` is the write's timestamp and region number."""
    return DISPLACED | dot


def is_hidden_version(name: int) -> bool:
    """Returns whether the version ID belongs to a conflict record or a draft, which clients cannot see."""
    return name >= DISPLACED


def draft_version_id(dot: int) -> int:
    """Returns the version ID of a draft, which is a write that awaits the regions' vote.

    `dot` is the write's timestamp and region number.
    """
    return DRAFTED | dot


def draft_stamp(name: int) -> Stamp:
    """Extracts the write's timestamp and region number from a draft's version ID."""
    return Stamp(name - DRAFTED)


def is_draft(name: int) -> bool:
    """Returns whether the version ID belongs to a draft, which is a write that awaits the regions' vote."""
    return name >= DRAFTED


class LockMode(IntEnum):
    """The Object Lock mode, which decides who may delete a version during its retention period."""

    NONE = 0
    GOVERNANCE = 1
    """Only callers with permission to bypass governance retention may delete the version."""
    COMPLIANCE = 2
    """Nobody may delete the version."""


@frozen
class Lock:
    """A version's Object Lock state: its retention mode, the end of retention, and a legal hold."""

    mode: LockMode = LockMode.NONE
    until_unix_ms: int = 0
    hold: bool = False

    def forbids_deletion(self, at_unix_ms: int, *, bypass: bool = False) -> bool:
        """Returns whether deletion is forbidden at that time. `bypass` means an authorized governance bypass."""
        if self.hold:
            return True
        if self.mode is LockMode.NONE or self.until_unix_ms <= at_unix_ms:
            return False
        return self.mode is LockMode.COMPLIANCE or not bypass


UNLOCKED = Lock()


@frozen
class Origin:
    """Identifies an imported object version on its source server.

    `stamp` is the timestamp of the local write that imported it. The record does not apply to a local version with any
    other timestamp. `etag` is stored for the null version, because successive writes share that version ID.
    """

    version: str
    stamp: Stamp
    etag: str = ""
