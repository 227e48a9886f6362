"""Escalation policies: which channels are told of an alert, and when."""

import re
from collections.abc import Iterable, Mapping, Sequence

from dwd.base.errors import Busy, InvalidArgument, NotFound
from dwd.base.units import DAY_SECONDS
from dwd.features.alerting.channels.core.channel import Channel
from dwd.features.alerting.core.matchers import all_match
from dwd.features.alerting.engine.core import events
from dwd.features.alerting.engine.core.engine_state import Draft
from dwd.features.alerting.engine.core.outbox import FAILED_RULE
from dwd.features.alerting.engine.core.values import Alert, Policy, Step

ALL = "*"
"""The wildcard channel name. It selects every channel whose own severities and matchers accept the alert."""
BUILT_IN = Policy(name="default", steps=(Step(channels=(ALL,)),), remind_seconds=4 * 3600)
POLICIES_MAX = 32
PARTS_MAX = 16
"""The maximum number of steps in a policy, of channels in a step, and of `group_by` labels."""
WAIT_SECONDS_MAX = 7 * DAY_SECONDS
REMIND_SECONDS_MIN = 60
_NAME = re.compile(r"[a-z0-9][a-z0-9_-]{0,63}")


def sort_policies(policies: Mapping[str, Policy]) -> list[Policy]:
    """Returns the policies in matching order. The last one matches every alert."""
    custom = [policies[name] for name in sorted(policies) if name != BUILT_IN.name]
    return [*custom, policies.get(BUILT_IN.name, BUILT_IN)]


def policy_for(alert: Alert, ordered: Sequence[Policy]) -> Policy:
    labels = alert.all_labels()
    return next(policy for policy in ordered if all_match(policy.matchers, labels))


def choose_channels(
    policy: Policy, alert: Alert, channels: Sequence[Channel], waited_ms: int | None = None
) -> tuple[str, ...]:
    """Returns the channels to notify once an incident is `waited_ms` old.

    If `waited_ms` is None, returns the channels of all escalation steps.
    """
    labels = alert.all_labels()
    due = [step for step in policy.steps if waited_ms is None or step.after_seconds * 1000 <= waited_ms]
    names = {name for step in due for name in step.channels}
    broken = labels.get("channel") if alert.rule == FAILED_RULE else None
    # A policy whose channels are all gone, or are the broken one, must not swallow the alert.
    named = {name for step in policy.steps for name in step.channels} - {broken}
    to_all = ALL in names or not (ALL in named or any(channel.name in named for channel in channels))
    return tuple(
        channel.name
        for channel in channels
        if channel.name != broken
        and (channel.name in names or (to_all and channel.accepts_alert(alert.severity, labels)))
    )


def repeat_seconds(policy: Policy) -> int:
    """Returns the interval at which an open incident is sent again to paging services such as PagerDuty.

    This happens even if the policy has no reminders. The repeat notifies a person only if the service has no open
    incident. That is the case if the service lost the first message, or somebody closed the incident too early.
    """
    return policy.remind_seconds or BUILT_IN.remind_seconds


def next_step_ms(policy: Policy, waited_ms: int) -> int | None:
    """Returns the time until the next escalation step of an incident that is `waited_ms` old, or None."""
    later = (step.after_seconds * 1000 - waited_ms for step in policy.steps)
    return min((left for left in later if left > 0), default=None)


def set_policy(draft: Draft, policy: Policy, channels: Iterable[str], *, by: str) -> None:
    """Validates and stores a policy. Raises InvalidArgument, NotFound or Busy."""
    _validate_policy(policy)
    known = {ALL, *channels}
    for name in (name for step in policy.steps for name in step.channels if name not in known):
        message = f"channel {name[:64]!r} not found"
        raise NotFound("alert.no_such_channel", message, hint="see `dwctl alert channels list`")
    if policy.name not in draft.policies and len(draft.policies) >= POLICIES_MAX:
        hint = "see `dwctl alert escalation list`"
        raise Busy("escalation.too_many", f"at most {POLICIES_MAX} escalation policies are allowed", hint=hint)
    draft.policies[policy.name] = policy
    events.add_event(draft, "escalation", f"Escalation policy {policy.name} was set", by=by)


def remove_policy(draft: Draft, name: str, *, by: str) -> None:
    """Deletes a custom policy. Raises NotFound."""
    if draft.policies.pop(name, None) is None:
        message = f"no custom escalation policy {name[:64]!r} exists"
        raise NotFound("escalation.not_found", message, hint="see `dwctl alert escalation list`")
    events.add_event(draft, "escalation", f"Escalation policy {name} was removed", by=by)


def _validate_policy(policy: Policy) -> None:
    waits = [step.after_seconds for step in policy.steps]
    demands = {
        "names must have 1 to 64 lowercase letters, digits, - and _": all(
            map(_NAME.fullmatch, (policy.name, *policy.group_by))
        ),
        "the policy `default` applies to every alert and cannot have matchers": policy.name != BUILT_IN.name
        or not policy.matchers,
        f"a policy must have 1 to {PARTS_MAX} steps": 0 < len(waits) <= PARTS_MAX,
        f"a step must have 1 to {PARTS_MAX} channels": all(
            0 < len(step.channels) <= PARTS_MAX for step in policy.steps
        ),
        "step delays must increase and be at most 7 days": waits == sorted(set(waits))
        and max(waits, default=0) <= WAIT_SECONDS_MAX,
        "the reminder interval must be between 1 minute and 7 days": not policy.remind_seconds
        or REMIND_SECONDS_MIN <= policy.remind_seconds <= WAIT_SECONDS_MAX,
        f"a policy can group by at most {PARTS_MAX} labels": len(policy.group_by) <= PARTS_MAX,
    }
    for demand in (demand for demand, met in demands.items() if not met):
        raise InvalidArgument("escalation.invalid", demand, hint="see `dwctl alert escalation set --help`")
