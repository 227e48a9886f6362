"""Builds the alert that says that the control Raft group has lost its quorum.

The alert cannot be stored or queued without a quorum, so nodes send it directly. All nodes use the same deduplication
key, so receivers can merge the copies. Once the quorum is back, each node that sent the alert queues its resolution.
"""

from dataclasses import replace

from dwd.base.frozen import frozen
from dwd.features.alerting.channels.core.notification import Action, Notification
from dwd.features.alerting.core.rule import Rule
from dwd.features.alerting.engine.core import events, outbox, states
from dwd.features.alerting.engine.core.engine_state import Draft
from dwd.features.alerting.engine.core.incidents import AlertContext
from dwd.features.alerting.engine.core.values import Alert, State

QUORUM_RULE = "ControlQuorumLost"


@frozen
class Outage:
    """One node's record of a quorum loss. It is stored on disk, because nodes often restart during an outage."""

    alert: Alert
    told: tuple[str, ...] = ()
    """The channels that may have received the alert."""


def begin_outage(rule: Rule, node: str, write_error: str, *, since_unix_ms: int, unix_ms: int) -> Outage:
    """Returns a new outage. `write_error` is empty unless the node leads the control group and cannot write to it."""
    explanation = (
        f"{node} cannot reach a control group leader: most voters are down or have full disks, or {node} is "
        "partitioned from them."
    )
    if write_error:
        explanation = (
            f"{node} is the control group leader, but cannot write to the group: {write_error}. Check the voters' "
            "disks."
        )
    alert = Alert(
        rule=rule.name,
        labels=(),
        severity=rule.severity,
        state=State.FIRING,
        explanation=explanation,
        since_unix_ms=since_unix_ms,
        fired_unix_ms=unix_ms,
    )
    return Outage(alert=alert)


def build_outage_notification(outage: Outage, config: AlertContext, action: Action, unix_ms: int) -> Notification:
    key, alert = outbox.dedup_key(config.cluster_id, QUORUM_RULE), outage.alert
    notification = outbox.build_notification(
        (alert,),
        config.rules[QUORUM_RULE],
        action,
        key=key,
        cluster=config.cluster,
        region=config.region,
        unix_ms=unix_ms,
    )
    return replace(notification, delivery_id=f"{key}-{alert.fired_unix_ms}")


def end_outage(draft: Draft, config: AlertContext, outage: Outage) -> None:
    """Queues the outage's resolution. Also adds its alert to the history, unless another node already did."""
    notified = [channel.name for channel in config.channels if channel.name in outage.told]
    resolution = build_outage_notification(outage, config, Action.RESOLVE, draft.unix_ms)
    outbox.enqueue(draft, resolution, notified)
    if outage.alert.since_unix_ms <= draft.head.outage_ended_unix_ms:
        return
    draft.head = replace(draft.head, outage_ended_unix_ms=draft.unix_ms)
    fired = replace(outage.alert, number=draft.allocate_number("alert"))
    lasted_ms = max(0, draft.unix_ms - fired.fired_unix_ms)
    ended = replace(fired, state=State.RESOLVED, resolved_unix_ms=draft.unix_ms, resolved_after_ms=lasted_ms)
    events.add_state_events(draft, (fired, states.store_alert(draft, ended)), config.rules)
