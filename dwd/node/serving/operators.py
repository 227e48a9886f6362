"""Builds a node's Operators service."""

from dwd.api.admin.emergency_operators import EmergencyOperators
from dwd.api.admin.rpc.operators import OperatorsServicer
from dwd.features.context import FeatureContext


def build_operators_servicer(context: FeatureContext) -> OperatorsServicer:
    return OperatorsServicer(context, context.components.get(EmergencyOperators))
