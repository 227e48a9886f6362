"""How a bucket keeps versions of its objects, and how one version is named inside the cluster.

A version is named by the stamp it was written with: stamps rise with every command of a shard. Small numbers, which no
stamp has, name versions by what they are.
"""

from __future__ import annotations

from enum import IntEnum

from dwd.base.frozen import frozen
from dwd.base.ids import Stamp


class Versioning(IntEnum):
    """What a write does with the version that was there before."""

    OFF = 0
    """Takes its place. The bucket never kept versions."""
    ENABLED = 1
    """Keeps it."""
    SUSPENDED = 2
    """Keeps it, unless it is the version called "null": new ones are called so."""


CURRENT = 0
"""The latest version, unless that is a delete marker. Also the version of an object whose bucket never kept any."""
NULL_VERSION = 1
"""The version called "null": written before the bucket kept versions, or while it had suspended that."""
LATEST = 2
"""The latest version, or the delete marker that stands in its place."""
DISPLACED = 1 << 62
"""From here on, names are those of conflict records: writes that lost against another region's."""
DRAFTED = DISPLACED | 1 << 61
"""From here on, they are those of drafts instead: writes into a strong bucket that wait for their verdict."""


def displaced_name(dot: int) -> int:
    """Returns the name of the conflict record that keeps this write."""
    return DISPLACED | dot


def is_displaced(name: int) -> bool:
    """Returns whether the name is one that clients cannot see: that of a conflict record, or of a draft."""
    return name >= DISPLACED


def draft_name(dot: int) -> int:
    """Returns the name of the draft that was made at this dot."""
    return DRAFTED | dot


def draft_dot(name: int) -> Stamp:
    """Returns the dot in the name of a draft."""
    return Stamp(name - DRAFTED)


def is_draft(name: int) -> bool:
    """Returns whether the name is that of a draft."""
    return name >= DRAFTED


class LockMode(IntEnum):
    """Who may delete a version before its time."""

    NONE = 0
    GOVERNANCE = 1
    """Whoever has the right to pass governance."""
    COMPLIANCE = 2
    """Nobody."""


@frozen
class Lock:
    """What keeps a version from being deleted: `mode` until a time, and `hold` until it is taken back."""

    mode: LockMode = LockMode.NONE
    until_unix_ms: int = 0
    hold: bool = False

    def protects(self, at_unix_ms: int, *, bypass: bool = False) -> bool:
        """Whether the version may not be deleted then. `bypass`: by who may pass governance, and says so."""
        if self.hold:
            return True
        if self.mode is LockMode.NONE or self.until_unix_ms <= at_unix_ms:
            return False
        return self.mode is LockMode.COMPLIANCE or not bypass


UNLOCKED = Lock()


@frozen
class Origin:
    """The identity that an imported version had on its server. It holds only for the row with this stamp.

    `etag` is kept for the null version, whose ID does not tell one write from another.
    """

    version: str
    stamp: Stamp
    etag: str = ""
