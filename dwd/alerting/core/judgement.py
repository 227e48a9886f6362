"""Defines the result of evaluating one rule."""

from __future__ import annotations

from dataclasses import dataclass

from dwd.alerting.core.conditions.condition import Findings, Instance, Verdict
from dwd.alerting.core.rule import Rule
from dwd.observability.history.query import Labels


@dataclass(frozen=True, slots=True, kw_only=True)
class Judgement:
    rule: Rule
    findings: Findings

    @property
    def instances(self) -> tuple[Instance, ...]:
        """The instances for which the condition is true now."""
        return self.findings.instances

    @property
    def unjudged(self) -> str:
        """Why some instances could not be evaluated, or an empty string if all were."""
        return "; ".join(dict.fromkeys(doubt.reason for doubt in self.findings.doubts))

    def verdict(self, labels: Labels) -> Verdict:
        return self.findings.verdict(labels)
