"""The built-in system tables and their columns. Features add more through `dwd.features.sql.points`."""

from dwd.features.sql.core.answers import Column
from dwd.features.sql.core.catalogue import Table

TEXT, INTEGER, NUMBER, TRUTH = "VARCHAR", "BIGINT", "DOUBLE", "BOOLEAN"
TIME, LIST, MAP = "TIMESTAMP WITH TIME ZONE", "VARCHAR[]", "MAP(VARCHAR, VARCHAR)"


def table(name: str, comment: str, *columns: tuple[str, str, str], pushed_down: tuple[str, ...] = ()) -> Table:
    """Declares a table. Each column is a name, a type and a comment."""
    declared = tuple(Column(name=column, type=kind, comment=words) for column, kind, words in columns)
    return Table(name=name, columns=declared, comment=comment, pushed_down=pushed_down)


_NAMES = (
    ("bucket", TEXT, "Bucket name."),
    ("key", TEXT, "Full object key."),
    ("prefix", TEXT, "The key up to and including its first slash. Empty if the key has no slash."),
    ("version", TEXT, "Version ID. It is the string 'null' for a null version, as in S3."),
)
_FACTS = (
    ("size", INTEGER, "Size in bytes, as returned to clients."),
    ("etag", TEXT, "ETag, without quotes."),
    ("modified", TIME, "When this version was written."),
    ("storage_class", TEXT, "Storage class, such as STANDARD."),
    ("parts", INTEGER, "Number of parts in a multipart upload; 0 for a single PUT."),
    ("content_type", TEXT, "Media type. NULL for SSE-C objects."),
    ("metadata", MAP, "User metadata, without the x-amz-meta- prefix. NULL for SSE-C objects."),
    ("tags", MAP, "Object tags, by name."),
    ("checksum", TEXT, "Checksum, such as CRC32:AAAAAA==. NULL if there is none, and for SSE-C objects."),
    ("encryption", TEXT, "Type of encryption key: none, cluster, named-key or customer-key."),
)

OBJECTS = table(
    "objects",
    "The latest version of each key, as shown in an object listing.",
    *_NAMES,
    *_FACTS,
    pushed_down=("bucket", "key", "prefix"),
)
OBJECT_VERSIONS = table(
    "object_versions",
    "All versions and delete markers. For a delete marker, all object attributes except `modified` are NULL.",
    *_NAMES,
    ("is_latest", TRUTH, "Whether this is the latest version of the key."),
    ("is_delete_marker", TRUTH, "Whether this is a delete marker, which has no content."),
    *_FACTS,
    pushed_down=("bucket", "key", "prefix"),
)
BUCKETS = table(
    "buckets",
    "All buckets, as shown in a bucket listing.",
    ("name", TEXT, "Bucket name."),
    ("owner", TEXT, "User who owns the bucket."),
    ("created", TIME, "When the bucket was created."),
    ("versioning", TEXT, "Versioning state: off, enabled or suspended."),
    ("object_lock", TRUTH, "Whether object lock is enabled."),
    ("encryption", TEXT, "Type of encryption key for new objects: none, cluster or named-key."),
    ("object_count", INTEGER, "Number of current objects."),
    ("size", INTEGER, "Total size of all versions in bytes."),
    ("stored_size", INTEGER, "Size of the bucket's blocks in bytes, after compression and before redundancy."),
    ("profile", TEXT, "Storage profile, such as rs-4-2 or auto."),
    ("compression", INTEGER, "zstd compression level; 0 means off."),
    pushed_down=("name",),
)
EVENTS = table(
    "events",
    "Cluster events, as shown by `dwctl events`.",
    ("id", TEXT, "Event ID."),
    ("time", TIME, "When the event occurred."),
    ("kind", TEXT, "Event kind, such as node.down."),
    ("severity", TEXT, "Severity: info or warning."),
    ("text", TEXT, "What happened, in one sentence."),
    ("about", LIST, "Subjects of the event, such as node/n2 and bucket/photos."),
    ("cause", TEXT, "ID of the event that caused this one, or NULL."),
    ("who", TEXT, "Who requested the action, or NULL."),
    pushed_down=("time",),
)
LEDGER = table(
    "ledger",
    "Block repairs and moves in each node's history, as shown by `dwctl heal list`.",
    ("time", TIME, "When the attempt ended."),
    ("node", TEXT, "Name of the node that made the attempt."),
    ("block", TEXT, "Block ID, in hex."),
    ("shard", INTEGER, "Shard that stores the block's metadata."),
    ("bucket", TEXT, "Bucket of the object that first stored the block."),
    ("key", TEXT, "Key of that object."),
    ("state", TEXT, "Outcome: `done`, `parked` (deferred) or `failed`."),
    ("cause", TEXT, "Why the block needed the repair or move."),
    ("reason", TEXT, "Why the attempt was deferred or failed, or NULL."),
    ("margin", INTEGER, "How many more losses the block could have survived before the attempt."),
    ("decoded", TRUTH, "Whether fragments were reconstructed rather than only copied."),
    ("read_from", LIST, "Devices that were read."),
    ("written_to", LIST, "Devices that were written."),
    ("read_bytes", INTEGER, "Bytes read."),
    ("written_bytes", INTEGER, "Bytes written."),
    ("waited_ms", INTEGER, "How long the block had been waiting for the repair or move."),
    ("took_ms", INTEGER, "How long the attempt took."),
    ("tries", INTEGER, "Number of unsuccessful attempts."),
    pushed_down=("time", "node", "bucket", "state"),
)
