"""Sends notifications through channels, one attempt at a time. The caller handles retries."""

from collections.abc import Awaitable, Callable
from ipaddress import ip_network
from typing import assert_never

import aiohttp

from dwd.base.clock import Clock
from dwd.base.errors import DwError, InvariantViolation, PermissionDenied
from dwd.base.version import VERSION
from dwd.features.alerting.channels.core.channel import Channel, Kind, Secrets
from dwd.features.alerting.channels.core.exchange import ANSWER_BYTES_MAX, Answer, Request, classify_response
from dwd.features.alerting.channels.core.notification import Notification, Outcome, Refused, Retry
from dwd.features.alerting.channels.core.vendors import discord, opsgenie, pagerduty, slack, teams, webhook
from dwd.features.alerting.channels.ports import SEND_SECONDS
from dwd.net.http.egress import EgressPolicy, posted
from dwd.runtime import lazy
from dwd.runtime.observability.metrics import Audience, counter

ALLOW = "if this address is intended, add the channel with --allow-network"
_HEADERS = {"Content-Type": "application/json", "User-Agent": f"dwd/{VERSION}"}
_SENDS = counter(
    "dwd.alerting.sends",
    "Notification delivery attempts, by outcome: delivered, retry or refused",
    "{attempt}",
    labels=("channel", "outcome"),
    needed_by=Audience.ON_CALL,
)


async def deliver(
    channel: Channel, secrets: Secrets, notification: Notification, *, clock: Clock, seconds: float = SEND_SECONDS
) -> Outcome:
    """Makes one attempt to deliver a notification. Failures are returned as outcomes, never raised as DwError."""
    if channel.kind is Kind.EMAIL:
        outcome = await _deliver_mail(channel, secrets, notification, seconds)
    else:
        request = request_for(channel, secrets, notification, clock.unix_ms())
        outcome = await post(channel, secrets, request, clock=clock, seconds=seconds)
    _SENDS.add(1, channel=channel.name, outcome=type(outcome).__name__.lower())
    return outcome


def request_for(channel: Channel, secrets: Secrets, notification: Notification, now_unix_ms: int) -> Request:
    """Returns the request for a channel of any kind but e-mail."""
    match channel.kind:
        case Kind.PAGERDUTY:
            return pagerduty.build_request(channel, secrets, notification)
        case Kind.OPSGENIE:
            return opsgenie.build_request(channel, secrets, notification)
        case Kind.SLACK:
            return slack.build_request(secrets, notification)
        case Kind.TEAMS:
            return teams.build_request(secrets, notification)
        case Kind.DISCORD:
            return discord.build_request(secrets, notification)
        case Kind.WEBHOOK:
            return webhook.build_request(secrets, notification, now_unix_ms)
        case Kind.EMAIL:
            raise InvariantViolation("email is not sent over HTTP")
        case _:
            assert_never(channel.kind)


async def post(
    channel: Channel, secrets: Secrets, request: Request, *, clock: Clock, seconds: float = SEND_SECONDS
) -> Outcome:
    """Sends an HTTP POST once. Failures are returned as outcomes, never raised as DwError."""
    status, retry_after, body = 0, "", bytearray()
    try:
        async with posted(
            request.url,
            request.body,
            headers={**_HEADERS, **request.headers},
            reach=egress_policy_of(channel),
            authority=channel.authority,
            seconds=seconds,
        ) as reply:
            status, retry_after = reply.status, reply.headers.get("Retry-After", "")
            # A generic webhook confirms by its status, so its body is not waited for: it may never end.
            if status // 100 != 2 or channel.kind is not Kind.WEBHOOK:
                await _read_body(reply, body)
    except DwError as error:
        if not status:
            return _classify_error(error)
    answer = Answer(status=status, retry_after=retry_after, body=bytes(body))
    return classify_response(request, answer, secrets, clock.unix_ms())


def egress_policy_of(channel: Channel) -> EgressPolicy:
    """Returns the channel's egress policy. Traffic without TLS may reach only the channel's listed networks."""
    encrypted = channel.endpoint.startswith(("https://", "smtp://", "smtps://"))
    return EgressPolicy(networks=tuple(map(ip_network, channel.networks)), public=encrypted)


async def _read_body(reply: aiohttp.ClientResponse, body: bytearray) -> None:
    while (room := ANSWER_BYTES_MAX - len(body)) and (piece := await reply.content.read(room)):
        body += piece


async def _deliver_mail(channel: Channel, secrets: Secrets, notification: Notification, seconds: float) -> Outcome:
    try:
        send_mail: Callable[..., Awaitable[Outcome]] = await lazy.load(
            "dwd.features.alerting.channels.mailer:send_mail"
        )
        return await send_mail(channel, secrets, notification, reach=egress_policy_of(channel), seconds=seconds)
    except DwError as error:
        return _classify_error(error)


def _classify_error(error: DwError) -> Outcome:
    if isinstance(error, PermissionDenied):
        return Refused(reason=error.message, hint=ALLOW)
    return Retry(reason=error.message)
