"""Decides what an undo does with each key.

A key returns to its newest version that is not selected. A key whose latest version is not selected is left alone. A
version that an earlier undo wrote stands for the version that it brought back, so undos can follow each other.
"""

from __future__ import annotations

from dataclasses import replace
from enum import StrEnum
from typing import NamedTuple

from dwd.base.frozen import frozen
from dwd.base.ids import Stamp
from dwd.base.versions import NULL_VERSION
from dwd.base.writers import LIFECYCLE_RULE, UNKNOWN, Writer, read_writer
from dwd.features.backup.core.saved import SavedVersion
from dwd.features.undo.spec import UNDO_USER, UndoSpec
from dwd.meta.core.shard.replication.rows import Content
from dwd.meta.core.shard.rows import ObjectRow
from dwd.objects.at_rest import object_encryption
from dwd.objects.core.headers import decode_headers
from dwd.objects.encryption import EncryptionMode
from dwd.objects.values import ObjectHeaders

NO_END = Stamp(1 << 62)


class Outcome(StrEnum):
    RETURNS = "returns"
    FROM_BACKUP = "from_backup"
    GOES = "goes"
    CHANGED_LATER = "changed_later"
    UNATTRIBUTED = "unattributed"
    UNRECOVERABLE = "unrecoverable"


ACTIONS = frozenset({Outcome.RETURNS, Outcome.FROM_BACKUP, Outcome.GOES})


class Decision(NamedTuple):
    """The outcome for one key. `source` or `saved` is the version that it returns to."""

    key: str
    outcome: Outcome
    latest: ObjectRow | None = None
    source: ObjectRow | None = None
    saved: SavedVersion | None = None
    is_done: bool = False
    """Whether this job has already written the key."""


@frozen
class Selection:
    """The versions to undo."""

    spec: UndoSpec
    until: Stamp = NO_END
    """The timestamp of the job's own versions. Only earlier versions are undone."""
    expiry: tuple[int, int] = (0, 0)
    """The timestamps between which a selected writer's lifecycle rules applied. Their delete markers are undone too."""
    is_strong: bool = False
    """Whether the bucket is `strong`. Its objects are uploaded again, which is impossible without a customer's key."""

    def selects(self, stamp: Stamp, writer: Writer) -> bool:
        if not self.spec.since <= stamp < self.until:
            return False
        return self.spec.selects(writer) or (writer == LIFECYCLE_RULE and self.expiry[0] <= stamp < self.expiry[1])


class KeyHistory:
    """Summarizes one key's versions, which are added newest first, in constant memory."""

    def __init__(self, key: str, selection: Selection) -> None:
        self.key, self._selection = key, selection
        self._latest: ObjectRow | None = None
        self._target: ObjectRow | None = None
        """The version that the key returns to."""
        self._undone: ObjectRow | None = None
        """The oldest version that is undone."""
        self._undoes_null = False
        """Whether the null version is undone. Writing it may have destroyed an earlier one."""
        self._is_settled = False
        """Whether older versions can no longer change the target."""
        self._remark: Outcome | None = None
        self._awaited: int | None = None
        """The timestamp of the version that an earlier undo brought back. The newer ones are undone already."""

    def add(self, row: ObjectRow) -> None:
        self._latest = self._latest or row
        if self._awaited is not None:
            if row.modified > self._awaited:
                return
            self._is_settled |= row.modified < self._awaited
            self._awaited = None
        writer = read_writer(row.headers)
        if self._selection.selects(row.modified, writer):
            if self._is_settled:
                self._remark = self._remark or Outcome.CHANGED_LATER
            else:
                self._target, self._undone = None, row
                self._undoes_null |= row.version == NULL_VERSION
            return
        self._target = self._target or row
        if writer.user == UNDO_USER:
            self._awaited = writer.source
        elif not self._is_settled:
            self._is_settled = True
            if writer == UNKNOWN and self._selection.spec.since <= row.modified < self._selection.until:
                self._remark = Outcome.UNATTRIBUTED

    def decide(self, saved: SavedVersion | None = None, *, has_backup: bool = False) -> Decision | None:
        """Returns the key's outcome, or None if there is nothing to say. `saved` is its latest version in a backup."""
        key, latest, target = self.key, self._latest, self._target
        if latest and latest.modified >= self._selection.until:
            return self._decide_written_since_start(latest)
        is_destroyed = saved and (target is None or target.modified < saved.content.modified)
        if is_destroyed or (has_backup and self._is_from_backup()):
            return self._decide_destroyed(saved)
        if self._undone is None:
            return Decision(key, self._remark) if self._remark else None
        if target is None and self._undoes_null and not has_backup:
            return Decision(key, Outcome.UNRECOVERABLE)  # the write may have replaced an object
        if _look_alike(latest, target):
            return None
        return Decision(key, Outcome.GOES if target is None or target.marker else Outcome.RETURNS, latest, target)

    def _is_from_backup(self) -> bool:
        """Returns whether an earlier undo took a version from a backup that is recent enough to be a bad change."""
        latest = self._latest
        if latest is None or latest.marker or self._undone or latest.modified < self._selection.spec.since:
            return False
        writer = read_writer(latest.headers)
        return writer.user == UNDO_USER and writer.saved >= self._selection.spec.since

    def _decide_written_since_start(self, latest: ObjectRow) -> Decision | None:
        writer = read_writer(latest.headers)
        if (latest.modified == self._selection.until or self._selection.is_strong) and writer.user == UNDO_USER:
            outcome = Outcome.GOES if latest.marker else Outcome.RETURNS if writer.source else Outcome.FROM_BACKUP
            return Decision(self.key, outcome, is_done=True)
        return Decision(self.key, Outcome.CHANGED_LATER) if self._remark or self._undone else None

    def _decide_destroyed(self, saved: SavedVersion | None) -> Decision | None:
        """Decides a key whose state of that time is only in the backup."""
        if _look_alike(self._latest, saved.content if saved else None):
            return None
        if self._undone is None and not self._selection.spec.selects(UNKNOWN):
            return Decision(self.key, Outcome.UNATTRIBUTED)  # a permanent deletion leaves no writer
        if saved is None or saved.content.marker:
            return Decision(self.key, Outcome.GOES, self._latest)
        needs_key = object_encryption(saved.content.sealing).mode is EncryptionMode.CUSTOMER_KEY
        if saved.lacks_data or (needs_key and self._selection.is_strong):
            return Decision(self.key, Outcome.UNRECOVERABLE)
        return Decision(self.key, Outcome.FROM_BACKUP, self._latest, saved=saved)


def decode_returning_headers(encoded: bytes) -> ObjectHeaders:
    """Decodes the headers that a version keeps when it returns."""
    return replace(decode_headers(encoded), restored_until_ms=0, origin=None, lock=None)


def _look_alike(current: ObjectRow | None, wanted: ObjectRow | Content | None) -> bool:
    """Returns whether a reader of the key would see no difference."""
    if current is None or current.marker:
        return wanted is None or wanted.marker
    if wanted is None or wanted.marker or (current.etag, current.checksum) != (wanted.etag, wanted.checksum):
        return False
    encryption = object_encryption(current.sealing)
    if encryption.mode is EncryptionMode.CUSTOMER_KEY and current.sealing != wanted.sealing:
        return False  # the same bytes may now be under an intruder's key
    has_same_headers = decode_returning_headers(current.headers) == decode_returning_headers(wanted.headers)
    return has_same_headers and encryption == object_encryption(wanted.sealing)
