"""Commands to one version of an object: delete it, lock it, change what is said of it."""

from __future__ import annotations

from dataclasses import dataclass

from dwd.base.ids import LogIndex
from dwd.base.versions import Lock

REPLACES_VERSION = 19


@dataclass(frozen=True, slots=True, kw_only=True)
class DeleteVersion:
    """Delete this version for good; the one before becomes the latest. Receipt.existed, .count: its name, .more: it was
    a delete marker. Refused: PermissionDenied objects.locked, unless `bypass` lets it pass governance.
    """

    bucket: str
    key: str
    bucket_epoch: int
    version: int
    """A stamp or NULL_VERSION."""
    bypass: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class LockVersion:
    """Lock a version until a time, or change that (`retention`), and hold it or not (`hold`); None leaves what is.
    Receipt.count: its name. Refused: NotFound objects.no_such_version; PermissionDenied objects.locked where the lock
    would become weaker: never in compliance, in governance only with `bypass`; InvalidArgument meta.lock.
    """

    bucket: str
    key: str
    bucket_epoch: int
    version: int
    """A stamp, NULL_VERSION or LATEST."""
    retention: Lock | None = None
    """Its `hold` does not count."""
    hold: bool | None = None
    bypass: bool = False
    replaces: Lock | None = None
    """Unless this is the present lock: Conflict meta.object_changed. It is set from REPLACES_VERSION of control on."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DescribeObject:
    """Take these headers for those that the object had when it was `seen`. Receipt.count: its version. Refused:
    NotFound objects.no_such_key; Conflict meta.object_changed.
    """

    bucket: str
    key: str
    bucket_epoch: int
    version: int
    """As in HeadObject."""
    headers: bytes
    seen: LogIndex
    """ObjectRow.changed, of the row that the headers were made from."""


VersionCommand = DeleteVersion | LockVersion | DescribeObject
