"""Tries a channel with a test alert, as `dwctl alert test` does."""

from __future__ import annotations

import asyncio
from dataclasses import replace

from dwd.base.clock import Clock
from dwd.features.alerting.channels.core.channel import Channel, Secrets
from dwd.features.alerting.channels.core.notification import Action, Delivered, Notification, Outcome
from dwd.features.alerting.channels.core.vendors import opsgenie
from dwd.features.alerting.channels.sender import deliver, post
from dwd.features.alerting.core.rule import Severity


def trial_alert(*, key: str, cluster: str, severity: Severity, by: str, now_unix_ms: int) -> Notification:
    """Returns the trigger of a test. `key` must be new, so that it merges with no incident."""
    return Notification(
        action=Action.TRIGGER,
        dedup_key=key,
        delivery_id=key,
        cluster=cluster,
        title="Test of an alert channel",
        severity=severity,
        at_unix_ms=now_unix_ms,
        text=f"{by} sent this test. Nothing is wrong.",
        command="dwctl alert list",
    )


async def try_channel(
    channel: Channel, secrets: Secrets, trigger: Notification, *, leave_open: bool, clock: Clock
) -> Outcome:
    """Sends the test alert, and pings the channel's heartbeat if it has one."""
    alert = _try_alert(channel, secrets, trigger, leave_open=leave_open, clock=clock)
    if not channel.genie.heartbeat:
        return await alert
    outcome, ping = await asyncio.gather(
        alert, post(channel, secrets, opsgenie.heartbeat(channel, secrets), clock=clock)
    )
    if isinstance(outcome, Delivered) and not isinstance(ping, Delivered):
        return replace(ping, reason=f"the test was delivered, but the heartbeat was not pinged: {ping.reason}")
    return outcome


async def _try_alert(
    channel: Channel, secrets: Secrets, trigger: Notification, *, leave_open: bool, clock: Clock
) -> Outcome:
    """Sends the trigger and then its resolution, each once. Returns the first outcome that is no delivery."""
    outcome = await deliver(channel, secrets, trigger, clock=clock)
    if leave_open or not isinstance(outcome, Delivered):
        return outcome
    resolution = replace(trigger, action=Action.RESOLVE, delivery_id=f"{trigger.delivery_id}-resolved")
    outcome = await deliver(channel, secrets, resolution, clock=clock)
    if isinstance(outcome, Delivered):
        return outcome
    return replace(outcome, reason=f"the test was delivered, but not resolved: {outcome.reason}")
