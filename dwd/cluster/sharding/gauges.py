"""Measures the load and size of this node's replicas, without waking idle Raft groups."""

from collections.abc import Collection

from dwd.base.clock import Clock
from dwd.base.errors import Corrupt, NotFound, StorageFailed, Unavailable
from dwd.base.ids import GroupId, LogIndex, NodeId
from dwd.cluster.sharding.core.facts import Leadership, Report
from dwd.cluster.sharding.core.rules import WINDOW
from dwd.cluster.sharding.core.windows import Windows
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.changelog.recorder import ROW_BYTES
from dwd.meta.core.shard.rows import ShardCounts
from dwd.meta.core.tx import Reader, has_table
from dwd.meta.local import Consensus
from dwd.meta.store.databases import Databases
from dwd.meta.store.meter import Meter
from dwd.meta.store.vacuum import measure_used_bytes
from dwd.runtime.worker import Progress

HISTORY_ROWS_SAMPLED = 5_000
SHORTEST_REST_SECONDS = 0.05


class Gauges:
    """The worker that measures the load of local replicas in fixed time windows.

    It also runs whenever the cluster-wide state in the control Raft group changes.
    """

    name = "shards.load"

    def __init__(
        self,
        *,
        node: NodeId,
        host: Consensus,
        meta: MetaClient,
        meter: Meter,
        clock: Clock,
        databases: Databases | None = None,
    ) -> None:
        """Without `databases`, their sizes are reported as 0."""
        self._databases = databases
        self._node, self._host, self._meta, self._meter, self._clock = node, host, meta, meter, clock
        self._began = clock.monotonic()
        self._windows: dict[GroupId, Windows] = {}
        self._counts: dict[GroupId, tuple[LogIndex, ShardCounts, int]] = {}

    @property
    def idle_seconds(self) -> float:
        topology = self._meta.view.topology_or_none()
        length = WINDOW.effective_value(topology) if topology else WINDOW.default
        return max(SHORTEST_REST_SECONDS, self._began + length - self._clock.monotonic())

    async def work(self) -> Progress:
        """Collects the replicas' load counters, and ends the measurement window when it is due."""
        self._collect()
        now, length = self._clock.monotonic(), WINDOW.effective_value(self._meta.view.topology())
        if now - self._began >= length:
            self._began = now
            for windows in self._windows.values():
                windows.close(now, length)
        return Progress.IDLE

    async def tell(self, groups: Collection[GroupId] = (), *, keys: bool = False) -> list[Report]:
        """Returns load reports for the local replicas of `groups`, or for all local shards if `groups` is empty.

        Raises Unavailable if this node has no copy of the cluster topology.
        """
        self._collect()
        length, reports = WINDOW.effective_value(self._meta.view.topology()), []
        for group, windows in list(self._windows.items()):
            if groups and group not in groups:
                continue
            leads = await self._read_leader_stats(group)
            now, writes = self._clock.monotonic(), leads is not None
            load = windows.load(now, length, with_writes=writes)
            key_load = windows.compute_load_by_key(now, with_writes=writes) if keys else None
            reports.append(Report(group=group, node=self._node, load=load, leads=leads, keys=key_load))
        return reports

    def _collect(self) -> None:
        """Moves the meter's counts into each replica's current window.

        The first counts of a newly seen replica are dropped, so that log replay does not count as load.
        """
        before, counted, now = self._windows, self._meter.pop_counters(), self._clock.monotonic()
        for group in before.keys() & counted.keys():
            before[group].add(counted[group])
        here = set(self._meta.shards()).intersection(self._host.groups())
        self._windows = {group: before.get(group) or Windows(now) for group in here}
        self._counts = {group: known for group, known in self._counts.items() if group in self._windows}

    async def _read_leader_stats(self, group: GroupId) -> Leadership | None:
        """Returns the shard statistics that a leader reports, or None if this replica does not lead or cannot be read.

        Object and byte counts are cached until the replica applies another entry.
        """
        if not self._host.leads(group):
            return None
        try:
            position, known = self._host.applied(group), self._counts.get(group)
            if known is None or known[0] != position:
                counts = await self._meta.read_local_counts(group)
                size = self._databases.readers(group).run_in_transaction(_measure_database) if self._databases else 0
                known = self._counts[group] = (position, counts, size)
            status = self._host.status(group)
        except Unavailable, NotFound, Corrupt, StorageFailed:
            return None
        _, counts, size = known
        return Leadership(
            term=status.term,
            members=status.configuration,
            objects=counts.objects,
            bytes=counts.bytes,
            database_bytes=size,
        )


def _measure_database(reader: Reader) -> int:
    """Returns the bytes that a split would divide.

    Free pages do not count. Neither do the changes that are kept for backups, because both new shards inherit them.
    """
    used = measure_used_bytes(reader)
    ((objects, inline),) = reader.rows("SELECT total(objects), total(max(bytes - packed, 0)) FROM buckets")
    live = int(objects * ROW_BYTES + inline)  # one large deleted object makes the estimate of the history far too high
    return min(used, max(live, used - _estimate_history_bytes(reader)))


def _estimate_history_bytes(reader: Reader) -> int:
    """Estimates how much of the database the backups' holds take. Their own figure includes data in blocks."""
    if not has_table(reader, "holds"):
        return 0
    ((held,),) = reader.rows("SELECT coalesce(sum(bytes_held), 0) FROM holds")
    ((rows, weight, stored),) = reader.rows(
        "SELECT count(*), total(weight), total(iif(bucket IS NULL AND inline_id IS NULL, ?, weight))"
        " FROM (SELECT weight, bucket, inline_id FROM history LIMIT ?)",
        (ROW_BYTES, HISTORY_ROWS_SAMPLED),
    )
    return int(stored if rows < HISTORY_ROWS_SAMPLED else held * stored / weight)
