"""S3 clients behind a load balancer, which note every attempt and remember what they were promised.

The clients ask at a fixed rate, whether or not earlier requests were answered, so a pause shows in full.
The balancer sends each request to the next node whose `/health/ready` said yes. A client tries three times at most,
as the AWS SDKs do, and waits as they do in between.
"""

import asyncio
import itertools
import random
import threading
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any

import aiohttp
import obstore
from obstore.exceptions import BaseError
from obstore.store import S3Store

from perf.demos.terminal import content
from perf.harness.federation import store_of

BACKOFF_SECONDS = (0.05, 0.2)
"""The waits before the second and the third attempt."""
PROBE_SECONDS, PROBE_UNREADY_SECONDS = 0.25, 0.05
PROBE_TIMEOUT = aiohttp.ClientTimeout(total=2)
UNDER_WAY_MAX = 256
PART_BYTES = 5 << 20
MULTIPART_EVERY = 500
"""Of so many requests one is an upload in two parts."""
MIX = {"put": 30, "get": 60, "delete": 5, "list": 5}
Work = Callable[[S3Store], Awaitable[None]]


class Door(StrEnum):
    """What the balancer's probe found."""

    READY = "ready"
    UNREADY = "unready"
    CLOSED = "closed"


@dataclass(frozen=True, slots=True, kw_only=True)
class Change:
    at: float
    node: str
    door: Door


@dataclass(frozen=True, slots=True, kw_only=True)
class Miss:
    """An attempt that failed."""

    node: str
    error: str

    @property
    def refused(self) -> bool:
        """Whether the node took no connection, so that it never saw the request."""
        return "ConnectionRefused" in self.error


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """What one caller of the SDK saw. `seconds` holds all attempts, and the waits between them."""

    at: float
    verb: str
    seconds: float
    misses: tuple[Miss, ...]

    @property
    def failed(self) -> bool:
        return len(self.misses) > len(BACKOFF_SECONDS)


@dataclass(slots=True, kw_only=True)
class Seen:
    """All that clients and balancer saw. Times are those of `time.monotonic`."""

    requests: list[Request] = field(default_factory=list)
    changes: list[Change] = field(default_factory=list)
    wrong: list[str] = field(default_factory=list)
    """Answers that broke a promise: other bytes, a lost object, or a deleted one that came back."""


class Traffic:
    """Clients that work in a thread for the time of a `with` block. The bucket exists and is theirs alone."""

    def __init__(self, cluster: Mapping[str, Any], bucket: str, *, rate: float = 30.0) -> None:
        """`cluster` is what cluster.json holds, and `rate` is in requests a second."""
        self.seen = Seen()
        self._nodes = {node["name"]: node for node in cluster["nodes"]}
        self._stores = {
            name: store_of({**cluster["s3"], "endpoint": f"http://{node['s3']}"}, bucket)
            for name, node in self._nodes.items()
        }
        self._rate = rate
        self._doors = dict.fromkeys(self._nodes, Door.READY)
        self._turns = itertools.cycle(self._nodes)
        self._chance = random.Random(0)
        self._kept: list[str] = []
        """Acknowledged objects that are never deleted."""
        self._doomed: list[str] = []
        self._deleted: set[str] = set()
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._work, daemon=True)
        self._broke: BaseException | None = None

    def __enter__(self) -> Traffic:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join()
        if self._broke is not None:
            raise self._broke

    def read_back(self) -> int:
        """Reads every acknowledged object, through all nodes in turn. Returns their number, and notes what is wrong."""
        keys, stores = [*self._kept, *self._doomed], list(self._stores.values())
        listed = {one["path"] for one in stores[0].list().collect()}
        self.seen.wrong += [f"{key} is not listed" for key in keys if key not in listed]
        self.seen.wrong += [f"{key} was deleted, and is back" for key in listed & self._deleted]
        for key, store in zip(keys, itertools.cycle(stores), strict=False):
            if key in listed and bytes(store.get(key).bytes()) != _content(key):
                self.seen.wrong.append(f"{key} has other bytes")
        return len(keys)

    def _work(self) -> None:
        try:
            asyncio.run(self._run())
        except BaseException as error:  # noqa: BLE001 - it is raised at the end of the block
            self._broke = error

    async def _run(self) -> None:
        room, began = asyncio.Semaphore(UNDER_WAY_MAX), time.monotonic()
        connector = aiohttp.TCPConnector(force_close=True)
        async with aiohttp.ClientSession(connector=connector) as session, asyncio.TaskGroup() as tasks:
            for name in self._nodes:
                tasks.create_task(self._probe(session, name))
            for number in itertools.count():
                due = began + number / self._rate
                await asyncio.sleep(due - time.monotonic())
                if self._stop.is_set():
                    return
                await room.acquire()
                tasks.create_task(self._ask(due, *self._choose(number))).add_done_callback(lambda _: room.release())

    async def _probe(self, session: aiohttp.ClientSession, name: str) -> None:
        while not self._stop.is_set():
            try:
                async with session.get(
                    f"http://{self._nodes[name]['admin']}/health/ready", timeout=PROBE_TIMEOUT
                ) as got:
                    door = Door.READY if got.ok else Door.UNREADY
            except TimeoutError:
                door = Door.UNREADY
            except aiohttp.ClientError:
                door = Door.CLOSED
            if door is not self._doors[name]:
                self._doors[name] = door
                self.seen.changes.append(Change(at=time.monotonic(), node=name, door=door))
            await asyncio.sleep(PROBE_SECONDS if door is Door.READY else PROBE_UNREADY_SECONDS)

    def _next_node(self, tried: Iterable[str]) -> str:
        """Prefers a node that is ready, and among those one that has not failed this request."""
        others = {name for name, door in self._doors.items() if door is Door.READY}
        among = others.difference(tried) or others or set(self._nodes)
        return next(name for name in self._turns if name in among)

    async def _ask(self, due: float, verb: str, work: Work) -> None:
        misses: list[Miss] = []
        for wait in (0.0, *BACKOFF_SECONDS):
            await asyncio.sleep(wait)
            node = self._next_node(miss.node for miss in misses)
            try:
                await work(self._stores[node])
                break
            except (BaseError, OSError) as error:
                misses.append(Miss(node=node, error=" ".join(str(error).split())[:1_500]))
        self.seen.requests.append(Request(at=due, verb=verb, seconds=time.monotonic() - due, misses=tuple(misses)))

    def _choose(self, number: int) -> tuple[str, Work]:
        if number % MULTIPART_EVERY == MULTIPART_EVERY - 1:
            return "multipart", lambda store: self._put(store, f"large/{number:07}", self._kept)
        verb = self._chance.choices(list(MIX), list(MIX.values()))[0]
        small = [key for key in self._chance.sample(self._kept, min(2, len(self._kept))) if key.startswith("small/")]
        if verb == "get" and small:
            return verb, lambda store: self._get(store, small[0])
        if verb == "list" and small:
            return verb, lambda store: self._list(store, small[0])
        if verb == "delete" and self._doomed:
            key = self._doomed.pop(0)
            return verb, lambda store: self._delete(store, key)
        into = self._doomed if self._chance.random() < MIX["delete"] / MIX["put"] else self._kept
        return "put", lambda store: self._put(store, f"small/{number // 100:05}/{number % 100:02}", into)

    async def _put(self, store: S3Store, key: str, into: list[str]) -> None:
        await obstore.put_async(store, key, _content(key), chunk_size=PART_BYTES)
        into.append(key)

    async def _get(self, store: S3Store, key: str) -> None:
        try:
            if bytes(await (await obstore.get_async(store, key)).bytes_async()) != _content(key):
                self.seen.wrong.append(f"{key} had other bytes")
        except FileNotFoundError:
            self.seen.wrong.append(f"{key} was not found")

    async def _list(self, store: S3Store, key: str) -> None:
        if key not in {one["path"] for one in await obstore.list(store, key.rpartition("/")[0]).collect_async()}:
            self.seen.wrong.append(f"{key} was not listed")

    async def _delete(self, store: S3Store, key: str) -> None:
        await obstore.delete_async(store, key)
        self._deleted.add(key)


def _content(key: str) -> bytes:
    piece = content(key)
    return piece * (PART_BYTES // len(piece) + 2) if key.startswith("large/") else piece
