"""Collects all alert rules, grouped by topic."""

from collections.abc import Callable

from dwd.base.frozen import frozen
from dwd.features.alerting.core.rule import Rule
from dwd.features.alerting.points import ALERT_RULES
from dwd.features.alerting.rules import blocks, consensus, deliveries, devices, nodes, regions, requests, security

BUILT_IN: dict[str, tuple[Rule, ...]] = {
    "Nodes": nodes.RULES,
    "Consensus": consensus.RULES,
    "Devices": devices.RULES,
    "Blocks": blocks.RULES,
    "Requests": requests.RULES,
    "Security": security.RULES,
    "Regions and webhooks": regions.RULES,
    "SLOs and alert delivery": deliveries.RULES,
}


def rule_sections() -> dict[str, tuple[Rule, ...]]:
    sections: dict[str, tuple[Rule, ...]] = {}
    for added in ALERT_RULES.load_all():
        for title, rules in added.items():
            sections[title] = rules + sections.pop(title, ())
    return sections


def all_rules() -> tuple[Rule, ...]:
    return tuple(rule for section in rule_sections().values() for rule in section)


@frozen(kw_only=False)
class RuleSource:
    """The rules that a node evaluates. Tests replace them with faster ones."""

    rules: Callable[[], tuple[Rule, ...]] = all_rules
