"""Stores bucket configuration documents, such as the policy, CORS, lifecycle and versioning.

The table `bucket_documents` has the key (bucket, kind), and holds the document and the time of its last change. It
exists from version 5 of the control Raft group. Most documents are opaque bytes here. `BucketRow` also reports the
versioning state, the object lock state, and when the bucket's content rules last changed.

Documents are deleted with the bucket. The bucket's classification (data labels, retention periods and legal holds) is
an exception: `dwd.meta.core.control.protections` also keeps it elsewhere.
"""

from dwd.base import gates
from dwd.base.errors import Busy, Conflict, InvalidArgument, NotFound
from dwd.base.formats.bucket_owners import OWNERS, decode_owner
from dwd.base.ids import Stamp
from dwd.meta.core.control.commands import SetBucketDocument
from dwd.meta.core.control.queries import BucketDocument, BucketDocumentsAnswer
from dwd.meta.core.control.rows import BucketState
from dwd.meta.core.control.state import Control, Part, check_name
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.tx import At, Reader, Tx, has_version, is_control

VERSION = gates.BUCKET_DOCUMENTS
"""The first version of the control group that has bucket documents."""
VERSIONING = "versioning"
OBJECT_LOCK = "object-lock"
ENABLED, SUSPENDED = b"enabled", b"suspended"
"""The possible contents of a VERSIONING document."""
RULES = "rules"
"""The kind of document that holds a bucket's content rules. `BucketRow` reports when they last changed."""
RULES_VERSION = gates.CONTENT_RULES
"""The first version in which every node enforces content rules."""
DOCUMENT_BYTES_MAX = 256 * 1024
KINDS_MAX = 64
"""The maximum number of documents per bucket."""
_TABLE = """
CREATE TABLE bucket_documents (
    bucket TEXT NOT NULL,
    kind TEXT NOT NULL,
    document BLOB NOT NULL,
    changed INTEGER NOT NULL,          -- stamp
    PRIMARY KEY (bucket, kind)
) STRICT, WITHOUT ROWID
"""


def upgrade(tx: Tx) -> None:
    """Creates the document table in the control group. Does nothing in other groups."""
    if is_control(tx):
        tx.run(_TABLE)


def upgrade_for_rules(_: Tx) -> None:
    """Does nothing, because the upgrade to RULES_VERSION changes no table."""


def is_supported(reader: Reader) -> bool:
    """Returns whether the control group's version supports bucket documents."""
    return has_version(reader, VERSION)


def set_document(control: Control, command: SetBucketDocument, at: At) -> Receipt:
    check_name(command.kind, "the kind of a document")
    if len(command.document) > DOCUMENT_BYTES_MAX:
        raise InvalidArgument("meta.blob_length", f"a document has at most {DOCUMENT_BYTES_MAX} bytes")
    if command.kind == VERSIONING and command.document not in {ENABLED, SUSPENDED}:
        raise InvalidArgument("meta.versioning", "a bucket that kept versions can suspend that, and not undo it")
    row = control.tx.row("SELECT state, epoch FROM buckets WHERE name = ?", (command.bucket,))
    if row is None:
        raise NotFound("objects.no_such_bucket", f"there is no bucket {command.bucket}", bucket=command.bucket)
    if row[0] != BucketState.ACTIVE:
        raise Busy("meta.bucket_sealed", f"bucket {command.bucket} is being deleted")
    _check_object_lock_rules(control, command)
    key = (command.bucket, command.kind)
    old = control.tx.row("SELECT document FROM bucket_documents WHERE bucket = ? AND kind = ?", key)
    if (b"" if old is None else old[0]) == command.document:
        return Receipt(index=at.index, stamp=at.stamp, existed=old is not None, count=row[1])
    is_history_stale = (history := command.history) and history.replaces != _read_document(
        control, command.bucket, history.kind
    )
    if is_history_stale or command.replaces not in {None, b"" if old is None else old[0]}:
        raise Conflict("meta.document_changed", f"the {command.kind} of bucket {command.bucket} changed meanwhile")
    count = control.tx.row("SELECT count(*) FROM bucket_documents WHERE bucket = ?", (command.bucket,)) or (0,)
    if old is None and count[0] >= KINDS_MAX:
        raise Busy("meta.documents", f"a bucket has at most {KINDS_MAX} documents")
    _apply_owner_change(control, command)
    if command.document:
        control.tx.run(
            "INSERT OR REPLACE INTO bucket_documents VALUES (?, ?, ?, ?)", (*key, command.document, at.stamp)
        )
    else:
        control.tx.run("DELETE FROM bucket_documents WHERE bucket = ? AND kind = ?", key)
    epoch = row[1]
    if command.fenced:
        epoch = at.index
        control.tx.run("UPDATE buckets SET epoch = ? WHERE name = ?", (epoch, command.bucket))
    control.touched.add(Part.BUCKETS)
    return Receipt(index=at.index, stamp=at.stamp, existed=old is not None, count=epoch)


def changes_owner(reader: Reader, command: SetBucketDocument) -> bool:
    return command.kind == OWNERS and has_version(reader, gates.BUCKET_OWNERS)


def _apply_owner_change(control: Control, command: SetBucketDocument) -> None:
    if not changes_owner(control.tx, command):
        return
    owner = decode_owner(command.document)
    if control.tx.row("SELECT 1 FROM users WHERE name = ?", (owner,)) is None:
        raise NotFound("meta.no_such_user", f"there is no user {owner}")
    control.tx.run("UPDATE buckets SET owner = ? WHERE name = ?", (owner, command.bucket))
    control.touched.add(Part.QUOTAS)


def _check_object_lock_rules(control: Control, command: SetBucketDocument) -> None:
    """Checks that object lock is only enabled on a versioned bucket, and that neither is turned off afterward.

    Raises Conflict or InvalidArgument.
    """
    if command.kind == OBJECT_LOCK:
        if not command.document:
            raise InvalidArgument("objects.object_lock", "object lock cannot be taken from a bucket again")
        if _read_document(control, command.bucket, VERSIONING) != ENABLED:
            raise Conflict("objects.versioning_needed", "Versioning must be 'Enabled' on the bucket for object lock")
    if (
        command.kind == VERSIONING
        and command.document == SUSPENDED
        and _read_document(control, command.bucket, OBJECT_LOCK)
    ):
        raise Conflict("objects.locked_bucket", "versioning cannot be suspended while the bucket has object lock")


def _read_document(control: Control, bucket: str, kind: str) -> bytes:
    row = control.tx.row("SELECT document FROM bucket_documents WHERE bucket = ? AND kind = ?", (bucket, kind))
    return b"" if row is None else bytes(row[0])


def delete_bucket_documents(control: Control, bucket: str) -> None:
    """Deletes the documents of a deleted bucket."""
    if is_supported(control.tx):
        control.tx.run("DELETE FROM bucket_documents WHERE bucket = ?", (bucket,))


def buckets_with_document(reader: Reader, kind: str) -> tuple[str, ...]:
    """Returns the sorted names of the buckets that have a document of this kind."""
    if not is_supported(reader):
        return ()
    row = reader.row("SELECT group_concat(bucket, '/') FROM bucket_documents WHERE kind = ?", (kind,))
    return tuple(sorted(row[0].split("/"))) if row and row[0] else ()  # many times faster than a row for each name


def documents(reader: Reader, bucket: str) -> BucketDocumentsAnswer:
    """Returns a bucket's documents, ordered by kind."""
    if not is_supported(reader):
        return BucketDocumentsAnswer(documents=())
    rows = reader.rows("SELECT kind, document, changed FROM bucket_documents WHERE bucket = ? ORDER BY kind", (bucket,))
    return BucketDocumentsAnswer(
        documents=tuple(BucketDocument(kind=kind, document=text, changed=Stamp(stamp)) for kind, text, stamp in rows)
    )
