"""Tracks the shard splits and merges (reshardings) in progress, in the control Raft group.

A resharding replaces old shards (parents) with new ones (children). A command that arrives after its resharding has
ended does nothing. The exception is BeginResharding, which starts a new one.

Invariants:
* A shard is part of at most one resharding.
* A shard's group ID is never reused, and its key range never changes.
"""

import json
from dataclasses import replace
from typing import assert_never

from dwd.base.errors import Busy, Conflict, InvalidArgument
from dwd.base.ids import AUDIT_GROUP, GroupId, ShardEpoch
from dwd.meta.core import pins
from dwd.meta.core.control import commands
from dwd.meta.core.control.rows import ShardRange
from dwd.meta.core.control.shard_map import SHARDS_MAX, Resharding, ShardMap
from dwd.meta.core.control.state import Control, Part
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.resharding.schema import VERSION
from dwd.meta.core.tx import At, Reader, Row, Tx, has_table, has_version

UNPLACED_SETTING = "shard_map.unplaced"
_TABLE = """
CREATE TABLE reshardings (
    resharding INTEGER PRIMARY KEY,
    job INTEGER NOT NULL,
    parents TEXT NOT NULL,             -- JSON, as are the lists of nodes
    start BLOB NOT NULL,
    cut BLOB NOT NULL,
    end BLOB NOT NULL,
    voters TEXT NOT NULL,
    ready TEXT NOT NULL,
    born TEXT NOT NULL,
    published INTEGER NOT NULL
) STRICT
"""


def upgrade(tx: Tx) -> None:
    """Creates the resharding tables in the control group. Does nothing in other groups."""
    if has_table(tx, "shard_map"):
        tx.run(_TABLE)
        tx.run("CREATE TABLE last_group (only INTEGER PRIMARY KEY CHECK (only = 1), group_id INTEGER NOT NULL) STRICT")


def shard_map(reader: Reader) -> ShardMap:
    (epoch,) = reader.row("SELECT epoch FROM shard_map") or (0,)
    rows = reader.rows("SELECT start, group_id FROM shard_ranges ORDER BY start")
    base_map = ShardMap(
        epoch=ShardEpoch(epoch), ranges=tuple(ShardRange(start=start, group=group) for start, group in rows)
    )
    if not has_version(reader, VERSION):
        return base_map
    (last,) = reader.row("SELECT group_id FROM last_group") or (0,)
    under_way = tuple(map(_decode_resharding, reader.rows("SELECT * FROM reshardings ORDER BY resharding")))
    (unplaced,) = reader.row("SELECT value FROM settings WHERE name = ?", (UNPLACED_SETTING,)) or ("[]",)
    return replace(base_map, reshardings=under_way, last_group=last, unplaced=tuple(json.loads(unplaced)))


def apply(control: Control, command: commands.MapCommand, at: At) -> Receipt:
    """Applies a resharding command. Any DwError is raised before the first write."""
    if isinstance(command, commands.BeginResharding):
        return Receipt(index=at.index, stamp=at.stamp, count=_begin(control, command).id)
    if isinstance(command, commands.RepairShardMap):
        _repair(control, command, at)
        return Receipt(index=at.index, stamp=at.stamp)
    resharding = find(control.tx, command.resharding)
    if resharding is not None:
        match command:
            case commands.NoteResharding(born=False):
                _store_resharding(control, replace(resharding, ready=tuple(sorted({*resharding.ready, command.node}))))
            case commands.NoteResharding():
                _store_resharding(control, replace(resharding, born=tuple(sorted({*resharding.born, command.node}))))
            case commands.PublishResharding():
                _switch_map_to_children(control, resharding)
            case commands.EndResharding():
                _delete_resharding(control, resharding)
            case _:
                assert_never(command)
    return Receipt(index=at.index, stamp=at.stamp, existed=resharding is not None)


def find(reader: Reader, resharding: int) -> Resharding | None:
    row = reader.row("SELECT * FROM reshardings WHERE resharding = ?", (resharding,))
    return None if row is None else _decode_resharding(row)


def choose_next_id(last_group: int) -> int:
    """Returns the first of two consecutive shard IDs above `last_group`."""
    return AUDIT_GROUP + 1 if AUDIT_GROUP in {last_group + 1, last_group + 2} else last_group + 1


def _repair(control: Control, command: commands.RepairShardMap, at: At) -> None:
    tx, present = control.tx, shard_map(control.tx)
    if (present.epoch, present.last_group) != (command.seen_epoch, command.seen_last_group):
        raise Busy(commands.SHARD_BUSY, "the shard map has changed")
    tx.run_many("DELETE FROM shard_ranges WHERE start = ?", [(shard.start,) for shard in command.removed])
    tx.run_many("INSERT INTO shard_ranges VALUES (?, ?)", [(shard.start, shard.group) for shard in command.added])
    tx.run("UPDATE shard_map SET epoch = epoch + 1")
    tx.run("INSERT OR REPLACE INTO last_group VALUES (1, ?)", (command.last_group,))
    tx.run_many("DELETE FROM reshardings WHERE resharding = ?", [(ended,) for ended in command.ended])
    for resharding in command.begun:
        _store_resharding(control, resharding)
    tx.run("DELETE FROM settings WHERE name = ?", (UNPLACED_SETTING,))
    if command.unplaced:
        tx.run("INSERT INTO settings VALUES (?, ?, ?)", (UNPLACED_SETTING, json.dumps(command.unplaced), at.stamp))
    control.touched.add(Part.TOPOLOGY)


def _begin(control: Control, command: commands.BeginResharding) -> Resharding:
    present = shard_map(control.tx)
    if begun := next((resharding for resharding in present.reshardings if resharding.job == command.job), None):
        return begun
    if len(command.parents) not in {1, 2} or not command.voters:
        raise InvalidArgument("shard.malformed", "one shard is split and two are merged, by voters")
    spans = [_require_idle_shard_range(present, parent) for parent in command.parents]
    start, end = spans[0][0], spans[-1][1]
    cut = command.cut if len(spans) == 1 else spans[1][0]
    if not start < cut < end or (len(spans) == 2 and spans[0][1] != cut):
        raise InvalidArgument("shard.outside", "a cut lies inside its shard, and only neighbours are merged")
    if len(spans) == 1 and len(present.ranges) + len(present.reshardings) >= SHARDS_MAX:
        raise Busy("shard.too_many", f"a cluster has at most {SHARDS_MAX} shards")
    first = choose_next_id(max(present.last_group, *(shard.group for shard in present.ranges)))
    begun = Resharding(
        id=first, job=command.job, parents=command.parents, start=start, cut=cut, end=end, voters=command.voters
    )
    control.tx.run("INSERT OR REPLACE INTO last_group VALUES (1, ?)", (begun.children[-1].group,))
    _store_resharding(control, begun)
    return begun


def _require_idle_shard_range(present: ShardMap, group: GroupId) -> tuple[bytes, bytes]:
    span = present.require(group)
    if present.resharding_of(group) is not None:
        raise Conflict(commands.SHARD_BUSY, f"shard {group} is being split or merged", hint="see `dwctl job list`")
    return span


def _switch_map_to_children(control: Control, resharding: Resharding) -> None:
    """Replaces the parents with the children in the shard map.

    The children inherit the membership settings of the first parent.
    """
    if resharding.published:
        return
    tx = control.tx
    tx.run("DELETE FROM shard_ranges WHERE start >= ? AND start < ?", (resharding.start, resharding.end))
    tx.run_many("INSERT INTO shard_ranges VALUES (?, ?)", [(child.start, child.group) for child in resharding.children])
    tx.run("UPDATE shard_map SET epoch = epoch + 1")
    for name_of in (pins.pin_setting_name, pins.voters_setting):
        inherited = [(name_of(child.group), name_of(resharding.parents[0])) for child in resharding.children]
        tx.run_many("INSERT OR REPLACE INTO settings SELECT ?, value, changed FROM settings WHERE name = ?", inherited)
        tx.run_many("DELETE FROM settings WHERE name = ?", [(name_of(parent),) for parent in resharding.parents])
    _store_resharding(control, replace(resharding, published=True))


def _delete_resharding(control: Control, resharding: Resharding) -> None:
    control.tx.run("DELETE FROM reshardings WHERE resharding = ?", (resharding.id,))
    control.touched.add(Part.TOPOLOGY)


def _store_resharding(control: Control, resharding: Resharding) -> None:
    parents, voters, ready, born = map(
        json.dumps, (resharding.parents, resharding.voters, resharding.ready, resharding.born)
    )
    row = (
        resharding.id,
        resharding.job,
        parents,
        resharding.start,
        resharding.cut,
        resharding.end,
        voters,
        ready,
        born,
        int(resharding.published),
    )
    control.tx.run("INSERT OR REPLACE INTO reshardings VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)", row)
    control.touched.add(Part.TOPOLOGY)


def _decode_resharding(row: Row) -> Resharding:
    parents, voters, ready, born = (tuple(json.loads(text)) for text in (row[2], *row[6:9]))
    return Resharding(
        id=row[0],
        job=row[1],
        parents=parents,
        start=row[3],
        cut=row[4],
        end=row[5],
        voters=voters,
        ready=ready,
        born=born,
        published=bool(row[9]),
    )
