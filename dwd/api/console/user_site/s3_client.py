"""Sends signed S3 requests to this node's S3 server, without a socket.

Policies, the middleware and access logs see them as the user's own, with the browser's address and TLS version.
"""

import asyncio
from contextlib import suppress

from dwd.api.console.context import UserServices
from dwd.api.rest.mounts import MountRequest
from dwd.api.s3.body import BodySource
from dwd.api.s3.exchange import Reply
from dwd.api.s3.telemetry import AccessRecord
from dwd.base.backoff import exponential
from dwd.base.errors import Busy, InvalidArgument
from dwd.objects.access.facts import RequestFacts
from dwd.objects.s3client.core.address import ServerAddress
from dwd.objects.s3client.core.requests import Keys, Request, Signer
from dwd.objects.s3protocol.signing import ALGORITHM

_HOST = "console.invalid"
_ORIGIN = f"http://{_HOST}"
_PROBE_SECONDS = 60
_RETRIES = 10


class LocalS3Client:
    """Acts for one console request. Its methods raise the errors of the S3 operations."""

    def __init__(self, services: UserServices, keys: Keys, incoming: MountRequest) -> None:
        self._server, self._keys, self._request_id = services.s3, keys, incoming.record.request_id
        self._sender = incoming.client or incoming.record.sender
        self._address = ServerAddress(endpoint=_ORIGIN, region=services.node.s3().region)
        self._headers = {"host": _HOST, "user-agent": incoming.head.headers.get("user-agent", "")}

    async def send(self, bucket: str, request: Request, body: BodySource | None = None) -> Reply:
        """Executes a request. With a `body`, it must have `streams` set, and the header content-length."""
        if request.method != "GET" and not request.key:  # it would create or delete the bucket
            raise InvalidArgument("console.no_key", "no object was specified", hint="reload the page")
        return await self._sign_and_execute(bucket, request, body)

    async def change_bucket(self, bucket: str, method: str) -> None:
        """Creates a bucket with PUT, or deletes it with DELETE."""
        _ = await self._sign_and_execute(bucket, Request(method=method), None)

    async def _sign_and_execute(self, bucket: str, request: Request, body: BodySource | None) -> Reply:
        signed = Signer(bucket).sign(request, self._address, self._keys, unix_seconds=self._now_seconds())
        headers = {"content-length": str(len(request.document)), **signed.headers}
        return await self._execute(request.method, signed.url, headers, body or _Document(request.document))

    async def send_with_retries(self, bucket: str, request: Request) -> Reply:
        """Executes a request, and repeats it after SlowDown. The work on one folder can exceed a user's rate limit."""
        for attempt in range(_RETRIES):
            with suppress(Busy):
                return await self.send(bucket, request)
            await asyncio.sleep(exponential(attempt, first=0.1, longest=2.0))
        return await self.send(bucket, request)

    async def try_link(self, bucket: str, key: str) -> None:
        """Raises the error with which a presigned link to the object would be refused."""
        request, now = Request(method="HEAD", key=key), self._now_seconds()
        url = Signer(bucket).presign(request, self._address, self._keys, unix_seconds=now, lasts_seconds=_PROBE_SECONDS)
        _ = await self._execute(request.method, url, {}, _Document(b""))

    def build_facts(self) -> RequestFacts:
        """Returns what policy conditions see of all these requests."""
        return RequestFacts(
            address=self._sender.address,
            tls_version=self._sender.proxy_tls_version or self._sender.tls_version,
            proxy_tls=self._sender.proxy_tls,
            is_address_unverified=self._sender.is_unverified,
            headers=self._headers,
            unix_ms=self._server.clock.unix_ms(),
            region=self._address.region,
            auth_type="REST-HEADER",
            signature_version=ALGORITHM,
        )

    async def _execute(self, method: str, url: str, headers: dict[str, str], body: BodySource) -> Reply:
        record = AccessRecord(request_id=self._request_id, method=method, sender=self._sender)
        return await self._server.serve_local(url.removeprefix(_ORIGIN), self._headers | headers, body, record)

    def _now_seconds(self) -> int:
        return self._server.clock.unix_ms() // 1_000


class _Document:
    ready = True

    def __init__(self, content: bytes) -> None:
        self._content = content

    async def read(self) -> bytes:
        content, self._content = self._content, b""
        return content
