"""Creates, trims and releases holds. A hold makes a shard retain its changelog for a backup."""

from typing import assert_never

from dwd.base.errors import Conflict, InvalidArgument
from dwd.base.ids import BLOCK_ID_BYTES
from dwd.base.limits import KEY_BYTES_MAX
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import objects
from dwd.meta.core.shard.changelog.commands import HISTORY_LOST, HistoryCommand, ReleaseHold, SetHold, TrimHistory
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.tx import At

HOLDS_MAX = 64
HELD_BYTES_MAX = 1 << 60
TRIM_ROWS = 1_000
"""Roughly how many changelog rows and block references one command removes in total."""


def apply(shard: Shard, command: HistoryCommand, at: At) -> Receipt:
    """Applies the command, or raises DwError before the first write."""
    more = False
    match command:
        case SetHold():
            _set_hold(shard, command, at)
        case TrimHistory():
            more = _trim(shard, command.hold, min(command.through, at.stamp), at)
        case ReleaseHold():
            more = _trim(shard, command.hold, at.stamp, at)
            change = "UPDATE holds SET broken = 1" if more else "DELETE FROM holds"
            shard.tx.run(f"{change} WHERE hold = ?", (command.hold,))
        case _:
            assert_never(command)
    shard.history.flush_and_invalidate()
    return Receipt(index=at.index, stamp=at.stamp, more=more)


def _set_hold(shard: Shard, command: SetHold, at: At) -> None:
    prefix = command.prefix.encode()
    longest = max(len(command.hold), len(command.bucket), len(prefix))
    if not command.hold or longest > KEY_BYTES_MAX or not 0 < command.bytes_max <= HELD_BYTES_MAX:
        raise InvalidArgument("meta.hold", "a hold has a short name, a short scope and a bound")
    known = {row[0]: row[1:] for row in shard.tx.rows("SELECT hold, bucket, prefix, broken FROM holds")}
    if command.hold not in known and len(known) >= HOLDS_MAX:
        raise InvalidArgument("meta.holds", f"a shard has at most {HOLDS_MAX} holds", hint="remove a backup policy")
    if known.get(command.hold) not in {None, (command.bucket, prefix, 0)}:
        raise Conflict(HISTORY_LOST, f"the hold {command.hold} is broken or has another scope", hint="release it")
    shard.tx.run(
        "INSERT INTO holds VALUES (?1, ?2, ?3, ?4, 0, ?5, 0) ON CONFLICT DO UPDATE SET bytes_max = ?4",
        (command.hold, command.bucket, prefix, command.bytes_max, at.stamp),
    )


def _trim(shard: Shard, hold: str, through: int, at: At) -> bool:
    """Deletes a batch of the hold's changelog rows up to the timestamp `through`. Returns whether more may remain."""
    tx, work, freed = shard.tx, 0, 0
    statement = (
        "SELECT stamp, number, weight, bucket IS NULL, inline_id, blocks, manifest FROM history"
        " WHERE hold = ? AND stamp <= ? ORDER BY stamp, number LIMIT ?"
    )
    last, owned = (0, 0), []
    for row in list(tx.rows(statement, (hold, through, TRIM_ROWS))):
        last, freed, work = row[:2], freed + row[2], work + 1
        if row[3]:
            owned.append(row[4:])
            work += len(row[5] or b"") // BLOCK_ID_BYTES
        if work >= TRIM_ROWS:
            break
    tx.run("DELETE FROM history WHERE hold = ? AND (stamp, number) <= (?, ?)", (hold, *last))
    for inline_id, blocks, manifest in owned:
        if shard.trash.holds_inline_data(inline_id):
            continue
        if tx.row("SELECT 1 FROM history WHERE bucket IS NULL AND inline_id = ?", (inline_id,)) is None:
            objects.release_data(shard, inline_id, blocks, manifest, at)
    tx.run("UPDATE holds SET since = max(since, ?), bytes_held = bytes_held - ? WHERE hold = ?", (through, freed, hold))
    return work >= TRIM_ROWS
