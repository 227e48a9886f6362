"""What the leader of control decides about shards when a node is added: which replicas move, and which leaders.

Each move is taken to be done within the window in which it was decided, and each hand-over within its round.
"""

import statistics
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import replace
from functools import partial

from dwd.base.ids import GroupId, NodeId
from dwd.base.units import DAY_SECONDS, MIB
from dwd.cluster.sharding.core.balancer import REST_WINDOWS, ShardBalancer, Situation
from dwd.cluster.sharding.core.budget import ChangeBudget
from dwd.cluster.sharding.core.decisions import Action, Decision
from dwd.cluster.sharding.core.facts import Load, ShardFacts, combine_shard_reports
from dwd.cluster.sharding.core.rules import read_sharding_rules
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import Domain
from dwd.meta.core.leaderships import Leading, LedGroup, plan_moves
from dwd.meta.workers.leaderships import MOVES_AT_ONCE
from perf.cluster.scale.fleet import Fleet, zone_of
from perf.cluster.scale.table import Figures, How, Row, timed
from tests.support.fakes.meta_group import EPOCH_MS
from tests.support.fakes.virtual_time import SeededRng

OBJECTS = 1_000_000
READS_MAX = 200
"""Each shard has a steady load up to this, and a fifth as many writes: none calls for a split."""
CALM_WINDOWS = REST_WINDOWS + 2
"""So many windows without a decision are taken for the end."""

MOVES = Row("replicas moved", How.COUNTED)
BEYOND = Row("replicas moved, times those the new node ends with", How.COUNTED)
APART = Row("replicas between the fullest and emptiest node of its zone", How.COUNTED, aim=1)
MINUTES = Row("time to balance, minutes", How.SIMULATED)
DECIDING = Row("deciding in one window, ms", How.TIMED)
HANDED = Row("leaderships handed over", How.COUNTED)
LED_APART = Row("leaderships between the busiest and calmest node", How.COUNTED, aim=1)
PLANNING = Row("planning one round of hand-overs, ms at most", How.TIMED)


def measure(fleet: Fleet) -> Figures:
    if fleet.size == 1:
        return {}  # the cluster decides nothing about shards
    new = NodeId(fleet.size + 1)
    last = fleet.topology.nodes[-1]
    row = replace(last, node=new, name=f"n{new}", domain=Domain(zone=zone_of(new)))
    topology = replace(fleet.topology, nodes=(*fleet.topology.nodes, row))
    shards = _facts(fleet)
    moves, minutes, seconds = _steer(topology, shards)
    held = Counter(node for shard in shards.values() for node in shard.voters)
    in_zone = [held[one.node] for one in topology.nodes if one.domain.zone == row.domain.zone]
    return {
        MOVES: moves,
        BEYOND: moves / max(1, held[new]),
        APART: max(in_zone) - min(in_zone),
        MINUTES: minutes,
        DECIDING: 1_000 * seconds,
        **_spread_leaders([one.node for one in topology.nodes], shards),
    }


def _facts(fleet: Fleet) -> dict[GroupId, ShardFacts]:
    rng, made = SeededRng(2), {}
    for shard in combine_shard_reports(fleet.ranges, ()):
        members, reads = fleet.shards[shard.group], rng.uniform(0, READS_MAX)
        made[shard.group] = replace(
            shard,
            leader=members.members[0].node,
            members=members,
            objects=OBJECTS,
            bytes=OBJECTS * MIB,
            load=Load(reads=reads, writes=reads / 5),
        )
    return made


def _steer(topology: Topology, shards: dict[GroupId, ShardFacts]) -> tuple[int, float, float]:
    """Run windows until nothing more is decided. Returns the moves, the minutes until the last of them, and the median
    seconds of processor in the windows that had one.
    """
    steering, rules, ledger = ShardBalancer(), read_sharding_rules(topology), ChangeBudget()
    nodes = {row.name: row.node for row in topology.nodes}
    window, last, taken = 0, 0, list[float]()
    while window < last + CALM_WINDOWS:
        window += 1
        now_ms = EPOCH_MS + 1_000 * (DAY_SECONDS + window * rules.window_seconds)
        seen = Situation(now_ms=now_ms, topology=topology, rules=rules, shards=tuple(shards.values()), ledger=ledger)
        decisions, seconds = timed(partial(_window, steering, seen))
        for decision in (one for one in decisions if one.held is None):
            assert decision.action is Action.MOVE, decision
            source, target = (nodes[decision.arguments[end]] for end in ("from", "to"))
            shards[decision.shard] = _moved(shards[decision.shard], source, target)
            ledger = ledger.with_charge(decision.keys, now_ms, begins_gap=decision.keeps_gap)
            last = window
            taken.append(seconds)
    return len(taken), last * rules.window_seconds / 60, statistics.median(taken)


def _window(steering: ShardBalancer, seen: Situation) -> tuple[Decision, ...]:
    steering.observe(seen)
    steering.list_split_candidates(seen)
    return steering.decide(seen, {})


def _moved(shard: ShardFacts, source: NodeId, target: NodeId) -> ShardFacts:
    members = tuple(replace(one, node=target) if one.node == source else one for one in shard.members.members)
    leader = next(node for node in (shard.leader, *shard.voters) if node != source)
    return replace(shard, leader=leader, members=replace(shard.members, members=members))


def _spread_leaders(nodes: Iterable[NodeId], shards: Mapping[GroupId, ShardFacts]) -> Figures:
    leaders, takers = {group: shard.leader for group, shard in shards.items()}, frozenset(nodes)
    handed, longest = 0, 0.0
    while True:
        groups: dict[NodeId, list[LedGroup]] = {node: [] for node in takers}
        for group, leader in leaders.items():
            groups[leader].append(LedGroup(group=group, fit=tuple(n for n in shards[group].voters if n != leader)))
        led = {node: Leading(groups=tuple(some)) for node, some in groups.items()}
        moves, seconds = timed(partial(plan_moves, led, takers=takers, moves_max=MOVES_AT_ONCE))
        handed, longest = handed + len(moves), max(longest, seconds)
        leaders.update((move.group, move.target) for move in moves)
        if not moves:
            counts = [len(some) for some in groups.values()]
            return {HANDED: handed, LED_APART: max(counts) - min(counts), PLANNING: 1_000 * longest}
