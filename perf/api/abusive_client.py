"""An S3 client that behaves as badly as it can, to measure what that does to others.

Until it is ended it does all of this at once, each again as soon as the server has put an end to it:

* keep thousands of connections that sent half of a head, and send each a byte more every second;
* upload bodies in aws-chunks of one byte;
* send 4 MiB of `<a/>` where a document is wanted;
* download a large object at one byte a second, and upload one at one byte a second, many times at once.

`perf/api/bench_abusive_clients.py` runs it as a process of its own: `python -m perf.api.abusive_client JSON`. Ended by
SIGTERM it prints, as JSON, how often it did what.
"""

import asyncio
import json
import os
import resource
import signal
import socket
import sys
import time
import urllib.parse
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import Any

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

MIB = 1024 * 1024
HALF = b"GET /rude/polite HTTP/1.1\r\nHost: x\r\nX-Amz-Meta-Never: "
CHUNKS = 64 * 1024
ELEMENTS = 1024 * 1024
"""`<a/>` so many times: 4 MiB."""
SLOW_BYTES = 16 * MIB
"""Size of what is read and written a byte at a time."""
OPENINGS_A_SECOND = 1_000
ANSWER_SECONDS = 20.0
PAUSE_SECONDS = 0.05
RECEIVE_BUFFER = 4_096
"""So small that the server cannot leave the object to the kernel."""
NICE = 10
"""Where processors are scarce the polite client comes first: the server is measured, not the machine."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Rudeness:
    """What to do, and to whom. `slow_key` names a stored object of SLOW_BYTES; `source` is the client's own address."""

    endpoint: str
    access_key: str
    secret_key: str
    region: str
    bucket: str
    slow_key: str
    half_sent: int
    slow_readers: int
    slow_writers: int
    source: str

    @property
    def address(self) -> tuple[str, int]:
        where = urllib.parse.urlsplit(self.endpoint)
        return where.hostname or "127.0.0.1", where.port or 80

    def signed(self, method: str, path: str, headers: Mapping[str, str], length: int) -> bytes:
        """Return the head of a request whose body has `length` bytes; `headers` say how they are to be verified."""
        request = AWSRequest(method=method, url=f"{self.endpoint}{path}", headers=dict(headers))
        _Signer(Credentials(self.access_key, self.secret_key), "s3", self.region).add_auth(request)
        host, port = self.address
        lines = [f"{method} {path} HTTP/1.1", f"Host: {host}:{port}", f"Content-Length: {length}"]
        lines += [f"{name}: {value}" for name, value in request.headers.items()]
        return ("\r\n".join(lines) + "\r\n\r\n").encode()


class _Signer(S3SigV4Auth):  # type: ignore[misc]  # botocore has no types
    """Signs what is said of the payload, whatever it is."""

    def _modify_request_before_signing(self, request: Any) -> None:
        said = request.headers["X-Amz-Content-SHA256"]
        super()._modify_request_before_signing(request)
        del request.headers["X-Amz-Content-SHA256"]
        request.headers["X-Amz-Content-SHA256"] = said

    def payload(self, request: Any) -> str:
        return str(request.headers["X-Amz-Content-SHA256"])


PLAIN = {"X-Amz-Content-SHA256": "UNSIGNED-PAYLOAD"}
CHUNKED = {
    "X-Amz-Content-SHA256": "STREAMING-UNSIGNED-PAYLOAD-TRAILER",
    "X-Amz-Decoded-Content-Length": str(CHUNKS),
    "Content-Encoding": "aws-chunked",
}


async def connect(rudeness: Rudeness) -> socket.socket:
    """Open a connection that takes in little at a time. Raises OSError."""
    made = socket.socket()
    try:
        made.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER)
        made.setblocking(False)
        made.bind((rudeness.source, 0))
        await asyncio.get_running_loop().sock_connect(made, rudeness.address)
    except BaseException:
        made.close()
        raise
    return made


async def keep_half_sent(rudeness: Rudeness, done: Counter[str]) -> None:
    """Hold connections with half of a head; each gets a byte more every second."""
    held: list[socket.socket] = []
    while True:
        began = time.monotonic()
        held = [each for each in held if _goes_on(each)]
        for _ in range(min(OPENINGS_A_SECOND, rudeness.half_sent - len(held))):
            with suppress(OSError):
                made = await connect(rudeness)
                held.append(made)
                made.send(HALF)
                done["half_sent"] += 1
        await asyncio.sleep(max(0.0, 1.0 - (time.monotonic() - began)))


def _goes_on(connection: socket.socket) -> bool:
    """Send a byte more; False, and the connection is closed, once the server has ended it."""
    try:
        connection.send(b"x")
        with suppress(BlockingIOError):
            connection.recv(1, socket.MSG_PEEK)
            connection.close()  # an answer, or the end
            return False
    except OSError:
        connection.close()
        return False
    return True


async def send_document(rudeness: Rudeness) -> None:
    body = b"<a>" + b"<a/>" * ELEMENTS + b"</a>"
    await _send_all(rudeness, rudeness.signed("PUT", f"/{rudeness.bucket}?versioning=", PLAIN, len(body)) + body)


async def send_tiny_chunks(rudeness: Rudeness) -> None:
    body = b"1\r\nx\r\n" * CHUNKS + b"0\r\n\r\n"
    await _send_all(rudeness, rudeness.signed("PUT", f"/{rudeness.bucket}/chunks", CHUNKED, len(body)) + body)


async def _send_all(rudeness: Rudeness, request: bytes) -> None:
    loop = asyncio.get_running_loop()
    with closing(await connect(rudeness)) as connection:
        async with asyncio.timeout(ANSWER_SECONDS):
            with suppress(ConnectionError):  # it was refused before all was sent
                await loop.sock_sendall(connection, request)
            await loop.sock_recv(connection, 1_024)


async def read_slowly(rudeness: Rudeness) -> None:
    loop = asyncio.get_running_loop()
    with closing(await connect(rudeness)) as connection:
        await loop.sock_sendall(connection, rudeness.signed("GET", f"/{rudeness.bucket}/{rudeness.slow_key}", PLAIN, 0))
        for _ in range(SLOW_BYTES):
            if not await loop.sock_recv(connection, 1):
                return
            await asyncio.sleep(1.0)


async def write_slowly(rudeness: Rudeness) -> None:
    loop = asyncio.get_running_loop()
    with closing(await connect(rudeness)) as connection:
        await loop.sock_sendall(connection, rudeness.signed("PUT", f"/{rudeness.bucket}/slow", PLAIN, SLOW_BYTES))
        for _ in range(SLOW_BYTES):
            await loop.sock_sendall(connection, b"x")
            await asyncio.sleep(1.0)


async def again_and_again(deed: Callable[[Rudeness], Awaitable[None]], rudeness: Rudeness, done: Counter[str]) -> None:
    while True:
        done[deed.__name__] += 1
        with suppress(OSError, TimeoutError):
            await deed(rudeness)
        await asyncio.sleep(PAUSE_SECONDS)


async def be_rude(rudeness: Rudeness) -> None:
    """Do all of it until SIGTERM, then print how often."""
    done: Counter[str] = Counter()
    deeds = [send_document, send_tiny_chunks]
    deeds += [read_slowly] * rudeness.slow_readers + [write_slowly] * rudeness.slow_writers
    running = [asyncio.ensure_future(keep_half_sent(rudeness, done))]
    running += [asyncio.ensure_future(again_and_again(deed, rudeness, done)) for deed in deeds]
    told = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, told.set)
    stopping = asyncio.ensure_future(told.wait())
    ended, _ = await asyncio.wait([stopping, *running], return_when=asyncio.FIRST_COMPLETED)
    for each in ended:
        each.result()  # raises what went wrong
    sys.stdout.write(json.dumps(done))
    sys.stdout.flush()
    os._exit(0)  # thousands of connections end with the process


def raise_descriptor_limit() -> None:
    """Let this process have as many connections as the system allows."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


if __name__ == "__main__":
    os.nice(NICE)
    raise_descriptor_limit()
    asyncio.run(be_rude(Rudeness(**json.loads(sys.argv[1]))))
