"""What a storm of alerts costs the leader of control: processor time, and the longest turn of its event loop.

    python -m perf.features.bench_alerts

It runs the engine's own rounds on a ledger in memory. Encoding and writing the command are not counted.
"""

import argparse
import sys
import time
from collections.abc import Callable
from itertools import pairwise

import dwd.node.features  # noqa: F401 - it registers what the features declare
from dwd.base.work import Work
from dwd.features.alerting.channels.core.channel import Channel, Kind
from dwd.features.alerting.core.conditions.condition import ConditionResult, Instance
from dwd.features.alerting.core.rule_result import RuleResult
from dwd.features.alerting.engine.core import rounds, states
from dwd.features.alerting.engine.core.engine_state import Draft, EngineState
from dwd.features.alerting.engine.core.incidents import AlertContext
from dwd.features.alerting.rules.table import all_rules

TURN_MS_MAX = 20.0
STORM = 1_000
RULE = "NodeDown"
SCENE = AlertContext(
    cluster="lab",
    cluster_id="ab" * 16,
    rules={rule.name: rule for rule in all_rules()},
    channels=(Channel(name="pager", kind=Kind.PAGERDUTY), Channel(name="chat", kind=Kind.SLACK)),
)


def a_round(holding: int) -> Callable[[Draft], Work[object]]:
    found = tuple(Instance(labels=(("node", f"n{n}"),), value=1, explanation="It is silent.") for n in range(holding))
    results = [
        RuleResult(rule=rule, findings=ConditionResult(instances=found * (rule.name == RULE))) for rule in all_rules()
    ]
    return lambda draft: rounds.run_round(draft, SCENE, results)


def main() -> int:
    argparse.ArgumentParser(description=__doc__).parse_args()
    steps: dict[str, Callable[[Draft], Work[object]]] = {
        "nothing is wrong": a_round(0),
        "1,000 become pending": a_round(STORM),
        "1,000 fire": a_round(STORM),
        "1,000 go on firing": a_round(STORM),
        "1,000 are acknowledged": lambda draft: states.acknowledge(draft, [RULE], SCENE.rules, by="ann", comment=""),
        "1,000 clear": a_round(0),
        "1,000 are resolved": a_round(0),
    }
    stored, longest_ms = EngineState(), 0.0
    print("| step | processor, ms | longest turn, ms | messages |\n| --- | ---: | ---: | ---: |")
    for minute, (name, step) in enumerate(steps.items()):
        marks = [time.thread_time()]
        draft = Draft(stored, minute * 60_000)
        marks += [time.thread_time() for _ in step(draft)]
        marks.append(time.thread_time())
        turn_ms = 1000 * max(after - before for before, after in pairwise(marks))
        stored, longest_ms = draft.stored(), max(longest_ms, turn_ms)
        print(f"| {name} | {1000 * (marks[-1] - marks[0]):.1f} | {turn_ms:.1f} | {len(draft.messages)} |")
    return int(longest_ms > TURN_MS_MAX)


if __name__ == "__main__":
    sys.exit(main())
