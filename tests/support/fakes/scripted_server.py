"""An S3 server that answers what a test tells it to: one scripted answer a request, in order, the last one for ever.

It has no S3 behaviour of its own. Each test module cites the sources of the answers that it scripts.
Source: AWS S3 API Reference, "Error responses", for the document that `error` makes.
"""

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from aiohttp import web

from dwd.objects.s3client.bucket import HttpBucket
from dwd.objects.s3client.core.address import ServerAddress
from dwd.objects.s3client.core.requests import Keys
from dwd.objects.s3client.credentials import Credentials, FixedCredentials
from dwd.objects.s3client.probe import MemoryFeatures
from dwd.objects.s3client.server import Server
from dwd.runtime.clock import SystemClock

MODIFIED = "Wed, 28 Oct 2009 22:32:00 GMT"
SECRET = "a very secret key"


@dataclass(frozen=True, slots=True, kw_only=True)
class Scripted:
    """`cut`: only so many bytes of the body are sent before the connection breaks."""

    status: int = 200
    body: bytes = b""
    headers: Mapping[str, str] = field(default_factory=dict)
    cut: int | None = None
    chunked: bool = False
    """The body is sent without a length."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Seen:
    """A request as it came."""

    method: str
    target: str
    headers: Mapping[str, str]
    body: bytes


def error(code: str, message: str = "told so", *, status: int = 400, more: str = "", **headers: str) -> Scripted:
    """An error document."""
    text = f'<?xml version="1.0"?>\n<Error><Code>{code}</Code><Message>{message}</Message>{more}</Error>'
    return Scripted(
        status=status, body=text.encode(), headers={name.replace("_", "-"): v for name, v in headers.items()}
    )


class NoChance:
    """A `Rng` by which nobody ever waits."""

    def uniform(self, low: float, high: float) -> float:
        return 0.0

    def below(self, bound: int) -> int:
        return 0

    def bits(self, count: int) -> int:
        return 0

    def token_bytes(self, count: int) -> bytes:
        return bytes(count)


@asynccontextmanager
async def scripted(
    answers: Sequence[Scripted], *, credentials: Credentials | None = None, store: MemoryFeatures | None = None
) -> AsyncIterator[tuple[HttpBucket, list[Seen]]]:
    """A client of the bucket "bkt" there, and what it asked so far."""
    seen: list[Seen] = []
    runner = web.AppRunner(_application(list(answers), seen))
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0)
    await site.start()
    port = runner.addresses[0][1]
    keys = credentials or FixedCredentials(Keys(access_key="AKID", secret_key=SECRET))
    try:
        async with Server(clock=SystemClock(), rng=NoChance()) as server:
            yield HttpBucket(server, keys, ServerAddress(endpoint=f"http://127.0.0.1:{port}"), "bkt", store), seen
    finally:
        await runner.cleanup()


def _application(left: list[Scripted], seen: list[Seen]) -> web.Application:
    async def answer(request: web.Request) -> web.StreamResponse:
        body = await request.read()
        headers = {name.lower(): value for name, value in request.headers.items()}
        seen.append(Seen(method=request.method, target=request.raw_path, headers=headers, body=body))
        said = left.pop(0) if len(left) > 1 else left[0]
        response = web.StreamResponse(
            status=said.status,
            headers={**({} if said.chunked else {"content-length": str(len(said.body))}), **said.headers},
        )
        await response.prepare(request)
        if request.method != "HEAD":
            await response.write(said.body if said.cut is None else said.body[: said.cut])
        if said.cut is not None and request.transport is not None:
            request.transport.close()
        return response

    application = web.Application(client_max_size=16 << 20)
    application.router.add_route("*", "/{path:.*}", answer)
    return application
