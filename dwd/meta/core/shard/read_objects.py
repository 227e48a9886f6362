"""Reads and lists objects. Listings cost O(page): common prefixes are skipped by seeking past them."""

from bisect import bisect_right
from collections.abc import Iterator
from dataclasses import replace
from typing import LiteralString

from dwd.base.blocks import BundleMember, StoredBlock
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.header_format import EDITS_SEARCH_BYTES, origin_search_bytes
from dwd.base.ids import BlockId, LayoutEpoch
from dwd.base.versions import CURRENT, NULL_VERSION
from dwd.meta.core.shard import blocks, drain, extents, objects, part_checksums, versions
from dwd.meta.core.shard.bundles import members
from dwd.meta.core.shard.queries import (
    PAGE_BYTES_MAX,
    QUERY_PAGE_MAX,
    BlocksAnswer,
    GetBlocks,
    GetObject,
    GetObjectParts,
    GetPartBounds,
    HeadObject,
    ListAnswer,
    ListObjects,
    ListVersions,
    ObjectAnswer,
    ObjectPart,
    ObjectPartsAnswer,
    PartBounds,
    PartBoundsAnswer,
    VersionsAnswer,
)
from dwd.meta.core.shard.ranges import common_prefix, prefix_end
from dwd.meta.core.shard.resharding import bounds, foreign
from dwd.meta.core.shard.resharding.bounds import Bounds
from dwd.meta.core.shard.rows import ObjectRow, OwnedBlock, PlacedBlock
from dwd.meta.core.shard.trash import schema as trash
from dwd.meta.core.shard.trash.commands import LocateTrashed
from dwd.meta.core.tx import Reader, Row

IMPORTED_VERSIONS_MAX = 100_000
"""The most imported versions that one key may have.

The limit is needed because their original IDs have no index, so a lookup scans the versions, oldest first.
"""
_IMPORTED = (
    "SELECT stamp FROM (SELECT stamp, headers FROM versions WHERE bucket = ? AND key = ? ORDER BY stamp LIMIT ?)"
    " WHERE instr(headers, CAST(CAST(? AS TEXT) || stamp || ',' AS BLOB)) LIMIT 1"
)
_ONE = "FROM objects WHERE bucket = ? AND key = ? AND version = 0"
_INLINE_DATA = ", (SELECT data FROM inline_data WHERE id = inline_id)"
_PAGE = f"SELECT {objects.COLUMNS} FROM objects WHERE bucket = ? AND key >= ? AND key < ? AND version = 0 ORDER BY key"
SKIPPED_MAX = 5_000
_INLINE_ID, _BLOCKS, _MANIFEST, _STAMP, _HEADERS = 11, 12, 9, 4, 6
_LATEST = f"SELECT {objects.COLUMNS}, 1, 0, 0, 0, 0, 1 FROM objects WHERE bucket = ?1 AND key >= ?2 AND key < ?3"
_KEPT = f"SELECT {objects.VERSION_COLUMNS}, 0 FROM versions WHERE bucket = ?1 AND key >= ?2 AND key < ?3"
_VERSIONS_PAGE = f"{_LATEST} AND version = 0 UNION ALL {_KEPT} ORDER BY 2, 5 DESC, 20"
"""The SQL that lists the rows of `objects` and `versions` together, in order.

A key's latest version is in both tables. The duplicate from `objects` sorts second, and Python skips it. If SQLite
filtered out the duplicates, it might scan a whole bucket before it found a row to return.
"""
_PAGE_WITHOUT = f"{_LATEST} AND version = 0 ORDER BY key"
_FROM_OBJECTS = 19
_TOMBSTONES_PAGE = (
    "SELECT bucket, key, 0, '', stamp, changed, x'', '', 0, NULL, -1, NULL, NULL, x'', 1, 1, 0, 0, 0, 0"
    " FROM tombstones WHERE bucket = ?1 AND key >= ?2 AND key < ?3 ORDER BY key"
)
_OLDER = (
    f"SELECT {objects.VERSION_COLUMNS} FROM versions WHERE bucket = ? AND key = ? AND stamp < ? ORDER BY stamp DESC"
)


def head_object(reader: Reader, query: HeadObject) -> ObjectAnswer:
    if query.imported_as:
        parameters = (
            query.bucket,
            query.key.encode(),
            2 * IMPORTED_VERSIONS_MAX,
            origin_search_bytes(query.imported_as),
        )
        if not versions.supports_versioning(reader) or (row := reader.row(_IMPORTED, parameters)) is None:
            return ObjectAnswer(object=None)
        query = HeadObject(bucket=query.bucket, key=query.key, version=row[0])
    match = _find(reader, query)
    return ObjectAnswer(object=None if match is None else match[1])


def _find(
    reader: Reader, query: HeadObject | GetObject | GetPartBounds | GetObjectParts, extra: LiteralString = ""
) -> tuple[Row, ObjectRow] | None:
    """Returns the requested version both as a raw row and in decoded form.

    The raw row starts with `objects.COLUMNS`, and ends with the columns in `extra`.
    """
    key = query.key.encode()
    row = versions.select_version_row(reader, objects.VERSION_COLUMNS + extra, query.bucket, key, query.version)
    if row is not None:
        return row, objects.decode_version_row(row)
    row = reader.row(f"SELECT {objects.COLUMNS}{extra} {_ONE}", (query.bucket, key))
    if row is None or not versions.is_current(reader, query.bucket, key, query.version):
        return None
    version = objects.decode_object_row(row)
    return row, version if query.version == CURRENT else replace(version, version=NULL_VERSION)


def get(reader: Reader, query: GetObject) -> ObjectAnswer:
    match = _find(reader, query, _INLINE_DATA)
    if match is None:
        return ObjectAnswer(object=None)
    row, version = match
    if row[_INLINE_ID] is not None:
        if row[-1] is None:
            raise NotFound("meta.no_inline_data", "the object's bytes are not in this database")
        return ObjectAnswer(object=version, inline=row[-1])
    offset, end = _resolve_range(version.size, query)
    placed, more = select_range_blocks(
        _iter_object_blocks(reader, row, offset), offset, end, cap_page_limit(query.limit)
    )
    return ObjectAnswer(object=version, blocks=placed, more=more)


def get_blocks(reader: Reader, query: GetBlocks) -> BlocksAnswer:
    end = query.offset + query.length
    walk = _walk_manifest(reader, query.manifest, query.offset, even_deleted=query.even_deleted)
    placed, more = select_range_blocks(walk, query.offset, end, cap_page_limit(query.limit))
    return BlocksAnswer(blocks=placed, more=more)


def locate_trashed(reader: Reader, query: LocateTrashed) -> BlocksAnswer:
    primary_key = (query.bucket, query.key.encode(), query.created, query.entry.modified, query.entry.removed)
    statement = f"SELECT {objects.VERSION_COLUMNS} FROM trash WHERE {trash.ONE} AND inline_id IS NULL AND NOT marker"
    if not trash.is_supported(reader) or (row := reader.row(statement, primary_key)) is None:
        return BlocksAnswer(blocks=(), more=False)
    size = objects.decode_object_row(row).size
    placed, more = select_range_blocks(_iter_object_blocks(reader, row, 0), 0, size, QUERY_PAGE_MAX)
    return BlocksAnswer(blocks=placed, more=more)


def part_bounds(reader: Reader, query: GetPartBounds) -> PartBoundsAnswer:
    match = _find(reader, query)
    if match is None or query.number < 1:
        return PartBoundsAnswer(part=None)
    row, version = match
    if not version.part_count:
        whole = PartBounds(offset=0, size=version.size, checksum=version.checksum, etag=version.etag)
        return PartBoundsAnswer(part=whole if query.number == 1 else None)
    manifest, index = row[_MANIFEST], query.number - 1
    sizes = [size for _, _, size in _read_parts(reader, manifest)]
    if index >= len(sizes):
        return PartBoundsAnswer(part=None)
    checksum = part_checksums.read(reader, manifest, len(sizes))[index]
    return PartBoundsAnswer(
        part=PartBounds(offset=sum(sizes[:index]), size=sizes[index], checksum=checksum, etag=version.etag)
    )


def object_parts(reader: Reader, query: GetObjectParts) -> ObjectPartsAnswer:
    match = _find(reader, query)
    if match is None:
        return ObjectPartsAnswer(object=None, parts=())
    row, version = match
    if not version.part_count:
        return ObjectPartsAnswer(object=version, parts=())
    after = max(query.after, 0)
    end = after + cap_page_limit(query.limit)
    parts = read_part_details(reader, row[_MANIFEST])[after:end]
    return ObjectPartsAnswer(
        object=version, parts=tuple(ObjectPart(size=size, checksum=checksum) for size, checksum in parts)
    )


def read_part_details(reader: Reader, manifest: int) -> list[tuple[int, str]]:
    """Returns the size and the checksum of each part of an object, given the ID of its manifest (list of parts)."""
    sizes = [size for _, _, size in _read_parts(reader, manifest)]
    return list(zip(sizes, part_checksums.read(reader, manifest, len(sizes)), strict=True))


def list_objects(reader: Reader, query: ListObjects) -> ListAnswer:
    prefix, delimiter = query.prefix.encode(), query.delimiter.encode()
    limit = cap_page_limit(query.limit)
    seek, end = bounds.read_listing_range(reader, query.bucket, prefix, query.after.encode(), delimiter)
    rows: list[Row] = []
    prefixes: list[bytes] = []
    last, size = b"", 0
    while True:
        rolled: bytes | None = None
        for row in reader.rows(_PAGE, (query.bucket, seek, end)):
            if len(rows) + len(prefixes) == limit or size > PAGE_BYTES_MAX:
                return _build_listing(rows, prefixes, last)
            rolled = common_prefix(row[1], prefix, delimiter)
            if rolled is not None:
                break
            rows.append(row)
            last = row[1]
            size += objects.listing_entry_size(row)
        if rolled is None:
            return _build_listing(rows, prefixes, None)
        prefixes.append(rolled)
        size += len(rolled)
        last, seek = rolled, prefix_end(rolled)


def _build_listing(rows: list[Row], prefixes: list[bytes], cut_after: bytes | None) -> ListAnswer:
    return ListAnswer(
        objects=tuple(objects.decode_object_row(row) for row in rows),
        prefixes=tuple(p.decode() for p in prefixes),
        truncated=cut_after is not None,
        next_after="" if cut_after is None else cut_after.decode(),
    )


def cap_page_limit(limit: int) -> int:
    """Caps a page size at QUERY_PAGE_MAX. Raises InvalidArgument if it is below 1."""
    if limit < 1:
        raise InvalidArgument("meta.limit", "a page holds at least one item")
    return min(limit, QUERY_PAGE_MAX)


def _resolve_range(size: int, query: GetObject) -> tuple[int, int]:
    if query.suffix >= 0:
        return max(0, size - query.suffix), size
    return query.offset, size if query.length < 0 else min(size, query.offset + query.length)


def _iter_object_blocks(reader: Reader, row: Row, offset: int) -> Iterator[PlacedBlock]:
    if row[_MANIFEST] is not None:
        yield from _walk_manifest(reader, row[_MANIFEST], offset)
    elif row[_BLOCKS] is not None:
        yield from locate_extents(reader, row[_BLOCKS], 0, 0, b"", skip_to=offset)


def _walk_manifest(reader: Reader, manifest: int, offset: int, *, even_deleted: bool = False) -> Iterator[PlacedBlock]:
    """Yields the blocks of a manifest (an object's list of parts), from the row of `list_rows` with byte `offset`."""
    start = 0
    for _, target, size in _read_parts(reader, manifest, even_deleted=even_deleted):
        if start + size > offset:
            yield from walk_list(reader, target, start, max(0, offset - start))
        start += size


def walk_list(reader: Reader, target: int, base: int, within: int) -> Iterator[PlacedBlock]:
    """Yields the blocks of the block list `target`, perhaps without those that end before byte `within` of it.

    `base` is the offset at which the list starts in the object.
    """
    salt_row = reader.row("SELECT salt FROM lists WHERE list = ?", (target,))
    salt = b"" if salt_row is None else salt_row[0]
    starts = [row[0] for row in reader.rows("SELECT start FROM list_rows WHERE list = ? ORDER BY position", (target,))]
    for start in starts[max(0, bisect_right(starts, within) - 1) :]:
        row = reader.row("SELECT blocks FROM list_rows WHERE list = ? AND start = ?", (target, start))
        if row is None:
            raise NotFound("meta.no_such_manifest", "the object was replaced while it was read")
        yield from locate_extents(reader, row[0], base, start, salt, skip_to=within)


def locate_extents(
    reader: Reader, encoded: bytes, base: int, within: int, salt: bytes, *, skip_to: int = 0
) -> Iterator[PlacedBlock]:
    """Yields the block and object offset of each extent (byte range of a block) in `encoded`.

    The first extent starts at byte `base + within` of the object. Extents that end by byte `base + skip_to` are left
    out if their length is known without locating them.
    """
    own = bounds.read_trim_bounds(reader)
    for block, start, length in extents.decode(encoded):
        if within < skip_to and 0 < (size := length or blocks.read_plain_length(reader, block)) <= skip_to - within:
            within += size
            continue
        owned, member, elsewhere = _locate_block(reader, block, own)
        yield PlacedBlock(
            offset=base + within,
            owned=owned,
            within=within,
            salt=salt,
            start=start,
            length=length,
            member=member,
            foreign=elsewhere,
        )
        within += length or (member or owned.stored).plain_length


def _locate_block(reader: Reader, name: BlockId, own: Bounds | None) -> tuple[OwnedBlock, BundleMember | None, bool]:
    """Looks up the block that an object references by the ID `name`.

    Returns the block, the object's position in it if several small objects share it, and whether another shard owns it.
    A row outside the key range `own` is a stale leftover of a split, so its block counts as another shard's.
    """
    bundled = members.find(reader, name)
    member = bundled.member if bundled else None
    if row := blocks.find_by_original_id(reader, bundled.bundle if bundled else name):
        bucket, key, stored = row[blocks.BUCKET], row[blocks.KEY], blocks.decode_stored_block(row)
        if own is None or own.contains(bucket, key):
            return OwnedBlock(stored=stored, bucket=bucket, key=key.decode()), member, False
        length = (member or stored).plain_length
    elif foreign_row := foreign.find(reader, name):
        _, bucket, key, length, _ = foreign_row
    else:
        raise NotFound("meta.no_such_manifest", "the object was replaced while it was read")
    unknown = StoredBlock(block=name, profile="", length=length, crc32c=0, layout_epoch=LayoutEpoch(0))
    return OwnedBlock(stored=unknown, bucket=bucket, key=key.decode()), None, True


def select_range_blocks(
    walk: Iterator[PlacedBlock], offset: int, end: int, limit: int
) -> tuple[tuple[PlacedBlock, ...], bool]:
    """Returns the first `limit` blocks that overlap the byte range [offset, end), and whether there are more."""
    covering: list[PlacedBlock] = []
    for placed in walk:
        if placed.offset >= end:
            break
        if placed.end <= offset:
            continue
        if len(covering) == limit:
            return tuple(covering), True
        covering.append(placed)
    return tuple(covering), False


def _read_parts(reader: Reader, manifest: int, *, even_deleted: bool = False) -> list[tuple[int, int, int]]:
    row = reader.row(
        "SELECT parts FROM manifests WHERE manifest = ? AND (refs > 0 OR ?)", (manifest, int(even_deleted))
    )
    if row is None:
        raise NotFound("meta.no_such_manifest", "the object was replaced while it was read")
    return list(drain.iter_parts(row[0]))


def list_versions(reader: Reader, query: ListVersions) -> VersionsAnswer:
    """Lists versions by key, newest first. It costs O(page), like a listing of objects."""
    prefix, delimiter = query.prefix.encode(), query.delimiter.encode()
    page = _Page(cap_page_limit(query.limit))
    after = query.after_key.encode()
    is_within_key = query.after_version and after.startswith(prefix) and common_prefix(after, prefix, delimiter) is None
    if is_within_key and not query.tombstones and not _add_older_versions(reader, query, page):
        return page.answer(truncated=True)
    seek, end = bounds.read_listing_range(reader, query.bucket, prefix, after, delimiter)
    statement = _VERSIONS_PAGE if versions.supports_versioning(reader) else _PAGE_WITHOUT
    if query.tombstones:
        statement = _TOMBSTONES_PAGE
    if query.edited or query.since:
        rows = reader.rows(statement, (query.bucket, seek, end))
        return _list_edited_versions(rows, page) if query.edited else _list_recent_versions(rows, query.since, page)
    while True:
        rolled: bytes | None = None
        key = b""
        for row in reader.rows(statement, (query.bucket, seek, end)):
            if row[_FROM_OBJECTS] and row[1] == key:
                continue
            if page.is_full:
                return page.answer(truncated=True)
            is_latest, key = row[1] != key, row[1]
            if is_latest and (rolled := common_prefix(key, prefix, delimiter)) is not None:
                break
            page.add(row, latest=is_latest)
        if rolled is None:
            return page.answer(truncated=False)
        page.add_prefix(rolled)
        seek = prefix_end(rolled)


def _add_older_versions(reader: Reader, query: ListVersions, page: _Page) -> bool:
    """Adds the remaining versions of the key at which the previous page ended. Returns False if they do not fit."""
    for row in _read_older_versions(reader, query.bucket, query.after_key.encode(), query.after_version):
        if not page.add(row, latest=False):
            return False
        if row[_STAMP] < query.since:
            break
    return True


def _list_recent_versions(rows: Iterator[Row], since: int, page: _Page) -> VersionsAnswer:
    """Fills the page as `ListVersions.since` describes, and passes over at most SKIPPED_MAX other versions."""
    key, follows_recent, skipped = b"", False, 0
    for row in rows:
        is_latest, is_recent = row[1] != key, row[_STAMP] >= since
        if row[_FROM_OBJECTS] and not is_latest:
            continue
        if is_recent or (follows_recent and not is_latest):
            if not page.add(row, latest=is_latest):
                return page.answer(truncated=True)
        elif (skipped := skipped + 1) >= SKIPPED_MAX:
            return replace(page.answer(truncated=True), next_key=row[1].decode(), next_version=0)
        key, follows_recent = row[1], is_recent
    return page.answer(truncated=False)


def _list_edited_versions(rows: Iterator[Row], page: _Page) -> VersionsAnswer:
    key = b""
    for count, row in enumerate(rows):
        if row[_FROM_OBJECTS] and row[1] == key:
            continue
        if EDITS_SEARCH_BYTES in row[_HEADERS] and not page.add(row, latest=row[1] != key):
            return page.answer(truncated=True)
        key = row[1]
        if count + 1 >= SKIPPED_MAX:
            return replace(page.answer(truncated=True), next_key=key.decode(), next_version=row[_STAMP])
    return page.answer(truncated=False)


def _read_older_versions(reader: Reader, bucket: str, key: bytes, version: int) -> Iterator[Row]:
    """Returns the key's versions that are older than `version`."""
    if not versions.supports_versioning(reader) or not bounds.read_bounds(reader).contains(bucket, key):
        return iter(())
    start = versions.find(reader, bucket, key, version)
    return reader.rows(_OLDER, (bucket, key, version if start is None else start.stamp))


class _Page:
    """Collects a page of versions, and tracks where the next page starts."""

    def __init__(self, limit: int) -> None:
        self.is_full = False
        self._entries_left, self._bytes_left = limit, PAGE_BYTES_MAX
        self._versions: list[ObjectRow] = []
        self._prefixes: list[str] = []
        self._next = ("", 0)

    def add(self, row: Row, *, latest: bool) -> bool:
        """Adds a version, or returns False if the page is full."""
        if self.is_full:
            return False
        entry = objects.decode_version_row(row, latest=latest)
        self._versions.append(entry)
        self._next = (entry.key, entry.modified)  # not "null": another version may have that ID by then
        self._count_entry(objects.listing_entry_size(row))
        return True

    def add_prefix(self, prefix: bytes) -> None:
        self._prefixes.append(prefix.decode())
        self._next = (prefix.decode(), 0)
        self._count_entry(len(prefix))

    def _count_entry(self, size: int) -> None:
        self._entries_left -= 1
        self._bytes_left -= size
        self.is_full = not self._entries_left or self._bytes_left < 0

    def answer(self, *, truncated: bool) -> VersionsAnswer:
        """Builds the query's answer from the versions and prefixes collected so far."""
        key, version = self._next
        return VersionsAnswer(
            versions=tuple(self._versions),
            prefixes=tuple(self._prefixes),
            truncated=truncated,
            next_key=key,
            next_version=version,
        )
