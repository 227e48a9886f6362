"""Rates and latencies of writes and reads at 1, 10, 100 and 1,000 nodes: `python -m perf.blocks.bench_nodes`.

Real daemons serve S3 as far as one machine holds them. They share its cores and its disk, so their rows show what more
nodes cost, and not what they add.

All sizes are also simulated. The real block store places, codes, writes and reads blocks, in virtual time. Each node is
one modelled disk that serves its fragments in turn. Processors, metadata and the bandwidth of the network are not
modelled, and one block store stands for all gateways. So these rows show how evenly requests spread and how long they
queue. They are the same on every machine, and an upper bound for a real cluster with such disks.
"""

import argparse
import asyncio
import logging
import os
import random
import sys
import tempfile
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import cast

import structlog
from rich import box
from rich.console import Console
from rich.table import Table

from dwd.base.blocks import Owner, StoredBlock
from dwd.base.ids import DeviceId, NodeId
from dwd.base.policy import Policy
from dwd.base.units import KIB
from dwd.blocks.devices.fragments import Fetched, Fragments, PutFragment
from dwd.blocks.devices.volumes.fragment import FragmentKey, decode_head
from dwd.blocks.placement.core.profiles import parse_profile
from dwd.blocks.placement.topology import DeviceHealth, DeviceView
from dwd.blocks.store import ErasureBlockStore
from dwd.runtime.concurrency import for_each_concurrent
from perf.blocks.bench_placement import cluster, planned
from perf.cluster.scale.fleet import ZONES
from perf.harness.cluster import WITHOUT_NUMBER, Cluster
from perf.harness.percentiles import percentiles_ms, written
from tests.support.fakes.memory_blocks import MemoryTopology, NodeTopology
from tests.support.fakes.virtual_time import SeededRng, VirtualClock, run_virtually

OBJECT_BYTES = 256 * KIB
REAL_CLIENTS, REAL_STORED = 16, 128
CLIENTS_A_NODE, TURNS, OPERATIONS_MIN = 2, 8, 1_000
DISK_BYTES_S, SYNC_SECONDS, ROUND_TRIP_SECONDS = 200e6, 0.001, 0.000_2
OWNER = Owner(bucket="bench", key="k")


@dataclass(frozen=True, slots=True, kw_only=True)
class Cell:
    """`of_disks` is the share of the time in which the modelled disks were busy."""

    verb: str
    mb_s: float
    latencies_ms: tuple[float, float, float]
    of_disks: float | None = None
    processor_ms: float | None = None


class ModelDisks:
    """The `put` and `get` of `Fragments`. All blocks have the same bytes, so each fragment's are kept once."""

    def __init__(self) -> None:
        self._free_at: dict[DeviceId, float] = defaultdict(float)
        self._heads: dict[tuple[DeviceId, FragmentKey], bytes] = {}
        self._contents: dict[int, memoryview] = {}

    def put(self, fragment: PutFragment, **_: object) -> Awaitable[None]:
        self._heads[fragment.device, fragment.key] = fragment.head
        self._contents[fragment.key.index] = memoryview(fragment.content)
        return self._serve(fragment.device, len(fragment.content), SYNC_SECONDS, None)

    def get(self, device: DeviceId, key: FragmentKey, *, offset: int, length: int, **_: object) -> Awaitable[Fetched]:
        content = self._contents[key.index][offset : offset + length]
        fetched = Fetched(head=decode_head(self._heads[device, key]), content=content)
        return self._serve(device, len(content), 0.0, fetched)

    def _serve[T](self, device: DeviceId, size: int, sync_seconds: float, answer: T) -> asyncio.Future[T]:
        """A sync delays its writer but not the disk, because the writes of many share one.

        The answer is a future, as on the real wire: one store may not have a task for each fragment of 1,000 nodes.
        """
        loop = asyncio.get_running_loop()
        done: asyncio.Future[T] = loop.create_future()
        self._free_at[device] = max(loop.time(), self._free_at[device]) + size / DISK_BYTES_S
        at = self._free_at[device] + sync_seconds + ROUND_TRIP_SECONDS
        loop.call_at(at, lambda: done.cancelled() or done.set_result(answer))
        return done


def profile_of(nodes: int) -> str:
    return "rs-4-2" if nodes >= 6 else "rs-2-1" if nodes >= 3 else "none"


async def simulated(nodes: int) -> list[Cell]:
    topology, clock, devices = MemoryTopology(), VirtualClock(), cluster(nodes, ZONES, 1)
    for one in devices:
        place = {"device": one.device, "node": one.node, "zone": one.zone, "rack": "", "weight": one.weight}
        topology.views[one.device] = DeviceView(**place, health=DeviceHealth.UP)
    topology.layouts.append(planned(devices, None)[0])
    disks = cast("Fragments", ModelDisks())
    store = ErasureBlockStore(
        topology=NodeTopology(topology, NodeId(0)), fragments=disks, clock=clock, rng=SeededRng(1)
    )
    data, policy, rows = (
        random.Random(1).randbytes(OBJECT_BYTES),
        Policy(profile=profile_of(nodes)),
        list[StoredBlock](),
    )

    async def write(_: int) -> None:
        rows.append(await store.write(data, policy=policy, owner=OWNER, deadline=clock.monotonic() + 60))

    async def read(number: int) -> None:
        await store.read(rows[number], owner=OWNER, offset=0, length=len(data), deadline=clock.monotonic() + 60)

    try:
        cells = [await _closed_loop("write", write, nodes, parse_profile(profile_of(nodes)).overhead)]
        random.Random(1).shuffle(rows)
        return [*cells, await _closed_loop("read", read, nodes, 1.0)]
    finally:
        await store.close()


async def _closed_loop(verb: str, operation: Callable[[int], Awaitable[None]], nodes: int, overhead: float) -> Cell:
    """The first and the last turn of the clients are left out: the queues fill and drain in them."""
    clients, now, ends = CLIENTS_A_NODE * nodes, asyncio.get_running_loop().time, list[tuple[float, float]]()

    async def one(number: int) -> None:
        began = now()
        await operation(number)
        ends.append((now(), now() - began))

    await for_each_concurrent(range(max(OPERATIONS_MIN, TURNS * clients)), one, at_once=clients)
    steady = ends[clients:-clients]
    bytes_s = (len(steady) - 1) * OBJECT_BYTES / (steady[-1][0] - steady[0][0])
    return Cell(
        verb=verb,
        mb_s=bytes_s / 1e6,
        latencies_ms=percentiles_ms(took for _, took in steady),
        of_disks=bytes_s * overhead / (nodes * DISK_BYTES_S),
    )


def real(nodes: int, seconds: float) -> Iterator[Cell]:
    with tempfile.TemporaryDirectory(prefix="dwd-nodes-") as folder:
        daemons = Cluster.up(Path(folder), nodes=nodes, profile=profile_of(nodes))
        try:
            daemons.make_bucket("bench")
            daemons.load("bench", "put", OBJECT_BYTES, concurrency=REAL_CLIENTS, seconds=600, count=REAL_STORED)
            first = {"bucket": "bench", "prefix": "first", "verb": "put", "size": OBJECT_BYTES, "stored": 0}
            daemons.ask(spread=True, concurrency=2, seconds=600, count=REAL_STORED, **first)  # opens all connections
            for verb, prefix in (("put", "more"), ("get", str(OBJECT_BYTES))):
                before = daemons.cpu_seconds()
                what = {"bucket": "bench", "prefix": prefix, "verb": verb, "size": OBJECT_BYTES, "stored": REAL_STORED}
                result = daemons.ask(
                    spread=True, concurrency=REAL_CLIENTS, seconds=seconds, count=WITHOUT_NUMBER, **what
                )
                if result.errors:
                    sys.exit(f"{len(result.errors)} requests failed at {nodes} nodes: {result.errors[0]}")
                yield Cell(
                    verb=f"S3 {verb.upper()}",
                    mb_s=len(result.latencies) * OBJECT_BYTES / result.seconds / 1e6,
                    latencies_ms=percentiles_ms(result.latencies),
                    processor_ms=(daemons.cpu_seconds() - before) / len(result.latencies) * 1e3,
                )
        finally:
            daemons.down()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--real", type=int, nargs="*", default=[1, 10], help="numbers of real daemons")
    parser.add_argument("--simulated", type=int, nargs="*", default=[1, 10, 100, 1_000], help="numbers of nodes")
    parser.add_argument("--seconds", type=float, default=10.0, help="of a row of real daemons")
    options = parser.parse_args()
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR))
    load, table = os.getloadavg()[0], Table("method", "profile", "", box=box.SIMPLE_HEAD)
    for head in ("nodes", "MB/s", "p50 / p95 / p99, ms", "of the disks", "processor ms"):
        table.add_column(head, justify="right")
    found = [("real", nodes, cell) for nodes in options.real for cell in real(nodes, options.seconds)]
    found += [("simulated", nodes, cell) for nodes in options.simulated for cell in run_virtually(simulated(nodes))]
    for method, nodes, cell in found:
        table.add_row(
            *(method, profile_of(nodes), cell.verb, f"{nodes:,}", f"{cell.mb_s:,.0f}", written(*cell.latencies_ms)),
            "" if cell.of_disks is None else f"{cell.of_disks:.2f}",
            "" if cell.processor_ms is None else f"{cell.processor_ms:.1f}",
        )
    Console(width=120, highlight=False).print(
        table,
        f"Objects have {OBJECT_BYTES // KIB} KiB. Load average at the start: {load:.2f}.\n"
        f"real: daemons and {REAL_CLIENTS} clients share this machine; processor time is of all daemons, a request.\n"
        f"simulated: the real block store in virtual time, with {CLIENTS_A_NODE} clients a node. A node is a disk of "
        f"{DISK_BYTES_S / 1e6:.0f} MB/s; a sync takes {SYNC_SECONDS * 1e3:g} ms, and a round trip "
        f"{ROUND_TRIP_SECONDS * 1e3:g} ms. Processors, metadata and network bandwidth are left out.",
    )


if __name__ == "__main__":
    main()
