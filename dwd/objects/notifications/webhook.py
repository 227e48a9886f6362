"""Requests to webhooks: short deadlines, answers that are bounded or not read, signed where the remote has a key."""

from __future__ import annotations

import hmac
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import field
from http import HTTPStatus
from typing import Protocol

import aiohttp

from dwd.base.errors import Conflict, DwError, Unavailable
from dwd.base.frozen import frozen
from dwd.net.http.egress import PRIVATE, EgressPolicy, posted

SECONDS = 10.0
"""The timeout of one whole request."""
REACH = EgressPolicy(networks=PRIVATE)
"""A remote is a server that an admin named, and it is usually the site's own."""
SIGNATURE = "X-Dwd-Signature-256"
"""`sha256=` and the HMAC of the body in hex."""


@frozen
class Webhook:
    """Where to post to. `authority` (PEM) signed its certificate, where the system's do not do."""

    name: str
    url: str
    authority: bytes = b""
    secret: str = field(default="", repr=False)

    @property
    def remote(self) -> str:
        """The name for logs and errors. It lacks the path, which may be a secret."""
        return self.name.partition("/")[0]


class Poster(Protocol):
    """Tells webhooks."""

    async def post(self, webhook: Webhook, body: bytes) -> None:
        """Raises Unavailable notifying.webhook_failed unless it took the message."""
        ...


class HttpPoster:
    """A connection for each message: webhooks are told in batches, seconds apart."""

    async def post(self, webhook: Webhook, body: bytes) -> None:
        async with self._posted(webhook, body) as answer:
            if answer.status // 100 != 2:
                raise _failed(webhook, f"it returned status {answer.status}", status=answer.status)

    async def ask(self, webhook: Webhook, body: bytes, *, bytes_max: int) -> bytes:
        """Returns the body of an answer 200. Raises Conflict notifying.webhook_declined for any other answer, and
        Unavailable notifying.webhook_failed without a whole one.
        """
        async with self._posted(webhook, body) as answer:
            if answer.status != HTTPStatus.OK:
                raise _declined(webhook, f"returned status {answer.status}")
            if answer.content_length is None and "chunked" not in answer.headers.get("Transfer-Encoding", "").lower():
                raise _declined(webhook, "did not specify the length of its response")
            if any(one.lower() not in {"", "identity"} for one in answer.headers.getall("Content-Encoding", ())):
                raise _declined(webhook, "returned an encoded response, but only identity is accepted")
            received = bytearray()
            async for piece in answer.content.iter_any():
                received += piece
                if len(received) > bytes_max:
                    raise _declined(webhook, f"returned more than {bytes_max:,} bytes")
            return bytes(received)

    @asynccontextmanager
    async def _posted(self, webhook: Webhook, body: bytes) -> AsyncIterator[aiohttp.ClientResponse]:
        headers = {"Content-Type": "application/json"}
        if webhook.secret:
            headers[SIGNATURE] = "sha256=" + hmac.digest(webhook.secret.encode(), body, "sha256").hex()
        try:
            async with posted(
                webhook.url, body, headers=headers, reach=REACH, authority=webhook.authority, seconds=SECONDS
            ) as answer:
                yield answer
        except DwError as error:
            if not error.code.startswith("outgoing."):
                raise
            raise _failed(webhook, error.message) from error


def _failed(webhook: Webhook, why: str, **fields: int) -> Unavailable:
    return Unavailable(
        "notifying.webhook_failed",
        f"delivery to webhook {webhook.remote} failed: {why}",
        hint="delivery is retried until the webhook returns 2xx; check its address with `dwctl remote list`",
        **fields,
    )


def _declined(webhook: Webhook, why: str) -> Conflict:
    hint = "the request is retried later; the webhook must return 200 with Content-Length and no Content-Encoding"
    return Conflict("notifying.webhook_declined", f"webhook {webhook.remote} {why}", hint=hint)
