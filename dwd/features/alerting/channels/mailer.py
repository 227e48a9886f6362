"""Sends e-mail by SMTP. The daemon imports this module when it sends its first e-mail.

Invariant: mail is sent only over TLS, with no fallback, unless the channel's endpoint has the scheme smtp+plain.
Source: RFC 5321, 4.1.1.1 (EHLO) and 4.2.1 (reply codes); RFC 3207 (STARTTLS); RFC 8314 (implicit TLS).
"""

import asyncio
import socket
from contextlib import closing, suppress
from urllib.parse import urlsplit

import aiosmtplib

from dwd.features.alerting.channels.core.channel import Channel, Secrets
from dwd.features.alerting.channels.core.checks import DOMAIN
from dwd.features.alerting.channels.core.exchange import NEW_SECRET, redact_reply
from dwd.features.alerting.channels.core.notification import Delivered, Notification, Outcome, Refused, Retry
from dwd.features.alerting.channels.core.vendors.email_message import build_email
from dwd.net.http.egress import EgressPolicy, connect_permitted, describe_http_failure
from dwd.net.http.tls import client_context

QUIT_SECONDS = 1.0


async def send_mail(
    channel: Channel, secrets: Secrets, notification: Notification, *, reach: EgressPolicy, seconds: float
) -> Outcome:
    """Makes one delivery attempt. Raises whatever `dwd.net.http.egress.connect_permitted` raises."""
    server, mail = urlsplit(channel.endpoint), channel.mail
    outcome: Outcome | None = None
    try:
        async with asyncio.timeout(seconds):
            message, tls = await asyncio.to_thread(
                lambda: (build_email(mail, notification), client_context(channel.authority))
            )
            client = aiosmtplib.SMTP(
                hostname=server.hostname,
                use_tls=server.scheme == "smtps",
                start_tls=server.scheme == "smtp",
                tls_context=tls,
                username=mail.user or None,
                password=secrets.key or None,
                timeout=None,
            )
            with closing(client):  # its transport owns the socket, and closes it
                connection = await connect_permitted(server.hostname or "", server.port or 0, reach)
                await client.connect(sock=connection, local_hostname=server.path[1:] or _choose_ehlo_name(connection))
                refusals, _ = await client.sendmail(mail.sender, mail.recipients, message)
                outcome = _classify_refusals(
                    [(to, reply.code, reply.message) for to, reply in refusals.items()], secrets
                )
                with suppress(aiosmtplib.SMTPException):
                    await client.quit(timeout=QUIT_SECONDS)
    except (aiosmtplib.SMTPException, OSError, ValueError) as error:
        return outcome or _classify_error(error, secrets, seconds)
    return outcome


def _choose_ehlo_name(connection: socket.socket) -> str:
    """Returns the host's name if it is a full domain name, and else an address literal."""
    if DOMAIN.fullmatch(name := socket.gethostname()) and not name.endswith(".localdomain"):
        return name
    address = connection.getsockname()[0]
    return f"[IPv6:{address}]" if ":" in address else f"[{address}]"


def _classify_refusals(refusals: list[tuple[str, int, str]], secrets: Secrets) -> Outcome:
    """Returns a failure if any recipient was refused, even if the others received the message."""
    if not refusals:
        return Delivered()
    recipient, code, reply_text = min(refusals, key=lambda refusal: refusal[1])
    reason = f"the server returned {code} for {recipient}: {redact_reply(reply_text, secrets)}"
    return Retry(reason=reason) if code < 500 else Refused(reason=reason, hint="correct the channel's recipients")


def _classify_error(error: Exception, secrets: Secrets, seconds: float) -> Outcome:
    if isinstance(error, aiosmtplib.SMTPRecipientsRefused):
        return _classify_refusals(
            [(refusal.recipient, refusal.code, refusal.message) for refusal in error.recipients], secrets
        )
    if isinstance(error, aiosmtplib.SMTPResponseException):
        if not 400 <= error.code < 600:
            return Retry(reason="the server's response is malformed")
        if isinstance(error, aiosmtplib.SMTPAuthenticationError) and error.code >= 500:
            return Refused(reason=f"the server rejected the user and password with {error.code}", hint=NEW_SECRET)
        reason = f"the server returned {error.code}: {redact_reply(error.message, secrets)}"
        return Retry(reason=reason) if error.code < 500 else Refused(reason=reason, hint="check the mail server's log")
    if isinstance(error, OSError | ValueError):
        return Retry(
            reason=describe_http_failure(error.__cause__ if isinstance(error.__cause__, OSError) else error, seconds)
        )
    hint = "smtp:// requires STARTTLS, smtps:// is for port 465, and a user requires AUTH"
    return Refused(
        reason=f"the server does not support a required feature: {redact_reply(str(error), secrets)}", hint=hint
    )
