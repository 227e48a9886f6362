"""Decides what an undo does with each key.

It selects the changes, and `dwd.objects.rewind` chooses what returns, as it does for a restore. A version that an
earlier undo wrote stands for the version that it brought back, so undos can follow each other.

A destroyed version, which the trash or a backup still has, counts like any other if its destruction is selected.
"""

from dataclasses import replace
from enum import Enum, StrEnum, auto
from typing import NamedTuple

from dwd.base.errors import PermissionDenied
from dwd.base.formats.classification import UNCLASSIFIED, Classification
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp
from dwd.base.versions import NULL_VERSION, UNLOCKED
from dwd.base.writers import LIFECYCLE_RULE, UNKNOWN, Writer, read_writer
from dwd.features.backup.core.saved import SavedVersion, VersionName
from dwd.features.undo.spec import UNDO_USER, UndoSpec
from dwd.meta.core.shard.replication.rows import Content
from dwd.meta.core.shard.rows import ObjectRow
from dwd.meta.core.shard.trash.commands import TrashEntry
from dwd.objects.at_rest import object_encryption
from dwd.objects.class_retention import require_class_kept
from dwd.objects.core.edits import Reverted, revert_edits
from dwd.objects.core.headers import decode_headers, decode_returning_headers
from dwd.objects.encryption import EncryptionMode
from dwd.objects.rewind import PastVersion, Removal, Rewind, read_version
from dwd.objects.values import Caller

NO_END = Stamp(1 << 62)
_NEVER = Stamp(0)
_ADMIN = Caller(user=UNDO_USER, access_key="", admin=True)
MISSING_MAX = 2_000
"""The most destroyed versions of one key that a decision names."""


class Outcome(StrEnum):
    RETURNS = "returns"
    FROM_TRASH = "from_trash"
    FROM_BACKUP = "from_backup"
    GOES = "goes"
    EDITS_REVERTED = "edits_reverted"
    EDITS_STAY = "edits_stay"
    CHANGED_LATER = "changed_later"
    STAYS_DELETED = "stays_deleted"
    UNATTRIBUTED = "unattributed"
    UNRECOVERABLE = "unrecoverable"


ACTIONS = frozenset({Outcome.RETURNS, Outcome.FROM_TRASH, Outcome.FROM_BACKUP, Outcome.GOES, Outcome.EDITS_REVERTED})


class Decision(NamedTuple):
    """The outcome for one key. `source` or `saved` is the version that it returns to."""

    key: str
    outcome: Outcome
    latest: ObjectRow | None = None
    source: ObjectRow | None = None
    saved: SavedVersion | None = None
    is_done: bool = False
    """Whether this job has already written the key."""
    trashed: TrashEntry | None = None
    """The entry that has `source`, if that is in the trash."""
    missing: tuple[TrashEntry | SavedVersion, ...] = ()
    """The permanently deleted versions that return under their own IDs, newest first."""
    obstacle: ObjectRow | None = None
    """The undone null version that goes to the trash, because one of those needs its ID."""
    writer: Writer = UNKNOWN
    """Who made the last change that is undone."""
    is_partial: bool = False
    """Whether some destroyed version stays missing even after the key is written."""
    edited: tuple[ObjectRow, ...] = ()
    """The versions whose tags or ACL are reverted."""
    keeps_edits: bool = False
    """Whether a selected edit of some version cannot be reverted."""

    @property
    def needs_write(self) -> bool:
        """Whether the key needs a new latest version, or a deletion."""
        return not self.is_done and bool(self.latest or self.source or self.saved)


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
    created: Stamp = _NEVER
    """The bucket's creation time, which names its trash."""
    recorded_after: Stamp = NO_END
    """The time after which the trash or a continuous backup has every destroyed version."""
    is_versioned: bool = True
    own: Writer | None = None
    """The job, as the writer of its changes."""
    undo_periods: tuple[tuple[int, int], ...] = ()
    """When earlier undos ran. Without a trash, nothing else explains the tombstones of the keys that they removed."""
    classes: Classification = UNCLASSIFIED
    """The bucket's data classes. Tags stay if they make a class hold or retain a version at `now_unix_ms`."""
    now_unix_ms: int = 0

    def is_recorded(self, stamp: int) -> bool:
        return stamp > self.recorded_after

    def selects(self, stamp: Stamp, writer: Writer) -> bool:
        if not self.spec.since <= stamp < self.until:
            return False
        return self.spec.selects(writer) or (writer == LIFECYCLE_RULE and self.expiry[0] <= stamp < self.expiry[1])

    def revert_edits(self, row: ObjectRow) -> Reverted:
        reverted = revert_edits(row.headers, row.lock, self.spec.since, self.selects)
        if self.classes.has_retention_or_hold:
            try:
                require_class_kept(self.classes, _ADMIN, row, decode_headers(reverted.headers), self.now_unix_ms)
            except PermissionDenied:
                return revert_edits(row.headers, row.lock, self.spec.since, self.selects, keeps_tags=True)
        return reverted


class _Nulls(Enum):
    """What the newer changes of a key imply for its older null versions."""

    OPEN = auto()
    WITHDRAWN = auto()
    """An earlier undo has removed the key, and so has undone the overwrites before that."""
    DELETED = auto()
    """A deletion that stays would have removed any of them."""
    LOST = auto()
    """The one to return to is in no record."""


class KeyHistory:
    """Summarizes one key's versions, which are added newest first, in bounded memory."""

    def __init__(self, key: str, selection: Selection) -> None:
        self.key, self._selection = key, selection
        self.has_matched = False
        """Whether any change of the key is selected."""
        self.may_hide_loss = False
        """Whether an undone change may have destroyed an object that is newer than any record."""
        self._writer = UNKNOWN
        self._is_in_trash = False
        self._latest: ObjectRow | None = None
        self._rewind = Rewind(is_versioned=selection.is_versioned)
        self._is_settled = False
        """Whether older versions can no longer change the target."""
        self._undoes = False
        """Whether a change after the target is undone."""
        self._undone_null: Stamp | None = None
        """When the oldest undone null version was written. That may have destroyed an earlier one."""
        self._is_thinned = False
        """Whether the trash has dropped the state before that version, and no older one lasted until the start."""
        self._nulls = _Nulls.OPEN
        self._null_write: Removal | None = None
        """The oldest write of a null version so far, which has replaced any null version before it."""
        self._deletion: Stamp | None = None
        """The time of a deletion whose object has not been added."""
        self._since_start: Outcome | None = None
        """The outcome if the key was deleted while the job ran."""
        self._is_doubtful = False
        """Whether reaching the target undoes a change whose writer is unknown."""
        self._remark: Outcome | None = None
        self._awaited: Writer | None = None
        """An earlier undo, until the version that it brought back is added. The newer ones are undone already."""
        self._missing: list[TrashEntry | SavedVersion] = []
        self._obstacle: ObjectRow | None = None
        self._left_missing: Outcome | None = None
        """Why a permanently deleted version does not return."""
        self._edited: list[ObjectRow] = []
        self._keeps_edits = False

    def add(self, row: ObjectRow) -> None:
        self._latest = self._latest or row
        self._add(read_version(row))

    def add_trashed(self, entry: TrashEntry) -> None:
        self._is_in_trash = True
        if entry.removed_by == self._selection.own:
            self._since_start = Outcome.GOES
        self._add(read_version(entry))

    def add_saved(self, saved: SavedVersion) -> None:
        """Adds a version from a backup, where only the write that replaced it tells who removed it."""
        is_null, since = saved.name.version == NULL_VERSION, self._selection.spec.since
        removal = Removal(self._deletion or since, UNKNOWN, is_overwrite=False)
        if is_null and self._null_write and not self._deletion:
            removal = self._null_write
        self._add(PastVersion(saved.content, is_null, saved, removal))

    def add_edited(self, row: ObjectRow) -> None:
        reverted = self._selection.revert_edits(row)
        self.has_matched |= reverted.has_matched
        if self._selection.selects(row.modified, read_writer(row.headers)):
            return  # the whole version is undone
        self._keeps_edits |= reverted.is_partial
        if reverted.headers != row.headers and len(self._edited) < MISSING_MAX:
            self._edited.append(row)

    def add_deletion(self, stamp: Stamp) -> None:
        if stamp >= self._selection.until:
            self._since_start = self._since_start or Outcome.CHANGED_LATER
        else:
            self._deletion = stamp

    def decide(self, saved: SavedVersion | None = None, *, has_backup: bool = False) -> Decision | None:
        """Returns the key's outcome, or None if there is nothing to say. `saved` is a last version to add."""
        if saved:
            self.add_saved(saved)
        if has_backup:
            self._stop_awaiting()
        decision, missing = self._decide_latest(has_backup=has_backup), tuple(self._missing)
        is_partial = self._left_missing is not None
        if decision is None or decision.outcome in {Outcome.CHANGED_LATER, Outcome.STAYS_DELETED}:
            if missing:
                is_trashed = isinstance(missing[0], TrashEntry)
                decision = Decision(self.key, Outcome.FROM_TRASH if is_trashed else Outcome.FROM_BACKUP)
            elif self._left_missing:
                decision, is_partial = Decision(self.key, self._left_missing), False
            elif self._edited or self._keeps_edits:
                decision = Decision(self.key, Outcome.EDITS_REVERTED if self._edited else Outcome.EDITS_STAY)
        return decision and decision._replace(
            missing=missing,
            obstacle=self._obstacle,
            writer=self._writer,
            is_partial=is_partial,
            edited=tuple(self._edited),
            keeps_edits=self._keeps_edits,
        )

    def _add(self, version: PastVersion) -> None:
        stamp, writer = version.content.modified, read_writer(version.content.headers)
        if self._rewind.has_added(version):
            return
        if removal := version.removal:
            self._note_change(removal.stamp, removal.by)
            if version.is_null and removal.stamp >= self._selection.spec.since:
                self._is_thinned = False
        is_selected = self._note_change(stamp, writer)
        undoes_removal = self._may_undo_removal(version)
        if self._rewind.add(version, undoes_write=is_selected, undoes_removal=undoes_removal):
            self._collect_missing(version)
        if not self._is_settled:
            if is_selected and version.is_null:
                self.may_hide_loss |= not self._selection.is_recorded(stamp)
            if self._deletion and isinstance(version.record, SavedVersion):
                self.may_hide_loss |= not self._selection.is_recorded(self._deletion)
            self._advance(version, writer, undoes_removal=undoes_removal)
        elif is_selected or (removal and not _is_back(version) and self._selection.selects(removal.stamp, removal.by)):
            self._remark = self._remark or Outcome.CHANGED_LATER
        self._deletion = None
        if version.is_null:
            self._null_write = Removal(stamp, writer, is_overwrite=True)

    def _note_change(self, stamp: Stamp, writer: Writer) -> bool:
        is_selected = self._selection.selects(stamp, writer)
        if is_selected and not self.has_matched:
            self.has_matched, self._writer = True, writer
        return is_selected

    def _is_unattributed(self, stamp: Stamp, writer: Writer) -> bool:
        return writer == UNKNOWN and self._selection.spec.since <= stamp < self._selection.until

    def _collect_missing(self, version: PastVersion) -> None:
        """Notes a version that can return under its own ID."""
        record, removal = version.record, version.removal
        if not (isinstance(record, TrashEntry | SavedVersion) and removal):
            return
        if version.is_null and self._awaited and self._awaited.saved == version.content.modified:
            return  # an undo that suspended versioning has brought it back under a new ID
        obstacle = self._rewind.find_obstacle(version)
        if self._selection.selects(removal.stamp, removal.by):
            is_locked = obstacle and (obstacle.lock != UNLOCKED or self._selection.classes.has_retention_or_hold)
            if is_locked or (isinstance(record, SavedVersion) and (record.lacks_data or obstacle)):
                self._left_missing = Outcome.UNRECOVERABLE
            elif len(self._missing) < MISSING_MAX:
                self._missing.append(record)
                self._obstacle = obstacle or self._obstacle
                if isinstance(record, TrashEntry):
                    self.add_edited(record.object)
        elif not self._returns_as_copy(version):
            self._left_missing = self._left_missing or Outcome.UNATTRIBUTED

    def _returns_as_copy(self, version: PastVersion) -> bool:
        if self._awaited:
            return version.content.modified in {self._awaited.source, self._awaited.saved}
        return self._undoes and not (self._is_settled or self._is_doubtful)

    def _advance(self, version: PastVersion, writer: Writer, *, undoes_removal: bool) -> None:
        """Notes what is undone on the way to the target. If an earlier undo wrote that, its source is judged too."""
        stamp, rewind = version.content.modified, self._rewind
        awaited = self._awaited and (self._awaited.source or self._awaited.saved)
        if awaited is not None and stamp > awaited:
            return
        if stamp == awaited:
            self._awaited = None
        else:
            was_awaiting = self._awaited is not None
            self._stop_awaiting()
            if self._is_settled or not (was_awaiting or self._pass_removal(version, is_undone=undoes_removal)):
                return
        if self._selection.selects(stamp, writer):
            rewind.target, self._undoes = None, True
            if version.is_null:
                self._undone_null, record = stamp, version.record
                self._is_thinned = isinstance(record, TrashEntry) and record.thinned >= self._selection.spec.since
            return
        if rewind.target is None or rewind.target is version:
            rewind.target = self._without_edits(version)
        if writer.user == UNDO_USER:
            self._awaited = writer
        else:
            self._is_settled = True
            if self._is_unattributed(stamp, writer):
                self._remark = Outcome.UNATTRIBUTED

    def _without_edits(self, version: PastVersion) -> PastVersion:
        if not isinstance(row := version.content, ObjectRow):
            return version
        reverted = self._selection.revert_edits(row)
        self._keeps_edits |= reverted.is_partial
        return (
            version
            if reverted.headers == row.headers
            else version._replace(content=replace(row, headers=reverted.headers))
        )

    def _stop_awaiting(self) -> None:
        """Handles an earlier undo whose source is in no record. A recent one from a backup may be a bad change."""
        awaited, self._awaited, spec = self._awaited, None, self._selection.spec
        if awaited and awaited.saved >= spec.since and not self._undoes:
            self._rewind.target, self._undoes, self._is_doubtful = None, True, not spec.selects(UNKNOWN)
        elif awaited:
            self._is_settled = True

    def _may_undo_removal(self, version: PastVersion) -> bool:
        """Returns whether a selected change, or one by an unknown writer, has destroyed the version."""
        if (removal := version.removal) is None or self._is_null_gone(version):
            return False
        return self._selection.selects(removal.stamp, removal.by) or self._is_unattributed(removal.stamp, removal.by)

    def _is_null_gone(self, version: PastVersion) -> bool:
        return version.is_null and self._nulls in {_Nulls.DELETED, _Nulls.LOST}

    def _pass_removal(self, version: PastVersion, *, is_undone: bool) -> bool:
        """Notes the version's removal, and returns whether it would exist without the undone changes."""
        if (removal := version.removal) is None:
            return True
        if is_undone:
            self._is_doubtful |= not (self._undoes or self._selection.selects(removal.stamp, removal.by))
            self._undoes = True
        elif version.is_null and not self._is_null_gone(version):
            self._keep_null_removal(removal)
        return is_undone

    def _keep_null_removal(self, removal: Removal) -> None:
        if not removal.is_overwrite:
            self._nulls = _Nulls.WITHDRAWN if removal.by.user == UNDO_USER else _Nulls.DELETED
        elif self._undoes and self._nulls is _Nulls.OPEN:
            self._nulls = _Nulls.LOST

    def _decide_latest(self, *, has_backup: bool) -> Decision | None:
        key, latest, target = self.key, self._latest, self._rewind.target
        if latest and latest.modified >= self._selection.until:
            return self._decide_written_since_start(latest)
        if latest is None and self._since_start:
            is_own = self._since_start is Outcome.GOES
            return Decision(key, self._since_start, is_done=is_own) if self.has_matched or self._undoes else None
        if self._is_lost(has_backup=has_backup):
            return Decision(key, Outcome.UNRECOVERABLE)
        if not self._undoes:
            return Decision(key, self._remark) if self._remark else None
        if _look_alike(latest, target.content if target else None):
            was_created = latest is None and self._is_in_trash and self._writer.user not in {"", UNDO_USER}
            return Decision(key, Outcome.STAYS_DELETED) if was_created else None
        return Decision(key, Outcome.UNATTRIBUTED) if self._is_doubtful else self._decide_return(target)

    def _is_lost(self, *, has_backup: bool) -> bool:
        """Returns whether a change may have destroyed an object that is in no record."""
        selection, deletion = self._selection, self._deletion
        if self._is_thinned:
            return True
        if self._rewind.target or self._nulls is not _Nulls.OPEN:
            return self._nulls is _Nulls.LOST
        if deletion and not selection.is_recorded(deletion):
            previous = self._rewind.previous
            if previous and not previous.content.marker and read_writer(previous.content.headers).user == UNDO_USER:
                return selection.spec.selects(UNKNOWN) and not has_backup
            return not any(first <= deletion <= last for first, last in selection.undo_periods)
        return self._undone_null is not None and not (has_backup or selection.is_recorded(self._undone_null))

    def _decide_return(self, target: PastVersion | None) -> Decision | None:
        if target is None:
            return Decision(self.key, Outcome.GOES, self._latest)
        key, latest, content, record = self.key, self._latest, target.content, target.record
        if not self._rewind.needs_copy(in_place=record in self._missing[:1]):
            return None  # it becomes the latest version under its own ID
        if isinstance(content, ObjectRow):
            trashed = record if isinstance(record, TrashEntry) else None
            outcome = Outcome.GOES if content.marker else Outcome.FROM_TRASH if trashed else Outcome.RETURNS
            return Decision(key, outcome, latest, content, trashed=trashed)
        if content.marker or not isinstance(record, SavedVersion):
            return Decision(key, Outcome.GOES, latest)
        needs_key = object_encryption(content.sealing).mode is EncryptionMode.CUSTOMER_KEY
        if record.lacks_data or (needs_key and self._selection.is_strong):
            return Decision(key, Outcome.UNRECOVERABLE)
        return Decision(key, Outcome.FROM_BACKUP, latest, saved=record)

    def _decide_written_since_start(self, latest: ObjectRow) -> Decision | None:
        writer, selection = read_writer(latest.headers), self._selection
        if (latest.modified == selection.until or selection.is_strong) and writer.user == UNDO_USER:
            returned = Outcome.RETURNS if selection.is_versioned else Outcome.FROM_TRASH
            outcome = Outcome.GOES if latest.marker else returned if writer.source else Outcome.FROM_BACKUP
            return Decision(self.key, outcome, is_done=True)
        return Decision(self.key, Outcome.CHANGED_LATER) if self.has_matched else None


def _is_back(version: PastVersion) -> bool:
    """Returns whether a destroyed version has returned from the trash under its own ID."""
    return version.removal is not None and version.removal.is_restored and not version.is_null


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


def mark_skipped(decisions: list[Decision], changed: set[str], unreadable: set[VersionName]) -> list[Decision]:
    """Corrects the outcomes of the keys that clients have changed, or whose data the repository cannot supply."""

    def correct(decision: Decision) -> Decision:
        lost = count_unreadable(decision, unreadable)
        is_all_lost = lost and lost == len(decision.missing) and not decision.needs_write
        if is_all_lost or (decision.saved and decision.saved.name in unreadable):
            return Decision(decision.key, Outcome.UNRECOVERABLE)
        if decision.key in changed:
            return Decision(decision.key, Outcome.CHANGED_LATER)
        return decision._replace(is_partial=True) if lost else decision

    return list(map(correct, decisions))


def count_unreadable(decision: Decision, unreadable: set[VersionName]) -> int:
    return sum(isinstance(version, SavedVersion) and version.name in unreadable for version in decision.missing)
