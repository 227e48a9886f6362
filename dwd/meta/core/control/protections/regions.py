"""Replicates the protections of buckets between regions: labels, retentions, legal holds and compliance frameworks.

A bucket's labels, retentions and holds together are its classification. Regions replicate CRDT maps called accounts,
whose entries are called notes. Each bucket name has a protection account, with one note for each protection:

    note's name                                      note's value
    label:DIGEST, retention:CLASS, hold:CLASS:NAME   a classification that contains only this protection
    exception:CLASS                                  the cluster-wide retention (seconds) that the bucket is exempt from
    framework:NAME                                   "on"

CLASS is a data class. An edit removes only the notes that it has seen. Among concurrent retentions, the longest wins.

Regions whose control Raft group is below version 19 do not know protection accounts. Two measures keep them working:

* A protection account is stored as a user account, under a name that no user can have. So older regions still forward
  it, and all regions compute the same digest of their accounts.
* The bucket's own account also carries the whole classification as one document, which older regions read. Beside that
  document, the note `itemised` names the edit of the protection account that made the same change. A newer region uses
  the document until that edit arrives, and ignores the document afterward.
"""

from collections.abc import Iterable, Iterator

from dwd.base.crdt.clock import covers
from dwd.base.crdt.notes import Notes
from dwd.base.formats.classification import (
    ALL_BUCKETS,
    CLASSIFICATION,
    RECORDS_VERSION,
    UNCLASSIFIED,
    Classification,
    encode_classification,
)
from dwd.base.formats.compliance import Framework
from dwd.base.ids import Stamp
from dwd.base.settings.frameworks import ENABLED, parse_framework_key
from dwd.meta.core.control.documents import VERSIONING
from dwd.meta.core.control.events import of_cluster, table
from dwd.meta.core.control.protections import stored
from dwd.meta.core.control.protections.entries import (
    HOLD,
    LABEL,
    RETENTION,
    describe_removed,
    merge_classifications,
    split_classification,
)
from dwd.meta.core.control.replication import accounts
from dwd.meta.core.control.replication.accounts import DOCUMENT, DOCUMENT_ENCODING, PROTECTIONS
from dwd.meta.core.control.replication.commands import Account, AccountKind
from dwd.meta.core.control.settings import table as settings
from dwd.meta.core.control.settings.commands import ChangeSettings, SettingEdit
from dwd.meta.core.control.state import Control
from dwd.meta.core.tx import At, Reader, has_version

ITEMISED = "itemised"
ANOTHER_REGION = "another region"
_EXCEPTION, _FRAMEWORK = "exception:", "framework:"
_WHOLE = DOCUMENT + CLASSIFICATION


def is_replicated(reader: Reader) -> bool:
    return has_version(reader, RECORDS_VERSION) and accounts.is_replicated(reader)


def read_protection_account(reader: Reader, name: str) -> Account:
    return accounts.find(reader, AccountKind.USER, PROTECTIONS + name)


def list_protected_names(reader: Reader) -> list[str]:
    """Returns the names of the buckets that have a protection account, the replicated record of their protections."""
    statement = "SELECT name FROM accounts WHERE kind = ? AND name GLOB ? ORDER BY 1"
    rows = reader.rows(statement, (AccountKind.USER, f"{PROTECTIONS}*")) if is_replicated(reader) else ()
    return [name.removeprefix(PROTECTIONS) for (name,) in rows]


def start_replication(control: Control, at: At) -> None:
    """Starts replicating all existing protections. It is called when the cluster becomes a region of a federation."""
    for name in (ALL_BUCKETS, *stored.list_classified_buckets(control.tx)) if is_replicated(control.tx) else ():
        replicate_classification(control, name, UNCLASSIFIED, stored.read(control.tx, name) or UNCLASSIFIED, at)
    for (key,) in list(control.tx.rows("SELECT name FROM settings WHERE value = 'on' ORDER BY 1")):
        if scope := parse_framework_key(key):
            replicate_framework(control, scope.bucket or ALL_BUCKETS, scope.framework, at, on=True)


def replicate_classification(
    control: Control, name: str, before: Classification, after: Classification, at: At
) -> None:
    """Replicates a local change of classification to the other regions, by recording it in the replicated accounts."""
    tx = control.tx
    if not is_replicated(tx) or before == after == UNCLASSIFIED:
        return
    account = read_protection_account(tx, name)
    changes = _diff_notes(tx, name, account.notes, before, after)
    bucket, whole = _find_bucket_account(tx, name), stored.read_document(tx, name).decode(DOCUMENT_ENCODING)
    if not changes and before == after and (not bucket.identity or bucket.notes.values(_WHOLE) == (whole,)):
        return
    dot = accounts.next_edit_id(tx, at)
    accounts.edit(control, account, changes, at)
    if bucket.identity:
        accounts.edit(control, bucket, {_WHOLE: whole or None, ITEMISED: str(dot)}, at)


def replicate_documents(control: Control, bucket: str, kinds: Iterable[str], at: At) -> None:
    """Replicates the bucket's configuration documents of the given kinds.

    It is called for documents that a protection has set, such as the one that enables versioning.
    """
    changes = {
        DOCUMENT + kind: stored.read_document(control.tx, bucket, kind).decode(DOCUMENT_ENCODING) for kind in kinds
    }
    if changes and (account := _find_bucket_account(control.tx, bucket)).identity:
        accounts.edit(control, account, changes, at)


def replicate_framework(control: Control, name: str, framework: Framework, at: At, *, on: bool) -> None:
    if is_replicated(control.tx):
        accounts.edit(
            control, read_protection_account(control.tx, name), {_FRAMEWORK + framework: "on" if on else None}, at
        )


def apply_account(control: Control, old: Account, new: Account, at: At) -> None:
    """Updates the local compliance framework settings and classifications after another region's edits were merged.

    `old` and `new` are the protection account before and after the merge.
    """
    name = new.name.removeprefix(PROTECTIONS)
    for framework in Framework:
        was_noted, is_noted = (bool(account.notes.values(_FRAMEWORK + framework)) for account in (old, new))
        is_on = _is_framework_enabled(control.tx, name, framework)
        if is_noted != is_on and (is_noted or was_noted):
            _switch_framework(control, name, framework, at, on=is_noted)
        elif is_noted and not was_noted:  # it was enabled here below version 19, and the other region has not seen that
            replicate_framework(control, name, framework, at, on=True)
    before = stored.read_cluster_wide(control.tx)
    update_classification(control, name, at)
    if stored.read_cluster_wide(control.tx) != before:
        for bucket in stored.list_classified_buckets(control.tx):
            update_classification(control, bucket, at, record=False)


def update_classification(control: Control, name: str, at: At, *, record: bool = True) -> None:
    """Recomputes the classification of bucket `name` from its replicated accounts, and stores it.

    With `record`, it writes an event for each protection that ends.
    """
    tx = control.tx
    if unreadable := [
        document for document in _find_unapplied_documents(tx, name) if stored.try_decode(document) is None
    ]:
        if stored.read_document(tx, name) != unreadable[-1]:
            stored.write_document(control, name, CLASSIFICATION, unreadable[-1], at)
        return
    before, after = stored.read(tx, name) or UNCLASSIFIED, _compute_classification(tx, name)
    if stored.write(control, name, after, at):
        # The note of the object lock could replace one that has a default retention, and has not arrived yet.
        replicate_documents(control, name, [VERSIONING], at)
    # The region that placed a hold for all buckets may not know these labels. They last as long as the hold.
    held_classes = {hold.data_class for hold in after.holds if hold.everywhere and hold not in before.holds}
    if labels := split_classification(
        Classification(labels=tuple(label for label in after.labels if label.data_class in held_classes))
    ):
        label_notes = {key: encode_classification(entry).decode() for key, entry in labels.items()}
        accounts.edit(control, read_protection_account(tx, name), label_notes, at)
    stored.record_ended_protections(
        control, name, describe_removed(before, after) if record else (), at, by=ANOTHER_REGION
    )


def find_unapplied_account(reader: Reader, name: str) -> Account | None:
    """Returns the protection account of `name` if the local settings do not match it yet, and otherwise None.

    That happens if the account arrived before the control group reached version 19.
    """
    account = read_protection_account(reader, name)
    lacks_framework = any(
        account.notes.values(_FRAMEWORK + framework) and not _is_framework_enabled(reader, name, framework)
        for framework in Framework
    )
    return account if lacks_framework or stored.read(reader, name) != _compute_classification(reader, name) else None


def _diff_notes(
    reader: Reader, name: str, notes: Notes, before: Classification, after: Classification
) -> dict[str, str | None]:
    """Returns the changes to the account's notes that turn `before` into `after`. A value of None removes a note.

    A bucket's copy of a cluster-wide hold gets no note, so that the copy ends with the original. A new hold or
    retention rewrites the notes for the labels of its data class. Otherwise a concurrent label removal could leave the
    hold or retention protecting no objects.
    """
    cluster = UNCLASSIFIED if name == ALL_BUCKETS else stored.read_cluster_wide(reader)
    old, new, noted = split_classification(before), split_classification(after), {note.name for note in notes.kept}
    earlier = split_classification(_merge_readable_documents(_find_unapplied_documents(reader, name)))
    copies = split_classification(Classification(holds=cluster.holds))
    changes: dict[str, str | None] = dict.fromkeys(sorted((old.keys() - new.keys()) & noted))
    newly_protected = {hold.data_class for hold in after.holds if hold not in before.holds}
    newly_protected |= {
        retention.data_class
        for retention in after.retentions
        if retention.seconds > before.retention_seconds(retention.data_class)
    }
    for key, entry in new.items():
        is_copy = copies.get(key) == entry and key not in earlier
        if not is_copy and (key not in noted or entry != old.get(key) or entry.possible_classes() & newly_protected):
            changes[key] = encode_classification(entry).decode()
    exceptions = {
        _EXCEPTION + retention.data_class: str(retention.seconds)
        for retention in cluster.retentions
        if retention.data_class in after.possible_classes()
        and after.retention_seconds(retention.data_class) < retention.seconds
    }
    changes |= dict.fromkeys(sorted(key for key in noted - exceptions.keys() if key.startswith(_EXCEPTION)))
    return changes | {key: seconds for key, seconds in exceptions.items() if seconds not in notes.values(key)}


def _compute_classification(reader: Reader, name: str) -> Classification:
    """Computes the classification of `name` from its accounts and the cluster-wide protections."""
    notes = read_protection_account(reader, name).notes
    noted = (note.value.encode() for note in notes.kept if note.name.startswith((LABEL, RETENTION, HOLD)))
    own = _merge_readable_documents((*noted, *_find_unapplied_documents(reader, name)))
    cluster, classes = stored.read_cluster_wide(reader), own.possible_classes()
    retentions = tuple(
        retention
        for retention in cluster.retentions
        if retention.data_class in classes
        and str(retention.seconds) not in notes.values(_EXCEPTION + retention.data_class)
    )
    holds = tuple(hold for hold in cluster.holds if hold.data_class in classes)
    return merge_classifications(own, Classification(retentions=retentions, holds=holds))


def _find_unapplied_documents(reader: Reader, name: str) -> Iterator[bytes]:
    """Yields the classification documents in the bucket's own account that must still be applied.

    A document is skipped once its protections have also arrived as individual notes in the protection account.
    """
    notes = _find_bucket_account(reader, name).notes
    seen = read_protection_account(reader, name).notes.seen
    marks = (note for note in notes.kept if note.name == ITEMISED and note.value.isdecimal())
    itemised = {note.dot for note in marks if covers(seen, Stamp(int(note.value)))}
    for note in notes.kept:
        if note.name == _WHOLE and note.dot not in itemised:
            yield note.value.encode(DOCUMENT_ENCODING)


def _merge_readable_documents(documents: Iterable[bytes]) -> Classification:
    return merge_classifications(*filter(None, map(stored.try_decode, documents)))


def _find_bucket_account(reader: Reader, name: str) -> Account:
    """Returns the account that replicates the bucket itself, not its protections.

    The account's `identity` is 0 if the bucket does not exist or is not replicated.
    """
    identity = accounts.identity_of(reader, name)
    return accounts.find(reader, AccountKind.BUCKET, name, identity)


def _make_setting_key(name: str, framework: Framework) -> str:
    return ENABLED[framework].key(bucket="" if name == ALL_BUCKETS else name)


def _is_framework_enabled(reader: Reader, name: str, framework: Framework) -> bool:
    return settings.read_setting(reader, _make_setting_key(name, framework)) == "on"


def _switch_framework(control: Control, name: str, framework: Framework, at: At, *, on: bool) -> None:
    """Turns a compliance framework on or off on behalf of another region.

    The change is added to the settings history, so that it is not mistaken for a manual edit.
    """
    change = ChangeSettings(
        edits=(SettingEdit(key=_make_setting_key(name, framework), value="on" if on else ""),), by=ANOTHER_REGION
    )
    _ = table.write(control, list(of_cluster.settings_changed_events(control.tx, change)), at, None)
    _ = settings.write_version(control, change, at)
    if not on:
        stored.record_ended_protections(control, name, [f"enforcement of {framework.label}"], at, by=ANOTHER_REGION)
