"""Answers the block and usage queries of repair, garbage collection and status reports."""

from dataclasses import replace

from dwd.base.blocks import get_placement_bits
from dwd.base.errors import InvalidArgument
from dwd.base.ids import BlockId, LayoutEpoch, Stamp
from dwd.meta.core.shard import blocks, classes
from dwd.meta.core.shard.commands import DueBlocks, DueBlocksAnswer
from dwd.meta.core.shard.queries import (
    QUERY_PAGE_MAX,
    BlockKind,
    BlockPage,
    BlockPageAnswer,
    BlocksAfter,
    BlocksAfterAnswer,
    BucketBlocks,
    BucketBlocksAnswer,
    CountPlaced,
    FindBlocks,
    GcAnswer,
    GcPage,
    PlacedCount,
    PlacedCounts,
    RepairPage,
)
from dwd.meta.core.shard.read_objects import cap_page_limit
from dwd.meta.core.shard.resharding import bounds
from dwd.meta.core.shard.rows import EpochUse, GcRow, OwnedBlock, ShardCounts
from dwd.meta.core.shard.usage.read import count_old_versions
from dwd.meta.core.tx import Reader, Row, Value

_OWNED = f"SELECT {blocks.OWNED_COLUMNS} FROM blocks"
_PLACE_MAX = 0xFFFF
PART_ROWS = 4_096
"""The rows that a part of the table should have in `BlocksAfter`."""
PART_PLACES_MIN = 1_024
WINDOW_IDS = 32_768
"""The most IDs that the answers to `BlocksAfter` hold together, over all parts of the table."""
SEEK_ROWS_MIN = 4 * (_PLACE_MAX + 1)
"""The rows from which `BlocksAfter` seeks to each value of the placement bits, instead of reading a whole part."""
SEEK_WINDOW_FACTOR = 4
"""How many times larger the window is then. Each window costs the same number of seeks, whatever its size."""
_IS_MARKED = "(handoffs IS NOT NULL OR missing IS NOT NULL OR wanted IS NOT NULL)"
_IN_PART = (
    "place IN (WITH RECURSIVE part (at) AS (SELECT ?1 UNION ALL SELECT at + 1 FROM part WHERE at < ?2)"
    " SELECT at FROM part)"
)
_IN_SAMPLE = (
    "place IN (WITH RECURSIVE sample (at) AS (SELECT 0 UNION ALL SELECT at + ?4 FROM sample WHERE at < 65536)"
    " SELECT at FROM sample)"
)


def list_garbage(reader: Reader, query: GcPage) -> GcAnswer:
    limit = cap_page_limit(query.limit)
    rows = list(
        reader.rows(
            f"SELECT {blocks.PLACE_COLUMNS}, 0, 0, since FROM gc WHERE block > ? AND since < ? ORDER BY block LIMIT ?",
            (query.after, query.before, limit + 1),
        )
    )
    return GcAnswer(
        rows=tuple(GcRow(stored=blocks.decode_unowned_block(row), since=Stamp(row[9])) for row in rows[:limit]),
        more=len(rows) > limit,
    )


def list_blocks_to_repair(reader: Reader, query: RepairPage) -> BlockPageAnswer:
    limit = cap_page_limit(query.limit)
    where = f" WHERE {_IS_MARKED} AND (place, block) > (?, ?)"
    rows = reader.rows(
        _OWNED
        + " INDEXED BY blocks_repair"
        + where
        + f" AND {bounds.own_rows_sql(reader)} ORDER BY place, block LIMIT ?",
        (*_make_start_key(query.after, -1), limit + 1),
    )
    return _build_page(reader, list(rows), limit)


def list_blocks(reader: Reader, query: BlockPage) -> BlockPageAnswer:
    limit = cap_page_limit(query.limit)
    rows = reader.rows(
        f"{_OWNED} WHERE (place, block) > (?, ?) AND place <= ? AND {bounds.own_rows_sql(reader)}"
        " ORDER BY place, block LIMIT ?",
        (*_make_start_key(query.after, query.first - 1), min(query.last, _PLACE_MAX), limit + 1),
    )
    return _build_page(reader, list(rows), limit)


def list_blocks_after(reader: Reader, query: BlocksAfter) -> BlocksAfterAnswer:
    if not 0 <= query.first <= _PLACE_MAX:
        raise InvalidArgument("meta.limit", f"placement bits are at most {_PLACE_MAX}")
    counter = "degraded" if query.only_marked else "blocks"
    (total,) = reader.row("SELECT value FROM counters WHERE name = ?", (counter,)) or (0,)
    width = min(_PLACE_MAX + 1, max(PART_PLACES_MIN, (_PLACE_MAX + 1) * PART_ROWS // max(1, total)))
    window = WINDOW_IDS * SEEK_WINDOW_FACTOR if total >= SEEK_ROWS_MIN else WINDOW_IDS
    end, limit = query.first + width, max(1, window * width // (_PLACE_MAX + 1))
    rows = reader.rows(
        f"SELECT block, profile, layout_epoch, {_IS_MARKED} FROM blocks"
        f" {'INDEXED BY blocks_repair WHERE ' + _IS_MARKED + ' AND' if query.only_marked else 'WHERE'}"
        f" {_IN_PART if total >= SEEK_ROWS_MIN else 'place BETWEEN ?1 AND ?2'} AND block > ?3 AND block <= ?4"
        f" AND {bounds.own_rows_sql(reader)} ORDER BY block LIMIT ?5",
        (query.first, end - 1, query.after, query.last or b"\xff" * 16, limit),
    )
    ids: dict[Row, list[BlockId]] = {}
    for row in rows:
        ids.setdefault(row[1:], []).append(row[0])
    return BlocksAfterAnswer(
        kinds=tuple(BlockKind(profile=name, layout_epoch=epoch, is_marked=bool(marked)) for name, epoch, marked in ids),
        ids=tuple(map(b"".join, ids.values())),
        last=max(some[-1] for some in ids.values()) if sum(map(len, ids.values())) == limit else None,
        next_first=end if end <= _PLACE_MAX else None,
    )


def list_bucket_blocks(reader: Reader, query: BucketBlocks) -> BucketBlocksAnswer:
    limit = cap_page_limit(query.scan)
    rows = list(
        reader.rows(
            f"{_OWNED} WHERE (place, block) > (?, ?) AND {bounds.own_rows_sql(reader)} ORDER BY place, block LIMIT ?",
            (*_make_start_key(query.after, -1), limit + 1),
        )
    )
    page = rows[:limit]
    return BucketBlocksAnswer(
        blocks=_add_storage_classes(
            reader, [_decode_owned_block(row) for row in page if row[blocks.BUCKET] == query.bucket]
        ),
        scanned=len(page),
        next_after=BlockId(page[-1][0]) if page else query.after,
        more=len(rows) > limit,
    )


def list_pending_transitions(reader: Reader, query: DueBlocks) -> DueBlocksAnswer:
    if not classes.is_supported(reader) or bounds.read_trim_bounds(reader) is not None:  # they can wait for the trim
        return DueBlocksAnswer(blocks=(), more=False)
    limit = cap_page_limit(query.limit)
    due = "SELECT block FROM block_classes INDEXED BY block_classes_due WHERE due = 1 AND block > ?"
    ids = [BlockId(row[0]) for row in reader.rows(due + " ORDER BY block LIMIT ?", (query.after, limit + 1))]
    rows = [row for block in ids[:limit] if (row := blocks.find_block(reader, block))]
    return DueBlocksAnswer(
        blocks=_add_storage_classes(reader, [_decode_owned_block(row) for row in rows]), more=len(ids) > limit
    )


def _add_storage_classes(reader: Reader, page: list[OwnedBlock]) -> tuple[OwnedBlock, ...]:
    """Returns the blocks with their storage classes filled in."""
    if not (page and classes.is_supported(reader) and reader.row("SELECT 1 FROM block_classes LIMIT 1")):
        return tuple(page)
    return tuple(replace(owned, storage_class=classes.class_of(reader, owned.stored.block)) for owned in page)


def find_blocks(reader: Reader, query: FindBlocks) -> BlockPageAnswer:
    if len(query.blocks) > QUERY_PAGE_MAX:
        raise InvalidArgument("meta.limit", f"a question names at most {QUERY_PAGE_MAX} blocks")
    own, rows = bounds.read_bounds(reader), (blocks.find_block(reader, block) for block in query.blocks)
    own_rows = [row for row in rows if row and own.contains(row[blocks.BUCKET], row[blocks.KEY])]
    return BlockPageAnswer(
        blocks=_add_storage_classes(reader, [_decode_owned_block(row) for row in own_rows]), more=False
    )


def count_blocks_on_devices(reader: Reader, query: CountPlaced) -> PlacedCounts:
    """Counts the blocks that have fragments on the devices that the query selects.

    Each block belongs to a partition, which has an ordered list of devices. The counts are grouped by redundancy
    scheme, and by the selected device's position in that list.

    `query.slots[n]` has one byte per partition: the position of the nth selected device, or 255 if there is none.
    SQLite counts in one pass for each n, so no rows have to leave the shard.
    """
    totals, stride = [], query.stride if query.stride > 1 else 0
    for rank, slots in enumerate(query.slots):
        if not 0 < len(slots) == query.partitions:
            raise InvalidArgument("meta.slots", "a byte for each partition")
        rows = reader.rows(
            "SELECT profile, substr(?1, place * ?2 / 65536 + 1, 1) AS slot, count(*), sum(length) FROM blocks"
            " WHERE layout_epoch = ?3 AND handoffs IS NULL AND missing IS NULL AND slot < x'ff'"
            f" AND {_IN_SAMPLE if stride else '?4 = 0'} AND {bounds.own_rows_sql(reader)} GROUP BY profile, slot",
            (slots, query.partitions, query.epoch, stride),
        )
        totals += [
            PlacedCount(profile=profile, rank=rank, slot=slot[0], blocks=count, bytes=size)
            for profile, slot, count, size in rows
        ]
    return PlacedCounts(counts=tuple(totals), stride=stride)


def _make_start_key(after: BlockId, place: int) -> tuple[Value, Value]:
    """Returns the sort key (placement bits, block ID) after which a page starts.

    The placement bits are the 16 bits of a block's ID that select its partition. If `after` is empty, the page starts
    after all blocks with the placement bits `place`.
    """
    return (get_placement_bits(after), after) if after else (place, b"\xff" * 17)


def _build_page(reader: Reader, rows: list[Row], limit: int) -> BlockPageAnswer:
    return BlockPageAnswer(
        blocks=_add_storage_classes(reader, [_decode_owned_block(row) for row in rows[:limit]]), more=len(rows) > limit
    )


def _decode_owned_block(row: Row) -> OwnedBlock:
    return OwnedBlock(
        stored=blocks.decode_stored_block(row),
        bucket=row[blocks.BUCKET],
        key=row[blocks.KEY].decode(),
        original=row[blocks.NAME],
    )


def read_shard_counts(reader: Reader) -> ShardCounts:
    totals: dict[str, int] = dict(reader.rows("SELECT name, value FROM counters"))
    used = reader.row("SELECT coalesce(sum(objects), 0), coalesce(sum(bytes), 0) FROM buckets") or (0, 0)
    drains = reader.row("SELECT count(*) FROM drains") or (0,)
    epochs = reader.rows("SELECT layout_epoch, blocks FROM layout_use ORDER BY layout_epoch")
    return ShardCounts(
        objects=used[0],
        old_versions=count_old_versions(reader),
        bytes=used[1],
        blocks=totals["blocks"],
        not_fully_redundant=totals["degraded"],
        gc_waiting=totals["gc"],
        drains_waiting=drains[0],
        epochs=tuple(EpochUse(epoch=LayoutEpoch(epoch), blocks=count) for epoch, count in epochs),
    )
