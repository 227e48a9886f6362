"""What each profile does with blocks: MB/s and latencies of writes and reads, and what its coding costs.

    python -m perf.blocks.bench_coding [--profiles rs-4-2 ...] [--blocks 100] [--json FILE]

The real block store writes blocks of 4 MiB to real devices with fsync, four at once. All nodes live in this process and
share one disk. There is no wire, no TLS and no metadata, so the share of coding is the most that it can be. Reads come
from the page cache. For degraded reads, as many nodes are down as the profile survives.
"""

import argparse
import asyncio
import dataclasses
import json
import logging
import os
import tempfile
import time
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from pathlib import Path

import structlog
from rich import box
from rich.console import Console
from rich.table import Table

from dwd.base.blocks import Owner, StoredBlock
from dwd.base.ids import NodeId
from dwd.base.limits import BLOCK_BYTES
from dwd.base.policy import Policy
from dwd.blocks.codec import encode, rebuild
from dwd.blocks.placement.core.profiles import ALIASES, Kind, parse_profile
from dwd.runtime.concurrency import for_each_concurrent
from perf.harness import disk
from perf.harness.percentiles import percentiles_ms, written
from tests.support.fakes.memory_blocks import MemoryCluster

PROFILES = ("none", "replica-2", "replica-3", "rs-2-1", "rs-4-2", "raid6-8", "raidz3-8", *ALIASES)
"""Every kind of profile, and every one that has a name."""
OWNER = Owner(bucket="bench", key="k")
AT_ONCE = 4
BUFFERS = 16
"""Blocks are coded in turn, so that none lies in a cache of the processor."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Rate:
    """10^6 bytes of blocks in a second of the clock, and in a second of processor time; p50, p95 and p99 in ms."""

    mb_s: float
    mb_processor_s: float
    latencies_ms: tuple[float, float, float]


async def stored(folder: Path, name: str, blocks: int) -> dict[str, Rate]:
    """Return the rates of "write", "read" and, where the profile survives a loss, "degraded"."""
    profile, data, rows = parse_profile(name), os.urandom(BLOCK_BYTES), list[StoredBlock]()
    async with MemoryCluster(folder, nodes=profile.fragments, volume_bytes=1 << 30) as cluster:
        store = cluster.stores[NodeId(1)]

        async def write(_: int) -> None:
            rows.append(await store.write(data, policy=Policy(profile=name), owner=OWNER, deadline=cluster.soon))

        async def read(row: StoredBlock) -> None:
            pieces = await store.read(row, owner=OWNER, offset=0, length=row.length, deadline=cluster.soon)
            if sum(map(len, pieces)) != len(data):
                raise SystemExit(f"a block of {name} came back short")

        await _timed(write, range(AT_ONCE))
        rates = {"write": await _timed(write, range(blocks)), "read": await _timed(read, rows[AT_ONCE:])}
        if profile.parity:
            for node in cluster.node_ids[-profile.parity :]:
                cluster.kill(node)
            rates["degraded"] = await _timed(read, rows[AT_ONCE:])
        return rates


async def _timed[T](operation: Callable[[T], Awaitable[None]], items: Iterable[T]) -> Rate:
    latencies = []

    async def one(item: T) -> None:
        started = time.perf_counter()
        await operation(item)
        latencies.append(time.perf_counter() - started)

    began, used = time.perf_counter(), time.process_time()
    await for_each_concurrent(items, one, at_once=AT_ONCE)
    mb = len(latencies) * BLOCK_BYTES / 1e6
    return Rate(
        mb_s=mb / (time.perf_counter() - began),
        mb_processor_s=mb / (time.process_time() - used),
        latencies_ms=percentiles_ms(latencies),
    )


def coded(name: str, blocks: int) -> tuple[float, float]:
    """Return the MB a second of processor time of encoding, and of rebuilding as many data fragments as may be lost."""
    profile, data = parse_profile(name), [memoryview(os.urandom(BLOCK_BYTES)) for _ in range(BUFFERS)]
    lost = range(min(profile.parity, profile.data))
    left = [{at: one for at, one in enumerate(encode(profile, block)) if at not in lost} for block in data]
    return (
        processor_rate(lambda number: encode(profile, data[number % BUFFERS]), blocks),
        processor_rate(lambda number: rebuild(profile, left[number % BUFFERS], lost), blocks),
    )


def processor_rate(work: Callable[[int], object], blocks: int) -> float:
    """Return the MB a second of processor time, where `work` is given the number of each block."""
    work(0)
    began = time.process_time()
    for number in range(blocks):
        work(number)
    return blocks * BLOCK_BYTES / 1e6 / (time.process_time() - began)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--profiles", nargs="+", default=PROFILES)
    parser.add_argument("--blocks", type=int, default=100)
    parser.add_argument("--json", type=Path)
    options = parser.parse_args()
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR))
    heads = ("on disk", "write", "of disk", "ms", "read", "ms", "degraded", "encode", "of a write", "rebuild")
    title = "MB/s of each profile; ms are p50 / p95 / p99 of a block; encode and rebuild are of one core"
    table, figures = Table("profile", title=title, title_justify="left", box=box.SIMPLE_HEAD), {}
    for head in heads:
        table.add_column(head, justify="right")
    with tempfile.TemporaryDirectory(prefix="dwd-coding-") as folder:
        load, limit = os.getloadavg()[0], disk.measure(Path(folder)).write_mb_s
    for name in options.profiles:
        profile = parse_profile(name)
        with tempfile.TemporaryDirectory(prefix="dwd-coding-") as folder:
            rates = asyncio.run(stored(Path(folder), name, options.blocks))
        write, read, degraded = rates["write"], rates["read"], rates.get("degraded")
        coding = coded(name, options.blocks) if profile.kind is Kind.REED_SOLOMON else None
        figures[name] = {verb: dataclasses.asdict(rate) for verb, rate in rates.items()} | {"coding_mb_s": coding}
        table.add_row(
            name if name == profile.scheme else f"{name} ({profile.scheme})",
            f"{profile.overhead:.2f}",
            *(f"{write.mb_s:,.0f}", f"{write.mb_s * profile.overhead / limit:.2f}", written(*write.latencies_ms)),
            *(f"{read.mb_s:,.0f}", written(*read.latencies_ms), f"{degraded.mb_s:,.0f}" if degraded else "-"),
            *(
                (f"{coding[0]:,.0f}", f"{write.mb_processor_s / coding[0]:.0%}", f"{coding[1]:,.0f}")
                if coding
                else "---"
            ),
        )
    Console(width=150, highlight=False).print(table, f"the disk writes {limit:.0f} MB/s; load average {load:.2f}")
    if options.json:
        options.json.write_text(json.dumps(figures))


if __name__ == "__main__":
    main()
