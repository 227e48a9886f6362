"""What each kind of condition finds, and that missing numbers never clear an alert."""

import math
from dataclasses import replace

import pytest

from dwd.base.errors import InvalidArgument
from dwd.base.units import GIB
from dwd.features.alerting.core.conditions.anomaly import SAMPLES_MIN, compute_z_score
from dwd.features.alerting.core.conditions.condition import ConditionState
from dwd.features.alerting.core.conditions.limits import Threshold
from dwd.features.alerting.core.rule import Rule
from dwd.features.alerting.core.rule_result import RuleResult
from dwd.features.alerting.evaluator import PAUSE_SECONDS, SETTLE_SECONDS, Evaluator
from dwd.features.alerting.rules.signals import DAY, HOUR, MEMBER_DOWN, WEEK
from dwd.features.alerting.rules.table import all_rules
from dwd.runtime.observability.query import NOW, Answer, Query, Span
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.memory_history import MemoryHistory

RULE = {rule.name: rule for rule in all_rules()}
N2 = (("node", "n2"),)
DEVICE = (("device", "d1"), ("node", "n2"))
HOLDS, CLEAR, UNKNOWN = ConditionState.HOLDS, ConditionState.CLEAR, ConditionState.UNKNOWN


class Watched:
    """Three nodes that have been up for long. `n1` leads control."""

    def __init__(self) -> None:
        self.clock = ManualClock()
        self.history = MemoryHistory(self.clock)
        self.evaluator = Evaluator(self.history, self.clock)
        for node in ("n1", "n2", "n3"):
            self.history.set("dwd.process.uptime", DAY, on=node)
            self.history.set("dwd.raft.leaderless", 0, on=node)
            self.history.set("dwd.cluster.member.down", 0, member=node)
            self.history.set("dwd.cluster.member.maintenance", 0, member=node)

    async def wait(self, seconds: float) -> None:
        for _ in range(math.ceil(seconds / 10)):
            await self.evaluator.evaluate([])
            self.clock.advance(10)

    async def judge(self, rule: str | Rule) -> RuleResult:
        """Waits until the rule is due."""
        while not (judged := await self.evaluator.evaluate([RULE[rule] if isinstance(rule, str) else rule])):
            self.clock.advance(4)
        return judged[0]

    def kill(self, node: str) -> None:
        self.history.unreachable.add(node)
        self.history.set("dwd.cluster.member.down", 1, member=node)


@pytest.fixture
def watched() -> Watched:
    return Watched()


async def test_alert_is_about_the_member_when_the_leader_reports_it_down(watched: Watched) -> None:
    watched.kill("n2")
    found = await watched.judge("NodeDown")
    assert [one.labels for one in found.instances] == [N2]
    assert found.state_for((("node", "n3"),)) is CLEAR
    watched.history.set("dwd.cluster.member.maintenance", 1, member="n2")
    assert (await watched.judge("NodeDown")).state_for(N2) is CLEAR


async def test_composite_is_unknown_when_its_second_part_is(watched: Watched) -> None:
    watched.kill("n2")
    watched.history.drop("dwd.cluster.member.maintenance")
    found = await watched.judge("NodeDown")
    assert (found.state_for(N2), found.missing_data_reason) == (
        UNKNOWN,
        "the control group leader has not reported all metrics yet",
    )


async def test_nothing_of_a_node_is_clear_when_it_does_not_answer(watched: Watched) -> None:
    watched.history.set("dwd.devices.state", 1, on="n2", device="d1", state="failed")
    assert (await watched.judge("DeviceFailed")).state_for(DEVICE) is HOLDS
    watched.kill("n2")
    found = await watched.judge("DeviceFailed")
    assert (found.state_for(DEVICE), found.missing_data_reason) == (UNKNOWN, "no response from n2")
    assert found.state_for((("device", "gone"), ("node", "n3"))) is CLEAR


async def test_series_that_ended_is_clear_only_when_its_daemon_has_run_a_while(watched: Watched) -> None:
    watched.history.set("dwd.process.uptime", SETTLE_SECONDS - 1, on="n2")
    assert (await watched.judge("DeviceFailed")).state_for(DEVICE) is UNKNOWN
    watched.history.set("dwd.process.uptime", SETTLE_SECONDS, on="n2")
    assert (await watched.judge("DeviceFailed")).state_for(DEVICE) is CLEAR


async def test_nothing_is_clear_when_a_node_answers_but_has_ceased_to_report_its_state(watched: Watched) -> None:
    await watched.wait(SETTLE_SECONDS)
    watched.history.drop("dwd.raft.leaderless", on="n2")
    assert (await watched.judge("DeviceFailed")).state_for(DEVICE) is UNKNOWN
    assert (await watched.judge("MetricsMissing")).state_for(N2) is HOLDS
    watched.history.drop("dwd.cluster.member.down")
    assert (await watched.judge("NodeDown")).state_for(N2) is UNKNOWN


async def test_leaders_gauges_are_doubted_again_when_it_has_not_led_meanwhile(watched: Watched) -> None:
    policy = (("policy", "nightly"),)
    assert (await watched.judge("BackupLate")).state_for(policy) is UNKNOWN
    await watched.wait(SETTLE_SECONDS)
    assert (await watched.judge("BackupLate")).state_for(policy) is CLEAR
    watched.clock.advance(PAUSE_SECONDS + 1)
    assert (await watched.judge("BackupLate")).state_for(policy) is UNKNOWN


async def test_total_clears_nothing_when_it_lacks_a_node_that_works(watched: Watched) -> None:
    watched.history.set("dwd.conflicts.open", 0)
    watched.history.unreachable.add("n2")
    assert (await watched.judge("ConflictsWaiting")).state_for(()) is UNKNOWN
    watched.kill("n2")
    assert (await watched.judge("ConflictsWaiting")).state_for(()) is CLEAR


async def test_blocks_are_not_clear_while_some_shard_is_not_counted(watched: Watched) -> None:
    watched.history.set("dwd.blocks.short", 0, state="degraded")
    watched.history.set("dwd.blocks.uncounted", 1, on="n3")
    assert (await watched.judge("BlocksDegraded")).state_for(()) is UNKNOWN
    watched.history.set("dwd.blocks.short", 1_200, state="degraded")
    (instance,) = (await watched.judge("BlocksDegraded")).instances
    assert instance.explanation == "Degraded blocks: 1,200."


async def test_absence_holds_when_a_node_is_up_and_gives_no_numbers(watched: Watched) -> None:
    watched.history.unreachable.add("n2")
    assert list((await watched.judge("MetricsMissing")).findings.holding) == [N2]
    watched.kill("n2")
    assert (await watched.judge("MetricsMissing")).state_for(N2) is CLEAR


@pytest.mark.parametrize(("good", "bad", "verdict"), [(0, 19, CLEAR), (95, 5, CLEAR), (94, 6, HOLDS), (50, 0, CLEAR)])
async def test_ratio_holds_only_beyond_its_bound_and_of_enough_requests(
    watched: Watched, good: int, bad: int, verdict: ConditionState
) -> None:
    watched.history.add("dwd.gateway.requests", good, on="n2", status="404")
    if bad:
        watched.history.add("dwd.gateway.requests", bad, on="n2", status="503")
    assert (await watched.judge("RequestsFailing")).state_for(N2) is verdict


async def test_rate_is_explained_with_its_window_and_its_tuned_limit(watched: Watched) -> None:
    watched.history.add("dwd.gateway.shed", 12, on="n2")
    assert not (await watched.judge("RequestsShed")).instances
    (instance,) = (await watched.judge(RULE["RequestsShed"].with_threshold(10))).instances
    assert instance.explanation == "The node shed 12 requests in the last 5 min; the limit is 10."


def fill(watched: Watched, *, hours: int, left_gib: int, gib_a_day: int) -> None:
    for back in range(hours):
        left = (left_gib + gib_a_day * back / 24) * GIB
        watched.history.set("dwd.devices.available", left, on="n2", ago=back * HOUR, device="d1")


async def test_forecast_names_the_day_when_a_device_is_full(watched: Watched) -> None:
    fill(watched, hours=48, left_gib=500, gib_a_day=100)
    (instance,) = (await watched.judge("DeviceFullSoon")).instances
    assert instance.value == pytest.approx(5 * DAY)
    assert (
        instance.explanation
        == "500 GiB left, decreasing by 100 GiB per day. Expected to be full on 2023-11-19, in 5 days."
    )


@pytest.mark.parametrize(("hours", "gib_a_day", "verdict"), [(23, 999, UNKNOWN), (48, 30, CLEAR), (48, -9, CLEAR)])
async def test_forecast_does_not_hold_when_it_is_young_or_the_end_is_far(
    watched: Watched, hours: int, gib_a_day: int, verdict: ConditionState
) -> None:
    fill(watched, hours=hours, left_gib=500, gib_a_day=gib_a_day)
    assert (await watched.judge("DeviceFullSoon")).state_for(DEVICE) is verdict


def days(count: int) -> list[float | None]:
    """Hourly values with a busy noon, and noise that differs from day to day."""
    return [(1_000 if hour % 24 == 12 else 100) + hour * 7 % 11 for hour in range(count * 24)]


@pytest.mark.parametrize(("hour", "seen", "unusual"), [(12, 1_000, False), (3, 1_000, True), (12, 100, True)])
def test_value_is_unusual_only_for_its_time_of_day(hour: int, seen: float, unusual: bool) -> None:
    found = compute_z_score([*days(8)[: 7 * 24 + hour], seen], 24, spread_min=1)
    assert found is not None
    assert (abs(found.z) > 6) is unusual


def test_score_stays_when_a_whole_earlier_day_was_an_incident() -> None:
    calm = days(7)
    scores = [compute_z_score([*past, 400], 24, spread_min=1) for past in (calm, [*calm[:48], *[9e6] * 24, *calm[72:]])]
    assert [found and round(found.z, -1) for found in scores] == [30, 30]


def test_nothing_is_scored_when_samples_are_too_few_or_now_is_a_gap() -> None:
    assert compute_z_score([5.0] * SAMPLES_MIN, 10, spread_min=1) is None
    assert compute_z_score([5.0] * (SAMPLES_MIN + 1), 10, spread_min=1) is not None
    assert compute_z_score([*days(7), None], 24, spread_min=1) is None
    assert compute_z_score([5.0] * 500, 200, spread_min=1) is None, "there are only two earlier seasons"


async def test_anomaly_says_what_was_expected_what_was_seen_and_how_unusual_it_is(watched: Watched) -> None:
    for back in range(1, 4 * WEEK // HOUR + 1):
        watched.history.add("dwd.gateway.requests", 50 * HOUR, ago=back * HOUR)
    watched.history.add("dwd.gateway.requests", 0)
    (instance,) = (await watched.judge("TrafficUnusual")).instances
    assert instance.explanation == (
        "Expected at this time: 50/s. Observed: 0/s. "
        "The difference is 10.0 times the typical deviation of 672 samples; the limit is 6."
    )
    watched.kill("n3")
    assert (await watched.judge("TrafficUnusual")).state_for(()) is UNKNOWN


async def test_slow_conditions_are_judged_seldom_and_the_others_share_a_call(watched: Watched) -> None:
    judged: list[str] = []
    for _ in range(60):
        judged += (one.rule.name for one in await watched.evaluator.evaluate(all_rules()))
        watched.clock.advance(2)
    assert (judged.count("NodeDown"), judged.count("DeviceFullSoon"), judged.count("TrafficUnusual")) == (30, 1, 1)
    assert sum(span == NOW for _, span in watched.history.asked) == 30


async def test_readiness_alert_states_the_age_of_the_last_trials(watched: Watched) -> None:
    for region in ("us", "ap"):
        watched.history.set("dwd.failover.readiness.warnings", 2, region=region)
    watched.history.set("dwd.failover.readiness.trial_age", 180, region="us")
    await watched.wait(SETTLE_SECONDS + 10)
    explanations = {each.explanation for each in (await watched.judge("FailoverNotReady")).instances}
    assert explanations == {"Warnings: 2.", "Warnings: 2. It last tried reads and writes 3 min ago."}


async def test_other_rules_are_judged_when_one_has_a_bug(watched: Watched) -> None:
    watched.kill("n2")
    broken = replace(RULE["NodeDown"], name="Broken", condition=Threshold(MEMBER_DOWN, says="{typo}"))
    judged = await watched.evaluator.evaluate([broken, RULE["NodeDown"]])
    assert [one.state_for(N2) for one in judged] == [UNKNOWN, HOLDS]
    assert "KeyError" in judged[0].missing_data_reason


class Refusing(MemoryHistory):
    refused = NOW

    async def ask(self, queries: tuple[Query, ...], span: Span, deadline: float) -> Answer:
        if (span == NOW) == (self.refused == NOW):
            raise InvalidArgument("metrics.too_large", "it is too large")
        return await super().ask(queries, span, deadline)


@pytest.mark.parametrize(("refused", "unknown"), [(NOW, len(all_rules())), (replace(NOW, seconds=DAY), 3)])
async def test_rules_are_not_judged_when_the_history_refuses_their_queries(refused: Span, unknown: int) -> None:
    clock = ManualClock()
    history = Refusing(clock)
    history.refused = refused
    judged = await Evaluator(history, clock).evaluate(all_rules())
    assert [one.state_for(N2) for one in judged if one.missing_data_reason == "it is too large"] == [UNKNOWN] * unknown
