"""Defines the result of evaluating one rule."""

from dwd.base.frozen import frozen
from dwd.features.alerting.core.conditions.condition import ConditionResult, ConditionState, Instance
from dwd.features.alerting.core.rule import Rule
from dwd.runtime.observability.query import Labels


@frozen
class RuleResult:
    rule: Rule
    findings: ConditionResult

    @property
    def instances(self) -> tuple[Instance, ...]:
        """The label sets (such as one per node) for which the condition is true now, with their values."""
        return self.findings.instances

    @property
    def missing_data_reason(self) -> str:
        """Why the condition could not be evaluated for some label sets, or an empty string if no data was missing."""
        return "; ".join(dict.fromkeys(doubt.reason for doubt in self.findings.doubts))

    def state_for(self, labels: Labels) -> ConditionState:
        return self.findings.state_for(labels)
