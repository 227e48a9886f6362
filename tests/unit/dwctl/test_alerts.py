"""dwctl alert: what its verbs ask, and what they print."""

from collections.abc import Callable
from typing import Any

import pytest

from dwctl.top.panels import build_panels
from dwctl.top.rates import Rates
from dwctl.views.status_page import alerts_line
from dwd.pb.admin.v1 import admin_pb2, diagnosis_pb2
from dwd.pb.admin.v1 import alerts_pb2 as pb

Dwctl = Callable[..., Any]
ALERT = pb.AlertInfo(
    id="a1",
    rule="NodeDown",
    severity="critical",
    state="firing",
    summary="Node n2\x1b is down",
    command="dwctl why node/n2",
    fired_unix_ms=1_000,
    muted_by="silence s3",
)
STEPS = [pb.EscalationStep(channels=["chat", "mail"]), pb.EscalationStep(after_seconds=900, channels=["pager"])]
ANSWERS = {
    "AcknowledgeAlerts": pb.ChangeAlertsReply(),
    "ResolveAlerts": pb.ChangeAlertsReply(),
    "AddSilence": pb.SilenceInfo(),
    "EndSilence": pb.SilenceInfo(),
    "ListSilences": pb.ListSilencesReply(),
    "ListAlertRules": pb.ListAlertRulesReply(),
    "TuneAlertRule": pb.AlertRuleInfo(),
    "ListEscalations": pb.ListEscalationsReply(),
    "SetEscalation": pb.EscalationInfo(),
    "RemoveEscalation": pb.RemoveEscalationReply(),
    "ListDeliveries": pb.ListDeliveriesReply(),
    "RetryDeliveries": pb.ChangeDeliveriesReply(),
    "DropDeliveries": pb.ChangeDeliveriesReply(),
}


@pytest.mark.parametrize(
    ("line", "method", "request_"),
    [
        ("ack a1 a2 --comment mine", "AcknowledgeAlerts", pb.ChangeAlertsRequest(ids=["a1", "a2"], comment="mine")),
        ("resolve NodeDown", "ResolveAlerts", pb.ChangeAlertsRequest(ids=["NodeDown"])),
        ("silence list", "ListSilences", pb.ListSilencesRequest()),
        ("silence add node=n3 --for 2h", "AddSilence", pb.AddSilenceRequest(matchers=["node=n3"], seconds=7200)),
        (
            "silence add --maintenance --for 1m --from 1970-01-01T02:00+01:00",
            "AddSilence",
            pb.AddSilenceRequest(seconds=60, starts_unix_ms=3_600_000, maintenance=True),
        ),
        ("silence end s3", "EndSilence", pb.EndSilenceRequest(id="s3")),
        ("rules list", "ListAlertRules", pb.ListAlertRulesRequest()),
        ("rules show X", "ListAlertRules", pb.ListAlertRulesRequest(name="X")),
        (
            "rules set X --for 0s --threshold 0",
            "TuneAlertRule",
            pb.TuneAlertRuleRequest(name="X", for_seconds=0, threshold=0),
        ),
        ("rules disable X", "TuneAlertRule", pb.TuneAlertRuleRequest(name="X", disabled=True)),
        ("rules enable X", "TuneAlertRule", pb.TuneAlertRuleRequest(name="X", disabled=False)),
        ("rules reset X", "TuneAlertRule", pb.TuneAlertRuleRequest(name="X", reset=True)),
        ("escalation list", "ListEscalations", pb.ListEscalationsRequest()),
        (
            "escalation set own --step chat,mail --step 15m:pager --remind 0s",
            "SetEscalation",
            pb.EscalationInfo(name="own", steps=STEPS, remind_seconds=0, replace=True),
        ),
        ("escalation remove own", "RemoveEscalation", pb.RemoveEscalationRequest(name="own")),
        ("outbox list --channel chat", "ListDeliveries", pb.ListDeliveriesRequest(channel="chat")),
        ("outbox retry d1", "RetryDeliveries", pb.ChangeDeliveriesRequest(ids=["d1"])),
        ("outbox drop --channel chat --yes", "DropDeliveries", pb.ChangeDeliveriesRequest(channel="chat")),
    ],
)
def test_verb_asks_what_its_line_says(dwctl: Dwctl, node: Any, line: str, method: str, request_: object) -> None:
    node.answers.update(ANSWERS)
    assert (dwctl("alert", *line.split()).code, node.asked[-1]) == (0, (method, request_))
    assert node.changed == ([] if method.startswith("List") else [method])


@pytest.mark.parametrize(
    "line",
    [
        "silence add node=n1 --for soon",
        "silence add node=n1 --for 1h --from 01/03/2026",
        "rules set NodeDown",
        "escalation set own --step later:pager",
        "outbox drop",
    ],
)
def test_nothing_is_asked_when_the_line_is_wrong_or_unconfirmed(dwctl: Dwctl, node: Any, line: str) -> None:
    assert (dwctl("alert", *line.split()).code in {2, 4}, node.asked) == (True, [])


def test_list_says_when_nobody_is_told(dwctl: Dwctl, node: Any) -> None:
    node.answers["ListAlerts"] = pb.ListAlertsReply(alerts=[ALERT], dead_letters=2, stale=True)
    ran = dwctl("alert", "list")
    assert ran.out.splitlines()[1] == "a1\tcritical\tmuted\t-\tNodeDown\tsilence s3\tNode n2\\x1b is down"
    assert all(
        words in ran.err
        for words in ("no notification channels are configured", "2 messages could not", "no reachable leader")
    )


def test_show_ends_with_the_command_that_helps(dwctl: Dwctl, node: Any) -> None:
    node.answers["GetAlert"] = pb.GetAlertReply(alert=ALERT)
    lines = dwctl("alert", "show", "a1").out.splitlines()
    assert lines[0] == "a1: Node n2\\x1b is down (critical, firing)"
    assert lines[-2:] == ["  notified: nobody", "  suggested action: dwctl why node/n2"]


def test_history_shows_no_mtta_when_nothing_was_acknowledged(dwctl: Dwctl, node: Any) -> None:
    times = pb.ResponseTimes(rule="NodeDown", alerts=2, mttr_seconds=90)
    node.answers["ListAlertHistory"] = pb.ListAlertHistoryReply(all=times, rules=[times])
    ran = dwctl("alert", "history", "--by-rule")
    assert ran.out.splitlines()[1] == "NodeDown\t2\t0\t-\t1 min 30 s"
    assert "MTTA -, MTTR 1 min 30 s" in ran.err


def test_status_and_top_show_alerts() -> None:
    status = admin_pb2.ClusterStatusReply(alerts=admin_pb2.AlertCounts(critical=1, muted=2), now_unix_ms=61_000)
    assert (
        alerts_line(status) == "alerts: 1 critical, 2 muted (dwctl alert list); no notification channel is configured"
    )
    assert not alerts_line(admin_pb2.ClusterStatusReply())
    shown = {one.name: one for one in build_panels(diagnosis_pb2.Overview(status=status, alerts=[ALERT]), Rates())}
    (row,) = shown["alerts"].rows
    assert [cell.text for cell in row.cells[:3]] == ["critical", "a1", "muted"]
    assert ("remedy", ALERT.command) in row.details()
