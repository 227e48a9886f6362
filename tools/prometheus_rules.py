"""Writes the table of alert rules for Prometheus, whose scrape configuration gives the label `cluster`."""

import re
from collections.abc import Iterator
from typing import Any

import yaml

from dwd.features.alerting.core.conditions import anomaly, forecast
from dwd.features.alerting.core.conditions.anomaly import Anomaly
from dwd.features.alerting.core.conditions.composite import Absence, Both, Incomplete
from dwd.features.alerting.core.conditions.condition import Condition
from dwd.features.alerting.core.conditions.forecast import Forecast
from dwd.features.alerting.core.conditions.limits import Rate, Ratio, Threshold
from dwd.features.alerting.core.conditions.signal import MEMBER, Signal
from dwd.features.alerting.core.rule import Rule, fill_template
from dwd.features.alerting.rules.signals import STARTS, UPTIME
from dwd.features.alerting.rules.table import rule_sections
from dwd.features.metrics.promql import format_promql_duration, selector, to_promql
from dwd.runtime.observability.query import NODE
from tools import metrics

CLUSTER = "cluster"
HEAD = """\
# `make docs` writes this file from dwd/features/alerting/rules. docs/alerts.md explains each alert.
# It needs Prometheus 2.42 or later, and the labels `cluster` and `node` on every target, as in prometheus.yml.
"""


def document() -> str:
    """Returns the text of deploy/prometheus/rules.yaml."""
    metrics.declared()  # a query can be written only once its metric is known
    groups = [
        {"name": f"dwd: {title.lower()}", "rules": [entry for rule in rules for entry in _entries(rule)]}
        for title, rules in rule_sections().items()
    ]
    return HEAD + yaml.safe_dump({"groups": groups}, sort_keys=False, width=1 << 16)


def _entries(rule: Rule) -> Iterator[dict[str, Any]]:
    record = "dwd:" + re.sub(r"(?<!^)(?=[A-Z])", "_", rule.name).lower()
    if isinstance(rule.condition, Anomaly):
        yield from ({"record": name, "expr": expr} for name, expr in _recordings(rule.condition, record).items())
    waits = {"for": rule.for_seconds, "keep_firing_for": rule.clear_seconds}
    yield {
        "alert": rule.name,
        "expr": _expression(rule.condition, record),
        **{key: format_promql_duration(seconds) for key, seconds in waits.items() if seconds},
        "labels": {"severity": rule.severity.name.lower()},
        "annotations": {
            "summary": _template(rule.summary),
            "description": f"{rule.meaning} {rule.impact}",
            "command": _template(rule.command),
            "runbook": rule.runbook,
        },
    }


def _expression(condition: Condition, record: str) -> str:
    """`record` begins the names of the series that are recorded for an anomaly."""
    match condition:
        case Threshold(signal, comparison, bound):
            text = f"{_signal(signal)} {comparison} {_number(bound)}"
        case Rate(signal, at_least):
            text = f"{_gain(signal)} >= {_number(at_least)}"
        case Ratio(part=part, whole=whole, comparison=comparison, bound=bound, whole_min=least):
            text = f"{_signal(part)} / ({_signal(whole)} >= {_number(least)}) {comparison} {_number(bound)}"
        case Both(first, second):
            text = f"({_expression(first, record)}) and {_on(second)} ({_expression(second, record)})"
        case Incomplete(first):
            text = _expression(first, record)
        case Absence(signal=signal, expected=expected):
            text = f"({_expression(expected, record)}) unless {_on(expected)} {_signal(signal)}"
        case Forecast(signal=signal, span=span, within_seconds=within):
            past = f"({_signal(signal)})[{format_promql_duration(span.seconds)}:{format_promql_duration(span.step)}]"
            enough = f"count_over_time({past}) >= {forecast.SAMPLES_MIN}"
            text = f"{_signal(signal)} / (-deriv({past}) > 0) <= {_number(within)} and {enough}"
        case Anomaly(z=z, rises_only=rises_only):
            score = f"{record}:residual / {record}:spread"
            text = f"{score if rises_only else f'abs({score})'} > {_number(z)}"
        case _:
            raise TypeError(f"{type(condition).__name__} cannot be written in PromQL")
    return text


def _recordings(condition: Anomaly, record: str) -> dict[str, str]:
    """Prometheus has no median over seasons. So each season is labelled, and the quantile is taken across them."""
    seen, expected, residual = (f"{record}:{part}" for part in ("seen", "expected", "residual"))
    seasons = " or ".join(
        f"label_replace({seen} offset {format_promql_duration(back * condition.season_seconds)}, "
        f'"season", "{back}", "", "")'
        for back in range(1, condition.seasons + 1)
    )
    enough = f"count without (season) ({seasons}) >= {anomaly.SEASONS_MIN}"
    subquery_range = f"{format_promql_duration(condition.span.seconds)}:{format_promql_duration(condition.span.step)}"
    past = f"abs({residual})[{subquery_range}]"
    usual = f"{anomaly.TO_DEVIATION} * quantile_over_time(0.5, {past})"
    floor = f"{anomaly.SPREAD_SHARE_MIN} * abs({expected})"
    spread = f"clamp_min({usual} > {floor} or {floor}, {_number(condition.spread_min)})"
    return {
        seen: f"{_signal(condition.signal)} >= 0",  # leaves out the mean of nothing, which is NaN
        expected: f"quantile without (season) (0.5, {seasons}) and {enough}",
        residual: f"{seen} - {expected}",
        f"{record}:spread": f"{spread} and count_over_time({past}) >= {anomaly.SAMPLES_MIN}",
    }


def _signal(signal: Signal) -> str:
    text = to_promql(signal.query, by=(CLUSTER,))
    if MEMBER not in signal.query.by:
        return text
    return f'max without ({MEMBER}) (label_replace({text}, "{NODE}", "$1", "{MEMBER}", "(.+)"))'


def _gain(signal: Signal) -> str:
    """A counter appears with its first count, which `increase` does not see. So a new series counts in full."""
    query = signal.query
    series, window = selector(query), format_promql_duration(query.window_seconds)
    if signal == STARTS:  # each process counts only its own start, but the uptime falls with every new one
        return f'max by ({CLUSTER}, {NODE}) (resets({selector(UPTIME.query)}{{gateway_worker=""}}[{window}]))'
    new = f"({series} unless {series} offset {window}) and on ({CLUSTER}, {NODE}) {selector(UPTIME.query)}"
    gains = f"({new} offset {window}) or increase({series}[{window}])"
    return f"{query.combine} by ({', '.join((CLUSTER, *query.by))}) ({gains})"


def _on(condition: Condition) -> str:
    return f"on ({', '.join((CLUSTER, *condition.labels))})"


def _number(value: float) -> str:
    return repr(float(value)).removesuffix(".0")


def _template(text: str) -> str:
    return fill_template(text, lambda name: f"{{{{ $labels.{name} }}}}")
