"""Groups alerts into incidents, and decides what each channel is told of them.

Invariants:
* a channel that is sent the trigger of an incident is sent its resolution, whatever is muted or changed meanwhile;
* an incident that is acknowledged, or that a pager was told of, takes no new alerts. They open another one: a pager
  stays quiet about a dedup key that it knows, and dwd does not hear of an acknowledgement made there.
  Only in a storm do they join the latest one that paged.
"""

from __future__ import annotations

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
"""Beyond so many open groups of one rule, its further alerts share one whatever their labels are."""
UPDATE_MS_MIN = 30 * 1000
UPDATE_MS_MAX = 5 * 60 * 1000
"""Later alerts of a group are told after a wait that doubles with each update or incident, between these bounds."""
STORM_INCIDENTS = 5
STORM_PAGE_MS = 60 * 60 * 1000
"""A group with STORM_INCIDENTS open incidents pages only so often. Alerts in between are told as updates."""
INCIDENT_BYTES = 800
PIECE = 100


@frozen
class AlertContext:
    """The inputs to the engine's decisions, other than its own state."""

    cluster: str
    """Its name."""
    cluster_id: str
    rules: Mapping[str, Rule]
    """As they were shipped."""
    channels: Sequence[Channel]
    maintenance: Sequence[Silence] = ()


def dispatch(draft: Draft, config: AlertContext) -> Work[None]:
    """Brings the incidents in line with the alerts, and puts what is due into the outbox."""
    silences = (*draft.silences.values(), *config.maintenance)
    muting = Muter(draft.alerts.values(), silences, config.rules, draft.unix_ms)
    fired = {alert.number: alert for alert in draft.alerts.values() if alert.number and alert.rule in config.rules}
    audible: set[int] = set()
    for count, alert in enumerate(fired.values(), start=1):
        if alert.state is State.FIRING and not muting.reason(alert):
            audible.add(alert.number)
        if not count % PIECE:
            yield
    for incident in list(draft.incidents.values()):
        _follow_members(draft, config, incident, [fired[number] for number in incident.alerts if number in fired])
        yield
    grouped = {number for incident in draft.incidents.values() for number in incident.alerts}
    yield from _group(draft, config, [fired[number] for number in sorted(audible - grouped)])
    for incident in sorted(draft.incidents.values(), key=lambda one: -one.group.severity):
        members = [fired[number] for number in incident.alerts if number in audible]
        if members and not draft.is_full(urgent=not incident.told):
            _tell(draft, config, incident, members)
            yield


def policy_of(incident: Incident, known: Mapping[str, Policy], member: Alert) -> Policy:
    """Returns the policy that the incident began under, unless that was removed."""
    ordered = policies.in_order(known)
    return next((one for one in ordered if one.name == incident.group.policy), policies.policy_for(member, ordered))


def _follow_members(draft: Draft, config: AlertContext, incident: Incident, members: Sequence[Alert]) -> None:
    """Ends an incident without members, and acknowledges one whose members all are."""
    if draft.is_full():
        return
    told = [channel.name for channel in config.channels if channel.name in incident.told]
    if not members:
        del draft.incidents[incident.number]
        outbox.enqueue(draft, _resolution(draft, config, incident), told)
        return
    after = replace(incident, alerts=tuple(alert.number for alert in members))
    if not incident.acknowledged and all(alert.state is State.ACKNOWLEDGED for alert in members):
        after = replace(after, acknowledged=True)
        by = max(members, key=lambda alert: alert.acknowledged_unix_ms).acknowledged_by
        outbox.enqueue(draft, _message(draft, config, incident, members, Action.ACKNOWLEDGE, by), told)
    if after != incident:
        _keep(draft, after)


def _group(draft: Draft, config: AlertContext, newcomers: Sequence[Alert]) -> Work[None]:
    """An alert that no channel would ever take stays outside, and is looked at again when there is one."""
    ordered = policies.in_order(draft.policies)
    unacknowledged: dict[Group, list[Incident]] = {}
    for one in draft.incidents.values():
        if not one.acknowledged:
            unacknowledged.setdefault(one.group, []).append(one)
    per_rule = Counter(group.rule for group in unacknowledged)
    joining: dict[Group, list[int]] = {}
    for count, alert in enumerate(newcomers if config.channels else (), start=1):
        policy = policies.policy_for(alert, ordered)
        apart = {*config.rules[alert.rule].group_by, *policy.group_by}
        group = Group(
            rule=alert.rule,
            severity=alert.severity,
            policy=policy.name,
            channels=policies.route(policy, alert, config.channels),
            labels=tuple(pair for pair in alert.labels if pair[0] in apart),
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
        if incident := _incident_for(draft, config, group, unacknowledged.get(group, ())):
            _keep(draft, replace(incident, alerts=(*incident.alerts, *numbers), grown=bool(incident.told)))


def _incident_for(draft: Draft, config: AlertContext, group: Group, earlier: Sequence[Incident]) -> Incident | None:
    """Returns the incident that takes the new alerts of a group, or None while it is too soon to page again."""
    if latest := max(earlier, key=lambda one: one.number, default=None):
        if not any(channel.kind.keeps_incidents and channel.name in latest.told for channel in config.channels):
            return latest
        age_ms = draft.steady_ms - latest.opened_steady_ms
        if len(earlier) >= STORM_INCIDENTS and age_ms < STORM_PAGE_MS:
            return latest
        if age_ms < _update_wait_ms(len(earlier) - 1):
            return None
    return _opened(draft, config, group)


def _update_wait_ms(updates: int) -> int:
    return min(UPDATE_MS_MIN << min(updates, 8), UPDATE_MS_MAX)


def _opened(draft: Draft, config: AlertContext, group: Group) -> Incident:
    number = draft.next_number("incident")
    key = outbox.dedup_key(config.cluster_id, group.rule, number)
    return Incident(number=number, dedup_key=key, group=group, alerts=(), opened_steady_ms=draft.steady_ms)


def _tell(draft: Draft, config: AlertContext, incident: Incident, members: Sequence[Alert]) -> None:
    """Sends a trigger to the channels whose step has come, and again to all as an update or a reminder."""
    policy = policy_of(incident, draft.policies, members[0])
    due = policies.route(policy, members[0], config.channels, draft.steady_ms - incident.opened_steady_ms)
    new = [name for name in due if name not in incident.told]
    told = [channel for channel in config.channels if channel.name in incident.told]
    quiet_ms, after = draft.steady_ms - incident.told_steady_ms, incident
    again: list[str] = []
    if incident.grown and quiet_ms >= _update_wait_ms(incident.updates):
        again, after = [channel.name for channel in told], replace(after, grown=False, updates=incident.updates + 1)
    elif quiet_ms >= policies.repeat_seconds(policy) * 1000:
        again = [channel.name for channel in told if policy.remind_seconds or channel.kind.keeps_incidents]
    if not new and not again:
        return
    message = _message(draft, config, incident, members, Action.TRIGGER)
    outbox.enqueue(draft, message, (*new, *again))
    told_ms = draft.steady_ms if again or not incident.told else incident.told_steady_ms
    after = replace(after, title=message.title, labels=tuple(message.labels.items()))
    _keep(draft, replace(after, told=(*incident.told, *new), told_steady_ms=told_ms))


def _message(
    draft: Draft, config: AlertContext, incident: Incident, members: Sequence[Alert], action: Action, by: str = ""
) -> Notification:
    rule, key = config.rules[incident.group.rule], incident.dedup_key
    return outbox.about(members, rule, action, key=key, cluster=config.cluster, unix_ms=draft.unix_ms, by=by)


def _resolution(draft: Draft, config: AlertContext, incident: Incident) -> Notification:
    return Notification(
        action=Action.RESOLVE,
        dedup_key=incident.dedup_key,
        delivery_id="",
        cluster=config.cluster,
        title=incident.title,
        severity=incident.group.severity,
        at_unix_ms=draft.unix_ms,
        labels=dict(incident.labels),
        by=incident.resolved_by,
    )


def _keep(draft: Draft, incident: Incident) -> None:
    draft.incidents[incident.number] = incident
    draft.spent_bytes += INCIDENT_BYTES + 8 * len(incident.alerts)
