"""Groups alerts into incidents, and decides which notifications each channel receives.

An incident is a set of alerts that are sent together, under one deduplication key. A *trigger* message opens it, and a
*resolution* message closes it. A *pager* is a channel that tracks incidents itself, such as PagerDuty.

An alert *group* covers the alerts with the same rule, severity, escalation policy, channels and `group_by` labels. Each
incident belongs to one group.

Invariants:
* A channel that is sent an incident's trigger is also sent its resolution, despite any later muting or change.
* An incident accepts no new alerts once it is acknowledged or was sent to a pager. New alerts open a new incident. The
  reason is that a pager does not page again for a known key. Also, dwd cannot see whether someone acknowledged the
  incident at the pager. The exception is an alert storm, in which new alerts join the latest unacknowledged incident.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace

from dwd.base.frozen import frozen
from dwd.base.work import Work
from dwd.features.alerting.channels.core.channel import Channel
from dwd.features.alerting.channels.core.notification import Action, Notification
from dwd.features.alerting.core.rule import Rule
from dwd.features.alerting.engine.core import outbox, policies
from dwd.features.alerting.engine.core.engine_state import Draft
from dwd.features.alerting.engine.core.silences import Muter
from dwd.features.alerting.engine.core.values import Alert, Group, Incident, Policy, Silence, State

PER_RULE_MAX = 5
"""The limit on a rule's open alert groups. Beyond it, the rule's alerts share one group, whatever their labels."""
UPDATE_MS_MIN = 30 * 1000
UPDATE_MS_MAX = 5 * 60 * 1000
"""The longest delay before further alerts of a group are sent.

The delay starts at UPDATE_MS_MIN, and doubles with each update or new incident.
"""
STORM_INCIDENTS = 5
STORM_PAGE_MS = 60 * 60 * 1000
"""The minimum time between pages during an alert storm.

A storm means that a group has at least STORM_INCIDENTS unacknowledged incidents. Alerts that fire between two pages are
sent as updates to the latest incident.
"""
INCIDENT_BYTES = 800
PIECE = 100


@frozen
class AlertContext:
    """The inputs to the engine's decisions, other than its own state."""

    cluster: str
    """The cluster's name."""
    cluster_id: str
    rules: Mapping[str, Rule]
    """The built-in rules, without overrides."""
    channels: Sequence[Channel]
    maintenance: Sequence[Silence] = ()
    region: str = ""


def update_incidents(draft: Draft, config: AlertContext) -> Work[None]:
    """Updates the incidents to match the current alerts, and queues the notifications that are due."""
    silences = (*draft.silences.values(), *config.maintenance)
    muting = Muter(draft.alerts.values(), silences, config.rules, draft.unix_ms)
    fired = {alert.number: alert for alert in draft.alerts.values() if alert.number and alert.rule in config.rules}
    unmuted: set[int] = set()
    for count, alert in enumerate(fired.values(), start=1):
        if alert.state is State.FIRING and not muting.find_mute_reason(alert):
            unmuted.add(alert.number)
        if not count % PIECE:
            yield
    for incident in list(draft.incidents.values()):
        _sync_incident_state(draft, config, incident, [fired[number] for number in incident.alerts if number in fired])
        yield
    grouped = {number for incident in draft.incidents.values() for number in incident.alerts}
    yield from _assign_to_incidents(draft, config, [fired[number] for number in sorted(unmuted - grouped)])
    for incident in sorted(draft.incidents.values(), key=lambda incident: -incident.group.severity):
        members = [fired[number] for number in incident.alerts if number in unmuted]
        if members and not draft.is_full(urgent=not incident.told):
            _notify_channels(draft, config, incident, members)
            yield


def policy_of(incident: Incident, known: Mapping[str, Policy], member: Alert) -> Policy:
    """Returns the incident's original escalation policy or, if it was removed, the policy that matches `member`."""
    ordered = policies.sort_policies(known)
    return next(
        (policy for policy in ordered if policy.name == incident.group.policy), policies.policy_for(member, ordered)
    )


def _sync_incident_state(draft: Draft, config: AlertContext, incident: Incident, members: Sequence[Alert]) -> None:
    """Resolves an incident that has no alerts left, and acknowledges one whose alerts are all acknowledged."""
    if draft.is_full():
        return
    notified = [channel.name for channel in config.channels if channel.name in incident.told]
    if not members:
        del draft.incidents[incident.number]
        outbox.enqueue(draft, _build_resolution(draft, config, incident), notified)
        return
    updated = replace(incident, alerts=tuple(alert.number for alert in members))
    if not incident.acknowledged and all(alert.state is State.ACKNOWLEDGED for alert in members):
        updated = replace(updated, acknowledged=True)
        by = max(members, key=lambda alert: alert.acknowledged_unix_ms).acknowledged_by
        outbox.enqueue(draft, _build_message(draft, config, incident, members, Action.ACKNOWLEDGE, by), notified)
    if updated != incident:
        _store_incident(draft, updated)


def _assign_to_incidents(draft: Draft, config: AlertContext, newcomers: Sequence[Alert]) -> Work[None]:
    """Adds new alerts to incidents. An alert stays ungrouped for as long as it is routed to no channel."""
    ordered = policies.sort_policies(draft.policies)
    unacknowledged: dict[Group, list[Incident]] = {}
    for existing in draft.incidents.values():
        if not existing.acknowledged:
            unacknowledged.setdefault(existing.group, []).append(existing)
    per_rule = Counter(group.rule for group in unacknowledged)
    joining: dict[Group, list[int]] = {}
    for count, alert in enumerate(newcomers if config.channels else (), start=1):
        policy = policies.policy_for(alert, ordered)
        group_labels = {*config.rules[alert.rule].group_by, *policy.group_by}
        group = Group(
            rule=alert.rule,
            severity=alert.severity,
            policy=policy.name,
            channels=policies.choose_channels(policy, alert, config.channels),
            labels=tuple(pair for pair in alert.labels if pair[0] in group_labels),
        )
        if group.channels and group not in unacknowledged and group not in joining:
            group = group if per_rule[alert.rule] < PER_RULE_MAX else replace(group, labels=())
            per_rule[alert.rule] += 1
        if group.channels:
            joining.setdefault(group, []).append(alert.number)
        if not count % PIECE:
            yield
    for group, numbers in joining.items():
        if draft.is_full(urgent=True):
            break
        if incident := _choose_incident(draft, config, group, unacknowledged.get(group, ())):
            _store_incident(draft, replace(incident, alerts=(*incident.alerts, *numbers), grown=bool(incident.told)))


def _choose_incident(draft: Draft, config: AlertContext, group: Group, earlier: Sequence[Incident]) -> Incident | None:
    """Returns the incident that takes the new alerts of a group, or None while it is too soon to page again."""
    if latest := max(earlier, key=lambda incident: incident.number, default=None):
        if not any(channel.kind.tracks_incidents and channel.name in latest.told for channel in config.channels):
            return latest
        age_ms = draft.steady_ms - latest.opened_steady_ms
        if len(earlier) >= STORM_INCIDENTS and age_ms < STORM_PAGE_MS:
            return latest
        if age_ms < _compute_update_delay_ms(len(earlier) - 1):
            return None
    return _open_incident(draft, config, group)


def _compute_update_delay_ms(updates: int) -> int:
    return min(UPDATE_MS_MIN << min(updates, 8), UPDATE_MS_MAX)


def _open_incident(draft: Draft, config: AlertContext, group: Group) -> Incident:
    number = draft.allocate_number("incident")
    key = outbox.dedup_key(config.cluster_id, group.rule, number)
    return Incident(number=number, dedup_key=key, group=group, alerts=(), opened_steady_ms=draft.steady_ms)


def _notify_channels(draft: Draft, config: AlertContext, incident: Incident, members: Sequence[Alert]) -> None:
    """Queues a trigger for each channel whose escalation step has become due.

    Channels that were already notified get the trigger again when an update or reminder is due.
    """
    policy = policy_of(incident, draft.policies, members[0])
    due = policies.choose_channels(policy, members[0], config.channels, draft.steady_ms - incident.opened_steady_ms)
    new = [name for name in due if name not in incident.told]
    notified = [channel for channel in config.channels if channel.name in incident.told]
    quiet_ms, updated = draft.steady_ms - incident.told_steady_ms, incident
    repeats: list[str] = []
    if incident.grown and quiet_ms >= _compute_update_delay_ms(incident.updates):
        repeats, updated = (
            [channel.name for channel in notified],
            replace(updated, grown=False, updates=incident.updates + 1),
        )
    elif quiet_ms >= policies.repeat_seconds(policy) * 1000:
        repeats = [channel.name for channel in notified if policy.remind_seconds or channel.kind.tracks_incidents]
    if not new and not repeats:
        return
    message = _build_message(draft, config, incident, members, Action.TRIGGER)
    outbox.enqueue(draft, message, (*new, *repeats))
    notified_ms = draft.steady_ms if repeats or not incident.told else incident.told_steady_ms
    updated = replace(updated, title=message.title, labels=tuple(message.labels.items()))
    _store_incident(draft, replace(updated, told=(*incident.told, *new), told_steady_ms=notified_ms))


def _build_message(
    draft: Draft, config: AlertContext, incident: Incident, members: Sequence[Alert], action: Action, by: str = ""
) -> Notification:
    rule, key = config.rules[incident.group.rule], incident.dedup_key
    return outbox.build_notification(
        members, rule, action, key=key, cluster=config.cluster, region=config.region, unix_ms=draft.unix_ms, by=by
    )


def _build_resolution(draft: Draft, config: AlertContext, incident: Incident) -> Notification:
    return Notification(
        action=Action.RESOLVE,
        dedup_key=incident.dedup_key,
        delivery_id="",
        cluster=config.cluster,
        region=config.region,
        title=incident.title,
        severity=incident.group.severity,
        at_unix_ms=draft.unix_ms,
        labels=dict(incident.labels),
        by=incident.resolved_by,
    )


def _store_incident(draft: Draft, incident: Incident) -> None:
    draft.incidents[incident.number] = incident
    draft.spent_bytes += INCIDENT_BYTES + 8 * len(incident.alerts)
