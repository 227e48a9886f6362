"""Merges the changelogs of two shards, and the holds that retain them for backups, into the child shard.

The left parent's database is `main`, and the right parent's is `other`. Every changelog row that owns a deleted
version's data is kept, because it counts as a reference to that data. A merged hold gets the sum of both parents' size
limits, because it retains the changes of both.

Hazard: a merged hold offers only the changes after the later of its two parents' start times (`since`). Trimming a
changelog advances that time. Suppose that one parent is trimmed up to 10:00, and the other is backed up only until
9:00. After a merge, the second parent's changes of that hour are unreadable. So no shard may trim its changelog beyond
the time up to which all shards have been backed up.
"""

from dwd.meta.core.shard.changelog.holds import HELD_BYTES_MAX
from dwd.meta.core.shard.resharding.bounds import INSIDE, Bounds
from dwd.meta.core.tx import Tx

TABLES = ("holds", "history")

_SIDES = ("main", "other")
_JOIN = """
INSERT INTO main.history
SELECT hold, stamp, number + ?, weight, bucket, key, version, versioned, modified, marker, lock_mode, lock_until, held,
    size, etag, headers, checksum, part_count, sealing, inline_id, blocks, manifest
FROM other.history
"""
_HOLD = """
INSERT OR REPLACE INTO main.holds
VALUES (?1, ?2, ?3, ?4, (SELECT coalesce(sum(weight), 0) FROM main.history WHERE hold = ?1), ?5, ?6)
"""


def merge_tables(tx: Tx, left: Bounds, right: Bounds) -> None:
    """Merges both parents' changelogs and holds into the database `main`.

    The merged hold is marked broken if it is missing or broken in a parent whose key range overlaps the hold's bucket.
    It is also marked broken if the parents disagree about the hold's bucket or prefix.
    """
    parents = dict(zip(_SIDES, (left, right), strict=True))
    for side in _SIDES:  # what a split has left of a sibling's changes
        tx.run(f"DELETE FROM {side}.history WHERE bucket IS NOT NULL AND NOT ({INSIDE})", parents[side].as_columns())
    tx.run(_JOIN, tx.row("SELECT coalesce(max(number), 0) FROM main.history") or ())
    for (hold,) in list(tx.rows("SELECT hold FROM main.holds UNION SELECT hold FROM other.holds")):
        rows = {
            side: row
            for side in _SIDES
            if (
                row := tx.row(
                    f"SELECT bucket, prefix, bytes_max, since, broken FROM {side}.holds WHERE hold = ?", (hold,)
                )
            )
        }
        buckets, prefixes, limits, since, _ = zip(*rows.values(), strict=True)
        needed = [side for side in _SIDES if not buckets[0] or parents[side].overlaps_bucket(buckets[0])] or list(rows)
        broken = len(set(zip(buckets, prefixes, strict=True))) > 1 or any(
            side not in rows or rows[side][-1] for side in needed
        )
        tx.run(_HOLD, (hold, buckets[0], prefixes[0], min(sum(limits), HELD_BYTES_MAX), max(since), int(broken)))
