"""The table of rules fits the metrics, the verbs and the pages that exist, and each rule has its proof."""

import re
from collections.abc import Iterator
from pathlib import Path
from string import Formatter

import pytest

from dwctl import manual
from dwd.features.alerting.core.rule import Rule
from dwd.features.alerting.rules.table import all_rules
from dwd.features.metrics.catalogue import find_metric, supported_reads
from tools import command_lines, metrics

ROOT = Path(__file__).parents[5]
RULE = {rule.name: rule for rule in all_rules()}
PROOFS = (
    "tests/unit/features/test_trash_space.py",
    "tests/unit/features/runbooks/test_watch.py",
    "tests/unit/features/approvals/test_approval_guard.py",
    "tests/integration/test_alert_rules.py",
    "tests/unit/features/alerting/rules/test_causes.py",
    "tests/unit/features/alerting/rules/test_audit.py",
    "tests/unit/features/audit/retention/test_anchors.py",
    "tests/unit/features/audit/recording/test_quota.py",
    "tests/unit/features/audit/siem/test_exporter.py",
    "tests/unit/objects/test_vault_logins.py",
    "tests/unit/objects/transfer/test_foreign_writes.py",
    "tests/unit/objects/transfer/test_follower.py",
)
SAMPLES = {"group": "3", "depth": "content", "job_id": "j7", "region": "us"}


def faults(rule: Rule) -> Iterator[str]:
    for need in rule.condition.needs():
        query, instrument = need.query, find_metric(need.query.metric)
        named = {*query.by, *(matcher.label for matcher in query.where)}
        yield from (f"{query.metric} has no label {name}" for name in named - {"node", *instrument.labels})
        if query.read not in supported_reads(instrument):
            yield f"{query.metric} has no {query.read}"
    used = {name for _, name, _, _ in Formatter().parse(rule.summary + rule.command) if name}
    yield from (f"it has no label {name}" for name in {*used, *rule.group_by} - {*rule.condition.labels})
    message = getattr(getattr(rule.condition, "first", rule.condition), "says", "")
    fields = {name for _, name, _, _ in Formatter().parse(message) if name}
    yield from (f"its message cannot use {name}" for name in fields - {"value"})
    for one in rule.inhibits:
        if not {*one.equal} <= {*rule.condition.labels} & {*RULE[one.rule].condition.labels}:
            yield f"it does not share {one.equal} with {one.rule}"
    page, _, section = rule.runbook.partition("#")
    if not (ROOT / page).is_file() or (section and section not in manual.read_sections(page.removeprefix("docs/"))):
        yield f"there is no {rule.runbook}"


@pytest.mark.slow
def test_rules_name_only_metrics_labels_rules_and_pages_that_exist() -> None:
    metrics.declared()
    assert len(RULE) == len(all_rules()) >= 40
    assert [f"{rule.name}: {fault}" for rule in all_rules() for fault in faults(rule)] == []


def test_every_command_parses_when_its_labels_are_filled_in() -> None:
    for rule in all_rules():
        command = rule.command_of(tuple((name, SAMPLES.get(name, "x1")) for name in rule.condition.labels))
        page = f"{rule.meaning} {rule.diagnosis} {rule.mitigation}\n\n```console\n$ {command}\n```\n"
        assert [line.text for line in command_lines.lines_in(page) if line.whole] == [command]
        assert list(command_lines.breaches(page)) == [], rule.name


def test_label_cannot_add_a_command_when_it_is_filled_in() -> None:
    assert RULE["BackupLate"].command_of((("policy", "a; rm {x}"),)) == "dwctl backup status 'a; rm {x}'"


def test_dead_node_mutes_its_own_devices_and_no_others() -> None:
    equal = {one.rule: one.equal for one in RULE["NodeDown"].inhibits}
    assert equal["DeviceFailed"] == ("node",)
    assert "BlocksUnreadable" not in equal


def test_no_rules_mute_each_other() -> None:
    def muted(name: str, path: tuple[str, ...]) -> None:
        assert name not in path, path
        for one in RULE[name].inhibits:
            muted(one.rule, (*path, name))

    for name in RULE:
        muted(name, ())


def test_every_rule_is_fired_and_resolved_by_some_test() -> None:
    """Those tests name their rules in `proves`, which fails unless each has fired and is resolved."""
    calls = (call for path in PROOFS for call in re.findall(r"@proves\(([^)]*)\)", (ROOT / path).read_text()))
    assert {name for call in calls for name in re.findall(r'"(\w+)"', call)} == set(RULE)
