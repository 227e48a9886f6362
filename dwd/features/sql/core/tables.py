"""The built-in system tables and their columns. Features add more through `dwd.features.sql.points`."""

from __future__ import annotations

from dwd.features.sql.core.answers import Column
from dwd.features.sql.core.catalogue import Table

TEXT, INTEGER, NUMBER, TRUTH = "VARCHAR", "BIGINT", "DOUBLE", "BOOLEAN"
TIME, LIST, MAP = "TIMESTAMP WITH TIME ZONE", "VARCHAR[]", "MAP(VARCHAR, VARCHAR)"


def table(name: str, comment: str, *columns: tuple[str, str, str], pushed_down: tuple[str, ...] = ()) -> Table:
    """Declares a table. Each column is a name, a type and a comment."""
    made = tuple(Column(name=column, type=kind, comment=words) for column, kind, words in columns)
    return Table(name=name, columns=made, comment=comment, pushed_down=pushed_down)


_NAMES = (
    ("bucket", TEXT, "The bucket."),
    ("key", TEXT, "The whole key."),
    ("prefix", TEXT, "The key up to and with its first slash. It is empty for a key without one."),
    ("version", TEXT, "The version id. It is the text 'null' where S3 says so."),
)
_FACTS = (
    ("size", INTEGER, "The bytes that a client gets."),
    ("etag", TEXT, "The entity tag, without quotes."),
    ("modified", TIME, "When this version was written."),
    ("storage_class", TEXT, "Such as STANDARD."),
    ("parts", INTEGER, "How many parts it was uploaded in; 0 if it was put whole."),
    ("content_type", TEXT, "The media type. It is NULL under a customer's key."),
    ("metadata", MAP, "The user's metadata, without x-amz-meta-. It is NULL under a customer's key."),
    ("tags", MAP, "The tags, by name."),
    ("checksum", TEXT, "Such as CRC32:AAAAAA==. It is NULL without one, and under a customer's key."),
    ("encryption", TEXT, "Who holds the key: none, cluster, named-key or customer-key."),
)

OBJECTS = table(
    "objects",
    "The objects that a listing shows: the latest version of each key.",
    *_NAMES,
    *_FACTS,
    pushed_down=("bucket", "key", "prefix"),
)
OBJECT_VERSIONS = table(
    "object_versions",
    "All versions and delete markers. Of a marker, `modified` is the only fact that is not NULL.",
    *_NAMES,
    ("is_latest", TRUTH, "No version of the key is newer."),
    ("is_delete_marker", TRUTH, "It marks a deletion, and has no content."),
    *_FACTS,
    pushed_down=("bucket", "key", "prefix"),
)
BUCKETS = table(
    "buckets",
    "The buckets that a listing of buckets shows.",
    ("name", TEXT, "The bucket."),
    ("owner", TEXT, "The user who owns it."),
    ("created", TIME, "When it was made."),
    ("versioning", TEXT, "off, enabled or suspended."),
    ("object_lock", TRUTH, "Its versions can be locked."),
    ("encryption", TEXT, "Who holds the key of new objects: none, cluster or named-key."),
    ("object_count", INTEGER, "Its objects, with their old versions."),
    ("size", INTEGER, "The bytes of those objects."),
    ("stored_size", INTEGER, "The bytes of its blocks after compression, before they are coded."),
    ("profile", TEXT, "How its blocks are coded, such as rs-4-2 or auto."),
    ("compression", INTEGER, "The level of zstd; 0 is off."),
    pushed_down=("name",),
)
EVENTS = table(
    "events",
    "The history of the cluster, as `dwctl events` shows it.",
    ("id", TEXT, "The name of the event."),
    ("time", TIME, "When it happened."),
    ("kind", TEXT, "Such as node.down."),
    ("severity", TEXT, "info or warning."),
    ("text", TEXT, "What happened, in one sentence."),
    ("about", LIST, "Its subjects, such as node/n2 and bucket/photos."),
    ("cause", TEXT, "The id of the event that led to it, or NULL."),
    ("who", TEXT, "Who asked for it, or NULL."),
    pushed_down=("time",),
)
LEDGER = table(
    "ledger",
    "The repairs and moves of blocks that each node remembers, as `dwctl heal list` shows them.",
    ("time", TIME, "When the attempt ended."),
    ("node", TEXT, "The name of the node that made it."),
    ("block", TEXT, "The id of the block, in hex."),
    ("shard", INTEGER, "The shard that has the block's row."),
    ("bucket", TEXT, "The bucket of the object that first stored the block."),
    ("key", TEXT, "The key of that object."),
    ("state", TEXT, "done, parked or failed."),
    ("cause", TEXT, "Why the block needed it."),
    ("reason", TEXT, "Why it was parked or failed, or NULL."),
    ("margin", INTEGER, "How many more losses the block would have survived before."),
    ("decoded", TRUTH, "Fragments were computed, and not only copied."),
    ("read_from", LIST, "The devices that were read."),
    ("written_to", LIST, "The devices that were written."),
    ("read_bytes", INTEGER, "The bytes that were read."),
    ("written_bytes", INTEGER, "The bytes that were written."),
    ("waited_ms", INTEGER, "How long the block had needed it."),
    ("took_ms", INTEGER, "How long the attempt took."),
    ("tries", INTEGER, "How many attempts were in vain."),
    pushed_down=("time", "node", "bucket", "state"),
)
