"""What an abusive client does to a normal one, and what idle connections cost.

    python -m perf.api.bench_abusive_clients [--quick]

On a local cluster of real daemons, a polite client times its small GETs and PUTs, one after another: alone, and beside
`perf/api/abusive_client.py` (5,000 half-sent heads, chunks of a byte, 4 MiB of `<a/>`, transfers at a byte a second).
They alternate, so that noise of a shared machine hits both. Then 10,000 connections that were used once are left open.

It prints p50 and p99 of both, their ratio, how often the rude client did what, the memory of the largest daemon, and
the load average at the start. It exits with 1 where a p99 grew more than `--ratio-max` times, or the idle connections
take more than `--idle-mib-max`.
"""

import argparse
import asyncio
import dataclasses
import http.client
import json
import os
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.parse
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import boto3
from botocore.config import Config

from perf.api.abusive_client import SLOW_BYTES, Rudeness, raise_descriptor_limit
from perf.harness.cluster import Cluster

ROOT = Path(__file__).resolve().parents[2]
BUCKET, KEY, SLOW_KEY = "rude", "polite", "slow"
SIZE = 16 * 1024
ANSWER_SECONDS = 20.0
VERBS = ("GET", "PUT")
SPARE_CONNECTIONS = 100
USED_ONCE = b"HEAD /rude HTTP/1.1\r\nHost: x\r\n\r\n"
OPENING_AT_ONCE = 64


@dataclass(slots=True, kw_only=True)
class Times:
    """Seconds that requests took, by verb."""

    alone: dict[str, list[float]] = field(default_factory=lambda: {verb: [] for verb in VERBS})
    beside: dict[str, list[float]] = field(default_factory=lambda: {verb: [] for verb in VERBS})
    opening: dict[str, list[float]] = field(default_factory=lambda: {"alone": [], "beside": []})
    """From the opening of a connection to its first answer."""
    rude: Counter[str] = field(default_factory=Counter)
    """How often the rude client did what."""


class Polite:
    """A client that sends a GET, a PUT, and so on, on one connection; one that was closed is opened again."""

    def __init__(self, s3: dict[str, Any]) -> None:
        client = boto3.client(
            "s3",
            endpoint_url=s3["endpoint"],
            aws_access_key_id=s3["access_key"],
            aws_secret_access_key=s3["secret_key"],
            region_name=s3["region"],
            config=Config(signature_version="s3v4", s3={"addressing_style": "path"}),
        )
        with suppress(client.exceptions.BucketAlreadyOwnedByYou):
            client.create_bucket(Bucket=BUCKET)
        client.put_object(Bucket=BUCKET, Key=KEY, Body=b"p" * SIZE)
        client.put_object(Bucket=BUCKET, Key=SLOW_KEY, Body=bytes(SLOW_BYTES))
        named = {"Bucket": BUCKET, "Key": KEY}
        urls = [client.generate_presigned_url(f"{verb.lower()}_object", Params=named, ExpiresIn=3600) for verb in VERBS]
        self._where = urllib.parse.urlsplit(urls[0])
        self._targets = dict(zip(VERBS, (url.partition(self._where.netloc)[2] for url in urls), strict=True))

    def work(self, seconds: float, times: dict[str, list[float]]) -> float:
        """Add to `times`; how long the first answer took on a new connection, which is not among them."""
        with closing(http.client.HTTPConnection(self._where.netloc, timeout=ANSWER_SECONDS)) as connection:
            opening = self._timed(connection, "GET")
            until = time.monotonic() + seconds
            while time.monotonic() < until:
                for verb in VERBS:
                    times[verb].append(self._timed(connection, verb))
        return opening

    def _timed(self, connection: http.client.HTTPConnection, verb: str) -> float:
        """What fails is tried again, and the time until it succeeds counts."""
        began = time.monotonic()
        while not self._ask(connection, verb):
            connection.close()
        return time.monotonic() - began

    def _ask(self, connection: http.client.HTTPConnection, verb: str) -> bool:
        try:
            connection.request(verb, self._targets[verb], body=b"p" * SIZE if verb == "PUT" else None)
            answer = connection.getresponse()
            return len(answer.read()) == (SIZE if verb == "GET" else 0) and answer.status == 200
        except OSError, http.client.HTTPException:
            return False


@contextmanager
def rude_client(rudeness: Rudeness, settle: float, done: Counter[str]) -> Iterator[None]:
    """A process that is rude while the context lasts, from `settle` seconds before."""
    command = [sys.executable, "-m", "perf.api.abusive_client", json.dumps(dataclasses.asdict(rudeness))]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, cwd=ROOT)
    try:
        time.sleep(settle)
        yield
    finally:
        process.send_signal(signal.SIGTERM)
        said, _ = process.communicate()
    if process.returncode != 0:
        sys.exit(f"the rude client failed ({process.returncode})")
    done.update(json.loads(said))


def measure(cluster: Cluster, options: argparse.Namespace) -> Times:
    s3, times = cluster.s3, Times()
    polite = Polite(s3)
    rudeness = Rudeness(
        **{name: s3[name] for name in ("endpoint", "access_key", "secret_key", "region")},
        bucket=BUCKET,
        slow_key=SLOW_KEY,
        half_sent=options.half_sent,
        slow_readers=options.slow,
        slow_writers=options.slow,
        source=options.rude_from,
    )
    polite.work(1.0, {verb: [] for verb in VERBS})
    for _ in range(options.rounds):
        times.opening["alone"].append(polite.work(options.seconds, times.alone))
        with rude_client(rudeness, options.settle, times.rude):
            times.opening["beside"].append(polite.work(options.seconds, times.beside))
    return times


async def hold_idle(cluster: Cluster, count: int) -> tuple[int, float]:
    """Open so many connections, use each once; how many are held then, and how many MiB the daemon grew."""
    where = urllib.parse.urlsplit(cluster.s3["endpoint"])
    before = cluster.memory().now_mib
    gate = asyncio.Semaphore(OPENING_AT_ONCE)
    held: list[tuple[asyncio.StreamReader, asyncio.StreamWriter]] = []

    async def use_once() -> None:
        async with gate:
            with suppress(OSError, asyncio.IncompleteReadError):
                reader, writer = await asyncio.open_connection(where.hostname, where.port)
                writer.write(USED_ONCE)
                await reader.readuntil(b"\r\n\r\n")
                held.append((reader, writer))

    await asyncio.gather(*(use_once() for _ in range(count)))
    kept = sum(not reader.at_eof() for reader, _ in held)
    grown = cluster.memory().now_mib - before
    for _, writer in held:
        writer.close()
    return kept, grown


def p99(times: Sequence[float]) -> float:
    return statistics.quantiles(times, n=100, method="inclusive")[98] if len(times) > 1 else float("nan")


@contextmanager
def cluster_of(nodes: int, **limits: int) -> Iterator[Cluster]:
    """A cluster of its own, with these settings of `[limits]`; gone afterwards."""
    folder = Path(tempfile.mkdtemp(prefix="dwd-rude-"))
    environment = {f"DWD_LIMITS_{name.upper()}": str(value) for name, value in limits.items()}
    try:
        cluster = Cluster.up(folder / "dwd", nodes=nodes, profile="auto", environment=environment)
        try:
            yield cluster
        finally:
            cluster.down()
    finally:
        shutil.rmtree(folder, ignore_errors=True)


def main(arguments: Iterable[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="one short turn: about half a minute")
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--half-sent", type=int, default=5_000, help="connections with half of a head")
    parser.add_argument("--slow", type=int, default=32, help="downloads, and as many uploads, at a byte a second")
    parser.add_argument("--idle", type=int, default=10_000, help="connections that were used once; 0: none")
    parser.add_argument("--seconds", type=float, help="of one turn (10, quick 5)")
    parser.add_argument("--settle", type=float, default=6.0, help="between the rude client's start and the measuring")
    parser.add_argument("--rounds", type=int, help="turns alone, and as many beside the rude client (3, quick 1)")
    parser.add_argument("--rude-from", default="127.0.0.1", help="the rude client's own address")
    parser.add_argument("--ratio-max", type=float, default=2.0)
    parser.add_argument("--idle-mib-max", type=float, default=200.0)
    options = parser.parse_args(list(arguments) if arguments is not None else None)
    options.seconds = options.seconds or (5.0 if options.quick else 10.0)
    options.rounds = options.rounds or (1 if options.quick else 3)
    raise_descriptor_limit()
    say(f"load average {os.getloadavg()[0]:.2f} at the start")
    with cluster_of(options.nodes) as cluster:
        before = cluster.memory().now_mib
        ratio = report(measure(cluster, options))
        say(f"largest daemon: {before:.0f} MiB before, {cluster.memory().peak_mib:.0f} MiB at most")
    grown = report_idle(options.idle) if options.idle else 0.0
    if ratio > options.ratio_max or grown > options.idle_mib_max:
        sys.exit(f"more than {options.ratio_max:g} times the p99, or than {options.idle_mib_max:g} MiB")


def report(times: Times) -> float:
    """Print what was measured; the larger ratio of p99."""
    ratios = []
    for verb in VERBS:
        alone, beside = times.alone[verb], times.beside[verb]
        ratios.append(p99(beside) / p99(alone))
        say(
            f"{verb} {SIZE // 1024} KiB   alone p50 {median_ms(alone):.2f} ms, p99 {p99(alone) * 1e3:.2f} ms   "
            f"beside the rude client p50 {median_ms(beside):.2f} ms, p99 {p99(beside) * 1e3:.2f} ms   "
            f"p99 {ratios[-1]:.1f} times   {len(alone)} and {len(beside)} requests"
        )
    opening = ", ".join(f"{name} {max(found) * 1e3:.0f} ms" for name, found in times.opening.items())
    say(f"first answer on a new connection, the slowest: {opening}")
    say("the rude client began " + ", ".join(f"{count} {name}" for name, count in sorted(times.rude.items())))
    return max(ratios)


def report_idle(count: int) -> float:
    """Print what so many idle connections cost one daemon; MiB."""
    room = count + SPARE_CONNECTIONS
    with cluster_of(1, s3_connections_max=room, connections_per_address_max=room) as cluster:
        kept, grown = asyncio.run(hold_idle(cluster, count))
    say(f"{kept} idle connections: {grown:.0f} MiB, {grown * 1024 / max(1, kept):.1f} KiB each")
    if kept < count:
        sys.exit(f"only {kept} of {count} were held: raise the hard limit of open files (ulimit -Hn)")
    return grown


def median_ms(times: Sequence[float]) -> float:
    return statistics.median(times) * 1e3


def say(line: str) -> None:
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


if __name__ == "__main__":
    main()
