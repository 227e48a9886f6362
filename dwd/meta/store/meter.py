"""Measures the client load on the shards in this process: queries served and commands applied.

Background scans are not counted. Commands without a key add bytes and CPU time, but no operation. Migration time is not
counted, because it is temporary and would cause every migrated shard to split.

It also counts the versions that the trash skips or thins, which only the applying process sees.
"""

import math
import threading
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, get_args

from dwd.base.ids import GroupId
from dwd.meta.core.load_sketch import LOTS, LoadSketch, Traffic
from dwd.meta.core.migrations.commands import MigrateRows
from dwd.meta.core.shard.commands import KeyedCommand
from dwd.meta.core.shard.queries import KeyedQuery, ListObjects, ListUploads, ListVersions
from dwd.meta.core.shard.trash.state import Loss

_KEYED = frozenset((*get_args(KeyedQuery), *get_args(KeyedCommand)))
_LISTINGS = frozenset((ListObjects, ListVersions, ListUploads))
_STRIDE = 0x9E3779B9
"""The increment of the counter that decides which keys are sampled.

The counter wraps around at LOTS, and this increment is LOTS divided by the golden ratio. Multiples of such a number
spread evenly over the range, so sampling never aligns with a periodic load.
"""

type LossCount = tuple[GroupId, str, Loss, int]
"""How many versions of a bucket the trash of a shard has lost in one way."""


class Meter:
    """Thread-safe load counters. Each process has one instance."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._traffic: defaultdict[GroupId, Traffic] = defaultdict(Traffic)
        self._losses = Counter[tuple[GroupId, str, Loss]]()
        self._lot = 0

    def record_query(self, group: GroupId, query: object, seconds: float) -> None:
        """Counts a query that took `seconds` of CPU time."""
        kind = type(query)
        if kind in _KEYED or kind in _LISTINGS:
            with self._lock:
                reads = self._traffic[group].reads
                reads.seconds += seconds
                if kind in _KEYED:
                    self._sample_key(reads, query)
                else:
                    reads.operations += 1

    def applied(self, group: GroupId, commands: Sequence[object], log_bytes: int, seconds: float) -> None:
        """Records the load of an applied batch of commands, which took `seconds` of CPU time."""
        with self._lock:
            writes = self._traffic[group].writes
            writes.bytes += log_bytes
            if MigrateRows not in map(type, commands):
                writes.seconds += seconds
            for command in commands:
                if type(command) in _KEYED:
                    self._sample_key(writes, command)

    def merge(self, counted: Mapping[GroupId, Traffic]) -> None:
        """Adds what the meter of another process has counted."""
        with self._lock:
            for group, traffic in counted.items():
                self._traffic[group].merge_from(traffic)

    def pop_counters(self, characters_max: float = math.inf) -> dict[GroupId, Traffic]:
        """Removes and returns the load counters of each shard.

        Stops once the returned key samples total `characters_max` characters. The other shards remain for the next
        call.
        """
        taken: dict[GroupId, Traffic] = {}
        with self._lock:
            while self._traffic and characters_max > 0:
                group = next(iter(self._traffic))
                taken[group] = self._traffic.pop(group)
                characters_max -= taken[group].reads.count_key_characters() + taken[group].writes.count_key_characters()
        return taken

    def add_losses(self, losses: Iterable[LossCount]) -> None:
        with self._lock:
            for group, bucket, loss, count in losses:
                self._losses[group, bucket, loss] += count

    def pop_losses(self) -> list[LossCount]:
        with self._lock:
            taken, self._losses = self._losses, Counter()
        return [(group, bucket, loss, count) for (group, bucket, loss), count in taken.items() if count]

    def has_more(self) -> bool:
        return bool(self._traffic)

    def _sample_key(self, tally: LoadSketch, keyed: Any) -> None:
        self._lot = (self._lot + _STRIDE) % LOTS
        tally.record_operation(f"{keyed.bucket}\0{keyed.key}", self._lot)
