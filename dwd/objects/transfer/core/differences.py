"""Defines the ways in which an object can differ between the source and the target of a transfer."""

from enum import StrEnum

from dwd.base.frozen import frozen

NOT_ENCRYPTED = "its copy is not encrypted"


class DifferenceKind(StrEnum):
    MISSING = "missing"
    DIFFERS = "differs"
    NEWER = "newer"
    """The target's object is newer, and the job keeps it."""
    EXTRA = "extra"
    """Only the target has the object, although the job copies deletions."""
    CREATED_THERE = "created_there"
    OVERWRITTEN_THERE = "overwritten_there"
    DELETED_THERE = "deleted_there"
    CHANGED_BOTH = "changed_both"


FOREIGN = frozenset(
    {
        DifferenceKind.CREATED_THERE,
        DifferenceKind.OVERWRITTEN_THERE,
        DifferenceKind.DELETED_THERE,
        DifferenceKind.CHANGED_BOTH,
    }
)
"""The changes that others made in a mirror's target."""


@frozen
class Difference:
    key: str
    kind: DifferenceKind
    version: str = ""
    """The S3 version ID. It is empty if the job copies only current objects."""
    reason: str = ""
