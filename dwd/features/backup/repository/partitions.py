"""Applies changes to one partition of a tree, and decides when its runs are merged.

Changes become a new run. FAN_IN runs of one level are merged into a run of the next, so a row is rewritten only a few
times. All runs are merged, which drops the overridden rows and splits a large partition:
* if that frees about as much as it writes;
* if the partition has grown to several times its usual size;
* at the latest DEAD_ROW_MS_MAX after a row was overridden.
"""

import asyncio
import zlib
from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Protocol

from dwd.base.errors import InvariantViolation
from dwd.base.units import DAY_MS, KIB
from dwd.features.backup.repository import tree_writer
from dwd.features.backup.repository.core.nodes import Partition, Run, Totals, earliest, sum_totals
from dwd.features.backup.repository.core.placed_rows import (
    PACK_ID_BYTES,
    WITH_BODY,
    insert_body,
    measure_rows,
    object_size,
    split_places,
    weigh,
)
from dwd.features.backup.repository.core.rows import Row
from dwd.features.backup.repository.core.run_files import cut_rows, size_of
from dwd.features.backup.repository.spool import END
from dwd.features.backup.repository.tree_writer import RunBuilder, TreeWriter

FAN_IN = 12
DEAD_ROW_MS_MAX = 30 * DAY_MS
CHEAP_MERGE_BYTES = 256 * KIB
"""A partition of this size never keeps overridden rows."""
SPLIT_FACTOR = 4
SCATTERED_SHARE = 128
"""A merge moves the bodies of a run with less than this fraction of its partition's rows, to save readers requests."""


class RowMover(Protocol):
    """Returns the rows, having removed the places of any data that must move to new packs."""

    async def __call__(self, rows: Sequence[Row]) -> Sequence[Row]: ...


class PartitionEditor:
    """Rewrites partitions. `freed_bytes` counts the dead bytes that it has dropped."""

    def __init__(self, writer: TreeWriter) -> None:
        self.freed_bytes = 0
        self._writer, self._reader = writer, writer.reader

    async def apply(self, partition: Partition, changes: Sequence[Row], since_unix_ms: int) -> list[Partition]:
        """Returns the partitions that result from sorted changes, the oldest of which was made at the given time."""
        if changes[0][0] > partition.last and sum(run.size for run in partition.runs) >= tree_writer.RUN_BYTES:
            return [partition, *await self.apply(Partition(), changes, since_unix_ms)]
        old = await self._reader.find(partition.runs, [key for key, _ in changes])
        if not (changes := [(key, row) for key, row in changes if old.get(key, b"") != row]):
            return [partition]
        partition = await asyncio.to_thread(_account, partition, changes, old, since_unix_ms)
        if _needs_full_merge(partition, sum(map(size_of, changes))):
            return await self.merge_all(partition, changes)
        kept, level = len(partition.deltas), 0
        while kept >= FAN_IN - 1 and all(run.level <= level for run in partition.deltas[kept - FAN_IN + 1 : kept]):
            kept, level = kept - FAN_IN + 1, level + 1
        builder = RunBuilder(self._writer, level=level)
        runs = await self._merge(partition, partition.deltas[kept:], changes, builder, keeps_removals=True)
        return [replace(partition, deltas=(*partition.deltas[:kept], *(run for run, _ in runs)))]

    async def merge_all(
        self, partition: Partition, changes: Sequence[Row] = (), move: RowMover | None = None
    ) -> list[Partition]:
        """Merges all runs, and changes that the partition's totals already include. Each new run is a partition."""
        runs = await self._merge(
            partition, partition.runs, changes, RunBuilder(self._writer), keeps_removals=False, move=move
        )
        if sum_totals(totals for _, totals in runs) != partition.totals:
            raise InvariantViolation("the rows of a backup's partition do not add up to its totals")
        self.freed_bytes += partition.dead_bytes
        return [Partition(base=(run,), totals=totals) for run, totals in runs]

    async def take_out_bodies(self, rows: Sequence[Row], packs: Collection[bytes]) -> Sequence[Row]:
        """Puts the bodies that lie in the packs with these IDs back into their rows. Damaged bodies stay in place."""
        if not (moving := [row for row in rows if row[1][:1] == WITH_BODY and row[1][:PACK_ID_BYTES] in packs]):
            return rows
        bodies, errors = await self._reader.read_bodies(moving)
        await self._writer.mark_damaged(errors.values())
        self.freed_bytes += sum(map(len, bodies.values()))
        return await asyncio.to_thread(
            lambda: [(key, insert_body(row, bodies[key]) if key in bodies else row) for key, row in rows]
        )

    async def _merge(
        self,
        partition: Partition,
        runs: Sequence[Run],
        changes: Sequence[Row],
        builder: RunBuilder,
        *,
        keeps_removals: bool,
        move: RowMover | None = None,
    ) -> list[tuple[Run, Totals]]:
        scattered: set[bytes] = set()
        for run in runs:
            if run in partition.deltas and run.rows * SCATTERED_SHARE < partition.totals.versions:
                scattered.update(await self._reader.list_packs(run))
        async for merged, _ in self._reader.merge_runs(runs, b"", END, newest=changes):
            rows = merged if keeps_removals else [row for row in merged if row[1]]
            for window in cut_rows(rows, tree_writer.BATCH_BYTES, weigh):
                await builder.add(await self.take_out_bodies(await move(window) if move else window, scattered))
        return await builder.finish()


def _account(partition: Partition, changes: Sequence[Row], old: dict[bytes, bytes], since_unix_ms: int) -> Partition:
    """Updates a partition's counters for changes that override the rows in `old`."""
    replaced, dead_bytes = [], partition.dead_bytes
    for key, row in changes:
        if earlier := old.get(key):
            replaced.append((key, earlier))
            places = split_places(earlier)[0]
            dead_bytes += len(key) + len(earlier) + (0 if places and row.startswith(places) else object_size(earlier))
    due = 0
    if replaced or not all(run.ends for run in partition.runs):  # pages of format 1 are expensive to search
        due = since_unix_ms + int(DEAD_ROW_MS_MAX * (1 - _spread(partition) / 2))
    return replace(
        partition,
        totals=sum_totals([partition.totals, measure_rows(changes), -measure_rows(replaced)]),
        dead_bytes=dead_bytes,
        merge_unix_ms=earliest([partition.merge_unix_ms, due]),
    )


def _needs_full_merge(partition: Partition, added_bytes: int) -> bool:
    size = added_bytes + sum(run.size for run in partition.runs)
    if not partition.runs or not partition.totals.versions:
        return True
    if partition.dead_bytes and size <= max(CHEAP_MERGE_BYTES, 2 * partition.dead_bytes):
        return True
    size -= sum(run.size for run in partition.runs if not run.ends)
    return size >= tree_writer.RUN_BYTES * SPLIT_FACTOR * (1 + _spread(partition) / 2)


def _spread(partition: Partition) -> float:
    """Returns a number from 0 to 1, which keeps partitions that change alike from all merging in the same backup."""
    return zlib.crc32(partition.first) / 2**32
