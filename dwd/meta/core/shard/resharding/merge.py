"""Merges the databases of two closed shards (the parents) into the database of one child shard.

It works on copies. Call `prepare_parents` on both, and then `merge_right_parent` on the left copy.

Invariant: every replica must get the same result, so new numbers are always assigned in primary key order.
"""

from dwd.base.errors import InvariantViolation
from dwd.base.ids import LogIndex
from dwd.meta.core import sessions
from dwd.meta.core.migrations import applied_table
from dwd.meta.core.shard import blocks, drain, references
from dwd.meta.core.shard.bundles import members
from dwd.meta.core.shard.changelog import holds
from dwd.meta.core.shard.changelog.commands import ReleaseHold
from dwd.meta.core.shard.changelog.schema import INHERITED_VERSION
from dwd.meta.core.shard.commands import AckGc, Drain
from dwd.meta.core.shard.resharding import merge_changelog, merge_followers, merge_outbox
from dwd.meta.core.shard.resharding.bounds import Bounds
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.shard.trash import schema as trash
from dwd.meta.core.shard.trash.state import ADD_TOTALS, EXTEND_GAP
from dwd.meta.core.shard.usage import schema as usage
from dwd.meta.core.tx import At, Tx, has_version

DISJOINT = (
    *("objects", "versions", "displaced", "drafts", "inline_data", "tombstones", "restores"),
    *("uploads", "parts", "completed_uploads", "lists", "list_rows", "manifests"),
    *("blocks", "renamed", "block_classes", "gc", "members", "bundles", "claims"),
    *("entries", "debts", "votes", "news"),
)
"""Tables in which the parents have no rows in common after `prepare_parents`."""
COMBINED = {
    "spent_bundles": "NOTHING",
    "fences": "UPDATE SET epoch = max(epoch, excluded.epoch)",
    "layout_use": "UPDATE SET blocks = blocks + excluded.blocks",
    "bucket_blocks": "UPDATE SET blocks = blocks + excluded.blocks",
    "foreign_names": "UPDATE SET refs = refs + excluded.refs",
    "counters": """UPDATE SET value = CASE
        WHEN name = 'feed_start' THEN min(value, excluded.value)
        WHEN name IN ('layout_fence', 'job_floor') THEN max(value, excluded.value)
        ELSE value + excluded.value END""",
    "buckets": """UPDATE SET
        epoch = max(epoch, excluded.epoch),
        sealed = iif((epoch, sealed) > (excluded.epoch, excluded.sealed), sealed, excluded.sealed),
        objects = objects + excluded.objects, bytes = bytes + excluded.bytes, uploads = uploads + excluded.uploads,
        packed = packed + excluded.packed, stored = stored + excluded.stored""",
}
"""Tables in which both parents may have the same primary key, each with its ON CONFLICT action."""
EMPTIED = ("closing", "trimming", "drains", "vigils", "touches")
"""Tables that start empty in the merged shard.

They include the tables in which a restore job tracks concurrent changes, so a running restore job must start again.
"""
BY_HAND = (
    *("bounds", "sessions", "answered", "migrations"),
    *(*merge_followers.TABLES, *merge_changelog.TABLES, *merge_outbox.TABLES, *trash.TABLES, *usage.TABLES),
)
"""Tables with their own merge code or triggers. A test checks that these four lists cover every table of a shard."""

_TRASH = {"trash": "NOTHING", "trash_totals": ADD_TOTALS, "trash_gaps": EXTEND_GAP}
_NAMING_INLINE = ("objects", "versions", "displaced", "drafts", "history")
_ANSWERS = """
INSERT OR REPLACE INTO main.answered
SELECT ? + row_number() OVER (ORDER BY answered_ms, key), key, request, max(answered_ms), outcome
FROM (SELECT * FROM main.answered UNION ALL SELECT * FROM other.answered) GROUP BY key
"""


def prepare_parents(left: Tx, right: Tx, at: At) -> None:
    """Finishes both parents' pending deletions, and removes duplicates from the right parent.

    Duplicates are rows that both parents inherited from a common ancestor.
    """
    left_shard, right_shard = Shard(left), Shard(right)
    for shard in (left_shard, right_shard):
        if shard.is_trimming():
            raise InvariantViolation("a shard was closed while it was being trimmed")
        for (hold,) in list(shard.tx.rows("SELECT hold FROM holds ORDER BY hold")):
            while not has_version(left, INHERITED_VERSION) and holds.apply(shard, ReleaseHold(hold=hold), at).more:
                continue
        _finish_deletions(shard, at)
    if has_version(left, INHERITED_VERSION):
        # A split claims nothing for the history. Without a claim, giving up a manifest below would collect its blocks.
        for (name,) in list(left.rows("SELECT name FROM foreign_names WHERE refs > 0 ORDER BY name")):
            references.hold_for_other_shards(right_shard, name)
    for manifest, refs in list(right.rows("SELECT manifest, refs FROM manifests ORDER BY manifest")):
        left.run("UPDATE manifests SET refs = refs + ? WHERE manifest = ?", (refs, manifest))
        if left.changed():
            right.run("UPDATE manifests SET refs = 1 WHERE manifest = ?", (manifest,))
            drain.release_manifest(right_shard, manifest)
    _finish_deletions(right_shard, at)
    garbage = [block for (block,) in right.rows("SELECT block FROM gc")]
    duplicates = tuple(block for block in garbage if left.row("SELECT 1 FROM gc WHERE block = ?", (block,)))
    blocks.ack_gc(right_shard, AckGc(blocks=duplicates), at)
    left_shard.flush()
    right_shard.flush()


def merge_right_parent(tx: Tx, bounds: Bounds, cut: bytes, at: At) -> LogIndex:
    """Copies the right parent's rows into the left parent's database, where the right one is attached as `other`.

    `at` must be later than both parents' last log entries.

    Returns the child's first log index. It may exceed `at.index`, because inline data uses log indexes as IDs, and
    the right parent's inline data gets new IDs.
    """
    index = _renumber_inline_data(tx, at.index)
    merge_followers.merge_tables(
        tx, Bounds(bounds.start, cut), Bounds(cut, bounds.end), At(index=index, stamp=at.stamp)
    )
    merge_changelog.merge_tables(tx, Bounds(bounds.start, cut), Bounds(cut, bounds.end))
    merge_outbox.merge_tables(tx, cut, At(index=index, stamp=at.stamp))
    for table in DISJOINT:
        tx.run(f"INSERT INTO main.{table} SELECT * FROM other.{table}")
    for table, action in (COMBINED | _TRASH if trash.is_supported(tx) else COMBINED).items():
        tx.run(f"INSERT INTO main.{table} SELECT * FROM other.{table} WHERE TRUE ON CONFLICT DO {action}")
    for table in EMPTIED:
        tx.run(f"DELETE FROM main.{table}")
    applied_table.merge_attached_rows(tx)
    tx.run("UPDATE main.bounds SET start = ?, end = ?", bounds)
    sessions.merge_sessions(tx, list(tx.rows("SELECT session, used, lowest, results FROM other.sessions")))
    tx.run(_ANSWERS, tx.row("SELECT coalesce(max(number), 0) FROM main.answered") or ())
    _make_foreign_refs_local(Shard(tx), bounds)
    return index


def _finish_deletions(shard: Shard, at: At) -> None:
    while drain.process_cleanup_queue(shard, Drain(limit=drain.DRAIN_LIMIT_MAX), at).more:
        continue


def _renumber_inline_data(tx: Tx, after: LogIndex) -> LogIndex:
    ids = [
        (after + rank, old) for rank, (old,) in enumerate(tx.rows("SELECT id FROM other.inline_data ORDER BY id"), 1)
    ]
    tx.run("CREATE TEMP TABLE renumbered (new INTEGER NOT NULL, old INTEGER PRIMARY KEY)")
    tx.run_many("INSERT INTO renumbered VALUES (?, ?)", ids)
    tx.run_many("UPDATE other.inline_data SET id = ? WHERE id = ?", ids)
    for table in (*_NAMING_INLINE, "trash") if trash.is_supported(tx) else _NAMING_INLINE:
        tx.run(f"UPDATE other.{table} SET inline_id = new FROM renumbered WHERE inline_id = old")
    tx.run("DROP TABLE renumbered")
    return LogIndex(after + len(ids) + 1)


def _make_foreign_refs_local(shard: Shard, bounds: Bounds) -> None:
    """Turns cross-shard references into ordinary references, for blocks that the merged shard now owns.

    The owner of such a block holds one extra reference to it, called a claim, on behalf of other shards. The rows in
    `foreign_names` remain with a count of 0, which later causes that claim to be released.

    A block that only the backup changelog references has no claim. So its owner may have trimmed its own changelog and
    deleted the block's row. The reference then stays a cross-shard one.
    """
    tx = shard.tx
    has_history = tx.row("SELECT 1 FROM history WHERE bucket IS NULL") is not None
    for name, bucket, key, refs in list(tx.rows("SELECT name, bucket, key, refs FROM foreign_names WHERE refs > 0")):
        if not bounds.contains(bucket, key):
            continue
        if members.find(tx, name):
            members.change_refs(shard, name, refs)
        elif row := blocks.find_by_original_id(tx, name):
            blocks.change_refs(shard, row, refs)
        elif has_history:
            continue
        else:
            raise InvariantViolation("a foreign name has no row in its owner", block=name.hex())
        tx.run("UPDATE foreign_names SET refs = 0 WHERE name = ?", (name,))
