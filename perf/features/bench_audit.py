"""The audit trail at size: how fast it is queried by user and day, and how fast an export of it is verified.

Part of `make perf`. Two nodes in one process, with real databases, so that each read is confirmed by a second replica
as in a cluster. They share one core, and their files are mostly in the page cache. Aims: a query takes at most a second
among ten million records, and 100,000 records are verified a second. A million records need about 0.5 GiB of disk.
"""

import argparse
import asyncio
import logging
import os
import sys
import tempfile
import time
from collections.abc import AsyncIterator
from hashlib import sha256
from pathlib import Path

import structlog

from dwd.base.formats.audit import lines
from dwd.base.formats.audit.events import AuditEvent
from dwd.base.formats.audit.verifier import CLOSING_PREFIX, Verifier
from dwd.base.ids import AUDIT_GROUP
from dwd.base.units import DAY_MS
from dwd.features.audit.recording.core.queries import Query
from dwd.features.audit.recording.ports import AuditReader
from tests.support.fakes.audit_nodes import AuditNode, act, audit_nodes, settled
from tests.support.fakes.manual_clock import EPOCH_MS
from tests.support.fakes.meta_group import CLUSTER

QUERY_SECONDS_MAX = 1.0
VERIFIED_PER_SECOND_MIN = 100_000
NOTED_AT_ONCE = 10_000
COMPACTED_EVERY = 200_000
"""The log of these nodes is in memory, and would else keep all that was recorded."""
QUERIES = 5


def typical(number: int, options: argparse.Namespace) -> AuditEvent:
    """The users take turns, so that no index can skip more than it has to."""
    user = number % options.users
    return act(
        at_ms=EPOCH_MS + number * options.days * DAY_MS // options.records,
        door="s3",
        user=f"user/person-{user}",
        credential=f"DW{user:018}",
        address=f"10.1.{user // 250}.{user % 250}",
        bucket=f"bucket-{user % 20}",
        target=f"scans/2026/{number:012}.dcm",
        request_id=f"{number * 0x9E3779B97F4A7C15 % (1 << 64):016X}",
    )


async def fill(nodes: list[AuditNode], options: argparse.Namespace) -> None:
    for start in range(0, options.records, NOTED_AT_ONCE):
        for number in range(start, min(start + NOTED_AT_ONCE, options.records)):
            nodes[0].recorder.note(typical(number, options))
        await nodes[0].recorder.flush(60.0)
        if start and start % COMPACTED_EVERY == 0:
            for one in nodes:
                await one.node.host.compact(AUDIT_GROUP)
    await nodes[0].reader.root_now()
    await settled(nodes)


async def timed(reader: AuditReader, query: Query) -> tuple[float, int]:
    """Returns the seconds for all pages, and the number of records on them."""
    began, found, cursor = time.perf_counter(), 0, 0
    while True:
        page = await reader.query(query, cursor=cursor)
        found += len(page.records)
        if not (cursor := page.cursor):
            return time.perf_counter() - began, found


async def exported(reader: AuditReader, last: int) -> AsyncIterator[bytes]:
    """Yields an export without its closing line."""
    yield lines.header_line(CLUSTER, 1, last).encode()
    for root in await reader.roots(1, last):
        first = root.first
        while records := await reader.read(first, root.last - first + 1):
            first += len(records)
            yield "".join(map(lines.format_record_line, records)).encode()
        yield lines.root_line(root).encode()


async def records_per_second(reader: AuditReader, last: int) -> tuple[float, float]:
    """Returns how fast both nodes together make an export, and how fast the offline verifier reads it."""
    verifier, digest, seconds = Verifier(await reader.public_key()), sha256(), 0.0
    start = time.perf_counter()
    async for piece in exported(reader, last):
        digest.update(piece)
        began = time.perf_counter()
        verifier.feed(piece)
        seconds += time.perf_counter() - began
    verifier.feed(lines.closing_line(digest.digest(), await reader.sign(CLOSING_PREFIX + digest.digest())).encode())
    verifier.finish()
    return last / (time.perf_counter() - start - seconds), last / seconds


async def measure(folder: Path, options: argparse.Namespace) -> bool:
    """Returns whether both aims were met."""
    async with audit_nodes(folder, 2) as nodes:
        reader, began = nodes[0].reader, time.perf_counter()
        await fill(nodes, options)
        ((size,),) = nodes[0].sql("SELECT page_count * page_size FROM pragma_page_count, pragma_page_size")
        print(
            f"recorded in {time.perf_counter() - began:.0f} s; {size / options.records:.0f} bytes a record and replica"
        )
        runs = []
        for turn in range(QUERIES):
            since_ms = EPOCH_MS + turn * options.days // QUERIES * DAY_MS
            user = f"user/person-{turn * options.users // QUERIES}"
            runs.append(await timed(reader, Query(user=user, since_ms=since_ms, until_ms=since_ms + DAY_MS)))
        slowest, found = max(runs)
        print(f"by user and day, at worst: {slowest:.3f} s for {found:,} records (aim: {QUERY_SECONDS_MAX:g} s)")
        seconds, found = await timed(reader, Query(request_id=typical(options.records // 2, options).request_id))
        print(f"by request id, over all time: {seconds:.3f} s for {found} record")
        made, rate = await records_per_second(reader, options.records)
        print(f"export made: {made:,.0f} records/s, which bounds `dwctl audit verify` without a file")
        print(f"export verified offline: {rate:,.0f} records/s (aim: {VERIFIED_PER_SECOND_MIN:,})")
    return slowest <= QUERY_SECONDS_MAX and rate >= VERIFIED_PER_SECOND_MIN


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--records", type=int, default=500_000)
    parser.add_argument("--days", type=int, default=30, help="the records are spread evenly over so many")
    parser.add_argument("--users", type=int, default=1_000)
    parser.add_argument("--dir", type=Path, help="where databases are made (removed afterwards); default: a new one")
    options = parser.parse_args()
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR))
    print(f"{options.records:,} records, {options.users:,} users, {options.days} days; load {os.getloadavg()[0]:.2f}")
    with tempfile.TemporaryDirectory(prefix="dwd-audit-", dir=options.dir) as folder:
        sys.exit(0 if asyncio.run(measure(Path(folder), options)) else 1)


if __name__ == "__main__":
    main()
