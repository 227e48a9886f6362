"""Builds the runner of this node's readiness trials."""

from dwd.blocks.store import ErasureBlockStore
from dwd.features.context import FeatureContext
from dwd.regions.failover.trials.runner import TrialRunner


def build_runner(context: FeatureContext) -> TrialRunner:
    store = context.get(ErasureBlockStore)
    return TrialRunner(context.regions.objects, store, context.depots, node_name=context.node_name)
