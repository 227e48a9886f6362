"""Reads pages of object versions and of the changelog for backups, and lists the holds.

A hold is a backup's request that the shard retain its changelog, like a PostgreSQL replication slot.
"""

from operator import itemgetter
from typing import LiteralString, assert_never

from dwd.base.errors import Conflict, Unavailable
from dwd.base.ids import Stamp
from dwd.base.units import MIB
from dwd.base.versions import NULL_VERSION, UNLOCKED, Lock, LockMode
from dwd.meta.core.shard import read_objects
from dwd.meta.core.shard.changelog import schema
from dwd.meta.core.shard.changelog.commands import (
    HISTORY_LOST,
    GetHolds,
    HistoryPage,
    HistoryQuery,
    HoldRow,
    HoldsAnswer,
    ImagesAnswer,
    ScanVersions,
    VersionImage,
)
from dwd.meta.core.shard.changelog.recorder import ROW_BYTES
from dwd.meta.core.shard.ranges import prefix_end
from dwd.meta.core.shard.replication.rows import Content, ContentPart
from dwd.meta.core.shard.resharding import bounds
from dwd.meta.core.tx import INTEGER_MAX, Reader, Row

IMAGES_BYTES_MAX = 1 * MIB
_ITEM_BYTES = 128
# Each row of `objects` stands for at least one version. So a page needs no more of them, even if all are passed over.
_UNVERSIONED = f"""
SELECT 0, 0, bucket, key, {NULL_VERSION}, {schema.OF_OBJECTS}
FROM (SELECT * FROM objects WHERE bucket = ?1 AND key >= ?2 AND key < ?3 ORDER BY key LIMIT ?5 + 1) AS shown
WHERE (key > ?2 OR {NULL_VERSION} > ?4) AND NOT EXISTS (SELECT 1 FROM versions WHERE bucket = ?1 AND key = shown.key)
"""
_VERSIONS = f"SELECT 0, 0, bucket, key, iif(is_null, {NULL_VERSION}, stamp), {schema.OF_VERSIONS} FROM versions"
_DISPLACED = f"SELECT 0, 0, bucket, key, stamp, {schema.OF_DISPLACED} FROM displaced"
_NULL_OF_KEY = f"{_VERSIONS} INDEXED BY versions_null WHERE bucket = ? AND key = ? AND is_null = 1"
_OLDEST_OF_KEY = "WHERE bucket = ? AND key = ? AND stamp > ? ORDER BY stamp LIMIT ?"
_LATER_KEYS = "WHERE bucket = ? AND key > ? AND key < ? ORDER BY key, stamp DESC LIMIT ?"
_KEY, _NAME = 3, 4
"""The positions of the key and the version ID in the rows of these statements."""
_HISTORY = f"""
SELECT number, stamp, bucket, key, version, {schema.IMAGE} FROM history
WHERE hold = ? AND (stamp, number) > (?, ?) AND stamp <= ? AND bucket IS NOT NULL AND {bounds.INSIDE}
ORDER BY stamp, number LIMIT ?
"""
SAMPLED_ROWS = 500
"""How many of a hold's oldest rows, and of its newest, show what share of its bytes is in the database."""
_SAMPLE = """
SELECT total(weight), total(iif(bucket IS NULL AND inline_id IS NULL, ?3, weight)) FROM (
    SELECT * FROM (SELECT weight, bucket, inline_id FROM history WHERE hold = ?1 ORDER BY stamp, number LIMIT ?2)
    UNION ALL SELECT * FROM (
        SELECT weight, bucket, inline_id FROM history WHERE hold = ?1 ORDER BY stamp DESC, number DESC LIMIT ?2))
"""
_HOLDS = """
SELECT *, (SELECT min(stamp) FROM history WHERE hold = holds.hold),
    (SELECT max(stamp) FROM history WHERE hold = holds.hold)
FROM holds ORDER BY hold
"""


def answer(reader: Reader, query: HistoryQuery) -> ImagesAnswer | HoldsAnswer:
    """Runs a changelog query, and raises the errors that the query documents.

    Page queries raise Unavailable if the shard's version has no changelog yet.
    """
    match query:
        case GetHolds():
            return _list_holds(reader, query)
        case _ if not schema.is_supported(reader):
            raise Unavailable("meta.version_needed", f"backups need version {schema.VERSION} of a shard")
        case ScanVersions():
            prefix, limit = query.prefix.encode(), read_objects.cap_page_limit(query.limit)
            first, end = bounds.read_own_key_range(reader, query.bucket)
            key, version = max((prefix, 0), (first, 0), (query.after_key.encode(), query.after_version))
            rows = _scan_versions(reader, query.bucket, key, version, min(end, prefix_end(prefix)), limit + 1)
            return _build_page(reader, rows, limit)
        case HistoryPage():
            return _read_history(reader, query)
        case _:
            assert_never(query)


def _scan_versions(reader: Reader, bucket: str, key: bytes, version: int, end: bytes, limit: int) -> list[Row]:
    """Returns the first `limit` rows after (`key`, `version`) and before the key `end`, by key and then version ID.

    The tables store a key's newest version first, which is the opposite order. So whole keys are read as they are
    stored, and only the two keys at which a page may be cut are read from their oldest version.
    """
    if key >= end:
        return []
    rows = list(reader.rows(_UNVERSIONED, (bucket, key, end, version, limit)))
    for select in (_VERSIONS, _DISPLACED):
        rows += (own := _read_oldest(reader, select, bucket, key, version, limit))
        room = max(0, limit - len(own))
        later = list(reader.rows(f"{select} {_LATER_KEYS}", (bucket, key, end, room)))
        if later and len(later) == room:
            cut = later[-1][_KEY]
            later = [row for row in later if row[_KEY] != cut]
            later += _read_oldest(reader, select, bucket, cut, 0, room - len(later))
        rows += later
    return sorted(rows, key=itemgetter(_KEY, _NAME))[:limit]


def _read_oldest(reader: Reader, select: LiteralString, bucket: str, key: bytes, after: int, limit: int) -> list[Row]:
    """Returns the key's `limit` lowest version IDs above `after`, and perhaps a few more that follow them."""
    null = reader.row(_NULL_OF_KEY, (bucket, key)) if select is _VERSIONS and after < NULL_VERSION else None
    rows = reader.rows(f"{select} {_OLDEST_OF_KEY}", (bucket, key, after, limit + 1))  # one may be the null version
    return [*([null] if null else ()), *(row for row in rows if row[_NAME] != NULL_VERSION)]


def _list_holds(reader: Reader, query: GetHolds) -> HoldsAnswer:
    rows = list(reader.rows(_HOLDS)) if schema.is_supported(reader) else ()
    holds = tuple(
        HoldRow(
            hold=hold,
            bucket=bucket,
            prefix=prefix.decode(),
            bytes_max=bytes_max,
            bytes_held=bytes_held,
            since=since,
            broken=bool(broken),
            oldest=Stamp(oldest or 0),
            newest=Stamp(newest or 0),
            row_bytes=_estimate_row_bytes(reader, hold, bytes_held) if query.with_row_bytes else 0,
        )
        for hold, bucket, prefix, bytes_max, bytes_held, since, broken, oldest, newest in rows
    )
    return HoldsAnswer(holds=holds, stamp=Stamp((reader.row("SELECT stamp FROM position") or (0,))[0]))


def _estimate_row_bytes(reader: Reader, hold: str, bytes_held: int) -> int:
    ((weight, stored),) = reader.rows(_SAMPLE, (hold, SAMPLED_ROWS, ROW_BYTES))
    return min(bytes_held, round(bytes_held * stored / weight)) if weight else 0


def _read_history(reader: Reader, query: HistoryPage) -> ImagesAnswer:
    limit = read_objects.cap_page_limit(query.limit)
    after = (query.after, INTEGER_MAX if query.after_number is None else query.after_number)
    hold = reader.row("SELECT since FROM holds WHERE hold = ? AND broken = 0", (query.hold,))
    if hold is None or after < (hold[0], INTEGER_MAX):
        raise Conflict(HISTORY_LOST, f"the hold {query.hold} no longer has all changes", hint="take a new base")
    own = bounds.read_bounds(reader).as_columns()  # the child of a split has its sibling's earlier changes too
    return _build_page(reader, list(reader.rows(_HISTORY, (query.hold, *after, query.through, *own, limit + 1))), limit)


def _build_page(reader: Reader, rows: list[Row], limit: int) -> ImagesAnswer:
    images: list[VersionImage] = []
    weight = number = 0
    for row in rows[:limit]:
        number, image = row[0], _decode_image(reader, row)
        images.append(image)
        weight += _ITEM_BYTES + len(row[3]) + len(image.inline or b"")
        if image.content is not None:
            weight += len(image.content.headers) + _ITEM_BYTES * len(image.content.parts)
            for placed in image.blocks:
                weight += _ITEM_BYTES + len(placed.owned.key)
        if weight > IMAGES_BYTES_MAX:
            break
    return ImagesAnswer(images=tuple(images), more=len(images) < len(rows), last_number=number)


def _decode_image(reader: Reader, row: Row) -> VersionImage:
    _, stamp, bucket, key, version, versioned, modified, marker, mode, until, held = row[:11]
    if versioned is None:
        return VersionImage(bucket=bucket, key=key.decode(), version=version, stamp=stamp)
    size, etag, headers, checksum, part_count, sealing, inline_id, blocks, manifest = row[11:]
    inline = None if inline_id is None else reader.row("SELECT data FROM inline_data WHERE id = ?", (inline_id,))
    parts = read_objects.read_part_details(reader, manifest) if part_count and manifest else ()
    content = Content(
        size=size,
        etag=etag,
        modified=modified,
        headers=headers,
        checksum=checksum,
        marker=bool(marker),
        lock=Lock(mode=LockMode(mode), until_unix_ms=until, hold=bool(held)) if mode or held else UNLOCKED,
        parts=tuple(ContentPart(size=length, checksum=summed) for length, summed in parts) if parts else (),
        sealing=sealing,
    )
    return VersionImage(
        bucket=bucket,
        key=key.decode(),
        version=version,
        stamp=stamp,
        content=content,
        versioned=bool(versioned),
        inline=inline[0] if inline else None,  # lost data fails only this version's backup, not the whole page
        blocks=tuple(read_objects.locate_extents(reader, blocks, 0, 0, b"")) if blocks else (),
        manifest=manifest or 0,
    )
