"""Alerts of one group that keep coming for hours."""

from dwd.base.work import run_to_completion
from dwd.features.alerting.channels.core.channel import Channel, Kind
from dwd.features.alerting.channels.core.notification import Action, Delivered
from dwd.features.alerting.core.conditions.condition import ConditionResult, Instance
from dwd.features.alerting.core.rule_result import RuleResult
from dwd.features.alerting.engine.core import outbox, rounds
from dwd.features.alerting.engine.core.engine_state import Draft, EngineState
from dwd.features.alerting.engine.core.incidents import AlertContext
from dwd.features.alerting.rules.table import all_rules
from dwd.runtime.clock import SystemRng


def test_long_storm_pages_hourly_and_every_page_is_resolved() -> None:
    rules, pager = {one.name: one for one in all_rules()}, Channel(name="pager", kind=Kind.PAGERDUTY)
    config, stored = AlertContext(cluster="lab", cluster_id="0" * 32, rules=rules, channels=(pager,)), EngineState()
    last_actions: dict[str, Action] = {}
    told: set[str] = set()
    for minute in range(220):
        down = range(min(minute // 5, 36) if minute < 200 else 0)
        instances = tuple(Instance(labels=(("node", f"n{one}"),), value=1, explanation="") for one in down)
        draft = Draft(stored, 1_800_000_000_000 + minute * 60_000)
        run_to_completion(
            rounds.run_round(
                draft, config, [RuleResult(rule=rules["NodeDown"], findings=ConditionResult(instances=instances))]
            )
        )
        for delivery in list(draft.deliveries.values()):
            message = draft.messages[delivery.message]
            last_actions[message.dedup_key] = message.action
            told.update(line.labels["node"] for line in message.alerts)
            outbox.settle(draft, delivery, message, Delivered(), SystemRng())
        stored = draft.stored()
    assert (len(told), len(last_actions), set(last_actions.values())) == (36, 7, {Action.RESOLVE})
