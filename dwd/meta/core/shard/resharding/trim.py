"""Applies TrimShard, by which the child of a split deletes the rows of the other child (its sibling) in batches.

The deleted objects still exist in the sibling, and may reference blocks that this shard owns. Each such block first
gets a reference on the sibling's behalf (a claim), so a trim never frees a block. A trim does not change the object,
byte and upload counts, because the split has already corrected them.

Invariant: once a table is trimmed, no other command adds a row to it that lies outside the shard's key range.
"""

from collections.abc import Callable
from typing import LiteralString

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.ids import BlockId
from dwd.base.notifications import OUTBOX_VERSION
from dwd.base.sql_text import placeholders
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import drain, extents, references
from dwd.meta.core.shard.commands import Drain
from dwd.meta.core.shard.replication import entries
from dwd.meta.core.shard.resharding import foreign
from dwd.meta.core.shard.resharding.bounds import OWN
from dwd.meta.core.shard.resharding.commands import TrimShard
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.shard.trash import schema as trash
from dwd.meta.core.tx import At, Row, has_version

LOOKS_A_ROW = 8
"""How many rows can be scanned for the cost of deleting one."""

_OWN = OWN.format(bucket="bucket", key="key")
_OWN_IN_ERA = OWN.format(bucket="(SELECT bucket FROM pacts WHERE pacts.era = walked.era)", key="key")
_OUTSIDE = (
    "bucket < (SELECT start_bucket FROM trimming)",
    "bucket = (SELECT start_bucket FROM trimming) AND key < (SELECT start_key FROM trimming)",
    "(bucket, key) >= (SELECT end_bucket, end_key FROM trimming)",
)
"""The ranges of the sibling's rows, in order. With `<` on a row value, SQLite would read all rows of the first key."""
_CURSOR = ("after_1", "after_2", "after_3", "after_4")

Remove = Callable[[Shard, Row, At], int]
"""A hook that runs before a row is deleted.

It gets the row's primary key and selected columns, and returns how many other rows it touched.
"""


def _do_nothing(_shard: Shard, _row: Row, _at: At) -> int:
    return 0


@frozen(kw_only=False)
class _Ends:
    """Deletes the sibling's rows from a table that is sorted by (bucket, key). They lie at the table's start or end."""

    table: LiteralString
    primary_key: LiteralString
    columns: LiteralString = "0"
    remove: Remove = _do_nothing

    def step(self, shard: Shard, budget: int, at: At) -> tuple[int, bool]:
        """Deletes about `budget` of the sibling's rows. Returns the rows touched, and whether more may remain."""
        work = 0
        for outside in _OUTSIDE:
            statement = (
                f"SELECT {self.primary_key}, {self.columns} FROM {self.table}"
                f" WHERE {outside} ORDER BY bucket, key LIMIT ?"
            )
            for row in list(shard.tx.rows(statement, (budget,))):
                work += 1 + self.remove(shard, row, at)
                _delete(shard, self.table, self.primary_key, row)
                if work >= budget:
                    return work, True
        return work, False


@frozen(kw_only=False)
class _Walk:
    """Deletes the sibling's rows from a table by scanning the whole table.

    If `deletes` is False, the `remove` hook is responsible for deleting each row.
    """

    table: LiteralString
    primary_key: LiteralString
    columns: LiteralString = "0"
    remove: Remove = _do_nothing
    stays: LiteralString = _OWN
    deletes: bool = True
    since: int = 0
    """The first shard version that has the table."""

    def step(self, shard: Shard, budget: int, at: At) -> tuple[int, bool]:
        """Trims the next batch of the table. Returns the number of rows touched, and whether more may remain."""
        if not has_version(shard.tx, self.since):
            return 0, False
        cursor = _CURSOR[: self.primary_key.count(",") + 1]
        names, marks = ", ".join(cursor), placeholders(len(cursor))
        (after,) = shard.tx.rows(f"SELECT {names} FROM trimming")
        bound = () if after[0] is None else after
        behind = f"({self.primary_key}) > ({marks})" if bound else "TRUE"
        statement = (
            f"SELECT {self.primary_key}, {self.columns}, {self.stays} FROM {self.table} AS walked"
            f" WHERE {behind} ORDER BY {self.primary_key} LIMIT ?"
        )
        work, rows = 0, list(shard.tx.rows(statement, (*bound, budget * LOOKS_A_ROW)))
        for row in rows:
            if not row[-1]:
                work += 1 + self.remove(shard, row[:-1], at)
                if self.deletes:
                    _delete(shard, self.table, self.primary_key, row)
            after = row[: len(cursor)]
            if work >= budget:
                break
        more = work >= budget or len(rows) == budget * LOOKS_A_ROW
        shard.tx.run(f"UPDATE trimming SET ({names}) = ({marks})", after if more else (None,) * len(cursor))
        return work, more


@frozen(kw_only=False)
class _WithTrash:
    """Extends a stage by the trash, which must be trimmed before the blocks, but cannot have a stage index there."""

    first: _Ends
    table: LiteralString = "trash"

    def step(self, shard: Shard, budget: int, at: At) -> tuple[int, bool]:
        work, more = self.first.step(shard, budget, at)
        if more or not shard.trash.is_supported:
            return work, more
        stage = _Ends(self.table, trash.PRIMARY_KEY, f"{trash.WEIGHTS}, {_BYTES}", _trim_trash_entry)
        further, more = stage.step(shard, budget - work, at)
        return work + further, more


class _Claims:
    """A trim stage that marks the blocks of the sibling's large objects as used by the sibling.

    Earlier stages put that work in the shard's cleanup queue. This stage runs the queue until no such work is left.
    """

    def step(self, shard: Shard, budget: int, at: At) -> tuple[int, bool]:
        if shard.tx.row("SELECT 1 FROM drains WHERE kind = ?", (drain.DrainKind.CLAIM,)) is None:
            return 0, False
        return drain.process_cleanup_queue(shard, Drain(limit=budget), at).count, True


def trim(shard: Shard, command: TrimShard, at: At) -> Receipt:
    """Deletes the next batch of the sibling's rows. Raises InvalidArgument if the limit is out of range."""
    if not 0 < command.limit <= drain.DRAIN_LIMIT_MAX:
        raise InvalidArgument("meta.limit", f"a limit of 1 to {drain.DRAIN_LIMIT_MAX} rows")
    if not shard.is_trimming():
        return Receipt(index=at.index, stamp=at.stamp)
    ((stage,),) = shard.tx.rows("SELECT stage FROM trimming")
    done, more = 0, False
    while stage < len(STAGES) and not more:
        work, more = STAGES[stage].step(shard, command.limit - done, at)
        done, stage = done + work, stage + (not more)
    if more:
        shard.tx.run("UPDATE trimming SET stage = ?, trimmed = trimmed + ?", (stage, done))
    else:
        shard.end_trimming()
    return Receipt(index=at.index, stamp=at.stamp, count=done, more=more)


def _delete(shard: Shard, table: LiteralString, primary_key: LiteralString, row: Row) -> None:
    width = primary_key.count(",") + 1
    shard.tx.run(f"DELETE FROM {table} WHERE ({primary_key}) = ({placeholders(width)})", row[:width])


def _trim_current_object(shard: Shard, row: Row, at: At) -> int:
    """Releases a current object's data, unless a row in `versions` owns it."""
    versioned = shard.tx.row("SELECT 1 FROM versions WHERE bucket = ? AND key = ?", row[:2])
    return 0 if versioned else _trim_content(shard, row, at)


def _trim_content(shard: Shard, row: Row, at: At) -> int:
    inline_id, named, manifest = row[-3:]
    if inline_id is not None:
        shard.tx.run("DELETE FROM inline_data WHERE id = ?", (inline_id,))
    elif manifest is not None:
        drain.queue_cleanup(shard, drain.DrainKind.CLAIM, manifest)
    names = extents.decode_block_ids(named or b"")
    for name in names:
        _drop_reference(shard, name, at)
    return len(names)


def _trim_trash_entry(shard: Shard, row: Row, at: At) -> int:
    bucket, _, created, _, _, size, block_bytes, meta_bytes, *_ = row
    shard.trash.add_totals(bucket, created, -1, -size, -block_bytes, -meta_bytes)
    return _trim_content(shard, row, at)


def _drop_reference(shard: Shard, name: BlockId, at: At) -> None:
    """Drops a trimmed object's reference to a block. A block that this shard owns is kept for the sibling.

    Most blocks belong to the sibling and have no other reference in this shard, so they need no cross-shard reference.
    """
    foreign_row = references.remove_sibling_row(shard, name)
    if foreign_row is None:
        references.hold_for_other_shards(shard, name)
        references.release(shard, name, at)
    elif foreign_row.refs > 1:
        foreign.store_reference(shard.tx, foreign_row._replace(refs=foreign_row.refs - 1))


def _trim_upload(shard: Shard, row: Row, _at: At) -> int:
    drain.queue_cleanup(shard, drain.DrainKind.CLAIM, row[2])
    return 0


def _trim_temporary_list(shard: Shard, row: Row, _at: At) -> int:
    """Discards the temporary block list of an upload that now belongs to the sibling.

    No block has to be kept for the sibling, because all the list's blocks were written for the upload's own key. So the
    sibling owns them.
    """
    drain.discard_list(shard, row[0])
    return 0


def _trim_held_reference(shard: Shard, row: Row, at: At) -> int:
    """Releases a reference held for other shards since an earlier split, if the sibling now owns the block."""
    references.convert_to_foreign(shard, row[0])
    return 0 if references.is_own(shard, row[0]) else references.release_for_other_shards(shard, row[0], at)


def _trim_block(shard: Shard, row: Row, _at: At) -> int:
    """Replaces a block's row with cross-shard references. The sibling owns the block, but this shard still uses it."""
    name = row[2]
    inside = [member for (member,) in shard.tx.rows("SELECT name FROM members WHERE bundle = ?", (name,))]
    for used_name in inside or [name]:
        references.convert_to_foreign(shard, used_name)
    return len(inside)


def _trim_entry(shard: Shard, row: Row, _at: At) -> int:
    entries.subtract_from_leaf(shard.tx, row[0], entries.decode_entry(row[4:]))
    return 1


def _trim_event(shard: Shard, row: Row, _at: At) -> int:
    shard.outbox.adjust_totals(row[0], row[1], -1, -row[4])
    return 0


_BYTES = "inline_id, blocks, manifest"
STAGES = (
    _Ends("objects", "bucket, key, version", _BYTES, _trim_current_object),
    _Ends("versions", "bucket, key, stamp", _BYTES, _trim_content),
    _Ends("displaced", "bucket, key, stamp", _BYTES, _trim_content),
    _WithTrash(_Ends("drafts", "bucket, key, stamp", _BYTES, _trim_content)),
    _Ends("uploads", "bucket, key, upload", remove=_trim_upload),
    _Walk("lists", "list", remove=_trim_temporary_list, stays=f"held OR ({_OWN})", deletes=False),
    _Claims(),
    _Walk("claims", "name", remove=_trim_held_reference, stays="FALSE", deletes=False),
    _Walk("blocks", "place, block", "coalesce(name, block)", _trim_block, deletes=False),
    _Ends("tombstones", "bucket, key"),
    _Ends("restores", "bucket, key, version"),
    _Ends("debts", "bucket, key, slot, region"),
    _Walk("entries", "bucket, leaf, key, slot", entries.COLUMNS, _trim_entry),
    _Walk("completed_uploads", "upload"),
    _Walk("decisions", "bucket, number"),
    _Walk("touches", "job, bucket, key, name"),
    _Walk("votes", "era, key", stays=_OWN_IN_ERA),
    _Walk("news", "era, region, key", stays=_OWN_IN_ERA),
    _Walk(
        "outbox", "bucket, webhook, position, key", "length(key) + length(details)", _trim_event, since=OUTBOX_VERSION
    ),
    _Walk("outbox_drafts", "bucket, key, replicated, dot", since=OUTBOX_VERSION),
)
"""The stages of a trim, in order. A shard stores its stage by index, so a released order must never change."""
