"""Groups the sharding components of a node."""

from __future__ import annotations

from dataclasses import dataclass

from dwd.cluster.sharding.balancer_worker import BalancerWorker
from dwd.cluster.sharding.gauges import Gauges
from dwd.cluster.sharding.store import BalancerStore
from dwd.cluster.sharding.survey import ShardSurvey


@dataclass(frozen=True, slots=True, kw_only=True)
class ShardContext:
    """`gauges` and `balancer` are workers."""

    gauges: Gauges
    survey: ShardSurvey
    store: BalancerStore
    balancer: BalancerWorker
