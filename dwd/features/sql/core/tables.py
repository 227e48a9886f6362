"""The system tables and their columns. docs/sql-tables.md is made from this module."""

from __future__ import annotations

from collections.abc import Mapping

from dwd.features.sql.core.answers import Column
from dwd.features.sql.core.catalogue import Table

TEXT, INTEGER, NUMBER, TRUTH = "VARCHAR", "BIGINT", "DOUBLE", "BOOLEAN"
TIME, LIST, MAP = "TIMESTAMP WITH TIME ZONE", "VARCHAR[]", "MAP(VARCHAR, VARCHAR)"


def _table(name: str, comment: str, *columns: tuple[str, str, str]) -> Table:
    made = tuple(Column(name=column, type=kind, comment=words) for column, kind, words in columns)
    return Table(name=name, columns=made, comment=comment)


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

OBJECTS = _table("objects", "The objects that a listing shows: the latest version of each key.", *_NAMES, *_FACTS)
OBJECT_VERSIONS = _table(
    "object_versions",
    "All versions and delete markers. Of a marker, `modified` is the only fact that is not NULL.",
    *_NAMES,
    ("is_latest", TRUTH, "No version of the key is newer."),
    ("is_delete_marker", TRUTH, "It marks a deletion, and has no content."),
    *_FACTS,
)
BUCKETS = _table(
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
)
EVENTS = _table(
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
)
AUDIT = _table(
    "audit",
    "The audit trail, with its sealed records. A text that does not apply is NULL.",
    ("sequence", INTEGER, "The number of the record in the chain."),
    ("time", TIME, "When it happened, by the clock of the node that saw it."),
    ("node", TEXT, "The name of that node, or its id once it has left."),
    ("kind", TEXT, "Such as admin, sign-in, read or write."),
    ("outcome", TEXT, "ok, refused, failed or begun."),
    ("action", TEXT, "Such as s3:PutObject."),
    ("door", TEXT, "How the request came, such as s3 or rest."),
    ("who", TEXT, "Such as user/alice or operator/bob."),
    ("credential", TEXT, "The id of the access key, token or session."),
    ("certificate", TEXT, "The hash of an operator's public key."),
    ("address", TEXT, "The caller's IP address."),
    ("bucket", TEXT, "The bucket that was acted on."),
    ("target", TEXT, "The key, or the name of whatever else was acted on."),
    ("request_id", TEXT, "Records of one request share it."),
    ("code", TEXT, "The code of the error."),
    ("purpose", TEXT, "Why protected data was used."),
    ("before", TEXT, "The setting or the policy before a change."),
    ("after", TEXT, "The same after the change."),
    ("detail", TEXT, "What else the door has told."),
    ("hash", TEXT, "The hash of the record, in hex."),
)
METRICS = _table(
    "metrics",
    "The history of metrics. Each series has a row a minute for 14 days, and a row an hour before that.",
    ("time", TIME, "The end of the minute or the hour."),
    ("name", TEXT, "The metric, as `dwctl metrics list` names it."),
    ("node", TEXT, "The name of the node that recorded it."),
    ("labels", MAP, "The other labels of the series."),
    ("kind", TEXT, "counter, gauge or histogram."),
    ("seconds", INTEGER, "The length of the row's time: 60 or 3600."),
    ("value", NUMBER, "The mean of a gauge or a histogram, and the rate per second of a counter."),
    ("increase", NUMBER, "What a counter gained, or how many values a histogram recorded."),
    ("min", NUMBER, "The least value of a gauge."),
    ("max", NUMBER, "The greatest value of a gauge."),
    ("p50", NUMBER, "The median of a histogram."),
    ("p99", NUMBER, "The 99th percentile of a histogram."),
)
SLO = _table(
    "slo",
    "How each objective stands over the last 30 days, as `dwctl slo status` shows it. NULL means no data.",
    ("name", TEXT, "The objective."),
    ("indicator", TEXT, "What it measures."),
    ("bucket", TEXT, "Its bucket, or NULL for the whole cluster."),
    ("promise", TEXT, "The objective as a sentence."),
    ("state", TEXT, "ok, burning, low, exhausted or no data."),
    ("target", NUMBER, "The share that has to be good."),
    ("attained", NUMBER, "The share that was good."),
    ("total", NUMBER, "How much was counted."),
    ("bad", NUMBER, "How much of that was bad."),
    ("budget_left", NUMBER, "The share of the error budget that is left. It is below 0 when overspent."),
    ("burn_5m", NUMBER, "The burn rate over 5 minutes. At 1, the budget lasts exactly the 30 days."),
    ("burn_30m", NUMBER, "The burn rate over 30 minutes."),
    ("burn_1h", NUMBER, "The burn rate over an hour."),
    ("burn_6h", NUMBER, "The burn rate over 6 hours."),
    ("burn_3d", NUMBER, "The burn rate over 3 days."),
)
LEDGER = _table(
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
)
TABLES = (OBJECTS, OBJECT_VERSIONS, BUCKETS, EVENTS, AUDIT, METRICS, SLO, LEDGER)

NARROWING: Mapping[str, tuple[str, ...]] = {
    OBJECTS.name: ("bucket", "key", "prefix"),
    OBJECT_VERSIONS.name: ("bucket", "key", "prefix"),
    BUCKETS.name: ("name",),
    EVENTS.name: ("time",),
    AUDIT.name: ("time", "kind", "outcome", "action", "who", "credential", "address", "bucket", "request_id"),
    METRICS.name: ("time", "name", "node"),
    SLO.name: (),
    LEDGER.name: ("time", "node", "bucket", "state"),
}
"""The columns whose conditions are pushed down to the scan."""
