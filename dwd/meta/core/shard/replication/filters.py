"""Applies the filters (by key prefix and tags) of regions that replicate only part of a bucket.

Invariant: a region that has one version of a key gets every later version, even if no filter matches it. So the region
is not left with a stale copy when a tag is removed or a filter is narrowed. Tombstones go to all regions.
"""

import hashlib
import json
from functools import lru_cache

from dwd.base.crdt.merkle import leaf_of
from dwd.base.header_format import decode_header_parts
from dwd.base.ids import RegionId
from dwd.base.versions import DISPLACED, NULL_VERSION, is_hidden_version
from dwd.meta.core.shard.replication import entries, slots
from dwd.meta.core.shard.replication.queries import EntriesAnswer, FindRelatives
from dwd.meta.core.shard.replication.rows import SharedEntry, Slot
from dwd.meta.core.tx import Reader

_DECODED_MAX = 256
_VERSIONS = (
    f"SELECT {entries.COLUMNS} FROM entries WHERE bucket = ? AND leaf = ? AND key = ?"
    f" AND slot >= ? AND slot < {DISPLACED} AND deleted = 0 ORDER BY slot"
)


def read_feed_filters(reader: Reader, bucket: str, region: RegionId) -> tuple[str, int]:
    """Returns a region's replication filters, and the replication feed position up to which older filters applied.

    Entries before that position may have been skipped.
    """
    row = reader.row("SELECT filters, sifted FROM feeds WHERE bucket = ? AND region = ?", (bucket, region))
    return ("", 0) if row is None else (row[0], row[1])


def fingerprint(filters: str) -> str:
    """Returns a short hash of the filters, or an empty string if there are no filters."""
    return filters and hashlib.blake2b(filters.encode(), digest_size=8).hexdigest()


def is_filtered_out(reader: Reader, bucket: str, filters: str, entry: SharedEntry) -> bool:
    """Returns whether there are filters and none matches the entry. A tombstone is never filtered out."""
    if not filters or entry.register.deleted:
        return False
    wanted = [tags for prefix, tags in _decode_filters(filters) if entry.slot.key.startswith(prefix)]
    version = slots.find(reader, bucket, entry.slot) if wanted and all(wanted) else None
    version_tags = {} if version is None else decode_header_parts(version.content.headers).more.get("tags", {})
    return not any(tags.items() <= version_tags.items() for tags in wanted)


def version_sort_key(slot: Slot, dated: int) -> int:
    """Returns a version's sort position among the versions of its key.

    The position is the version ID, or the write time `dated` for the "null" version. A hidden version, such as a write
    that lost a conflict, gets 0 because it supersedes nothing.
    """
    return 0 if is_hidden_version(slot.name) else dated if slot.name == NULL_VERSION else slot.name


def find_neighbor_versions(reader: Reader, query: FindRelatives) -> EntriesAnswer:
    """Returns the replication entries of up to five versions of a key. Deleted versions are left out.

    It returns the two versions with the lowest IDs. Among the versions whose ID is at least `query.rank`, it also
    returns the first two and the last.
    """
    key = query.key.encode()
    row_key = (query.bucket, leaf_of(key), key)
    rows = [*reader.rows(f"{_VERSIONS} LIMIT 2", (*row_key, 0))]
    for order in ("LIMIT 2", "DESC LIMIT 1"):
        rows += reader.rows(f"{_VERSIONS} {order}", (*row_key, query.rank))
    return EntriesAnswer(entries=tuple(map(entries.decode_entry, dict.fromkeys(rows))))


@lru_cache(maxsize=_DECODED_MAX)
def _decode_filters(filters: str) -> list[tuple[str, dict[str, str]]]:
    return [(prefix, dict(tags)) for prefix, tags in json.loads(filters)]
