"""Groups the sharding components of a node."""

from dwd.base.frozen import frozen
from dwd.cluster.sharding.balancer_worker import BalancerWorker
from dwd.cluster.sharding.gauges import Gauges
from dwd.cluster.sharding.store import BalancerStore
from dwd.cluster.sharding.survey import ShardSurvey


@frozen
class ShardContext:
    """A node's sharding components. `gauges` and `balancer` run as background workers."""

    gauges: Gauges
    survey: ShardSurvey
    store: BalancerStore
    balancer: BalancerWorker
