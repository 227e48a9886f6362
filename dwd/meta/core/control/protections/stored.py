"""Reads and writes classifications. A classification is a bucket's data labels, retention periods and legal holds.

From version 19 of the control Raft group on, classifications are stored in these places:

    for a bucket           the table `bucket_documents`, with the kind "classification"
    for a deleted bucket   the table `records`, at the path classes/NAME
    for all buckets        the table `records`, at the path classes/*

Hazard: every replica encodes classifications itself, and all must write the same bytes, whichever release they run. So
a new classification field needs a new control group version.
"""

from collections.abc import Iterable

from dwd.base import subjects
from dwd.base.errors import Corrupt
from dwd.base.formats.classification import (
    ALL_BUCKETS,
    CLASSIFICATION,
    RECORD_KIND,
    UNCLASSIFIED,
    Classification,
    decode_classification,
    encode_classification,
)
from dwd.meta.core.control import documents
from dwd.meta.core.control.documents import ENABLED, OBJECT_LOCK, VERSIONING
from dwd.meta.core.control.events import table
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.control.protections.entries import merge_classifications
from dwd.meta.core.control.rows import BucketState
from dwd.meta.core.control.state import Control, Part
from dwd.meta.core.tx import At, Reader

ENDED = "protection.ended"
"""The kind of event that is recorded when a protection ends."""
FOLDER = f"{RECORD_KIND}/"


def try_decode(document: bytes) -> Classification | None:
    """Decodes a classification, or returns None if it is corrupt."""
    try:
        return decode_classification(document)
    except Corrupt:
        return None


def read(reader: Reader, name: str) -> Classification | None:
    """Returns the classification of `name`, or None if it is corrupt.

    A corrupt classification is left in place, so that requests keep failing closed.
    """
    from_document, from_record = try_decode(read_document(reader, name)), try_decode(_read_record(reader, name))
    return None if from_document is None or from_record is None else merge_classifications(from_document, from_record)


def read_cluster_wide(reader: Reader) -> Classification:
    """Returns the cluster-wide retention periods and legal holds."""
    return try_decode(_read_record(reader, ALL_BUCKETS)) or UNCLASSIFIED


def list_classified_buckets(reader: Reader) -> list[str]:
    """Returns the names of the buckets that have a classification, including deleted buckets."""
    rows = reader.rows("SELECT path FROM records WHERE path > ? AND path < ?", (FOLDER, f"{RECORD_KIND}0"))
    deleted = {path.removeprefix(FOLDER) for (path,) in rows} - {ALL_BUCKETS}
    return sorted(deleted.union(documents.buckets_with_document(reader, CLASSIFICATION)))


def read_document(reader: Reader, bucket: str, kind: str = CLASSIFICATION) -> bytes:
    row = reader.row("SELECT document FROM bucket_documents WHERE bucket = ? AND kind = ?", (bucket, kind))
    return b"" if row is None else bytes(row[0])


def write(control: Control, name: str, value: Classification, at: At) -> list[str]:
    """Stores the classification in the bucket's document, or in a record if there is no such bucket.

    If the classification has a retention or hold and the bucket has no object lock yet, this also enables versioning
    and object lock. It then returns the kinds of those two documents, and otherwise an empty list.
    """
    exists = control.tx.row("SELECT 1 FROM buckets WHERE name = ?", (name,)) is not None
    _write_record(control, name, b"" if exists else encode_classification(value), at)
    if not exists:
        return []
    if merge_classifications(try_decode(read_document(control.tx, name)) or UNCLASSIFIED) != value:
        write_document(control, name, CLASSIFICATION, encode_classification(value), at)
    if not value.has_retention_or_hold or read_document(control.tx, name, OBJECT_LOCK):
        return []
    for kind in (VERSIONING, OBJECT_LOCK):
        write_document(control, name, kind, ENABLED, at)
    return [VERSIONING, OBJECT_LOCK]


def write_document(control: Control, bucket: str, kind: str, text: bytes, at: At) -> None:
    """Sets one of a bucket's configuration documents, or deletes it if `text` is empty.

    It also advances the bucket's epoch, the counter by which shards detect writes that use outdated settings.
    """
    tx = control.tx
    if text:
        tx.run("INSERT OR REPLACE INTO bucket_documents VALUES (?, ?, ?, ?)", (bucket, kind, text, at.stamp))
    else:
        tx.run("DELETE FROM bucket_documents WHERE bucket = ? AND kind = ?", (bucket, kind))
    tx.run("UPDATE buckets SET epoch = ? WHERE name = ? AND state = ?", (at.index, bucket, BucketState.ACTIVE))
    control.touched.add(Part.BUCKETS)


def record_ended_protections(control: Control, name: str, ends: Iterable[str], at: At, *, by: str = "") -> None:
    """Writes one event for each protection that has ended."""
    place, about = ("all buckets", ()) if name == ALL_BUCKETS else (f"bucket {name}", (subjects.bucket(name),))
    events = [
        RecordEvent(kind=ENDED, text=f"The {protection} ended for {place}", about=about, by=by) for protection in ends
    ]
    _ = table.write(control, events, at, None)


def _read_record(reader: Reader, name: str) -> bytes:
    row = reader.row("SELECT body FROM records WHERE path = ?", (FOLDER + name,))
    return b"" if row is None else bytes(row[0])


def _write_record(control: Control, name: str, body: bytes, at: At) -> None:
    if body == _read_record(control.tx, name):
        return
    if body:
        control.tx.run("INSERT OR REPLACE INTO records VALUES (?, ?, ?, x'')", (FOLDER + name, at.index, body))
    else:
        control.tx.run("DELETE FROM records WHERE path = ?", (FOLDER + name,))
    control.touched.add(Part.RECORDS)
