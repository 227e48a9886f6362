"""Chooses at most one shard split, merge or move per measurement window.

Splits have priority, starting with the most overloaded shard. Merges come next, then moves.

Invariants:
* No job starts while another shard job is unfinished, or too soon after the last change. Splits of shards that are too
  large are exempt, since they must keep up with a store that is being filled. They are limited per node instead.
* No merge or move exceeds the daily budget of moved keys. A split moves none.
* A merge removes only a shard boundary that lies inside a bucket. Boundaries between buckets are made only when the
  cluster is created, and they stay.
* If an action is deferred for the same reason as before, the decision is not recorded again.
"""

from bisect import bisect_right
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import pairwise, zip_longest

from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, NodeId
from dwd.base.units import counted, format_duration
from dwd.cluster.sharding.core.budget import ChangeBudget, daily_budget
from dwd.cluster.sharding.core.criteria import MERGED_OBJECTS_MAX, Criteria
from dwd.cluster.sharding.core.decisions import Action, Decision, Hold
from dwd.cluster.sharding.core.facts import ShardFacts
from dwd.cluster.sharding.core.forecast import Seasons
from dwd.cluster.sharding.core.keys import KeyLoad
from dwd.cluster.sharding.core.replica_moves import Holding, next_move
from dwd.cluster.sharding.core.rules import Rules
from dwd.cluster.sharding.core.split_policy import needs_split, plan_shard_split
from dwd.cluster.sharding.core.watch import Watch
from dwd.meta.core.control.lookup import node_name
from dwd.meta.core.control.queries import Topology

SPLITS_LOOKED_AT = 8
SHARDS_A_NODE_MAX = 64
JOBS_MAX, JOBS_A_NODE_MAX = 16, 2
"""The unfinished shard jobs, in all and on one of a shard's voters, at which a split by size waits.

Each split needs disk space for two more copies of its shard.
"""
REST_WINDOWS = 10
"""How many windows a shard is left alone after a job for it was started or refused.

This keeps a failed job from being retried at once.
"""
LOOK_AGAIN_WINDOWS = 3
"""How many windows a shard is left alone if no split would help it. This gives other shards a turn.

A shard is also left alone this long after a job, so that the job's own load fades from the averages.
"""
_OWN_HOLDS = frozenset({Hold.SINGLE_KEY, Hold.MOVING_LOAD, Hold.NO_KEYS})


@frozen
class Situation:
    """The cluster's state in one measurement window. `shards` are in key order; `job` names an unfinished shard job."""

    now_ms: int
    topology: Topology
    rules: Rules
    shards: Sequence[ShardFacts]
    ledger: ChangeBudget
    job: str = ""
    concerned: Collection[GroupId] = ()
    """The shards that unfinished jobs work on. Part of these shards' load comes from the jobs, not from clients."""
    job_voters: Sequence[Collection[NodeId]] = ()
    """For each unfinished shard job, the voters of its shards."""


class ShardBalancer:
    """Decides which shard to split, merge or move.

    In each measurement window, call `observe`, then `list_split_candidates`. Then pass the candidates' key samples to
    `decide`.
    """

    def __init__(self, seasons: Mapping[GroupId, Seasons] | None = None) -> None:
        """Starts from `seasons`, the daily and weekly load patterns that an earlier balancer learned."""
        self._inherited = dict(seasons or {})
        self._windows = 0
        self.watches: dict[GroupId, Watch] = {}
        """The load history of each shard, in key order."""

    def observe(self, seen: Situation) -> None:
        """Records one window of measurements. Skips shards whose leader did not respond."""
        before, self.watches = self.watches, {}
        former = list(before.values())
        for shard, right in zip_longest(seen.shards, seen.shards[1:]):
            watch = before.get(shard.group)
            if watch is None:
                seasons = self._inherited.pop(shard.group, None) or _inherit_seasons(former, shard)
                watch = Watch(shard, seasons, seen.rules)
            elif watch.forecaster.window_seconds != seen.rules.window_seconds:
                watch = Watch(shard, watch.forecaster.seasons, seen.rules)
            self.watches[shard.group] = watch
            if shard.leader:
                watch.observe(shard, right, seen.rules, seen.now_ms)
            if shard.group in seen.concerned:
                watch.rest = max(watch.rest, LOOK_AGAIN_WINDOWS)
                watch.large = 0  # a new shard still has its sibling's rows
        self._windows += 1

    def list_split_candidates(self, seen: Situation) -> tuple[ShardFacts, ...]:
        """Returns the shards that most need a split. `decide` needs their key samples."""
        criteria = seen.rules.criteria
        if criteria is None or seen.rules.paused:
            return ()
        overloaded = [
            shard
            for shard in self._list_shards_ready_for_change(seen)
            if needs_split(shard, self.watches[shard.group], criteria)
        ]
        return tuple(
            sorted(overloaded, key=lambda shard: -seen.rules.compute_highest_pressure(shard).share)[:SPLITS_LOOKED_AT]
        )

    def decide(self, seen: Situation, keys: Mapping[GroupId, KeyLoad]) -> tuple[Decision, ...]:
        """Returns the newly deferred decisions, followed by the one action to take, if any."""
        criteria = seen.rules.criteria
        if criteria is None or seen.rules.paused:
            return ()
        decisions: list[Decision] = []
        for proposal in self._propose_actions(seen, keys, criteria):
            decision, watch = _apply_limits(proposal, seen), self.watches[proposal.shard]
            if decision.held is None:
                watch.rest = REST_WINDOWS
                watch.told.clear()
                return (*decisions, decision)
            if watch.told.get(decision.action) is not decision.held:
                watch.told[decision.action] = decision.held
                decisions.append(decision)
            if decision.held in _OWN_HOLDS:
                watch.rest = LOOK_AGAIN_WINDOWS
        return tuple(decisions)

    def _propose_actions(
        self, seen: Situation, keys: Mapping[GroupId, KeyLoad], criteria: Criteria
    ) -> Iterator[Decision]:
        for shard in self.list_split_candidates(seen):
            if shard.group in keys:
                yield plan_shard_split(shard, self.watches[shard.group], keys[shard.group], seen.rules, criteria)
        if merge := self._propose_merge(seen, criteria):
            yield merge
        if self._windows >= criteria.hot_windows and not seen.job and (move := self._propose_move(seen, criteria)):
            yield move

    def _list_shards_ready_for_change(self, seen: Situation) -> list[ShardFacts]:
        return [shard for shard in seen.shards if shard.leader and not self.watches[shard.group].rest]

    def _propose_merge(self, seen: Situation, criteria: Criteria) -> Decision | None:
        free = {shard.group for shard in self._list_shards_ready_for_change(seen)}
        cold = seen.rules.operations_limit * criteria.merge_below / criteria.split_at
        for left, right in pairwise(seen.shards):
            watches = self.watches[left.group], self.watches[right.group]
            if watches[0].cold < criteria.cold_windows or not {left.group, right.group} <= free:
                continue
            if b"\0" not in right.start or left.objects + right.objects > MERGED_OBJECTS_MAX:
                continue
            if sum(watch.forecaster.predict_daily_peak() for watch in watches) >= cold:
                continue
            return Decision(
                shard=left.group,
                action=Action.MERGE,
                seen=(
                    f"combined with shard {right.group}, at most {seen.rules.compute_highest_pressure(left, right)}; "
                    f"cold for {watches[0].cold} windows"
                ),
                considered=("the seasonal forecast predicts low load for the next day",),
                arguments={"shard": str(left.group)},
                aim=f"merge with shard {right.group}",
                keys=left.objects + right.objects,
            )
        return None

    def _propose_move(self, seen: Situation, criteria: Criteria) -> Decision | None:
        if not all(shard.leader for shard in seen.shards):
            return None  # nobody knows how many replicas each node has
        move = next_move(
            seen.topology,
            seen.shards,
            busy=seen.rules.operations_limit,
            up_before_ms=seen.now_ms - criteria.hot_windows * seen.rules.window_seconds * 1_000,
            resting={group for group, watch in self.watches.items() if watch.rest},
        )
        if move is None:
            return None
        source, target = (node_name(seen.topology, holding.node) for holding in (move.source, move.target))
        return Decision(
            shard=move.shard.group,
            action=Action.MOVE,
            seen=f"{source} has {_describe_load(move.source)}; {target} has {_describe_load(move.target)}",
            considered=("moving this replica balances their load best and keeps the shard's zone spread",),
            arguments={"shard": str(move.shard.group), "from": source, "to": target},
            aim=f"move from {source} to {target}",
            keys=move.shard.objects // len(move.shard.voters),
            keeps_gap=not move.fills,
        )


def _apply_limits(proposal: Decision, state: Situation) -> Decision:
    """Returns the proposal, marked as deferred if a cluster-wide limit, another job or dry-run mode prevents it."""
    rules, ledger = state.rules, state.ledger
    if proposal.held:
        return proposal
    if proposal.action is Action.SPLIT and len(state.shards) >= SHARDS_A_NODE_MAX * len(state.topology.nodes):
        return proposal.with_remark(
            f"the limit of {SHARDS_A_NODE_MAX} shards per node is reached; add nodes", Hold.TOO_MANY
        )
    if in_the_way := _describe_blocking_job(proposal, state):
        return proposal.with_remark(in_the_way, Hold.OTHER_JOB)
    if proposal.keeps_gap and (left := ledger.gap_left_seconds(state.now_ms, rules.gap_seconds)):
        return proposal.with_remark(f"the minimum gap after the last change ends in {format_duration(left)}", Hold.GAP)
    return _apply_budget(proposal, state)


def _apply_budget(proposal: Decision, state: Situation) -> Decision:
    rules, ledger = state.rules, state.ledger
    if proposal.action is Action.SPLIT:
        return proposal.with_remark("moves no keys between nodes", Hold.DRY_RUN if rules.dry_run else None)
    budget = daily_budget(sum(shard.objects for shard in state.shards), rules.budget_share)
    keys = counted(proposal.keys, "key", commas=True)
    spending = f"moves about {keys}; {ledger.count_moved_keys(state.now_ms):,} of the daily budget of {budget:,} used"
    if not ledger.allows(proposal.keys, budget, state.now_ms):
        return proposal.with_remark(spending, Hold.BUDGET)
    return proposal.with_remark(spending, Hold.DRY_RUN if rules.dry_run else None)


def _describe_blocking_job(proposal: Decision, state: Situation) -> str:
    """Returns why the proposed action must wait for a job, or an empty string."""
    if state.job and not (proposal.is_for_size and _has_room_for_split(proposal.shard, state)):
        return f"job {state.job} is in progress"
    return ""


def _has_room_for_split(group: GroupId, state: Situation) -> bool:
    voters = next(shard.voters for shard in state.shards if shard.group == group)
    busiest = max((sum(voter in nodes for nodes in state.job_voters) for voter in voters), default=0)
    return len(state.job_voters) < JOBS_MAX and busiest < JOBS_A_NODE_MAX


def _inherit_seasons(former: Sequence[Watch], shard: ShardFacts) -> Seasons:
    """Returns the seasonal load patterns of the shard that previously held this shard's first key."""
    if not former:
        return Seasons()
    index = bisect_right(former, shard.start, key=lambda watch: watch.start) - 1
    return former[index].forecaster.seasons.without_base_level()


def _describe_load(holding: Holding) -> str:
    return f"{counted(holding.replicas, 'replica')} with {holding.operations:,.0f} operations/s"
