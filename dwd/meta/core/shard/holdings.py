"""Counts each bucket's blocks by redundancy scheme and health, from shard version 3 on.

    table bucket_blocks: primary key (bucket, profile, missing, lent), other column (blocks)

`profile` is the block's redundancy scheme, and `missing` is its number of missing fragments. `lent` is 1 if any
fragment was handed off to a device other than its assigned one. `blocks` is the count. Rows with a count of 0 are
deleted.

The counts show how many more device losses a bucket can survive, without a scan of its blocks.
"""

from collections.abc import Mapping
from typing import NamedTuple

from dwd.base.blocks import StoredBlock
from dwd.meta.core.shard.queries import EVERY_BUCKET, QUERY_PAGE_MAX, GetHoldings, Holding, HoldingsAnswer
from dwd.meta.core.tx import Reader, Tx, has_table

_TABLE = """CREATE TABLE bucket_blocks (
    bucket TEXT NOT NULL, profile TEXT NOT NULL, missing INTEGER NOT NULL, lent INTEGER NOT NULL,
    blocks INTEGER NOT NULL,
    PRIMARY KEY (bucket, profile, missing, lent)) STRICT, WITHOUT ROWID"""
_OF = "bucket = ?1 AND profile = ?2 AND missing = ?3 AND lent = ?4"


class HoldingKey(NamedTuple):
    """The attributes by which blocks are grouped for counting."""

    bucket: str
    profile: str
    missing: int
    lent: int


def make_count_key(stored: StoredBlock, bucket: str) -> HoldingKey:
    return HoldingKey(bucket, stored.profile, len(stored.missing), int(bool(stored.handoffs)))


def upgrade(tx: Tx) -> None:
    """Creates the table and fills it from the existing blocks. Does nothing in a database that is not a shard's."""
    if not has_table(tx, "blocks"):
        return
    tx.run(_TABLE)
    tx.run(
        "INSERT INTO bucket_blocks SELECT bucket, profile, coalesce(length(missing), 0), handoffs IS NOT NULL, count(*)"
        " FROM blocks GROUP BY 1, 2, 3, 4"
    )


def has_block_counts(reader: Reader) -> bool:
    """Returns whether the shard's schema has been upgraded to include these counts."""
    return has_table(reader, "bucket_blocks")


def apply_count_changes(tx: Tx, changes: Mapping[HoldingKey, int]) -> None:
    for key, change in changes.items():
        if change:
            values = (key.bucket, key.profile, key.missing, key.lent, change)
            tx.run(
                "INSERT INTO bucket_blocks VALUES (?1, ?2, ?3, ?4, ?5) ON CONFLICT DO UPDATE SET blocks = blocks + ?5",
                values,
            )
            tx.run(
                f"DELETE FROM bucket_blocks WHERE {_OF} AND blocks = 0",
                values[:4],
            )


def read_block_counts(reader: Reader, query: GetHoldings) -> HoldingsAnswer:
    if not has_block_counts(reader):
        return HoldingsAnswer(counted=False, holdings=())
    if query.limit > 0:
        return _list_by_bucket(reader, query.after, min(query.limit, QUERY_PAGE_MAX))
    if query.bucket == EVERY_BUCKET:
        rows = reader.rows("SELECT profile, missing, lent, sum(blocks) FROM bucket_blocks GROUP BY 1, 2, 3")
    else:
        rows = reader.rows(
            "SELECT profile, missing, lent, blocks FROM bucket_blocks WHERE bucket = ? ORDER BY profile, missing, lent",
            (query.bucket,),
        )
    totals = tuple(Holding(profile=p, missing=m, lent=bool(lent), blocks=count) for p, m, lent, count in rows)
    return HoldingsAnswer(counted=True, holdings=totals)


def _list_by_bucket(reader: Reader, after: str, limit: int) -> HoldingsAnswer:
    rows = reader.rows(
        "SELECT bucket, profile, missing, lent, blocks FROM bucket_blocks WHERE bucket IN"
        " (SELECT DISTINCT bucket FROM bucket_blocks WHERE bucket > ? ORDER BY bucket LIMIT ?) ORDER BY 1, 2, 3, 4",
        (after, limit),
    )
    page = tuple(
        Holding(bucket=bucket, profile=profile, missing=missing, lent=bool(lent), blocks=blocks)
        for bucket, profile, missing, lent, blocks in rows
    )
    return HoldingsAnswer(counted=True, holdings=page, more=len({holding.bucket for holding in page}) == limit)
