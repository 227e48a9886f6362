"""Groups the sharding components of a node."""

from __future__ import annotations

from dataclasses import dataclass

from dwd.sharding.books import Books
from dwd.sharding.gauges import Gauges
from dwd.sharding.steering_worker import SteeringWorker
from dwd.sharding.survey import ShardSurvey


@dataclass(frozen=True, slots=True, kw_only=True)
class ShardParts:
    """`gauges` and `balancer` are workers."""

    gauges: Gauges
    survey: ShardSurvey
    books: Books
    steering: SteeringWorker
