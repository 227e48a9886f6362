"""Posts to webhooks, with a short timeout and a limit on the response size.

If the webhook has a secret, each request is signed with an HMAC.
"""

import hmac
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import field
from http import HTTPStatus
from typing import Protocol
from urllib.parse import quote, unquote, urlsplit

import aiohttp

from dwd.base.errors import Conflict, DwError, Unavailable
from dwd.base.frozen import frozen
from dwd.net.http.egress import PRIVATE, EgressPolicy, posted

SECONDS = 10.0
"""The timeout of one whole request."""
REACH = EgressPolicy(networks=PRIVATE)
"""The networks that webhook requests may reach.

Private networks are allowed, because an administrator registers each webhook, and most webhooks are on site.
"""
SIGNATURE = "X-Dwd-Signature-256"
"""The header that holds `sha256=` followed by the body's HMAC in hex."""


@frozen
class Webhook:
    """A webhook endpoint. `authority` is its CA certificate (PEM), if the system's CAs do not cover it."""

    name: str
    url: str
    authority: bytes = b""
    secret: str = field(default="", repr=False)
    as_minio: bool = False
    """Whether it gets MinIO's event format, with `secret` as a bearer token instead of a signature."""

    @property
    def remote(self) -> str:
        """The webhook's name for logs and errors. It omits the URL path, which may be a secret."""
        return self.name.partition("/")[0]


class Poster(Protocol):
    """Delivers messages to webhooks."""

    async def post(self, webhook: Webhook, body: bytes) -> None:
        """Sends a message. Raises Unavailable notifying.webhook_failed unless the webhook accepts it."""
        ...


class HttpPoster:
    """Posts to webhooks over HTTP. Each message opens a new connection, because batches are seconds apart."""

    async def post(self, webhook: Webhook, body: bytes) -> None:
        async with self._send_request(webhook, body) as answer:
            if answer.status // 100 != 2:
                raise _build_delivery_error(webhook, f"it returned status {answer.status}", status=answer.status)

    async def ask(self, webhook: Webhook, body: bytes, *, bytes_max: int) -> bytes:
        """Posts `body` and returns the body of the 200 response.

        Raises Conflict notifying.webhook_declined for any other response, and Unavailable notifying.webhook_failed if
        no complete response arrives.
        """
        async with self._send_request(webhook, body) as answer:
            if answer.status != HTTPStatus.OK:
                raise _build_declined_error(webhook, f"returned status {answer.status}")
            if answer.content_length is None and "chunked" not in answer.headers.get("Transfer-Encoding", "").lower():
                raise _build_declined_error(webhook, "did not specify the length of its response")
            if any(
                encoding.lower() not in {"", "identity"} for encoding in answer.headers.getall("Content-Encoding", ())
            ):
                raise _build_declined_error(webhook, "returned an encoded response, but only identity is accepted")
            received = bytearray()
            async for chunk in answer.content.iter_any():
                received += chunk
                if len(received) > bytes_max:
                    raise _build_declined_error(webhook, f"returned more than {bytes_max:,} bytes")
            return bytes(received)

    @asynccontextmanager
    async def _send_request(self, webhook: Webhook, body: bytes) -> AsyncIterator[aiohttp.ClientResponse]:
        headers = {"Content-Type": "application/json"}
        if webhook.as_minio and webhook.secret:
            has_scheme = " " in webhook.secret
            headers["Authorization"] = webhook.secret if has_scheme else f"Bearer {webhook.secret}"
        elif webhook.secret:
            headers[SIGNATURE] = "sha256=" + hmac.digest(webhook.secret.encode(), body, "sha256").hex()
        try:
            async with posted(
                webhook.url, body, headers=headers, reach=REACH, authority=webhook.authority, seconds=SECONDS
            ) as answer:
                yield answer
        except DwError as error:
            if not error.code.startswith("outgoing."):
                raise
            raise _build_delivery_error(webhook, error.message) from error


def build_webhook_url(address: str, path: str) -> str:
    """Appends a rule's path to a remote's address. It cannot lead out of the address's own path."""
    parts = urlsplit(address)
    if not parts.path:
        return f"{address}/{path}"
    if not path:
        return address
    path, _, query = path.partition("#")[0].partition("?")
    segments = [quote(segment, safe=":@=,+") for segment in unquote(path).split("/") if segment != ".."]
    joined = "/".join([parts.path.removesuffix("/"), *segments])
    return parts._replace(path=joined, query="&".join(filter(None, (parts.query, query)))).geturl()


def _build_delivery_error(webhook: Webhook, why: str, **fields: int) -> Unavailable:
    return Unavailable(
        "notifying.webhook_failed",
        f"delivery to webhook {webhook.remote} failed: {why}",
        hint="delivery is retried until the webhook returns 2xx; check its address with `dwctl remote list`",
        **fields,
    )


def _build_declined_error(webhook: Webhook, why: str) -> Conflict:
    hint = "the request is retried later; the webhook must return 200 with Content-Length and no Content-Encoding"
    return Conflict("notifying.webhook_declined", f"webhook {webhook.remote} {why}", hint=hint)
