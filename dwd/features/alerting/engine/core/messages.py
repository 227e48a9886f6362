"""What a notification says about some alerts of one rule."""

from __future__ import annotations

from collections.abc import Sequence

from dwd.features.alerting.channels.core.notification import Action, AlertLine, Notification
from dwd.features.alerting.core.rule import Rule
from dwd.features.alerting.engine.core.values import Alert

LINES_MAX = 20


def dedup_key(cluster_id: str, rule: str, number: int = 0) -> str:
    """Names an incident. It is the same on every node, and differs between clusters that share a channel."""
    return f"dwd-{cluster_id[:8]}-{rule}" + (f"-{number}" if number else "")


def about(
    alerts: Sequence[Alert], rule: Rule, action: Action, *, key: str, cluster: str, unix_ms: int, by: str = ""
) -> Notification:
    """The title and the command are those of the first alert. The courier fills in the id of each delivery."""
    first, more = alerts[0], len(alerts) - 1
    labels = first.all_labels()
    for name, value in first.labels:
        if not all((name, value) in alert.labels for alert in alerts):
            del labels[name]
    return Notification(
        action=action,
        dedup_key=key,
        delivery_id="",
        cluster=cluster,
        title=rule.summary_of(first.labels) + (f" (and {more:,} more)" if more else ""),
        severity=first.severity,
        at_unix_ms=unix_ms,
        text=f"{rule.meaning} {rule.impact}",
        labels=labels,
        alerts=tuple(
            AlertLine(rule=a.rule, labels=dict(a.labels), explanation=a.explanation, since_unix_ms=a.since_unix_ms)
            for a in alerts[:LINES_MAX]
        ),
        alerts_left_out=max(0, len(alerts) - LINES_MAX),
        command=rule.command_of(first.labels),
        runbook=rule.runbook,
        by=by,
    )
