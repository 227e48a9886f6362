"""The splits and merges that are under way. All commands but the first do nothing for one that is over.

Invariants: a shard is part of at most one; a group id is given once, and names one range of keys for ever.
"""

from __future__ import annotations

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
    """Creates the control group's tables; shards have none."""
    if has_table(tx, "shard_map"):
        tx.run(_TABLE)
        tx.run("CREATE TABLE last_group (only INTEGER PRIMARY KEY CHECK (only = 1), group_id INTEGER NOT NULL) STRICT")


def shard_map(reader: Reader) -> ShardMap:
    (epoch,) = reader.row("SELECT epoch FROM shard_map") or (0,)
    rows = reader.rows("SELECT start, group_id FROM shard_ranges ORDER BY start")
    found = ShardMap(epoch=ShardEpoch(epoch), ranges=tuple(ShardRange(start=at, group=group) for at, group in rows))
    if not has_version(reader, VERSION):
        return found
    (last,) = reader.row("SELECT group_id FROM last_group") or (0,)
    under_way = tuple(map(_decoded, reader.rows("SELECT * FROM reshardings ORDER BY resharding")))
    return replace(found, reshardings=under_way, last_group=last)


def apply(control: Control, command: commands.MapCommand, at: At) -> Receipt:
    """Raises the DwError the command earned, before its first write."""
    if isinstance(command, commands.BeginResharding):
        return Receipt(index=at.index, stamp=at.stamp, count=_begin(control, command).id)
    found = find(control.tx, command.resharding)
    if found is not None:
        match command:
            case commands.NoteResharding(born=False):
                _keep(control, replace(found, ready=tuple(sorted({*found.ready, command.node}))))
            case commands.NoteResharding():
                _keep(control, replace(found, born=tuple(sorted({*found.born, command.node}))))
            case commands.PublishResharding():
                _publish(control, found)
            case commands.EndResharding():
                _end(control, found)
            case _:
                assert_never(command)
    return Receipt(index=at.index, stamp=at.stamp, existed=found is not None)


def find(reader: Reader, resharding: int) -> Resharding | None:
    row = reader.row("SELECT * FROM reshardings WHERE resharding = ?", (resharding,))
    return None if row is None else _decoded(row)


def _begin(control: Control, command: commands.BeginResharding) -> Resharding:
    present = shard_map(control.tx)
    if begun := next((one for one in present.reshardings if one.job == command.job), None):
        return begun
    if len(command.parents) not in {1, 2} or not command.voters:
        raise InvalidArgument("shard.malformed", "one shard is split and two are merged, by voters")
    spans = [_free_span(present, parent) for parent in command.parents]
    start, end = spans[0][0], spans[-1][1]
    cut = command.cut if len(spans) == 1 else spans[1][0]
    if not start < cut < end or (len(spans) == 2 and spans[0][1] != cut):
        raise InvalidArgument("shard.outside", "a cut lies inside its shard, and only neighbours are merged")
    if len(spans) == 1 and len(present.ranges) + len(present.reshardings) >= SHARDS_MAX:
        raise Busy("shard.too_many", f"a cluster has at most {SHARDS_MAX} shards")
    first = max(present.last_group, *(one.group for one in present.ranges)) + 1
    if AUDIT_GROUP in {first, first + 1}:
        first = AUDIT_GROUP + 1
    begun = Resharding(
        id=first, job=command.job, parents=command.parents, start=start, cut=cut, end=end, voters=command.voters
    )
    control.tx.run("INSERT OR REPLACE INTO last_group VALUES (1, ?)", (begun.children[-1].group,))
    _keep(control, begun)
    return begun


def _free_span(present: ShardMap, group: GroupId) -> tuple[bytes, bytes]:
    span = present.require(group)
    if present.resharding_of(group) is not None:
        raise Conflict(commands.SHARD_BUSY, f"shard {group} is being split or merged", hint="see `dwctl job list`")
    return span


def _publish(control: Control, found: Resharding) -> None:
    """The children also inherit what operators chose for the members of the first parent."""
    if found.published:
        return
    tx = control.tx
    tx.run("DELETE FROM shard_ranges WHERE start >= ? AND start < ?", (found.start, found.end))
    tx.run_many("INSERT INTO shard_ranges VALUES (?, ?)", [(one.start, one.group) for one in found.children])
    tx.run("UPDATE shard_map SET epoch = epoch + 1")
    for name_of in (pins.setting_of, pins.voters_setting):
        heirs = [(name_of(one.group), name_of(found.parents[0])) for one in found.children]
        tx.run_many("INSERT OR REPLACE INTO settings SELECT ?, value, changed FROM settings WHERE name = ?", heirs)
        tx.run_many("DELETE FROM settings WHERE name = ?", [(name_of(parent),) for parent in found.parents])
    _keep(control, replace(found, published=True))


def _end(control: Control, found: Resharding) -> None:
    control.tx.run("DELETE FROM reshardings WHERE resharding = ?", (found.id,))
    control.touched.add(Part.TOPOLOGY)


def _keep(control: Control, one: Resharding) -> None:
    parents, voters, ready, born = map(json.dumps, (one.parents, one.voters, one.ready, one.born))
    row = (one.id, one.job, parents, one.start, one.cut, one.end, voters, ready, born, int(one.published))
    control.tx.run("INSERT OR REPLACE INTO reshardings VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)", row)
    control.touched.add(Part.TOPOLOGY)


def _decoded(row: Row) -> Resharding:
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
