"""Chooses what a key held before some of its changes. Every restore and every undo decides by it.

The caller says which writes and removals are taken back. A restore takes back deletions, and an undo the changes of
some writers. For the same changes, they therefore bring back the same versions.
"""

from typing import NamedTuple

from dwd.base.ids import Stamp
from dwd.base.versions import NULL_VERSION
from dwd.base.writers import Writer
from dwd.meta.core.shard.replication.rows import Content
from dwd.meta.core.shard.rows import ObjectRow
from dwd.meta.core.shard.trash.commands import Cause, TrashEntry


class Removal(NamedTuple):
    stamp: Stamp
    by: Writer
    is_overwrite: bool
    is_restored: bool = False
    """Whether the version has returned since, under its own ID or as a copy."""


class PastVersion(NamedTuple):
    """A version or delete marker of a key. `record` and `removal` are set if it was destroyed."""

    content: ObjectRow | Content
    is_null: bool
    record: object = None
    """The entry of the trash or the version in a backup."""
    removal: Removal | None = None


def read_version(fact: ObjectRow | TrashEntry) -> PastVersion:
    if isinstance(fact, ObjectRow):
        return PastVersion(fact, fact.version == NULL_VERSION)
    removal = Removal(fact.removed, fact.removed_by, fact.cause is Cause.OVERWRITE, fact.restored)
    return PastVersion(fact.object, fact.object.version == NULL_VERSION, fact, removal)


class Rewind:
    """Walks back through one key's versions, which are added newest first."""

    def __init__(self, *, is_versioned: bool) -> None:
        self._is_versioned = is_versioned
        self.target: PastVersion | None = None
        """What the key returns to: its newest version whose write stays, and whose removal does not."""
        self.previous: PastVersion | None = None
        """The version that was added last."""
        self._newest_present = 0
        """The timestamp of the newest version that still exists."""
        self._is_null_taken = False
        """Whether the write of a newer null version stays. A key can hold only one."""
        self._undone_null: ObjectRow | None = None
        """The key's null version, if its write is taken back."""

    def has_added(self, version: PastVersion) -> bool:
        """Returns whether this is a further record of the previous version, which must not be added again."""
        return self.previous is not None and self.previous.content.modified == version.content.modified

    def add(self, version: PastVersion, *, undoes_write: bool, undoes_removal: bool) -> bool:
        """Returns whether the version was destroyed, and returns under its former ID and time."""
        removal, self.previous = version.removal, version
        is_id_free = not self._is_null_taken if version.is_null else not (removal and removal.is_overwrite)
        if removal is None:
            self._newest_present = max(self._newest_present, version.content.modified)
        if version.is_null and not undoes_write:
            self._is_null_taken = True
        elif version.is_null and removal is None and isinstance(version.content, ObjectRow):
            self._undone_null = version.content
        if undoes_write or (removal and not undoes_removal):
            return False
        self.target = self.target or version
        if self.find_obstacle(version) and (self.target is version or version.content.marker):
            return False  # a copy keeps the target, and an older marker is not worth a removal
        return self._is_versioned and is_id_free and removal is not None and not removal.is_restored

    def find_obstacle(self, version: PastVersion) -> ObjectRow | None:
        """Returns the undone null version that must be removed before this one can return under its ID."""
        return self._undone_null if version.is_null else None

    def needs_copy(self, *, in_place: bool) -> bool:
        """Returns whether the target becomes the key's latest version only if it is written again.

        Delete markers and undone versions stay where they are, so they hide a target that returns `in_place`.
        """
        return not in_place or (self.target is not None and self._newest_present > self.target.content.modified)
