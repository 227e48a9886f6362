"""TrimShard: a child of a split takes its sibling's rows away, a few with each command.

The sibling still has the objects that go here. So every own block that they name gets a claim before they let go of it,
and nothing is collected by a trim. Objects, bytes and uploads were counted again at the split, and stay as they are.

Invariant: no other command makes a row outside the bounds in a table whose stage is done.
"""

from __future__ import annotations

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
from dwd.meta.core.tx import At, Row, has_version

LOOKS_A_ROW = 8
"""So many rows are looked at for the cost of one that goes."""

_OWN = OWN.format(bucket="bucket", key="key")
_OWN_IN_ERA = OWN.format(bucket="(SELECT bucket FROM pacts WHERE pacts.era = walked.era)", key="key")
_CURSOR = ("after_1", "after_2", "after_3", "after_4")

Remove = Callable[[Shard, Row, At], int]
"""Is given a row's primary key and further columns before the row goes. Returns how many more rows it touched."""


def _nothing_else(_shard: Shard, _row: Row, _at: At) -> int:
    return 0


@frozen(kw_only=False)
class _Ends:
    """A table in the order of (bucket, key): the sibling's rows lie at its ends."""

    table: LiteralString
    primary_key: LiteralString
    columns: LiteralString = "0"
    remove: Remove = _nothing_else

    def step(self, shard: Shard, budget: int, at: At) -> tuple[int, bool]:
        """Returns the rows touched, and whether some may be left."""
        work = 0
        for outside in ("< (SELECT start_bucket, start_key", ">= (SELECT end_bucket, end_key"):
            statement = (
                f"SELECT {self.primary_key}, {self.columns} FROM {self.table}"
                f" WHERE (bucket, key) {outside} FROM trimming) ORDER BY bucket, key LIMIT ?"
            )
            for row in list(shard.tx.rows(statement, (budget,))):
                work += 1 + self.remove(shard, row, at)
                _delete(shard, self.table, self.primary_key, row)
                if work >= budget:
                    return work, True
        return work, False


@frozen(kw_only=False)
class _Walk:
    """A table in another order: all its rows are looked at. Unless it `deletes`, `remove` sees to the row itself."""

    table: LiteralString
    primary_key: LiteralString
    columns: LiteralString = "0"
    remove: Remove = _nothing_else
    stays: LiteralString = _OWN
    deletes: bool = True
    since: int = 0
    """The active version from which on the table exists."""

    def step(self, shard: Shard, budget: int, at: At) -> tuple[int, bool]:
        """Returns the rows touched, and whether some may be left."""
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


class _Claims:
    """Waits for the drains that claim the blocks of large objects."""

    def step(self, shard: Shard, budget: int, at: At) -> tuple[int, bool]:
        if shard.tx.row("SELECT 1 FROM drains WHERE kind = ?", (drain.DrainKind.CLAIM,)) is None:
            return 0, False
        return drain.drain(shard, Drain(limit=budget), at).count, True


def trim(shard: Shard, command: TrimShard, at: At) -> Receipt:
    """Carries out TrimShard. Raises InvalidArgument."""
    if not 0 < command.limit <= drain.DRAIN_LIMIT_MAX:
        raise InvalidArgument("meta.limit", f"a limit of 1 to {drain.DRAIN_LIMIT_MAX} rows")
    if not shard.trims():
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


def _latest(shard: Shard, row: Row, at: At) -> int:
    """The bytes belong to the row in `versions`, where there is one."""
    versioned = shard.tx.row("SELECT 1 FROM versions WHERE bucket = ? AND key = ?", row[:2])
    return 0 if versioned else _content(shard, row, at)


def _content(shard: Shard, row: Row, at: At) -> int:
    inline_id, named, manifest = row[3:]
    if inline_id is not None:
        shard.tx.run("DELETE FROM inline_data WHERE id = ?", (inline_id,))
    elif manifest is not None:
        drain.queue(shard, drain.DrainKind.CLAIM, manifest)
    names = extents.names(named or b"")
    for name in names:
        _let_go(shard, name, at)
    return len(names)


def _let_go(shard: Shard, name: BlockId, at: At) -> None:
    """Most blocks are the sibling's, and nothing else here has ever named them: they leave no foreign name."""
    found = references.take_out(shard, name)
    if found is None:
        references.claim(shard, name)
        references.release(shard, name, at)
    elif found.refs > 1:
        foreign.keep(shard.tx, found._replace(refs=found.refs - 1))


def _upload(shard: Shard, row: Row, _at: At) -> int:
    drain.queue(shard, drain.DrainKind.CLAIM, row[2])
    return 0


def _leased_list(shard: Shard, row: Row, _at: At) -> int:
    """It names only blocks that were written for its own key."""
    drain.give_up_list(shard, row[0])
    return 0


def _claim(shard: Shard, row: Row, at: At) -> int:
    """A claim from before this split goes with its block."""
    references.disown(shard, row[0])
    return 0 if references.is_own(shard, row[0]) else references.end_claim(shard, row[0], at)


def _block(shard: Shard, row: Row, _at: At) -> int:
    """What is left of the sibling's blocks is in use here."""
    name = row[2]
    inside = [member for (member,) in shard.tx.rows("SELECT name FROM members WHERE bundle = ?", (name,))]
    for one in inside or [name]:
        references.disown(shard, one)
    return len(inside)


def _entry(shard: Shard, row: Row, _at: At) -> int:
    entries.uncount(shard.tx, row[0], entries.entry_of(row[4:]))
    return 1


def _event(shard: Shard, row: Row, _at: At) -> int:
    shard.outbox.count(row[0], row[1], -1, -row[4])
    return 0


_BYTES = "inline_id, blocks, manifest"
STAGES = (
    _Ends("objects", "bucket, key, version", _BYTES, _latest),
    _Ends("versions", "bucket, key, stamp", _BYTES, _content),
    _Ends("displaced", "bucket, key, stamp", _BYTES, _content),
    _Ends("drafts", "bucket, key, stamp", _BYTES, _content),
    _Ends("uploads", "bucket, key, upload", remove=_upload),
    _Walk("lists", "list", remove=_leased_list, stays=f"held OR ({_OWN})", deletes=False),
    _Claims(),
    _Walk("claims", "name", remove=_claim, stays="FALSE", deletes=False),
    _Walk("blocks", "place, block", "coalesce(name, block)", _block, deletes=False),
    _Ends("tombstones", "bucket, key"),
    _Ends("restores", "bucket, key, version"),
    _Ends("debts", "bucket, key, slot, region"),
    _Walk("entries", "bucket, leaf, key, slot", entries.COLUMNS, _entry),
    _Walk("completed_uploads", "upload"),
    _Walk("decisions", "bucket, number"),
    _Walk("touches", "job, bucket, key, name"),
    _Walk("votes", "era, key", stays=_OWN_IN_ERA),
    _Walk("news", "era, region, key", stays=_OWN_IN_ERA),
    _Walk("outbox", "bucket, webhook, position, key", "length(key) + length(details)", _event, since=OUTBOX_VERSION),
    _Walk("outbox_drafts", "bucket, key, replicated, dot", since=OUTBOX_VERSION),
)
"""A trim takes these in order. A shard keeps its place among them, so a released order never changes."""
