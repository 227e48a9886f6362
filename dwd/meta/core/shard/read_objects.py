"""Answers about objects and listings. Listings cost O(page): common prefixes are skipped by seeking past them."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator
from dataclasses import replace

from dwd.base.blocks import BundleMember, StoredBlock
from dwd.base.errors import InvalidArgument, NotFound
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
    ObjectAnswer,
    ObjectPart,
    ObjectPartsAnswer,
    PartBounds,
    PartBoundsAnswer,
)
from dwd.meta.core.shard.ranges import common_prefix, successor
from dwd.meta.core.shard.resharding import bounds, foreign
from dwd.meta.core.shard.resharding.bounds import Bounds
from dwd.meta.core.shard.rows import ObjectRow, OwnedBlock, PlacedBlock
from dwd.meta.core.tx import Reader, Row

_ONE = f"SELECT {objects.COLUMNS} FROM objects WHERE bucket = ? AND key = ? AND version = 0"
_PAGE = f"SELECT {objects.COLUMNS} FROM objects WHERE bucket = ? AND key >= ? AND key < ? AND version = 0 ORDER BY key"
_INLINE_ID, _BLOCKS, _MANIFEST = 11, 12, 9


def head(reader: Reader, query: HeadObject) -> ObjectAnswer:
    found = _find(reader, query)
    return ObjectAnswer(object=None if found is None else found[1])


def _find(
    reader: Reader, query: HeadObject | GetObject | GetPartBounds | GetObjectParts
) -> tuple[Row, ObjectRow] | None:
    """The version's row as it is in the database, in the order of `objects.COLUMNS`, and as a value."""
    key = query.key.encode()
    row = versions.select(reader, objects.VERSION_COLUMNS, query.bucket, key, query.version)
    if row is not None:
        return row, objects.version_row(row)
    row = reader.row(_ONE, (query.bucket, key))
    if row is None or not versions.is_current(reader, query.bucket, key, query.version):
        return None
    found = objects.object_row(row)
    return row, found if query.version == CURRENT else replace(found, version=NULL_VERSION)


def get(reader: Reader, query: GetObject) -> ObjectAnswer:
    looked = _find(reader, query)
    if looked is None:
        return ObjectAnswer(object=None)
    row, found = looked
    if row[_INLINE_ID] is not None:
        data = reader.row("SELECT data FROM inline_data WHERE id = ?", (row[_INLINE_ID],))
        if data is None:
            raise NotFound("meta.no_inline_data", "the object's bytes are not in this database")
        return ObjectAnswer(object=found, inline=data[0])
    offset, end = _bounds(found.size, query)
    placed, more = cover(_walk(reader, row, offset), offset, end, page_limit(query.limit))
    return ObjectAnswer(object=found, blocks=placed, more=more)


def get_blocks(reader: Reader, query: GetBlocks) -> BlocksAnswer:
    end = query.offset + query.length
    walk = _walk_manifest(reader, query.manifest, query.offset)
    placed, more = cover(walk, query.offset, end, page_limit(query.limit))
    return BlocksAnswer(blocks=placed, more=more)


def part_bounds(reader: Reader, query: GetPartBounds) -> PartBoundsAnswer:
    looked = _find(reader, query)
    if looked is None or query.number < 1:
        return PartBoundsAnswer(part=None)
    row, found = looked
    if not found.part_count:
        whole = PartBounds(offset=0, size=found.size, checksum=found.checksum, etag=found.etag)
        return PartBoundsAnswer(part=whole if query.number == 1 else None)
    manifest, at = row[_MANIFEST], query.number - 1
    sizes = [size for _, _, size in _parts(reader, manifest)]
    if at >= len(sizes):
        return PartBoundsAnswer(part=None)
    checksum = part_checksums.read(reader, manifest, len(sizes))[at]
    return PartBoundsAnswer(part=PartBounds(offset=sum(sizes[:at]), size=sizes[at], checksum=checksum, etag=found.etag))


def object_parts(reader: Reader, query: GetObjectParts) -> ObjectPartsAnswer:
    looked = _find(reader, query)
    if looked is None:
        return ObjectPartsAnswer(object=None, parts=())
    row, found = looked
    if not found.part_count:
        return ObjectPartsAnswer(object=found, parts=())
    after = max(query.after, 0)
    end = after + page_limit(query.limit)
    parts = sized_parts(reader, row[_MANIFEST])[after:end]
    return ObjectPartsAnswer(
        object=found, parts=tuple(ObjectPart(size=size, checksum=checksum) for size, checksum in parts)
    )


def sized_parts(reader: Reader, manifest: int) -> list[tuple[int, str]]:
    """The size and the checksum of each part of a manifest."""
    sizes = [size for _, _, size in _parts(reader, manifest)]
    return list(zip(sizes, part_checksums.read(reader, manifest, len(sizes)), strict=True))


def list_objects(reader: Reader, query: ListObjects) -> ListAnswer:
    prefix, delimiter = query.prefix.encode(), query.delimiter.encode()
    limit = page_limit(query.limit)
    seek, end = bounds.stretch(reader, query.bucket, prefix, query.after.encode(), delimiter)
    found: list[Row] = []
    prefixes: list[bytes] = []
    last, size = b"", 0
    while True:
        rolled: bytes | None = None
        for row in reader.rows(_PAGE, (query.bucket, seek, end)):
            if len(found) + len(prefixes) == limit or size > PAGE_BYTES_MAX:
                return _list_answer(found, prefixes, last)
            rolled = common_prefix(row[1], prefix, delimiter)
            if rolled is not None:
                break
            found.append(row)
            last = row[1]
            size += objects.listed_bytes(row)
        if rolled is None:
            return _list_answer(found, prefixes, None)
        prefixes.append(rolled)
        size += len(rolled)
        last, seek = rolled, successor(rolled)


def _list_answer(found: list[Row], prefixes: list[bytes], cut_after: bytes | None) -> ListAnswer:
    return ListAnswer(
        objects=tuple(objects.object_row(row) for row in found),
        prefixes=tuple(p.decode() for p in prefixes),
        truncated=cut_after is not None,
        next_after="" if cut_after is None else cut_after.decode(),
    )


def page_limit(limit: int) -> int:
    """Raises InvalidArgument."""
    if limit < 1:
        raise InvalidArgument("meta.limit", "a page holds at least one item")
    return min(limit, QUERY_PAGE_MAX)


def _bounds(size: int, query: GetObject) -> tuple[int, int]:
    if query.suffix >= 0:
        return max(0, size - query.suffix), size
    return query.offset, size if query.length < 0 else min(size, query.offset + query.length)


def _walk(reader: Reader, row: Row, offset: int) -> Iterator[PlacedBlock]:
    if row[_MANIFEST] is not None:
        yield from _walk_manifest(reader, row[_MANIFEST], offset)
    elif row[_BLOCKS] is not None:
        yield from place(reader, row[_BLOCKS], 0, 0, b"")


def _walk_manifest(reader: Reader, manifest: int, offset: int) -> Iterator[PlacedBlock]:
    """Blocks from the list row that holds byte `offset` on."""
    start = 0
    for _, target, size in _parts(reader, manifest):
        if start + size > offset:
            yield from walk_list(reader, target, start, max(0, offset - start))
        start += size


def walk_list(reader: Reader, target: int, base: int, within: int) -> Iterator[PlacedBlock]:
    """The blocks of a list from the row that holds its byte `within` on; its first byte is the object's byte `base`."""
    found = reader.row("SELECT salt FROM lists WHERE list = ?", (target,))
    salt = b"" if found is None else found[0]
    starts = [row[0] for row in reader.rows("SELECT start FROM list_rows WHERE list = ? ORDER BY position", (target,))]
    for start in starts[max(0, bisect_right(starts, within) - 1) :]:
        row = reader.row("SELECT blocks FROM list_rows WHERE list = ? AND start = ?", (target, start))
        if row is None:
            raise NotFound("meta.no_such_manifest", "the object was replaced while it was read")
        yield from place(reader, row[0], base, start, salt)


def place(reader: Reader, encoded: bytes, base: int, within: int, salt: bytes) -> Iterator[PlacedBlock]:
    """Yields the extents, of which the first begins `within` bytes behind `base`."""
    own = bounds.trimming_to(reader)
    for block, start, length in extents.decode(encoded):
        owned, member, elsewhere = _locate(reader, block, own)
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


def _locate(reader: Reader, name: BlockId, own: Bounds | None) -> tuple[OwnedBlock, BundleMember | None, bool]:
    """Returns the block and the member of a name, and whether it is foreign. Rows outside `own` are out of date."""
    bundled = members.find(reader, name)
    member = bundled.member if bundled else None
    if row := blocks.find_named(reader, bundled.bundle if bundled else name):
        bucket, key, stored = row[blocks.BUCKET], row[blocks.KEY], blocks.stored_block(row)
        if own is None or own.holds(bucket, key):
            return OwnedBlock(stored=stored, bucket=bucket, key=key.decode()), member, False
        length = (member or stored).plain_length
    elif found := foreign.find(reader, name):
        _, bucket, key, length, _ = found
    else:
        raise NotFound("meta.no_such_manifest", "the object was replaced while it was read")
    unknown = StoredBlock(block=name, profile="", length=length, crc32c=0, layout_epoch=LayoutEpoch(0))
    return OwnedBlock(stored=unknown, bucket=bucket, key=key.decode()), None, True


def cover(walk: Iterator[PlacedBlock], offset: int, end: int, limit: int) -> tuple[tuple[PlacedBlock, ...], bool]:
    """The first `limit` blocks of [offset, end), and whether there are more."""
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


def _parts(reader: Reader, manifest: int) -> list[tuple[int, int, int]]:
    row = reader.row("SELECT parts FROM manifests WHERE manifest = ? AND refs > 0", (manifest,))
    if row is None:
        raise NotFound("meta.no_such_manifest", "the object was replaced while it was read")
    return list(drain.iter_parts(row[0]))
