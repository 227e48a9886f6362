"""What an exchange costs: processor time of both sides for a remote fragment and for an empty round trip.

Two processes on loopback under mutual TLS, as two nodes are: one has a device in a folder, the other asks it through
`RemoteFragments`. Beside them, in the same run, a bare gRPC stream that moves as many bytes, one message a request.
Fragments are read from the page cache: what is measured is the way, not the disk.
"""

import argparse
import asyncio
import multiprocessing
import os
import tempfile
import time
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any

import grpc
import uvloop

from dwd.base.checksum import crc32c
from dwd.base.errors import Busy, DwError, Unavailable
from dwd.base.ids import BLOCK_ID_BYTES, BlockId, ClusterId, DeviceId, LayoutEpoch, NodeId
from dwd.base.units import KIB
from dwd.blocks.devices.device import Device
from dwd.blocks.devices.fragments import PutFragment
from dwd.blocks.devices.marker import format_device, read_marker
from dwd.blocks.devices.service import LocalFragments
from dwd.blocks.devices.volumes.fragment import FragmentKey, encode_head, page_checksums
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.ports import Owner
from dwd.blocks.rpc.client import RemoteFragments
from dwd.blocks.rpc.server import FragmentServer
from dwd.net.pki.authority import Authority, create_authority
from dwd.net.pki.credentials import Credential, generate_key_and_csr
from dwd.net.rpc.channels import ChannelKind, Channels
from dwd.net.rpc.exchange.client import RpcClient
from dwd.net.rpc.exchange.core.batches import Pieces, ScatteringCodec, count_bytes
from dwd.net.rpc.exchange.core.server import Call
from dwd.net.rpc.exchange.grpc_carriers import GrpcServed, GrpcStream
from dwd.net.rpc.exchange.server import ServerStream
from dwd.net.rpc.server import RpcServer
from dwd.runtime.clock import SystemClock
from dwd.runtime.os_files import OsFiles
from dwd.runtime.tasks import Tasks
from tests.support.fakes.memory_blocks import SeededRng

CLUSTER = ClusterId("c1" * 16)
HERE, THERE = NodeId(1), NodeId(2)
CLOCK = SystemClock()
BYTES = 64 * KIB
FRAGMENTS = 64
CONCURRENCIES = (1, 16)
WARM = 200
ROUNDS = 3
AIMS_MS = {"fragment": 1.0, "empty round trip": 0.35}
Once = Callable[[int], Awaitable[object]]


class Everyone:
    def __init__(self) -> None:
        self.known: dict[NodeId, str] = {}

    def check(self, peer: object, method: str) -> None:
        pass

    def address(self, node_id: NodeId) -> str:
        return self.known[node_id]


class Echo:
    """`Rules` and handler of a service that answers nothing at all, at once."""

    def answer_bytes(self, _: memoryview) -> int:
        return 0

    def size(self, answer: Pieces) -> int:
        return count_bytes(answer)

    def refusal(self, _: memoryview, error: Exception) -> Pieces:
        return [repr(error).encode()]

    def too_many(self) -> DwError:
        return Busy("bench.too_many", "too many")

    def handle(self, calls: Sequence[Call[memoryview]], stream: ServerStream[Any, Any, Any]) -> None:
        for call in calls:
            stream.answer(call, [b""])


@dataclass(frozen=True, slots=True)
class Figure:
    what: str
    concurrency: int
    here_ms: float
    there_ms: float
    per_second: float

    @property
    def both_ms(self) -> float:
        return self.here_ms + self.there_ms


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--count", type=int, default=4_000, help="requests a figure and round")
    parser.add_argument("--only", choices=("fragment", "empty round trip", "bare stream"), help="only this")
    options = parser.parse_args()
    authority = create_authority(CLUSTER, clock=CLOCK)
    with tempfile.TemporaryDirectory() as folder:
        context = multiprocessing.get_context("spawn")
        mine, its = context.Pipe()
        node = context.Process(target=serve, args=(its, credential(authority, THERE), Path(folder)))
        node.start()
        port, device = mine.recv()
        try:
            figures = uvloop.run(measure(mine, port, device, credential(authority, HERE), options.count, options.only))
        finally:
            mine.send("stop")
            node.join()
    show(figures)


def show(figures: Sequence[Figure]) -> None:
    load = os.getloadavg()[0]
    print(f"processor time a request, median of {ROUNDS}; load average {load:.1f} at the end")
    print(f"{'':34} {'at once':>7} {'here ms':>8} {'there ms':>8} {'both ms':>8} {'a second':>9}  aim")
    for figure in figures:
        aim = AIMS_MS.get(figure.what.split(",")[0])
        told = "" if aim is None else f"<= {aim} {'kept' if figure.both_ms <= aim else 'MISSED'}"
        print(
            f"{figure.what:34} {figure.concurrency:7} {figure.here_ms:8.3f} {figure.there_ms:8.3f}"
            f" {figure.both_ms:8.3f} {figure.per_second:9.0f}  {told}"
        )


def credential(authority: Authority, node: NodeId) -> Credential:
    made = generate_key_and_csr()
    certificate = authority.sign_node(made.request, node, clock=CLOCK)
    return Credential(cluster_id=CLUSTER, authority=authority.certificate, certificate=certificate, key=made.key)


def serve(conn: Connection, its: Credential, folder: Path) -> None:
    """The other node, until it is told to stop."""
    uvloop.run(_serve(conn, its, folder))


async def _serve(conn: Connection, its: Credential, folder: Path) -> None:
    server = RpcServer("127.0.0.1:0", its, Everyone(), clock=CLOCK)
    local = LocalFragments(CLOCK)
    FragmentServer(local, CLOCK).add_to(server)
    server.add_generic(
        "bench.Bare",
        {
            "Bare": grpc.stream_stream_rpc_method_handler(_bare),
            "Echo": grpc.stream_stream_rpc_method_handler(_echo),
        },
    )
    files = OsFiles()
    marker = format_device(files, folder / "device", CLUSTER, SeededRng(1))
    with ThreadPoolExecutor(4) as pool:
        device = Device(
            files=files,
            path=folder / "device",
            marker=read_marker(files, folder / "device", CLUSTER),
            pool=pool,
            clock=CLOCK,
            on_failed=lambda *_: None,
        )
        await device.open()
        local.add(device)
        conn.send((await server.start(), marker.device))
        told = asyncio.Event()
        asyncio.get_running_loop().add_reader(conn.fileno(), lambda: _told(conn, told))
        await told.wait()
        await server.stop(0)
        await local.close()


def _told(conn: Connection, stop: asyncio.Event) -> None:
    if conn.recv() == "cpu":
        conn.send(time.process_time())
    else:
        stop.set()


async def _bare(_: object, context: Any) -> None:
    answers: dict[bytes, bytes] = {}
    while (message := await context.read()) is not grpc.aio.EOF:
        await context.write(answers.setdefault(message, bytes(int.from_bytes(message))))


async def _echo(_: object, context: Any) -> None:
    echo = Echo()
    async with Tasks("bench", _failed) as tasks:
        await ServerStream(GrpcServed(context), ScatteringCodec(), echo, echo.handle).run(tasks)


async def measure(
    conn: Connection, port: int, device: DeviceId, own: Credential, count: int, only: str | None
) -> list[Figure]:
    everyone = Everyone()
    everyone.known[THERE] = f"127.0.0.1:{port}"
    channels = Channels(own, everyone)
    fragments = RemoteFragments(channels, CLOCK)
    made = [fragment(number, device) for number in range(FRAGMENTS)]
    figures: list[Figure] = []

    async def get(number: int) -> None:
        key = made[number % FRAGMENTS].key
        got = await fragments.get(THERE, device, key, offset=0, length=BYTES, deadline=soon())
        if len(got.content) != BYTES:
            raise SystemExit("a fragment came back short")

    async def put(number: int) -> None:
        await fragments.put(THERE, made[number % FRAGMENTS], deadline=soon())

    try:
        async with Tasks("bench", _failed) as tasks:
            for one in made:
                await fragments.put(THERE, one, deadline=soon())
            bare = Bare(channels, tasks)
            ways: dict[str, Once] = {
                "fragment, read": get,
                "fragment, written": put,
                "empty round trip": Empty(channels, tasks),
                "bare stream, 64 KiB": lambda _: bare(BYTES),
                "bare stream, empty": lambda _: bare(0),
            }
            for what, once in ways.items():
                if only is None or what.startswith(only):
                    figures.extend([await figure(conn, what, once, count, at_once) for at_once in CONCURRENCIES])
    finally:
        await fragments.close()
        await channels.close()
    return figures


class Empty:
    """Round trips of an exchange that says nothing."""

    def __init__(self, channels: Channels, tasks: Tasks) -> None:
        def connect() -> GrpcStream[bytes]:
            call: Any = channels.to(THERE, ChannelKind.URGENT).stream_stream("/bench.Bare/Echo")()
            return GrpcStream(call)

        self._asker: RpcClient[Pieces, memoryview, None, bytes] = RpcClient(
            connect, ScatteringCodec(), CLOCK, unanswered=lambda _, why: Unavailable("bench.lost", why.message)
        )
        _ = tasks.spawn(self._asker.run(tasks), name="run")

    async def __call__(self, _: int) -> None:
        await self._asker.ask([b""], size=0, deadline=soon(), tag=None)


class Bare:
    """A gRPC stream and nothing else: a message there, a message back, in order."""

    def __init__(self, channels: Channels, tasks: Tasks) -> None:
        self._call: Any = channels.to(THERE, ChannelKind.BULK).stream_stream("/bench.Bare/Bare")()
        self._waiting: asyncio.Queue[asyncio.Future[None]] = asyncio.Queue()
        self._writing = asyncio.Lock()
        _ = tasks.spawn(self._read(), name="read")

    async def __call__(self, size: int) -> None:
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        async with self._writing:
            self._waiting.put_nowait(future)
            await self._call.write(size.to_bytes(4))
        await future

    async def _read(self) -> None:
        while True:
            future = await self._waiting.get()
            await self._call.read()
            future.set_result(None)


async def figure(conn: Connection, what: str, once: Once, count: int, at_once: int) -> Figure:
    """The median round by processor time of both sides."""
    await run(once, WARM, at_once)
    rounds = []
    for _ in range(ROUNDS):
        there, here, began = cpu(conn), time.process_time(), time.perf_counter()
        await run(once, count, at_once)
        seconds = time.perf_counter() - began
        here, there = time.process_time() - here, cpu(conn) - there
        rounds.append(Figure(what, at_once, here / count * 1e3, there / count * 1e3, count / seconds))
    return sorted(rounds, key=lambda each: each.both_ms)[ROUNDS // 2]


async def run(once: Once, count: int, at_once: int) -> None:
    numbers = iter(range(count))

    async def some() -> None:
        for number in numbers:
            await once(number)

    await asyncio.gather(*(some() for _ in range(at_once)))


def cpu(conn: Connection) -> float:
    """Processor time that the other process has used."""
    conn.send("cpu")
    told: float = conn.recv()
    return told


def fragment(number: int, device: DeviceId) -> PutFragment:
    block, content = BlockId(number.to_bytes(BLOCK_ID_BYTES)), os.urandom(BYTES)
    key = FragmentKey(block, 0)
    head = encode_head(
        key=key,
        profile=parse_scheme("none"),
        block_length=BYTES,
        block_crc32c=crc32c(content),
        length=BYTES,
        partition=0,
        layout_epoch=LayoutEpoch(1),
        owner=Owner(bucket="b", key="k"),
        pages=page_checksums(content),
    )
    return PutFragment(device=device, key=key, layout_epoch=LayoutEpoch(1), head=head, content=content)


def soon() -> float:
    return CLOCK.monotonic() + 20.0


def _failed(task: str, error: BaseException) -> None:
    print(f"{task} failed: {error!r}")


if __name__ == "__main__":
    main()
