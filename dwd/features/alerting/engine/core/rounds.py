"""Runs one evaluation round as one transaction: updates alerts from the rule results, then queues notifications."""

from collections.abc import Sequence

from dwd.base.work import Work
from dwd.features.alerting.core.rule_result import RuleResult
from dwd.features.alerting.engine.core import incidents, outbox, silences, states
from dwd.features.alerting.engine.core.engine_state import Draft
from dwd.features.alerting.engine.core.incidents import AlertContext
from dwd.features.alerting.engine.core.overrides import effective_rules
from dwd.features.alerting.engine.core.values import Alert


def run_round(draft: Draft, config: AlertContext, results: Sequence[RuleResult]) -> Work[bool]:
    """Applies rule results to `draft`, a pending change of the alert state. Returns whether all changes fit in it.

    A draft has a size limit. If the changes did not fit, run another round at once with the same results.
    """
    rules = effective_rules(config.rules, draft.tunings)
    outbox.remove_obsolete(draft, {channel.name for channel in config.channels})
    silences.remove_ended_silences(draft)
    if failed := rules.get(outbox.FAILED_RULE):
        findings = outbox.evaluate_delivery_failures(draft.deliveries.values(), above=failed.threshold or 0)
        results = (*results, RuleResult(rule=failed, findings=findings))
    by_rule: dict[str, list[Alert]] = {}
    for alert in draft.alerts.values():
        by_rule.setdefault(alert.rule, []).append(alert)
    # Rules that inhibit others go first, so that a round which is cut short sends nothing that they would mute.
    for result in sorted(results, key=lambda result: (not result.rule.inhibits, -result.rule.severity)):
        if result.rule.name in rules:
            yield from states.update_states(draft, result, by_rule.get(result.rule.name, ()))
    for name in sorted(by_rule.keys() - rules.keys()):
        yield from states.end_rule_alerts(draft, by_rule[name], config.rules)
    yield from incidents.update_incidents(draft, config)
    return not draft.is_full()
