"""The AlertChannels service: adds, shows, removes and tests alert channels."""

import asyncio
from collections.abc import Mapping
from dataclasses import replace
from functools import cached_property
from typing import Any

import grpc

from dwd.api.admin.remotes import check_authority
from dwd.base import subjects
from dwd.base.clock import Clock
from dwd.base.errors import Corrupt, InvalidArgument, NotFound
from dwd.base.ids import hex_id
from dwd.features.alerting.channels.core.channel import Channel, Mail, OpsGenieOptions, Secrets
from dwd.features.alerting.channels.core.checks import parse_kind, parse_severities, validate_channel
from dwd.features.alerting.channels.core.notification import Action, Delivered, Notification, Outcome, Refused
from dwd.features.alerting.channels.core.vendors import opsgenie
from dwd.features.alerting.channels.sender import deliver, post
from dwd.features.alerting.channels.store import CHANNELS_MAX, ChannelStore
from dwd.features.alerting.core.rule import Rule, Severity
from dwd.features.alerting.core.typed_matchers import parse_alert_matchers
from dwd.features.alerting.wiring import alert_service
from dwd.features.context import FeatureContext
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.events import record
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import alert_channels_pb2 as pb
from dwd.pb.admin.v1 import alert_channels_pb2_grpc

Context = grpc.aio.ServicerContext[Any, Any]


class AlertChannelsServicer(alert_channels_pb2_grpc.AlertChannelsServicer):
    def __init__(self, context: FeatureContext) -> None:
        self._context = context

    async def AddAlertChannel(self, request: pb.AddAlertChannelRequest, context: Context) -> pb.AlertChannel:
        by = str(peer_of(context))
        channel, secrets = self._validate(request, by, self._context.clock.unix_ms())
        check_authority(channel.authority)
        await self._store.add(channel, secrets, replace=request.replace)
        await self._record_event(
            "channel.set", channel.name, f"now sends to {channel.endpoint} ({channel.kind.value})", by
        )
        return _to_message(channel)

    async def ListAlertChannels(
        self, request: pb.ListAlertChannelsRequest, context: Context
    ) -> pb.ListAlertChannelsReply:
        return pb.ListAlertChannelsReply(channels=map(_to_message, await self._store.all()))

    async def GetAlertChannel(self, request: pb.GetAlertChannelRequest, context: Context) -> pb.AlertChannel:
        return _to_message(await self._store.find(request.name))

    async def RemoveAlertChannel(
        self, request: pb.RemoveAlertChannelRequest, context: Context
    ) -> pb.RemoveAlertChannelReply:
        await self._store.remove(request.name)
        await self._record_event("channel.removed", request.name, "was removed", str(peer_of(context)))
        return pb.RemoveAlertChannelReply()

    async def TestAlertChannels(
        self, request: pb.TestAlertChannelsRequest, context: Context
    ) -> pb.TestAlertChannelsReply:
        severities = parse_severities([request.severity or "info"])
        if not severities or len(request.names) > CHANNELS_MAX:
            message = f"a test requires a severity and accepts at most {CHANNELS_MAX} channels"
            raise InvalidArgument("alert.test", message, hint="use one of: info, warning, critical")
        names = dict.fromkeys(request.names) or [channel.name for channel in await self._store.all()]
        channels = [await self._store.open(name) for name in names]
        topology = self._context.meta.view.topology()
        trigger = make_test_alert(
            key=f"dwd-test-{hex_id(self._context.meta.random_id())}",
            cluster=topology.cluster.name if topology.cluster else "",
            region=self._context.meta.view.region_name(),
            severity=severities[0],
            by=str(peer_of(context)),
            now_unix_ms=self._context.clock.unix_ms(),
        )
        results = await asyncio.gather(
            *(
                self._test_channel(*channel_and_secrets, trigger, leave_open=request.leave_open)
                for channel_and_secrets in channels
            )
        )
        node = topology.node(self._context.node)
        return pb.TestAlertChannelsReply(results=results, node=node.name if node else "")

    async def describe_replacement(self, request: pb.AddAlertChannelRequest) -> str:
        """Describes the requested channel without its secrets. Returns "" if it is new, or the same as before."""
        channel, secrets = self._validate(request, "", 0)
        try:
            old, old_secrets = await self._store.open(channel.name)
            if (replace(old, changed_by="", changed_unix_ms=0), old_secrets) == (channel, secrets):
                return ""
        except NotFound:
            return ""
        except Corrupt:
            pass  # a damaged channel must stay replaceable
        return " ".join(str(_to_message(channel)).split())

    def _validate(self, request: pb.AddAlertChannelRequest, by: str, now_unix_ms: int) -> tuple[Channel, Secrets]:
        secrets, rules = (
            Secrets(url=request.secret_url, key=request.secret),
            alert_service(self._context).config().rules,
        )
        return validate_channel(_parse_channel(request, rules, by, now_unix_ms), secrets, eu=request.eu), secrets

    async def _test_channel(
        self, channel: Channel, secrets: Secrets, trigger: Notification, *, leave_open: bool
    ) -> pb.AlertChannelTest:
        clock = self._context.clock
        began = clock.monotonic()
        outcome = await try_channel(channel, secrets, trigger, leave_open=leave_open, clock=clock)
        result = pb.AlertChannelTest(channel=channel.name, outcome="delivered", seconds=clock.monotonic() - began)
        if isinstance(outcome, Refused):
            result.outcome, result.reason, result.hint = "refused", outcome.reason, outcome.hint
        elif not isinstance(outcome, Delivered):
            result.outcome, result.reason = "failed", outcome.reason
        return result

    async def _record_event(self, kind: str, name: str, what: str, by: str) -> None:
        event = RecordEvent(kind=kind, text=f"Alert channel {name} {what}", about=(subjects.channel(name),), by=by)
        await record(self._context.meta, event, deadline=self._context.deadline())

    @cached_property
    def _store(self) -> ChannelStore:
        return ChannelStore(meta=self._context.meta, clock=self._context.clock, ring=self._context.keyring())


def _parse_channel(request: pb.AddAlertChannelRequest, rules: Mapping[str, Rule], by: str, now_unix_ms: int) -> Channel:
    genie, email = request.opsgenie, request.email
    return Channel(
        name=request.name,
        kind=parse_kind(request.kind),
        endpoint=request.endpoint,
        severities=parse_severities(request.severities),
        matchers=parse_alert_matchers(request.matchers, rules),
        reports=request.reports,
        networks=tuple(request.networks),
        authority=request.authority,
        genie=OpsGenieOptions(
            teams=tuple(genie.teams),
            schedules=tuple(genie.schedules),
            tags=tuple(genie.tags),
            priorities=dict(genie.priorities),
            heartbeat=genie.heartbeat,
        ),
        mail=Mail(sender=email.sender, recipients=tuple(email.recipients), user=email.user),
        changed_unix_ms=now_unix_ms,
        changed_by=by,
    )


def _to_message(channel: Channel) -> pb.AlertChannel:
    genie, mail = channel.genie, channel.mail
    opsgenie = pb.OpsGenieOptions(
        teams=genie.teams,
        schedules=genie.schedules,
        tags=genie.tags,
        priorities=genie.priorities,
        heartbeat=genie.heartbeat,
    )
    email = pb.EmailOptions(sender=mail.sender, recipients=mail.recipients, user=mail.user)
    return pb.AlertChannel(
        name=channel.name,
        kind=channel.kind.value,
        endpoint=channel.endpoint,
        severities=[severity.name.lower() for severity in channel.severities],
        matchers=map(str, channel.matchers),
        reports=channel.reports,
        networks=channel.networks,
        own_authority=bool(channel.authority),
        opsgenie=opsgenie if genie != OpsGenieOptions() else None,
        email=email if mail != Mail() else None,
        changed_unix_ms=channel.changed_unix_ms,
        changed_by=channel.changed_by,
    )


def make_test_alert(
    *, key: str, cluster: str, region: str, severity: Severity, by: str, now_unix_ms: int
) -> Notification:
    """Returns the notification that opens a test alert.

    `key` is its deduplication key. It must be new, so that the receiver does not merge the test with an existing
    incident.
    """
    return Notification(
        action=Action.TRIGGER,
        dedup_key=key,
        delivery_id=key,
        cluster=cluster,
        region=region,
        title="Alert channel test",
        severity=severity,
        at_unix_ms=now_unix_ms,
        text=f"Test notification sent by {by}. No action is needed.",
        command="dwctl alert list",
    )


async def try_channel(
    channel: Channel, secrets: Secrets, trigger: Notification, *, leave_open: bool, clock: Clock
) -> Outcome:
    """Sends the test alert, and pings the channel's OpsGenie heartbeat if it has one."""
    alert = _send_test_alert(channel, secrets, trigger, leave_open=leave_open, clock=clock)
    if not channel.genie.heartbeat:
        return await alert
    outcome, ping = await asyncio.gather(
        alert, post(channel, secrets, opsgenie.build_heartbeat_request(channel, secrets), clock=clock)
    )
    if isinstance(outcome, Delivered) and not isinstance(ping, Delivered):
        return replace(ping, reason=f"the test was delivered, but the heartbeat ping failed: {ping.reason}")
    return outcome


async def _send_test_alert(
    channel: Channel, secrets: Secrets, trigger: Notification, *, leave_open: bool, clock: Clock
) -> Outcome:
    """Sends the trigger and, unless `leave_open`, its resolution, without retries. Stops at the first failure."""
    outcome = await deliver(channel, secrets, trigger, clock=clock)
    if leave_open or not isinstance(outcome, Delivered):
        return outcome
    resolution = replace(trigger, action=Action.RESOLVE, delivery_id=f"{trigger.delivery_id}-resolved")
    outcome = await deliver(channel, secrets, resolution, clock=clock)
    if isinstance(outcome, Delivered):
        return outcome
    return replace(outcome, reason=f"the test was delivered, but resolving it failed: {outcome.reason}")
