"""dwctl alert list, show, ack, resolve and history: inspect, acknowledge and resolve individual alerts."""

from collections.abc import Iterable, Iterator
from typing import Annotated

import typer

from dwctl.commands.features.alerting.channels import NOBODY_IS_TOLD
from dwctl.commands.features.alerting.outbox import STALE, deliveries_table
from dwctl.credentials import now_unix_ms
from dwctl.gaps import cut_list_error, incomplete_error
from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import Column, Table, format_utc, table
from dwd.base.escaping import escape_invisible
from dwd.base.instants import parse_since
from dwd.base.manual import help_command
from dwd.base.units import counted, format_duration
lazy from dwd.pb.admin.v1 import alerts_pb2

app = typer.Typer()
LIMIT_MAX = 1_000
MatchersArgument = Annotated[
    list[str] | None, typer.Argument(help="Only alerts that match all of these, such as node=n3 or severity=critical.")
]
AlertsArgument = Annotated[
    list[str], typer.Argument(help="Alert IDs such as a17, or a rule name to select all its firing alerts.")
]
CommentOption = Annotated[str, typer.Option(help="A comment to store with the alert.")]
_WHAT = Column(name="what", folded_chars=30)


@app.command("list", epilog="Example: dwctl alert list; dwctl alert list severity=critical")
def list_(client: Client, sink: Output, matchers: MatchersArgument = None) -> None:
    """List unresolved alerts, most severe first."""
    reply = client.ask(client.alerts.ListAlerts, client.alerts_pb.ListAlertsRequest(matchers=matchers))
    sink.table(alerts_table(reply.alerts), as_document(reply))
    if not reply.channels:
        sink.note(NOBODY_IS_TOLD)
    if reply.dead_letters:
        sink.note(f"{counted(reply.dead_letters, 'message')} could not be delivered; see `dwctl alert outbox list`")
    if reply.stale:
        raise incomplete_error(STALE)
    if reply.more:
        raise cut_list_error("alerts", "filter with a matcher, such as rule=NodeDown")


@app.command(epilog="Example: dwctl alert show a17")
def show(
    client: Client,
    sink: Output,
    alert: Annotated[
        str, typer.Argument(help="An alert ID such as a17, or a rule name to select its most severe open alert.")
    ],
) -> None:
    """Show an alert's meaning, suggested action and notifications."""
    reply = client.ask(client.alerts.GetAlert, client.alerts_pb.GetAlertRequest(id=alert))
    lines = list(_describe_alert(reply))
    if reply.deliveries and not sink.as_json:
        sink.page(lines, [deliveries_table(reply.deliveries)], as_document(reply))
    else:
        sink.print_result(as_document(reply), "\n".join(lines))
    if reply.stale:
        raise incomplete_error(STALE)


@app.command(epilog="Example: dwctl alert ack a17 --comment 'disk is ordered'")
def ack(client: Client, sink: Output, alerts: AlertsArgument, comment: CommentOption = "") -> None:
    """Acknowledge alerts. This stops their escalations and reminders."""
    request = client.alerts_pb.ChangeAlertsRequest(ids=alerts, comment=comment)
    reply = client.change(client.alerts.AcknowledgeAlerts, request)
    sink.table(alerts_table(reply.alerts), as_document(reply))


@app.command(epilog="Example: dwctl alert resolve a17")
def resolve(client: Client, sink: Output, alerts: AlertsArgument, comment: CommentOption = "") -> None:
    """Resolve alerts manually. Alerts also resolve automatically when their cause clears."""
    request = client.alerts_pb.ChangeAlertsRequest(ids=alerts, comment=comment)
    reply = client.change(client.alerts.ResolveAlerts, request)
    sink.table(alerts_table(reply.alerts), as_document(reply))
    sink.note("an alert fires again if its cause remains; to mute it, run `dwctl alert silence add`")


@app.command(epilog="Example: dwctl alert history --since 7d; dwctl alert history --by-rule")
def history(
    client: Client,
    sink: Output,
    matchers: MatchersArgument = None,
    since: Annotated[str, typer.Option(help="Only alerts resolved since this time, such as 7d or 2026-03-01.")] = "",
    limit: Annotated[int, typer.Option(min=1, max=LIMIT_MAX, help="Number of recent alerts to show.")] = 50,
    by_rule: Annotated[bool, typer.Option("--by-rule", help="Show alert counts, MTTA and MTTR per rule.")] = False,
) -> None:
    """List resolved alerts. Also shows the mean time to acknowledge (MTTA) and to resolve (MTTR)."""
    since_ms = parse_since(since, now_unix_ms(), code="units.duration") if since else 0
    request = client.alerts_pb.ListAlertHistoryRequest(since_unix_ms=since_ms, matchers=matchers, limit=limit)
    reply = client.ask(client.alerts.ListAlertHistory, request)
    sink.table(
        _build_response_times_table(reply.rules) if by_rule else _build_history_table(reply.alerts), as_document(reply)
    )
    if reply.all.alerts:
        mtta, mttr = _format_mtta_and_mttr(reply.all)
        sink.note(f"{counted(reply.all.alerts, 'alert')}, {reply.all.acknowledged} acknowledged")
        sink.note(f"MTTA {mtta}, MTTR {mttr}")
    if reply.more and not by_rule:
        sink.note("earlier alerts are not shown; raise --limit")


def alerts_table(alerts: Iterable[alerts_pb2.AlertInfo]) -> Table:
    columns = (
        "alert",
        Column(name="severity", is_state=True),
        Column(name="state", is_state=True),
        Column(name="since", rank=2),
        Column(name="rule", rank=1),
        Column(name="muted by", rank=3),
        _WHAT,
    )
    rows = (
        (
            a.id or "-",
            a.severity,
            format_alert_state(a),
            format_utc(a.since_unix_ms),
            a.rule,
            a.muted_by or "-",
            a.summary,
        )
        for a in alerts
    )
    return table("alerts", columns, rows)


def format_alert_state(alert: alerts_pb2.AlertInfo) -> str:
    return "muted" if alert.muted_by and alert.state == "firing" else alert.state


def _describe_alert(reply: alerts_pb2.GetAlertReply) -> Iterator[str]:
    alert, rule = reply.alert, reply.rule
    yield f"{alert.id or alert.rule}: {escape_invisible(alert.summary)} ({alert.severity}, {alert.state})"
    labels = " ".join(f"{name}={value}" for name, value in sorted(alert.labels.items()))
    text = f"{', '.join(reply.told)} (policy {reply.escalation})" if reply.told else ""
    facts = {
        "observed": alert.explanation,
        "rule": f"{alert.rule}: {rule.condition}" if rule.condition else alert.rule,
        "labels": labels,
        "meaning": rule.meaning,
        "impact": rule.impact,
        "since": _format_moment(alert.since_unix_ms),
        "fired": _format_moment(alert.fired_unix_ms),
        "acknowledged": _format_moment(alert.acknowledged_unix_ms, alert.acknowledged_by),
        "resolved": _format_moment(alert.resolved_unix_ms, alert.resolved_by),
        "comment": alert.comment,
        "muted by": alert.muted_by,
        "notified": text or ("nobody" if alert.state == "firing" else ""),
        "escalates": _format_moment(reply.next_step_unix_ms),
        "dedup key": alert.dedup_key,
        "grouped with": counted(reply.grouped_with, "other alert") if reply.grouped_with else "",
        "runbook": help_command(rule.runbook),
        "suggested action": alert.command,
    }
    yield from (f"  {name}: {escape_invisible(value)}" for name, value in facts.items() if value)


def _format_moment(unix_ms: int, by: str = "") -> str:
    return format_utc(unix_ms) + (f" by {by}" if by else "") if unix_ms else ""


def _build_history_table(alerts: Iterable[alerts_pb2.AlertInfo]) -> Table:
    def format_delay(alert: alerts_pb2.AlertInfo, unix_ms: int) -> str:
        return format_duration(max(0, unix_ms - alert.fired_unix_ms) / 1000) if unix_ms else "-"

    columns = (
        "alert",
        "fired",
        Column(name="severity", rank=2, is_state=True),
        Column(name="rule", rank=3),
        Column(name="to ack", rank=1, is_number=True),
        Column(name="lasted", is_number=True),
        _WHAT,
    )
    rows = (
        (
            *(a.id, format_utc(a.fired_unix_ms), a.severity, a.rule),
            *(format_delay(a, a.acknowledged_unix_ms), format_delay(a, a.resolved_unix_ms), a.summary),
        )
        for a in alerts
    )
    return table("resolved alerts", columns, rows)


def _build_response_times_table(rules: Iterable[alerts_pb2.ResponseTimes]) -> Table:
    figures = (Column(name=name, is_number=True) for name in ("alerts", "acknowledged", "mtta", "mttr"))
    rows = ((times.rule, str(times.alerts), str(times.acknowledged), *_format_mtta_and_mttr(times)) for times in rules)
    return table("resolved alerts", ("rule", *figures), rows)


def _format_mtta_and_mttr(times: alerts_pb2.ResponseTimes) -> tuple[str, str]:
    return (
        format_duration(times.mtta_seconds) if times.HasField("mtta_seconds") else "-",
        format_duration(times.mttr_seconds) if times.HasField("mttr_seconds") else "-",
    )
