"""A crowd of slow clients for `bench_slow_clients`. Each has its own loopback address, and costs two calls a second."""

import asyncio
import socket
import ssl
import time
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from urllib.parse import urlsplit

import uvloop

from perf.api.abusive_client import raise_descriptor_limit

DOWNLOAD_BYTES_PER_SECOND, UPLOAD_BYTES_PER_SECOND = 16_000, 32_000
TICK_SECONDS = 0.5
SILENCE_SECONDS = 30.0
SEGMENT_BYTES, BUFFER_BYTES = 1_400, 32_768
"""Those of a slow line. With loopback's own, the kernel would absorb a whole transfer."""
SERVED, REFUSED = "served", "refused"
_NOT_READY = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)


@dataclass(frozen=True, slots=True, kw_only=True)
class Client:
    """Moves `size` bytes from `starts_at` on the monotonic clock. It then leaves, even if the object is longer."""

    number: int
    verb: str
    url: str
    size: int
    starts_at: float


@dataclass(slots=True)
class Outcomes:
    counts: Counter[str] = field(default_factory=Counter)
    """SERVED, REFUSED for a 503 with Retry-After, or the description of a failure."""
    refusal_seconds: list[float] = field(default_factory=list)


def run_crowd(clients: list[Client], authority: str | None) -> Outcomes:
    """Runs the clients to their ends. `authority` is the path of the certificate to trust."""
    raise_descriptor_limit()
    outcomes, tls = Outcomes(), ssl.create_default_context(cafile=authority) if authority else None

    async def run_client(client: Client) -> None:
        await asyncio.sleep(client.starts_at - time.monotonic())
        began, stage = time.monotonic(), "connect"
        try:
            with ExitStack() as closing:
                connection = await connect(client, tls, closing)
                stage = "request"
                response = await send_request(client, connection)
                stage = client.verb
                outcome = await transfer(client, connection, *response)
        except OSError as error:
            outcome = f"{stage} {type(error).__name__}"
        outcomes.counts[outcome] += 1
        if outcome == REFUSED:
            outcomes.refusal_seconds.append(time.monotonic() - began)

    async def run_all() -> None:
        await asyncio.gather(*map(run_client, clients))

    uvloop.run(run_all())
    return outcomes


async def connect(client: Client, tls: ssl.SSLContext | None, closing: ExitStack) -> socket.socket:
    url, connection = urlsplit(client.url), closing.enter_context(socket.socket())
    connection.setblocking(False)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, SEGMENT_BYTES)
    for option in (socket.SO_RCVBUF, socket.SO_SNDBUF):
        connection.setsockopt(socket.SOL_SOCKET, option, BUFFER_BYTES)
    connection.bind((f"127.1.{client.number // 250 % 256}.{client.number % 250 + 1}", 0))
    async with asyncio.timeout(SILENCE_SECONDS):
        await asyncio.get_running_loop().sock_connect(connection, (url.hostname, url.port))
    if tls is None:
        return connection
    secured = tls.wrap_socket(connection, server_hostname=url.hostname, do_handshake_on_connect=False)
    await retry(closing.enter_context(secured).do_handshake)
    return secured


async def send_request(client: Client, connection: socket.socket) -> tuple[int, bytes, bytes]:
    """Sends the request's head, and returns the first response as `read_head` does. Raises OSError."""
    url, is_upload = urlsplit(client.url), client.verb == "PUT"
    framing = f"Content-Length: {client.size}\r\nExpect: 100-continue\r\n" * is_upload
    request = f"{client.verb} {url.path}?{url.query} HTTP/1.1\r\nHost: {url.netloc}\r\n{framing}\r\n"
    await retry(partial(connection.send, request.encode()))
    return await read_head(connection)


async def transfer(client: Client, connection: socket.socket, status: int, head: bytes, body: bytes) -> str:
    """Moves the body if the request was admitted, and returns the outcome. Raises OSError."""
    if status == 503 and b"\r\nretry-after:" in head.lower():
        return REFUSED
    if status == 100:
        await move(lambda size: connection.send(bytes(size)), client.size, UPLOAD_BYTES_PER_SECOND)
        status, _, _ = await read_head(connection)
    elif status == 200:
        await move(lambda size: len(connection.recv(size)), client.size - len(body), DOWNLOAD_BYTES_PER_SECOND)
    return SERVED if status == 200 else f"{client.verb} {status}"


async def read_head(connection: socket.socket) -> tuple[int, bytes, bytes]:
    """Returns the status, the head, and the bytes of the body that came with it."""
    received = b""
    while b"\r\n\r\n" not in received:
        if not (more := await retry(partial(connection.recv, 2_048))):
            raise ConnectionAbortedError
        received += more
    head, _, body = received.partition(b"\r\n\r\n")
    return int(head.split()[1]), head, body


async def move(step: Callable[[int], int], size: int, bytes_per_second: int) -> None:
    began, moved = time.monotonic(), 0
    while moved < size:
        await asyncio.sleep(began + moved / bytes_per_second - time.monotonic())
        if not (count := await retry(partial(step, min(size - moved, int(bytes_per_second * TICK_SECONDS))))):
            raise ConnectionAbortedError
        moved += count


async def retry[Result](call: Callable[[], Result]) -> Result:
    """Repeats a call on a socket until that is ready. Raises TimeoutError after SILENCE_SECONDS."""
    deadline, pause = time.monotonic() + SILENCE_SECONDS, 0.02
    while time.monotonic() < deadline:
        try:
            return call()
        except _NOT_READY:
            pause = min(2 * pause, TICK_SECONDS)
        await asyncio.sleep(pause)
    raise TimeoutError
