"""One round of the gate: each figure of ours, and its limit just beside it. More is better in every one.

`python -m perf.gate.figures FILE PART...` writes them as JSON. Each round is a process of its own with daemons of its
own, so that the noise between rounds holds what differs from one start to the next.
"""

import asyncio
import json
import logging
import os
import sys
import tempfile
import zlib
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

import pyeclib.ec_iface
import structlog
import zstandard

from dwd.base.limits import BLOCK_BYTES
from dwd.base.units import KIB, MIB
from dwd.blocks.placement.core.profiles import parse_profile
from dwd.objects.core.packing import PackedBlock, Packer
from perf.blocks import bench_coding
from perf.blocks.bench_coding import processor_rate
from perf.gate import bare
from perf.harness.cluster import WITHOUT_NUMBER, Cluster, Store
from perf.harness.percentiles import percentiles_ms
from perf.harness.report import size_name
from perf.objects import bench_at_rest

Figures = Iterator[tuple[str, float]]
CODED = ("rs-4-2", "rs-16-4")
STORED = ("replica-3", "rs-4-2", "rs-16-4")
BLOCKS = 12
LEVEL = 3
NODES, PROFILE = 3, "rs-2-1"
CLIENTS, OBJECTS_READ = 16, 48
OURS_SECONDS, BARE_SECONDS = 1.2, 0.5
REQUESTS = (("put", 4 * KIB, 1), ("put", 4 * KIB, CLIENTS), ("get", 4 * KIB, CLIENTS))
REQUESTS += (("put", MIB, CLIENTS), ("get", MIB, CLIENTS))


def coding(_: Path) -> Figures:
    """The limit is pyeclib, which calls the same ISA-L."""
    block = os.urandom(BLOCK_BYTES)
    for name in CODED:
        profile = parse_profile(name)
        driver = pyeclib.ec_iface.ECDriver(k=profile.data, m=profile.parity, ec_type="isa_l_rs_cauchy")
        encoding, rebuilding = bench_coding.coded(name, 4 * BLOCKS)
        limit = processor_rate(lambda _, driver=driver: driver.encode(block), BLOCKS)
        yield f"encode {name} / pyeclib", encoding / limit
        yield f"rebuild {name} / pyeclib", rebuilding / limit


def at_rest(_: Path) -> Figures:
    """The limits are the libraries alone: one frame of zstd, and one message of AES-GCM."""
    data, cipher, nonce = bench_at_rest.records(), bench_at_rest.CIPHER, bytes(12)
    compressor = zstandard.ZstdCompressor(level=LEVEL)
    frame, message = compressor.compress(data), cipher.encrypt(nonce, data, b"")

    def ratio(ours: Callable[[], object], limit: Callable[[], object]) -> float:
        return bench_at_rest.cost(limit, len(data)) / bench_at_rest.cost(ours, len(data))

    def packed(packer: Packer) -> tuple[int, Callable[[], object]]:
        made = packer.pack(data, 0)
        stored = bytes(made.data)
        block = PackedBlock(
            packing=made.packing, length=len(stored), plain_length=len(data), position=0, cipher=packer.cipher
        )
        return len(stored), lambda: block.unpack(stored, 0, len(data), None)

    squeezing, sealing = Packer(level=LEVEL, cipher=None), Packer(level=0, cipher=cipher)
    (size, expand), (_size, unseal) = packed(squeezing), packed(sealing)
    yield "compression ratio / zstd", len(frame) / size
    yield "compress / zstd", ratio(lambda: squeezing.pack(data, 0), lambda: compressor.compress(data))
    yield "decompress / zstd", ratio(expand, lambda: zstandard.ZstdDecompressor().decompress(frame))
    yield "encrypt / AES-GCM", ratio(lambda: sealing.pack(data, 0), lambda: cipher.encrypt(nonce, data, b""))
    yield "decrypt / AES-GCM", ratio(unseal, lambda: cipher.decrypt(nonce, message, b""))


def blocks(folder: Path) -> Figures:
    """The limit is one plain file with a checksum and a sync for each block. Both sides count processor time."""
    for name in STORED:
        with tempfile.TemporaryDirectory(dir=folder) as own:
            rates = asyncio.run(bench_coding.stored(Path(own), name, BLOCKS))
            writing, reading = _plain_file(Path(own) / "plain")
        yield f"write blocks {name} / a file", rates["write"].mb_processor_s / writing
        yield f"read blocks {name} / a file", rates["read"].mb_processor_s / reading


def _plain_file(path: Path) -> tuple[float, float]:
    block, file = os.urandom(BLOCK_BYTES), os.open(path, os.O_RDWR | os.O_CREAT | os.O_DSYNC, 0o600)
    try:
        return (
            processor_rate(lambda at: (zlib.crc32(block), os.pwrite(file, block, at * BLOCK_BYTES)), BLOCKS),
            processor_rate(lambda at: zlib.crc32(os.pread(file, BLOCK_BYTES, at * BLOCK_BYTES)), BLOCKS),
        )
    finally:
        os.close(file)


def s3(folder: Path) -> Figures:
    """Three real daemons. The limit is a bare HTTP server under the same client; latencies are held to its median."""
    cluster = Cluster.up(folder / "cluster", nodes=NODES, profile=PROFILE)
    try:
        cluster.make_bucket("gate")
        with bare.running(folder) as limit:
            for verb, size, clients in REQUESTS:
                rate, (p50, p95, p99) = _requests(cluster, verb, size, clients, OURS_SECONDS)
                limit_rate, (limit_p50, *_) = _requests(limit, verb, size, clients, BARE_SECONDS)
                name = f"{verb.upper()} {size_name(size)} at {clients}"
                yield f"{name}, rate / bare server", rate / limit_rate
                for what, latency in (("p50", p50), ("p99", p99)) if clients == 1 else (("p95", p95),):
                    yield f"{name}, bare server / {what}", limit_p50 / latency
    finally:
        cluster.down()


def _requests(store: Store, verb: str, size: int, clients: int, seconds: float) -> tuple[float, tuple[float, ...]]:
    def ask(**load: object) -> tuple[float, tuple[float, ...]]:
        result = store.ask(spread=True, bucket="gate", size=size, concurrency=clients, stored=OBJECTS_READ, **load)
        if result.errors:
            sys.exit(f"{len(result.errors)} requests to the {store.name} failed: {result.errors[0]}")
        return len(result.latencies) / result.seconds, percentiles_ms(result.latencies)

    stored = f"stored-{size}"
    if verb == "put":  # this warms the store up, and writes what is read later
        ask(verb="put", prefix=stored, seconds=120, count=OBJECTS_READ)
    return ask(
        verb=verb, prefix=stored if verb == "get" else f"put-{clients}-{size}", seconds=seconds, count=WITHOUT_NUMBER
    )


PARTS: Mapping[str, Callable[[Path], Figures]] = {"coding": coding, "at-rest": at_rest, "blocks": blocks, "s3": s3}


def main(result: str, *parts: str) -> None:
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR))
    with tempfile.TemporaryDirectory(prefix="dwd-gate-") as folder:
        found = {part: dict(PARTS[part](Path(folder))) for part in parts}
    Path(result).write_text(json.dumps(found))


if __name__ == "__main__":
    main(*sys.argv[1:])
