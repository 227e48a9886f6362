"""One seed's world of shards as data."""

from collections.abc import Callable, Coroutine
from dataclasses import dataclass, replace
from enum import Enum
from typing import TYPE_CHECKING, Any

from dwd.cluster.sharding.resharder import STRAGGLERS_SECONDS
from tests.sim.plan import Plan, plan_of
from tests.support.fakes.virtual_time import SeededRng

if TYPE_CHECKING:
    from tests.sim.shards.world import ShardWorld

Script = Callable[["ShardWorld"], Coroutine[Any, Any, None]]
OWN_FAULTS = {"stale_map": 2.0, "lose_replica": 1.0, "full_disk": 1.0}


class Layout(Enum):
    """Which members the first shard has. Its children inherit that."""

    THREE = "three voters, pinned"
    FIVE = "five voters, chosen by the cluster"
    WITNESSES = "three voters and two witnesses"


@dataclass(frozen=True, slots=True, kw_only=True)
class ShardPlan(Plan):
    layout: Layout = Layout.THREE
    stragglers_seconds: float = STRAGGLERS_SECONDS
    lost_answers: float = 0.0
    """The chance that the connection breaks after another node has carried a proposal out."""
    ambushes: float = 0.0
    """The chance that a fault strikes at a moment of a split or merge (`tests.sim.shards.chronicle`)."""
    script: Script | None = None
    """It takes the place of the operators, and the run ends with it."""


def shard_plan(seed: int, *, seconds: float) -> ShardPlan:
    """Returns the plan of that seed. Faults come less often than in `plan_of`, or no job would get anywhere."""
    plan, rng = plan_of(seed), SeededRng(~seed)
    layout = (Layout.FIVE, Layout.THREE, Layout.WITNESSES, Layout.THREE)[seed % 4]
    return ShardPlan(
        seed=seed,
        seconds=seconds,
        nodes=4 + rng.below(2) if layout is Layout.THREE else 6,
        operations_per_second=25.0,
        faults=plan.faults | OWN_FAULTS,
        faults_per_second=rng.uniform(0.1, 0.5),
        host_options=replace(plan.host_options, hibernate_seconds=(15.0, 1.0)[rng.below(2)]),
        log_options=plan.log_options,
        layout=layout,
        stragglers_seconds=(STRAGGLERS_SECONDS, 1.0)[rng.below(2)],
        lost_answers=rng.uniform(0.02, 0.2),
        ambushes=rng.uniform(0.03, 0.2),
    )


def scripted_plan(script: Script, *, nodes: int = 3, layout: Layout = Layout.THREE, seed: int = 1) -> ShardPlan:
    """Returns a plan with few clients, in which nothing goes wrong but what the script does."""
    plan = plan_of(seed)
    return ShardPlan(
        seed=seed,
        seconds=600.0,
        nodes=nodes,
        keys=4,
        operations_per_second=5.0,
        burst_max=3,
        faults_per_second=1e-9,
        host_options=plan.host_options,
        log_options=plan.log_options,
        layout=layout,
        script=script,
    )
