"""Defines an alert rule: its condition, its severity, and the explanation and command for the operator."""

from collections.abc import Callable
from dataclasses import replace
from enum import IntEnum
from string import Formatter

from dwd.base.escaping import quote_for_shell
from dwd.base.frozen import frozen
from dwd.features.alerting.core.conditions.condition import Condition
from dwd.runtime.observability.query import Labels


class Severity(IntEnum):
    INFO = 1
    """Worth knowing. Nobody has to act."""
    WARNING = 2
    """Somebody should act on the next working day."""
    CRITICAL = 3
    """Somebody must act now."""

    @property
    def title(self) -> str:
        return self.name.title()


@frozen
class Inhibition:
    """Lets a firing alert mute the alerts of another rule, named by `rule`.

    The two alerts must have the same values for the labels listed in `equal`.
    """

    rule: str
    equal: tuple[str, ...] = ()


@frozen
class Rule:
    """One alert rule. `summary` and `command` are templates with label names in braces: "dwctl why {node}".

    An alert fires once its condition has held for `for_seconds`. It is resolved once the condition has not held for
    `clear_seconds`. Alerts with the same values for the `group_by` labels are sent as one message.
    """

    name: str
    condition: Condition
    severity: Severity
    for_seconds: int
    clear_seconds: int
    summary: str
    meaning: str
    impact: str
    diagnosis: str
    command: str
    mitigation: str
    runbook: str
    """The page that says step by step what to do."""
    inhibits: tuple[Inhibition, ...] = ()
    group_by: tuple[str, ...] = ()
    reports_destruction: bool = False
    """Whether the rule reports an operation instead of a fault. The cluster's status counts such alerts separately."""

    @property
    def threshold(self) -> float | None:
        """The number in the condition that operators may tune, in the unit of its metric."""
        return self.condition.limit

    def with_threshold(self, threshold: float) -> Rule:
        """Returns the rule with a new threshold, or unchanged if it has none."""
        return self if self.threshold is None else replace(self, condition=self.condition.with_limit(threshold))

    def summary_of(self, labels: Labels) -> str:
        values = dict(labels)
        return fill_template(self.summary, lambda name: values.get(name, name.upper()))

    def command_of(self, labels: Labels) -> str:
        """Returns the command with shell-quoted labels filled in. A missing label appears as its name in capitals."""
        values = dict(labels)
        return fill_template(self.command, lambda name: quote_for_shell(values.get(name, name.upper())))


def fill_template(template: str, value_of: Callable[[str], str]) -> str:
    """Replaces each `{name}` in the template with `value_of(name)`."""
    return "".join(text + (value_of(name) if name else "") for text, name, _, _ in Formatter().parse(template))
