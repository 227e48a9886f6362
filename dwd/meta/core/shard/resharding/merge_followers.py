"""Merges two shards' replication cursors, webhook cursors and federation config state into the child shard.

A reader of changes, such as another region, has a cursor in each parent shard. In the child it resumes from the older
of the two. So it may get a change twice, but never misses one.

The left parent's database is `main`, and the right parent's is `other`. This step runs before the objects and
replication entries are merged.
"""

from typing import LiteralString

from dwd.meta.core.shard import cursors
from dwd.meta.core.shard.replication import entries
from dwd.meta.core.shard.resharding.bounds import Bounds
from dwd.meta.core.tx import At, Row, Tx

TABLES = ("shares", "feeds", "leaves", "decisions", "write_gate", "pacts", "cursors")

_SIDES = ("main", "other")
_OF_A_SHARE = ("shares", "feeds", "entries", "leaves", "debts", "decisions")
_LAST_CHANGE = """
SELECT max(coalesce((SELECT max(changed) FROM {0}.objects), 0), coalesce((SELECT max(changed) FROM {0}.versions), 0),
    coalesce((SELECT max(changed) FROM {0}.tombstones), 0))
"""
_DECISIONS = """
INSERT INTO main.decisions
SELECT bucket, number + ?2, key, dot, keep, who, decided, suffix, loser_region, current_region
FROM other.decisions WHERE bucket = ?1
"""


def merge_tables(tx: Tx, left: Bounds, right: Bounds, at: At) -> None:
    """Merges both parents' replication state and cursors into the database `main`.

    `at` is the child's first log index and timestamp.
    """
    for (bucket,) in list(tx.rows("SELECT bucket FROM main.shares UNION SELECT bucket FROM other.shares")):
        _merge_bucket_replication(
            tx, bucket, [side for side, span in zip(_SIDES, (left, right), strict=True) if span.overlaps_bucket(bucket)]
        )
    for bucket, leaf, digest, versions in list(tx.rows("SELECT * FROM other.leaves")):
        entries.add_to_leaf(tx, bucket, leaf, int.from_bytes(digest), versions)
    _merge_bucket_configs(tx, right)
    _merge_cursors(tx, at)


def _merge_bucket_replication(tx: Tx, bucket: str, holders: list[str]) -> None:
    shares = _read_rows_by_side(
        tx, "created, identity, own, head, horizon, walk_key IS NULL FROM {}.shares WHERE bucket = ?", bucket
    )
    created = max(row[0] for row in shares.values())
    for side in [side for side in _SIDES if side in shares and shares[side][0] < created]:  # of an earlier bucket
        del shares[side]
        for table in _OF_A_SHARE:
            tx.run(f"DELETE FROM {side}.{table} WHERE bucket = ?", (bucket,))
    _, identities, owns, heads, horizons, adopted = zip(*shares.values(), strict=True)
    everywhere = shares.keys() >= set(holders)
    regions = "SELECT region FROM main.feeds WHERE bucket = ?1 UNION SELECT region FROM other.feeds WHERE bucket = ?1"
    for (region,) in list(tx.rows(regions, (bucket,))):
        _merge_feed(tx, bucket, region, {side: row[3] for side, row in shares.items()})
    identity = identities[0] if len(set(identities)) == 1 else 0  # the sender then offers the bucket again
    tx.run(
        "INSERT OR REPLACE INTO main.shares VALUES (?, ?, ?, ?, ?, ?, ?, 0)",
        (bucket, created, identity, min(owns), max(heads), max(horizons), None if everywhere and all(adopted) else b""),
    )
    ((decided,),) = tx.rows("SELECT coalesce(max(number), 0) FROM main.decisions WHERE bucket = ?", (bucket,))
    tx.run(_DECISIONS, (bucket, decided))


def _merge_feed(tx: Tx, bucket: str, region: int, heads: dict[str, int]) -> None:
    feeds = _read_rows_by_side(
        tx, "cursor, filters, sifted FROM {}.feeds WHERE bucket = ? AND region = ?", bucket, region
    )
    reached, filters, sifted = zip(*feeds.values(), strict=True)
    if feeds.keys() == heads.keys() and len(set(filters)) == 1:
        behind = [row[0] for side, row in feeds.items() if row[0] < heads[side]]
        row = (min(behind, default=max(heads.values())), filters[0], max(sifted))
    else:  # only one parent had heard of the region, or of its rules: it is offered everything again
        row = (0, filters[0], max(*sifted, *reached) if any(filters) else max(sifted))
    tx.run("INSERT OR REPLACE INTO main.feeds VALUES (?, ?, ?, ?, ?)", (bucket, region, *row))


def _merge_bucket_configs(tx: Tx, right: Bounds) -> None:
    """Merges the Paxos configurations of strongly consistent buckets.

    They are taken from the parent that has the later revision of the multi-region (federation) configuration. A
    bucket's coordination flags (`PactMark`) instead come from the parent that owns the start of the bucket's key range.
    """
    revisions = _read_rows_by_side(tx, "revision FROM {}.write_gate")
    later, earlier = _SIDES if revisions.get("main", (0,)) >= revisions.get("other", (0,)) else reversed(_SIDES)
    for (era,) in list(tx.rows("SELECT era FROM main.pacts UNION SELECT era FROM other.pacts")):
        pacts = _read_rows_by_side(tx, "* FROM {}.pacts WHERE era = ?", era)
        pact: Row = pacts[later][:5] if later in pacts else (*pacts[earlier][:4], None)
        marked = pacts.get("other" if right.contains(pact[1], b"") else "main")
        marks = (0, 0, 0, 0) if marked is None else marked[5:]
        tx.run("INSERT OR REPLACE INTO main.pacts VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)", (*pact, *marks))
    if later == "other":
        tx.run("INSERT OR REPLACE INTO main.write_gate SELECT * FROM other.write_gate")


def _merge_cursors(tx: Tx, at: At) -> None:
    """Merges the cursors. Bucket scans start over, and readers of the change feed resume."""
    tx.run("DELETE FROM main.cursors WHERE bucket != ?", (cursors.NO_BUCKET,))
    last = {side: (tx.row(_LAST_CHANGE.format(side)) or (0,))[0] for side in _SIDES}
    names = "SELECT name FROM main.cursors UNION SELECT name FROM other.cursors WHERE bucket = ?"
    for (name,) in list(tx.rows(names, (cursors.NO_BUCKET,))):
        values = _read_rows_by_side(tx, "value FROM {}.cursors WHERE bucket = ? AND name = ?", cursors.NO_BUCKET, name)
        places = {side: place for side, (value,) in values.items() if (place := cursors.decode_feed_position(value))}
        behind = [place for side, place in places.items() if place[0] < last[side]] or [(at.index, at.stamp)]
        value = cursors.encode_feed_position(min(index for index, _ in behind), min(stamp for _, stamp in behind))
        tx.run("INSERT OR REPLACE INTO main.cursors VALUES (?, ?, ?)", (cursors.NO_BUCKET, name, value))


def _read_rows_by_side(tx: Tx, selected: LiteralString, *bindings: str | int) -> dict[str, Row]:
    """Runs a SELECT on both parents, and returns the rows found, keyed by "main" or "other"."""
    return {side: row for side in _SIDES if (row := tx.row(f"SELECT {selected.format(side)}", bindings))}
