"""A gateway over objects in memory on a free port, and ways to talk to it: raw requests signed by botocore (an
independent implementation of the algorithm), or real clients in other threads and processes.
"""

import asyncio
import threading
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials as BotoKeys

from dwd.api.s3.main_server import MainServer
from dwd.api.s3.options import GatewayOptions
from dwd.api.s3.server import S3Server
from dwd.meta.core.control.commands import CreateUser
from dwd.net.middleware.chain import Middleware
from dwd.objects.authentication import Credential, Credentials
from dwd.objects.ports import Objects
from dwd.objects.values import Caller
from dwd.runtime.clock import SystemClock
from tests.support.fakes.memory_credentials import MemoryCredentials
from tests.support.fakes.memory_objects import MemoryObjects
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import object_node

ACCESS_KEY = "AKIDEXAMPLE"
SECRET_KEY = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY"
OTHER_ACCESS_KEY = "AKIDOTHER"
OTHER_SECRET_KEY = "another secret"
ALICE = Caller(user="alice", access_key=ACCESS_KEY, admin=False)
BOB = Caller(user="bob", access_key=OTHER_ACCESS_KEY, admin=False)


def credentials() -> MemoryCredentials:
    return MemoryCredentials(
        Credential(caller=ALICE, secret=SECRET_KEY), Credential(caller=BOB, secret=OTHER_SECRET_KEY)
    )


class _Signer(S3SigV4Auth):  # type: ignore[misc]  # botocore has no types
    """Leaves alone what a test says of its payload, which botocore would compute anew."""

    def _modify_request_before_signing(self, request: Any) -> None:
        said = request.headers.get("x-amz-content-sha256")
        super()._modify_request_before_signing(request)
        if said is not None:
            request.headers.replace_header("x-amz-content-sha256", said)


@dataclass(slots=True)
class Answer:
    status: int
    headers: dict[str, str]
    body: bytes
    closed: bool = False


@dataclass(slots=True)
class Gateway:
    """A running gateway, and one connection to it that is opened when first used."""

    port: int
    server: S3Server
    objects: Objects
    region: str = "us-east-1"
    reader: asyncio.StreamReader | None = field(default=None)
    writer: asyncio.StreamWriter | None = field(default=None)

    async def send(self, data: bytes) -> None:
        if self.writer is None:
            self.reader, self.writer = await asyncio.open_connection("127.0.0.1", self.port)
        self.writer.write(data)
        await self.writer.drain()

    def push(self, data: bytes) -> None:
        """Hand over bytes that may never be taken: to be read or refused while they are on their way."""
        assert self.writer is not None
        self.writer.write(data)

    async def receive(self, *, method: str = "GET", seconds: float = 20) -> Answer:
        async with asyncio.timeout(seconds):
            reader = self.reader
            assert reader is not None
            raw = await reader.readuntil(b"\r\n\r\n")
            lines = raw.decode().split("\r\n")
            headers = {}
            for line in lines[1:-2]:
                name, _, value = line.partition(":")
                headers[name.lower()] = value.strip()
            status = int(lines[0].split(" ")[1])
            bodiless = method == "HEAD" or status in {100, 204, 304}
            body = b"" if bodiless else await reader.readexactly(int(headers["content-length"]))
            closed = headers.get("connection", "").lower() == "close" or lines[0].startswith("HTTP/1.0")
            if closed:
                self.forget()
            return Answer(status, headers, body, closed)

    async def call(
        self,
        method: str,
        target: str,
        body: bytes = b"",
        headers: Mapping[str, str] | None = None,
        *,
        secret: str = SECRET_KEY,
        access_key: str = ACCESS_KEY,
    ) -> Answer:
        await self.send(self.signed(method, target, body, headers, secret=secret, access_key=access_key) + body)
        return await self.receive(method=method)

    def signed(
        self,
        method: str,
        target: str,
        body: bytes = b"",
        headers: Mapping[str, str] | None = None,
        *,
        secret: str = SECRET_KEY,
        access_key: str = ACCESS_KEY,
        length: int | None = None,
        host: str = "",
    ) -> bytes:
        """The head of a signed request."""
        host = host or f"127.0.0.1:{self.port}"
        request = AWSRequest(method=method, url=f"http://{host}{target}", headers=dict(headers or {}), data=body)
        _Signer(BotoKeys(access_key, secret), "s3", self.region).add_auth(request)
        lines = [f"{method} {target} HTTP/1.1", f"Host: {host}"]
        lines += [f"{name}: {value}" for name, value in request.headers.items()]
        if length is not None or body or method in {"PUT", "POST"}:
            lines.append(f"Content-Length: {len(body) if length is None else length}")
        return ("\r\n".join(lines) + "\r\n\r\n").encode()

    def forget(self) -> None:
        if self.writer is not None:
            self.writer.close()
        self.reader = self.writer = None


@asynccontextmanager
async def gateway(
    options: GatewayOptions | None = None,
    objects: Objects | None = None,
    keys: Credentials | None = None,
    main_server: MainServer | None = None,
    middleware: Middleware | None = None,
) -> AsyncIterator[Gateway]:
    """On this event loop. Without `keys` those of ALICE and BOB open it."""
    clock = SystemClock()
    store = objects if objects is not None else MemoryObjects(clock)
    options = options or GatewayOptions(port=0)
    server = S3Server(store, keys or credentials(), clock, options, main_server, middleware)
    running = Gateway(port=await server.start(), server=server, objects=store, region=options.region)
    try:
        yield running
    finally:
        running.forget()
        await server.stop(0.1)


@contextmanager
def gateway_in_thread(options: GatewayOptions | None = None, *, node_at: Path | None = None) -> Iterator[int]:
    """On an event loop of its own, for clients that block; the port. Objects are in memory, or with `node_at` those of
    a real node there, whose users are the ones that have keys.
    """
    ready = threading.Event()
    ports: list[int] = []
    loop = asyncio.new_event_loop()
    stop = asyncio.Event()

    async def serve() -> None:
        async with AsyncExitStack() as stack:
            objects = None
            if node_at is not None:
                node = await stack.enter_async_context(object_node(node_at))
                for one in (ALICE, BOB):
                    await node.meta.control(CreateUser(name=one.user), deadline=soon())
                objects = node.service
            running = await stack.enter_async_context(gateway(options, objects))
            ports.append(running.port)
            ready.set()
            await stop.wait()

    thread = threading.Thread(target=lambda: loop.run_until_complete(serve()), daemon=True)
    thread.start()
    try:
        assert ready.wait(20)
        yield ports[0]
    finally:
        loop.call_soon_threadsafe(stop.set)
        thread.join(20)
        loop.close()
