"""Defines the replicas' reports about shards, and combines them into one view per shard."""

from collections import defaultdict
from collections.abc import Iterable, Sequence

from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, NodeId
from dwd.cluster.sharding.core.keys import KeyLoad
from dwd.meta.core.control.rows import ShardRange
from dwd.meta.core.shard.ranges import LAST
from dwd.raft.core.types import EMPTY_CONFIGURATION, Configuration


@frozen
class Load:
    """A load as rates per second. `processor` is CPU seconds per second, so 1.0 is one core."""

    reads: float = 0.0
    writes: float = 0.0
    log_bytes: float = 0.0
    processor: float = 0.0

    @property
    def operations(self) -> float:
        return self.reads + self.writes

    def plus(self, other: Load) -> Load:
        return Load(
            reads=self.reads + other.reads,
            writes=self.writes + other.writes,
            log_bytes=self.log_bytes + other.log_bytes,
            processor=self.processor + other.processor,
        )


NO_LOAD = Load()


@frozen
class Leadership:
    """The shard statistics that only the leader reports."""

    term: int
    members: Configuration
    objects: int
    bytes: int
    database_bytes: int = 0


@frozen
class Report:
    """One replica's report. It counts the reads that the replica served, and writes only if it is the leader."""

    group: GroupId
    node: NodeId
    load: Load
    leads: Leadership | None = None
    keys: KeyLoad | None = None


@frozen
class ShardFacts:
    """The combined state of a shard. If no leader answered, `leader` is 0 and members, size and writes are unknown."""

    group: GroupId
    start: bytes
    end: bytes
    """The first key after the shard; the last shard ends at LAST."""
    leader: NodeId
    members: Configuration = EMPTY_CONFIGURATION
    objects: int = 0
    bytes: int = 0
    database_bytes: int = 0
    load: Load = NO_LOAD

    @property
    def voters(self) -> tuple[NodeId, ...]:
        return tuple(member.node for member in self.members.voters())


def combine_shard_reports(ranges: Sequence[ShardRange], reports: Iterable[Report]) -> tuple[ShardFacts, ...]:
    """Combines the reports for each shard, in key order. If two nodes claim to lead, the later term wins."""
    by_group: defaultdict[GroupId, list[Report]] = defaultdict(list)
    for report in reports:
        by_group[report.group].append(report)
    ends = [*(span.start for span in ranges[1:]), LAST]
    return tuple(_combine_reports(span, end, by_group[span.group]) for span, end in zip(ranges, ends, strict=False))


def _combine_reports(held: ShardRange, end: bytes, reports: Sequence[Report]) -> ShardFacts:
    load = NO_LOAD
    for report in reports:
        load = load.plus(report.load)
    leaders = [(report.node, report.leads) for report in reports if report.leads]
    if not leaders:
        return ShardFacts(group=held.group, start=held.start, end=end, leader=NodeId(0), load=load)
    node, leads = max(leaders, key=lambda leader: leader[1].term)
    return ShardFacts(
        group=held.group,
        start=held.start,
        end=end,
        leader=node,
        members=leads.members,
        objects=leads.objects,
        bytes=leads.bytes,
        database_bytes=leads.database_bytes,
        load=load,
    )
