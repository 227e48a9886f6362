"""Evaluates alert rules against the metric history of all nodes. The `engine` package stores the resulting alerts.

Rules on current values share one call to each node. Rules that forecast or detect anomalies read days of data, and run
less often.
"""

import asyncio
import math
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Protocol

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.features.alerting.core.conditions.condition import ConditionResult, MissingData, Need, Readings
from dwd.features.alerting.core.rule import Rule
from dwd.features.alerting.core.rule_result import RuleResult
from dwd.features.alerting.rules.signals import LEADERLESS, MEMBER_DOWN, UPTIME
from dwd.runtime.observability.query import NODE, NOW, MetricHistory, Series, Span

ASK_SECONDS = 3.0
SETTLE_SECONDS = 45.0
"""How long background workers need to set their gauges, after a daemon starts or a node becomes the evaluator.

The evaluator is the leader of the control group, which is the Raft group for cluster-wide state.
"""
PAUSE_SECONDS = 20.0
"""The longest normal gap between evaluations. After a longer gap, the node acts as a newly elected leader."""
JUDGEMENTS_IN_WAIT = 10
"""The approximate number of evaluations during a rule's delay before it fires or resolves.

Rules with long delays are thus evaluated less often.
"""

_log = structlog.get_logger("dwd.alerting")


class EvaluatorPort(Protocol):
    """The interface through which the engine evaluates rules."""

    async def evaluate(self, rules: Sequence[Rule]) -> list[RuleResult]:
        """Evaluates the due rules within `ASK_SECONDS`. Failures are reported as missing data."""
        ...


@dataclass(slots=True)
class _LastResult:
    """A rule's evaluation interval and queries, and its last result with the inputs that produced it."""

    rule: Rule
    period_seconds: int
    needs: tuple[Need, ...]
    inputs: object = None
    result: RuleResult | None = None


class Evaluator:
    """Evaluates alert rules on metrics, implementing `EvaluatorPort`.

    The control group's leader calls it every few seconds.
    """

    def __init__(self, history: MetricHistory, clock: Clock) -> None:
        self._history = history
        self._clock = clock
        self._evaluated_at: dict[str, float] = {}
        self._called = self._since = -math.inf
        self._last: dict[str, _LastResult] = {}

    async def evaluate(self, rules: Sequence[Rule]) -> list[RuleResult]:
        now = self._clock.monotonic()
        if now - self._called > PAUSE_SECONDS:
            self._since, self._evaluated_at = now, {}
        self._called = now
        due = [rule for rule in rules if self._is_due(rule, now)]
        if not due:
            return []
        readings, failures = await self._read(due, now)
        self._evaluated_at.update((rule.name, now) for rule in due)
        return [await self._evaluate_if_changed(self._last[rule.name], readings, failures) for rule in due]

    def _is_due(self, rule: Rule, now: float) -> bool:
        """Returns whether the rule's next evaluation period has begun.

        Periods are aligned, so that rules become due together and share one metrics request.
        """
        last, judged = self._last.get(rule.name), self._evaluated_at.get(rule.name)
        if last is None or last.rule is not rule:
            last = self._last[rule.name] = _LastResult(rule, _choose_evaluation_period(rule), rule.condition.needs())
        return judged is None or now // last.period_seconds != judged // last.period_seconds

    async def _evaluate_if_changed(
        self, last: _LastResult, readings: Readings, failures: dict[Span, str]
    ) -> RuleResult:
        """Reuses the last result if the inputs are unchanged. Conditions over a time span are always re-evaluated."""
        inputs = None
        if not failures and all(need.span is NOW for need in last.needs):
            series = [readings.series[need] for need in last.needs]
            inputs = series, readings.silent, readings.down, readings.unready, readings.leader_unready
        if last.result is None or inputs is None or inputs != last.inputs:
            last.result = RuleResult(rule=last.rule, findings=await _evaluate_rule(last.rule, readings, failures))
            last.inputs = inputs
        return last.result

    async def _read(self, rules: Sequence[Rule], now: float) -> tuple[Readings, dict[Span, str]]:
        """Runs the rules' queries. Returns the readings, and an error message for each time span whose query failed."""
        needs: dict[Span, list[Need]] = defaultdict(list)
        wanted = (need for rule in rules for need in self._last[rule.name].needs)
        for need in dict.fromkeys((UPTIME.build_query(), LEADERLESS.build_query(), MEMBER_DOWN.build_query(), *wanted)):
            needs[need.span].append(need)
        series: dict[Need, tuple[Series, ...]] = {}
        silent, failures = set[str](), {}

        async def query_span(span: Span) -> None:
            try:
                answer = await self._history.ask(tuple(need.query for need in needs[span]), span, now + ASK_SECONDS)
            except DwError as error:
                failures[span] = error.message
            else:
                series.update(zip(needs[span], answer.results, strict=True))
                silent.update(answer.unreachable)

        await asyncio.gather(*map(query_span, needs))
        readings = Readings(series=series, now_unix_ms=self._clock.unix_ms(), silent=frozenset(silent))
        if NOW in failures:
            return readings, dict.fromkeys(needs, failures[NOW])
        return _add_node_states(readings, new_leader=now - self._since < SETTLE_SECONDS), failures


def _choose_evaluation_period(rule: Rule) -> int:
    least = rule.condition.every_seconds
    return least * max(1, min(rule.for_seconds, rule.clear_seconds) // (JUDGEMENTS_IN_WAIT * least))


def _add_node_states(readings: Readings, *, new_leader: bool) -> Readings:
    members, reporting = MEMBER_DOWN.get_latest_values(readings), LEADERLESS.get_latest_values(readings)
    unready = (
        key
        for key, seconds in UPTIME.get_latest_values(readings).items()
        if seconds < SETTLE_SECONDS or key not in reporting
    )
    return replace(
        readings,
        down=frozenset(dict(labels)[NODE] for labels, down in members.items() if down),
        unready=frozenset(dict(labels)[NODE] for labels in unready),
        leader_unready=new_leader or not members,
    )


async def _evaluate_rule(rule: Rule, readings: Readings, failures: dict[Span, str]) -> ConditionResult:
    spans = {need.span for need in rule.condition.needs()}
    if failed := spans & failures.keys():
        return ConditionResult(doubts=tuple(MissingData(reason=failures[span]) for span in failed))
    try:
        if spans == {NOW}:
            await asyncio.sleep(0)
            return rule.condition.judge(readings)
        return await asyncio.to_thread(rule.condition.judge, readings)  # days of thousands of devices take long
    except Exception as error:  # noqa: BLE001 - one rule that trips over its numbers must not silence all others
        _log.exception("unexpected error in an alert rule", rule=rule.name)
        return ConditionResult(doubts=(MissingData(reason=f"unexpected {type(error).__name__}; see the log"),))
