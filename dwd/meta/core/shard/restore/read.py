"""Reports the current state of the object versions that a restore is about to write."""

from bisect import bisect_left
from collections.abc import Sequence
from typing import LiteralString

from dwd.base.errors import NotFound, Unavailable
from dwd.base.frozen import frozen
from dwd.base.sql_text import placeholders
from dwd.base.versions import LATEST, NULL_VERSION, UNLOCKED, Lock, LockMode, is_hidden_version
from dwd.meta.core.shard import objects, read_objects, versions
from dwd.meta.core.shard.queries import PAGE_BYTES_MAX, GetObject, HeadObject
from dwd.meta.core.shard.replication.read import read_version_metadata
from dwd.meta.core.shard.replication.rows import Content, Slot
from dwd.meta.core.shard.restore import trackers
from dwd.meta.core.shard.restore.commands import (
    PLACEMENTS_MAX,
    InspectedVersion,
    InspectionAnswer,
    InspectVersions,
    SoughtVersion,
)
from dwd.meta.core.shard.rows import PlacedBlock
from dwd.meta.core.tx import Reader, Row, Value, has_version

BLOCKS_MAX = 16
ROW_BYTES = 128
"""The approximate size of a part or a block in an answer, without its key."""
_ABSENT = InspectedVersion(touched=False)
_OBJECTS = f"SELECT {objects.COLUMNS} FROM objects WHERE bucket = ? AND version = 0 AND key IN"
_VERSIONED = "SELECT key FROM versions WHERE bucket = ? AND key >= ? AND key <= ? ORDER BY key LIMIT 1"
_TOUCHED = "SELECT key FROM touches WHERE job = ? AND bucket = ? AND key >= ? AND key <= ? ORDER BY key LIMIT 1"


@frozen
class KnownKeys:
    """What a shard has of some keys: their rows in `objects`, and which of them have a history or were changed."""

    current: dict[bytes, Row]
    versioned: set[bytes]
    touched: set[bytes]

    def is_vacant(self, key: bytes) -> bool:
        return key not in self.current and key not in self.versioned and key not in self.touched


def read_known_keys(reader: Reader, job: int, bucket: str, keys: Sequence[bytes]) -> KnownKeys:
    """Looks up many keys at once. A key's number of versions does not affect the cost."""
    ordered = sorted(set(keys))
    rows = reader.rows(f"{_OBJECTS} ({placeholders(len(ordered))})", (bucket, *ordered))
    return KnownKeys(
        current={row[1]: row for row in rows},
        versioned=_find_keys(reader, _VERSIONED, (bucket,), ordered),
        touched=_find_keys(reader, _TOUCHED, (job, bucket), ordered),
    )


def _find_keys(reader: Reader, statement: LiteralString, scope: tuple[Value, ...], ordered: list[bytes]) -> set[bytes]:
    """Returns those of the sorted keys that have a row. One seek skips all keys up to the table's next row."""
    found, position = set[bytes](), 0
    while position < len(ordered) and (row := reader.row(statement, (*scope, ordered[position], ordered[-1]))):
        position = bisect_left(ordered, row[0], position)
        if ordered[position] == row[0]:
            found.add(row[0])
            position += 1
    return found


def inspect(reader: Reader, query: InspectVersions) -> InspectionAnswer:
    """Returns the current state of the versions that a restore will write.

    Raises Unavailable if the shard's schema is too old to track changes during a restore.
    """
    if not has_version(reader, trackers.VERSION):
        raise Unavailable("meta.version_needed", f"a restore needs version {trackers.VERSION} of a shard")
    since = trackers.read_start_index(reader, query.job)
    results: list[InspectedVersion] = []
    weight = 0
    page = query.sought[:PLACEMENTS_MAX]
    known = read_known_keys(reader, query.job, query.bucket, [sought.slot.key.encode() for sought in page])
    for sought in page:
        result = _inspect_simple(reader, query, sought, since, known) or _inspect_version(reader, query, sought, since)
        results.append(result)
        if result.content is not None:
            weight += len(result.content.headers) + len(result.inline or b"") + ROW_BYTES * len(result.content.parts)
            for block in result.blocks:
                weight += ROW_BYTES + len(block.owned.key)
        if weight > PAGE_BYTES_MAX:
            break
    noted = trackers.count_changed_versions(reader, query.job, query.count_up_to) if query.count_up_to > 0 else 0
    return InspectionAnswer(found=tuple(results), watching=bool(since), noted=noted)


def find_existing_version(reader: Reader, bucket: str, slot: Slot, modified: int) -> versions.Version | None:
    """Returns the version that `slot` identifies, or else the key's version with the timestamp `modified`.

    Either would collide with a restored version, because no two versions of a key may share a timestamp.
    """
    key = slot.key.encode()
    version = versions.find(reader, bucket, key, slot.name)
    if version is not None or not modified:
        return version
    fallback = versions.find(reader, bucket, key, modified if slot.name == NULL_VERSION else NULL_VERSION)
    return fallback if fallback is not None and fallback.stamp == modified else None


def _inspect_simple(
    reader: Reader, query: InspectVersions, sought: SoughtVersion, since: int, known: KnownKeys
) -> InspectedVersion | None:
    """Gives the answer of `_inspect_version` with fewer statements, or None if the version is not a common case."""
    key, name, marker, lock = sought.slot.key.encode(), sought.slot.name, False, UNLOCKED
    if key in known.touched or is_hidden_version(name):
        return None
    if known.is_vacant(key):
        return _ABSENT
    if key in known.versioned:
        if (row := versions.select_version_row(reader, objects.VERSION_COLUMNS, query.bucket, key, name)) is None:
            return None
        is_null, marker, mode, until, held = row[14:]
        name = NULL_VERSION if is_null else row[4]
        lock = Lock(mode=LockMode(mode), until_unix_ms=until, hold=bool(held))
    elif name in {NULL_VERSION, LATEST}:
        row, name = known.current[key], NULL_VERSION
    else:
        return None
    _, _, size, etag, modified, changed, headers, checksum, part_count, manifest, _, inline_id, named, sealing = row[
        :14
    ]
    if part_count or manifest is not None:
        return None
    inline, blocks = None, tuple[PlacedBlock, ...]()
    if query.whole and inline_id is not None:
        (inline,) = reader.row("SELECT data FROM inline_data WHERE id = ?", (inline_id,)) or (None,)
        if inline is None:
            raise NotFound("meta.no_inline_data", "the object's bytes are not in this database")
    elif query.whole and named is not None:
        extents = read_objects.locate_extents(reader, named, 0, 0, b"")
        blocks, _ = read_objects.select_range_blocks(extents, 0, size, BLOCKS_MAX)
    content = Content(
        size=size,
        etag=etag,
        modified=modified,
        headers=headers,
        checksum=checksum,
        marker=bool(marker),
        lock=lock,
        sealing=sealing,
    )
    return InspectedVersion(
        touched=False, content=content, name=name, earlier=changed < since, inline=inline, blocks=blocks
    )


def _inspect_version(reader: Reader, query: InspectVersions, sought: SoughtVersion, since: int) -> InspectedVersion:
    bucket, slot = query.bucket, sought.slot
    touched = trackers.was_changed_by_others(reader, query.job, bucket, slot.key.encode(), slot.name)
    version = find_existing_version(reader, bucket, slot, sought.modified)
    if version is None:
        return InspectedVersion(touched=touched)
    if query.whole:
        result = read_objects.get(
            reader, GetObject(bucket=bucket, key=slot.key, version=version.name, limit=BLOCKS_MAX)
        )
    else:
        result = read_objects.head_object(reader, HeadObject(bucket=bucket, key=slot.key, version=version.name))
    return InspectedVersion(
        touched=touched,
        content=None if result.object is None else read_version_metadata(reader, result.object),
        name=version.name,
        earlier=version.content.changed < since,
        inline=result.inline,
        blocks=result.blocks,
    )
