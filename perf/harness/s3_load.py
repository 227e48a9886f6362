"""One client process that loads S3: as many requests at once as asked for, spread over all endpoints.

The client is `obstore` (Rust), which costs little of the two cores it shares with the cluster. `run` starts a process
of this module, which takes a JSON `Load` on its input and prints a JSON `Result`.
"""

import asyncio
import contextlib
import dataclasses
import hashlib
import json
import os
import random
import subprocess
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

import obstore
from obstore.store import S3Store

MIB = 1024 * 1024
SINGLE_BYTES_MAX = 16 * MIB
"""Larger objects are stored in parts of this size, as real clients do."""
WHOLE_BYTES_MAX = MIB
"""Larger objects are read in pieces of this size, which costs the client least."""
PARTS_AT_ONCE = 4
TIMEOUT = "120s"
PAGE_KEYS = 1_000
OFFSETS = 4096
STRIDE = 2_654_435_761
"""A prime, so that its multiples visit every stored object once."""
ENVIRONMENT = {
    "TOKIO_WORKER_THREADS": "2",
    "MALLOC_MMAP_THRESHOLD_": str(32 * MIB),
    "MALLOC_TRIM_THRESHOLD_": str(1024 * MIB),
}
"""The client keeps its buffers: paging them in anew would take processor time from the servers."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Load:
    """`verb` is "put", "get", "delete" or "list". Ends after `seconds` or `count` operations, whichever comes first."""

    endpoints: Sequence[str]
    access_key: str
    secret_key: str
    token: str = ""
    """That of a session."""
    region: str
    bucket: str
    prefix: str
    verb: str
    size: int
    concurrency: int
    seconds: float
    count: int
    stored: int = 0
    """For "get" and "list": objects 0 … stored-1 exist. One operation of "list" reads all their keys."""
    first: int = 0
    """The number of the first object."""
    abandon: bool = False
    """Gives up what is under way after `seconds`, instead of waiting for it."""
    pause_seconds: float = 0.0
    """Each worker waits so long after each operation."""
    authority: str = ""
    """The certificate to trust, in PEM."""
    hashed: bool = False
    """Uses the keys of `perf.harness.seeding`, and reads them in an order that is unrelated to the order of writing."""


@dataclass(slots=True, kw_only=True)
class Result:
    """`latencies` in seconds, one an operation that succeeded; `cpu` is this client's own."""

    seconds: float = 0.0
    cpu: float = 0.0
    latencies: list[float] = field(default_factory=list)
    ended: list[float] = field(default_factory=list)
    """For each latency, the seconds from the start of the load to the end of that operation."""
    errors: list[str] = field(default_factory=list)


def hash_key(prefix: str, number: int) -> str:
    return f"{prefix}/{hashlib.md5(number.to_bytes(8), usedforsecurity=False).hexdigest()}"


def make_noise(prefix: str, size: int) -> memoryview:
    """Returns the bytes of all objects under the prefix. Object n has `size` of them, from n modulo OFFSETS."""
    return memoryview(random.Random(prefix).randbytes(size + OFFSETS))


class Client:
    """Worker n talks to endpoint n modulo their number, so that every daemon is a gateway to some."""

    def __init__(self, load: Load) -> None:
        self._load = load
        self._stores = [_store(load, url) for url in load.endpoints]
        self._content = make_noise(load.prefix, load.size)
        self._next = 0
        self._result = Result()

    async def run(self) -> Result:
        began, cpu = time.perf_counter(), time.process_time()
        self._ends = began + self._load.seconds
        workers = (self._worker(self._stores[n % len(self._stores)]) for n in range(self._load.concurrency))
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(self._load.seconds if self._load.abandon else None):
                await asyncio.gather(*workers)
        self._result.seconds = time.perf_counter() - began
        self._result.cpu = time.process_time() - cpu
        return self._result

    async def _worker(self, store: S3Store) -> None:
        load, result = self._load, self._result
        operation = {"put": self._put, "get": self._get, "delete": self._delete, "list": self._list}[load.verb]
        while self._next < load.count and time.perf_counter() < self._ends:
            number = load.first + self._next
            self._next += 1
            began = time.perf_counter()
            try:
                await operation(store, number)
            except (OSError, ValueError, obstore.exceptions.BaseError) as error:
                result.errors.append(repr(error)[:1_000])
            else:
                result.latencies.append(time.perf_counter() - began)
                result.ended.append(time.perf_counter() - self._ends + load.seconds)
            if load.pause_seconds:
                await asyncio.sleep(load.pause_seconds)

    def _get_key(self, number: int) -> str:
        return hash_key(self._load.prefix, number) if self._load.hashed else f"{self._load.prefix}/{number}"

    async def _put(self, store: S3Store, number: int) -> None:
        start = number % OFFSETS
        content = self._content[start : start + self._load.size]
        single = self._load.size <= SINGLE_BYTES_MAX
        await obstore.put_async(
            store,
            self._get_key(number),
            content,
            use_multipart=not single,
            chunk_size=SINGLE_BYTES_MAX,
            max_concurrency=PARTS_AT_ONCE,
        )

    async def _get(self, store: S3Store, number: int) -> None:
        number = number * (STRIDE if self._load.hashed else 1) % self._load.stored
        answer = await obstore.get_async(store, self._get_key(number))
        if self._load.size <= WHOLE_BYTES_MAX:
            content = memoryview(await answer.bytes_async())
            size, first = len(content), bytes(content[:16])
        else:
            size, first = 0, b""
            async for chunk in answer.stream(min_chunk_size=WHOLE_BYTES_MAX):
                first = first or bytes(memoryview(chunk)[:16])
                size += len(chunk)
        if size != self._load.size or first != self._content[number % OFFSETS :][: min(16, self._load.size)]:
            raise ValueError(f"object {number} came back wrong")

    async def _delete(self, store: S3Store, number: int) -> None:
        await obstore.delete_async(store, self._get_key(number))

    async def _list(self, store: S3Store, _number: int) -> None:
        keys = sum([len(page) async for page in obstore.list(store, self._load.prefix, chunk_size=PAGE_KEYS)])
        if keys != self._load.stored:
            raise ValueError(f"{keys} of {self._load.stored} keys were listed")


def run(load: Load) -> Result:
    """Load from a process of its own."""
    done = subprocess.run(
        [sys.executable, __file__],
        input=json.dumps(dataclasses.asdict(load)),
        stdout=subprocess.PIPE,
        text=True,
        env=ENVIRONMENT | dict(os.environ),
        check=False,
    )
    if done.returncode != 0:
        sys.exit(f"the client failed ({done.returncode})")
    return Result(**json.loads(done.stdout))


def _store(load: Load, url: str) -> Any:
    trust: Any = {"root_certificate": load.authority} if load.authority else {}
    session: Any = {"session_token": load.token} if load.token else {}
    return S3Store(
        load.bucket,
        endpoint=url,
        access_key_id=load.access_key,
        secret_access_key=load.secret_key,
        region=load.region,
        virtual_hosted_style_request=False,
        disable_bulk_delete=True,
        client_options={"allow_http": True, "timeout": TIMEOUT, **trust},
        retry_config={"max_retries": 0},
        **session,
    )


if __name__ == "__main__":
    asked = Load(**json.load(sys.stdin))
    sys.stdout.write(json.dumps(dataclasses.asdict(asyncio.run(Client(asked).run()))))
    sys.stdout.flush()
    os._exit(0)  # the client's own threads may still end a request, and abort when the interpreter goes first
