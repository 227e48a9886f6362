"""A cluster of facts for `ShardBalancer`, window by window. What is decided is carried out at once."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from typing import Any

from dwd.base.ids import GroupId, NodeId, ReplicaId, Stamp
from dwd.cluster.sharding.core.balancer import ShardBalancer, Situation
from dwd.cluster.sharding.core.budget import ChangeBudget
from dwd.cluster.sharding.core.decisions import Action, Decision
from dwd.cluster.sharding.core.facts import Load, ShardFacts
from dwd.cluster.sharding.core.keys import HotKey, KeyLoad
from dwd.cluster.sharding.core.rules import read_sharding_rules
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import Domain, SettingRow
from dwd.meta.core.shard.ranges import LAST
from dwd.raft.core.types import Configuration, Member, MemberRole
from tests.support.fakes.manual_clock import EPOCH_MS
from tests.support.node.rows import node_row, topology

KEYS = [b"b\0%02d" % number for number in range(100)]
EVEN = KeyLoad(operations=100, sample=tuple((key, 1.0) for key in KEYS))


def with_hot_key(share: float) -> KeyLoad:
    """Returns an even load beside one key that has this share."""
    rest = tuple((key, 1 - share) for key in KEYS)
    hot = HotKey(key=KEYS[70], operations=100 * share, error=0)
    return KeyLoad(operations=100, hot=(hot,), sample=(*rest, (hot.key, hot.operations)))


def voters(nodes: Iterable[int]) -> Configuration:
    return Configuration(
        members=tuple(Member(node=NodeId(n), replica=ReplicaId(n), role=MemberRole.VOTER) for n in nodes)
    )


def shard(
    group: int, start: bytes = b"", end: bytes = LAST, *, on: Sequence[int] = (1, 2, 3), **facts: Any
) -> ShardFacts:
    return ShardFacts(group=GroupId(group), start=start, end=end, leader=NodeId(on[0]), members=voters(on), **facts)


def shards(count: int, **facts: Any) -> list[ShardFacts]:
    """Returns shards that were split off each other inside one bucket."""
    cuts = [b"", *(b"c\0%05d" % number for number in range(1, count)), LAST]
    return [shard(number + 1, cuts[number], cuts[number + 1], **facts) for number in range(count)]


def nodes_in(zones: str, **settings: str) -> Topology:
    """Returns a node for each letter, which names its zone. Settings are named without "shards."."""
    rows = (node_row(number, domain=Domain(zone=zone)) for number, zone in enumerate(zones, 1))
    stored = (SettingRow(name=f"shards.{name}", value=value, changed=Stamp(0)) for name, value in settings.items())
    return replace(topology(*rows), settings=tuple(stored))


class World:
    """`keys` is the load of every shard's keys."""

    def __init__(self, cluster: Topology, found: Sequence[ShardFacts]) -> None:
        self.topology, self.shards = cluster, list(found)
        self.balancer, self.ledger, self.now_ms = ShardBalancer(), ChangeBudget(), EPOCH_MS
        self.keys, self.job = EVEN, ""
        self.concerned: set[GroupId] = set()
        self.job_voters: list[set[int]] = []
        self.windows = 0

    def run(self, windows: int, load: Callable[[int], float] | None = None) -> list[tuple[int, Decision]]:
        """Returns the decisions, each with its window. `load` gives the reads of the first shard in a window."""
        decided = []
        for _ in range(windows):
            self.windows += 1
            if load:
                self.shards[0] = replace(self.shards[0], load=Load(reads=load(self.windows)))
            decided += [(self.windows, decision) for decision in self._window()]
        return decided

    def _window(self) -> tuple[Decision, ...]:
        rules = read_sharding_rules(self.topology)
        self.now_ms += rules.window_seconds * 1_000
        seen = Situation(
            now_ms=self.now_ms,
            topology=self.topology,
            rules=rules,
            shards=tuple(self.shards),
            ledger=self.ledger,
            job=self.job,
            concerned=self.concerned,
            job_voters=self.job_voters,
        )
        self.balancer.observe(seen)
        decisions = self.balancer.decide(
            seen, {one.group: self.keys for one in self.balancer.list_split_candidates(seen)}
        )
        for decision in decisions:
            if decision.held is None:
                self.ledger = self.ledger.with_charge(decision.keys, self.now_ms, begins_gap=decision.keeps_gap)
                self._carry_out(decision)
        return decisions

    def _carry_out(self, decision: Decision) -> None:
        at = next(at for at, one in enumerate(self.shards) if one.group == decision.shard)
        old, new = self.shards[at], GroupId(max(one.group for one in self.shards) + 1)
        if decision.action is Action.SPLIT:
            key = bytes.fromhex(decision.arguments.get("at", "")) or (old.start or b"a") + b"\0"
            half = replace(
                old,
                objects=old.objects // 2,
                database_bytes=old.database_bytes // 2,
                load=Load(reads=old.load.reads / 2),
            )
            self.shards[at : at + 1] = (
                replace(half, group=new, end=key),
                replace(half, group=GroupId(new + 1), start=key),
            )
        elif decision.action is Action.MERGE:
            right = self.shards.pop(at + 1)
            self.shards[at] = replace(old, group=new, end=right.end, objects=old.objects + right.objects)
        else:
            source, target = (int(decision.arguments[name][1:]) for name in ("from", "to"))
            self.shards[at] = replace(old, members=voters(target if node == source else node for node in old.voters))
