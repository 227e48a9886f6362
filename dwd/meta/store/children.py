"""Makes the database of a child out of copies of its closed parents.

A child begins behind the last entry that changed a parent, so the log indexes and stamps of a key go on rising.

Invariant: all that the child begins with follows from the parents' rows. It does not depend on how far a replica's log
has gone on since, so every replica makes the same database.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack, closing
from pathlib import Path

import apsw

from dwd.base.errors import InvariantViolation
from dwd.base.ids import GroupId, LogIndex, Stamp, Term
from dwd.meta.core import versioning
from dwd.meta.core.control.shard_map import Resharding
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.shard.resharding import merge, split
from dwd.meta.core.shard.resharding.bounds import Bounds
from dwd.meta.core.tx import At
from dwd.meta.core.versions import Versions
from dwd.meta.store import database
from dwd.meta.store.database import SqliteTx, translated
from dwd.meta.store.state_hash import StateHasher
from dwd.raft.core.configuration_codec import decode_configuration
from dwd.raft.core.types import SnapshotMeta

_FIRST_TERM = Term(1)


def make_child(
    copies: Sequence[Path], resharding: Resharding, child: GroupId, *, vfs: str, versions: Versions
) -> SnapshotMeta:
    """Turns the first copy into the child, and returns where it stands. Raises NoSpace, Corrupt, StorageFailed."""
    with translated("making a new shard"), ExitStack() as stack:
        parents = [stack.enter_context(closing(database.connect(path, vfs=vfs))) for path in copies]
        ends = [_end_of(parent, resharding) for parent in parents]
        first = SnapshotMeta(
            index=LogIndex(max(end.index for end in ends) + 1),
            term=_FIRST_TERM,
            stamp=Stamp(max(end.stamp for end in ends) + 1),
            configuration=ends[0].configuration,
        )
        if len(parents) == 1:
            _split(parents[0], resharding, child, first)
        else:
            _level(parents, versions, At(index=first.index, stamp=first.stamp))
            first = _merge(parents[0], parents[1], copies[1], resharding, first)
        parents[0].wal_checkpoint(mode=apsw.SQLITE_CHECKPOINT_TRUNCATE)
    return first


def _end_of(parent: apsw.Connection, resharding: Resharding) -> SnapshotMeta:
    row = SqliteTx(parent).row(
        "SELECT log_index, stamp, configuration FROM closing WHERE resharding = ?", (resharding.id,)
    )
    if row is None:
        raise InvariantViolation("a child is made of a shard that is not closed for it", resharding=resharding.id)
    return SnapshotMeta(index=row[0], term=_FIRST_TERM, stamp=row[1], configuration=decode_configuration(row[2]))


def _split(copy: apsw.Connection, resharding: Resharding, child: GroupId, first: SnapshotMeta) -> None:
    """The sums of the parent's state hash go on: no row is read for them."""
    left = child == resharding.id
    bounds = Bounds(resharding.start, resharding.cut) if left else Bounds(resharding.cut, resharding.end)
    keeper = StateHasher(copy, group=resharding.parents[0])
    keeper.load(database.read_position(copy), version=database.read_version(copy))
    with copy:
        split.become_child(SqliteTx(copy), bounds, resharding.cut)
        _begin_as(copy, child, first)
        keeper.hand_to(child)
        keeper.store(first)


def _level(parents: Sequence[apsw.Connection], versions: Versions, at: At) -> None:
    """A change of version may have reached only one parent before both closed. The other one catches up here."""
    lower, higher = sorted(parents, key=database.read_version)
    with lower:
        for version in range(database.read_version(lower), database.read_version(higher)):
            versioning.apply(SqliteTx(lower), versions, version, SetVersion(version=version + 1), at)


def _merge(
    left: apsw.Connection, right: apsw.Connection, right_path: Path, resharding: Resharding, after: SnapshotMeta
) -> SnapshotMeta:
    at = At(index=after.index, stamp=after.stamp)
    with left, right:
        merge.prepare(SqliteTx(left), SqliteTx(right), at)
    right.close()
    left.execute("ATTACH ? AS other", (str(right_path),))
    with left:
        index = merge.absorb(SqliteTx(left), Bounds(resharding.start, resharding.end), resharding.cut, at)
        first = SnapshotMeta(index=index, term=after.term, stamp=after.stamp, configuration=after.configuration)
        _begin_as(left, GroupId(resharding.id), first)
        left.execute("DELETE FROM main.state_hash")  # whoever opens the database makes it from the rows
    left.execute("DETACH other")
    return first


def _begin_as(copy: apsw.Connection, child: GroupId, first: SnapshotMeta) -> None:
    copy.execute("UPDATE main.position SET group_id = ?; DELETE FROM main.checkpoints", (child,))
    database.write_position(copy, first)
