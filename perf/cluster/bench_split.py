"""What clients notice when their shard is split, and what two shards gain.

    python -m perf.cluster.bench_split --objects 1_000_000

*The split.* Three daemons get one shard of small objects, filled through its state machine (`perf.harness.shard_data`).
Clients put and get while it is split at its median and trimmed. Their latency is compared with that before the split.

*The gain.* Six daemons with a gateway worker each take PUTs into one shard, and then into two. Few machines have a core
for each of these processes. So the rate is derived: with cores to spare the busiest daemon sets it, and it is the PUTs
divided by that daemon's processor time. The rate that the clients really saw is printed beside it.
"""

import argparse
import os
import shutil
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from perf.harness.cluster import WITHOUT_NUMBER, Cluster, cpu_seconds, dwctl
from perf.harness.s3_load import Result
from perf.meta.bench_large_bucket import MODEL, SHARD, fill_stopped, shard_directory
from perf.meta.bench_listing import BUCKET, Figure
from tests.support.daemons.clients import client_at

SIZE, STORED = 100, 200
"""Objects this small lie in the shard's rows, so the shard does all the work."""
ROUND_SECONDS, WINDOW_SECONDS = 20.0, 5.0
SLOWER_MAX, SLOW_SECONDS_MAX, GAIN_MIN = 2.0, 10.0, 1.6
"""The aims."""
SIDES = ("a", "z")
"""Prefixes of the clients' keys. The cut comes between them."""


@contextmanager
def running(folder: Path, nodes: int, **environment: str) -> Iterator[Cluster]:
    cluster = Cluster.up(folder, nodes=nodes, profile="auto", environment=environment)
    try:
        yield cluster
    finally:
        cluster.down()


def fill(folder: Path, objects: int) -> None:
    """Fills the first node's replica, and copies it to the others."""
    with running(folder, 3) as cluster:
        dwctl(folder, "shard", "mode", "set", "manual")
        cluster.make_bucket(BUCKET)
        client_at(cluster.s3, cluster.s3["endpoint"]).put_object(Bucket=BUCKET, Key=MODEL, Body=bytes(SIZE))
        for side in SIDES:
            ask(cluster, side, "put", seconds=ROUND_SECONDS, count=STORED)
    fill_stopped(folder, objects)
    for name in cluster.names[1:]:
        shutil.rmtree(shard_directory(folder, name))
        shutil.copytree(shard_directory(folder, cluster.names[0]), shard_directory(folder, name))
    os.sync()


def ask(cluster: Cluster, side: str, verb: str, *, concurrency: int = 2, **load: Any) -> Result:
    load = {"count": WITHOUT_NUMBER, "stored": STORED, **load}
    return cluster.ask(spread=True, bucket=BUCKET, prefix=side, verb=verb, size=SIZE, concurrency=concurrency, **load)


def together(cluster: Cluster, verbs: Sequence[str], **load: Any) -> list[Result]:
    """Runs one client for each side, with its verb."""
    with ThreadPoolExecutor() as pool:
        return list(pool.map(lambda side, verb: ask(cluster, side, verb, **load), SIDES, verbs))


def p99(latencies: Sequence[float]) -> float:
    return sorted(latencies)[len(latencies) * 99 // 100]


def windows(result: Result) -> list[float]:
    """Returns the p99 of each window of one client's run."""
    found: dict[int, list[float]] = {}
    for ended, latency in zip(result.ended, result.latencies, strict=True):
        found.setdefault(int(min(ended, ROUND_SECONDS - 1) // WINDOW_SECONDS), []).append(latency)
    return list(map(p99, found.values()))


def split_figures(folder: Path) -> Iterator[Figure]:
    verbs = ("put", "get")
    with running(folder, 3) as cluster, ThreadPoolExecutor() as pool:
        together(cluster, verbs, seconds=WINDOW_SECONDS)
        before = together(cluster, verbs, seconds=ROUND_SECONDS)
        job, rounds = pool.submit(_timed_split, folder), []
        while not job.done():
            rounds.append(together(cluster, verbs, seconds=ROUND_SECONDS))
        objects = [one["objects"] for one in dwctl(folder, "shard", "list")["shards"]]
    yield Figure(name=f"split into {' and '.join(f'{one:,}' for one in objects)}", value=job.result(), unit="s")
    for at, verb in enumerate(verbs):
        yield from _client_figures(verb.upper(), before[at], [one[at] for one in rounds])


def _timed_split(folder: Path) -> float:
    """Returns the seconds until both halves are trimmed. The clients get a moment to start."""
    time.sleep(2)
    began = time.monotonic()
    dwctl(folder, "shard", "split", str(SHARD), "--at", f"{BUCKET}/photos/8", "--yes")
    return time.monotonic() - began


def _client_figures(verb: str, before: Result, during: Sequence[Result]) -> Iterator[Figure]:
    usual, latencies = p99(before.latencies), [one for result in during for one in result.latencies]
    ratios = [one / usual for result in during for one in windows(result)]
    refused = sum(len(result.errors) for result in during)
    yield Figure(name=f"{verb}: refused of {len(latencies) + refused:,}", value=refused, unit="", aim=0.5)
    yield Figure(name="  p99 before", value=1_000 * usual, unit="ms")
    yield Figure(name="  p99 meanwhile", value=1_000 * p99(latencies), unit="ms")
    yield Figure(name="  slowest", value=1_000 * max(latencies), unit="ms")
    yield Figure(name=f"  p99 of the worst {WINDOW_SECONDS:.0f} s", value=max(ratios), unit="times")
    slow = WINDOW_SECONDS * sum(ratio > SLOWER_MAX for ratio in ratios)
    yield Figure(name=f"  p99 above {SLOWER_MAX:g} times for", value=slow, unit="s", aim=SLOW_SECONDS_MAX)


def pin(cluster: Cluster, shard: int, voters: Sequence[str]) -> None:
    """Makes these nodes the shard's voters, and the first of them its leader."""
    shown = dwctl(cluster.folder, "shard", "show", str(shard))["shard"]
    for name in sorted(set(voters) - set(shown["voters"])):
        dwctl(cluster.folder, "raft", "member", "add", str(shard), name, "--role", "voter", "--force", "--yes")
    for name in sorted(set(shown["voters"]) - set(voters)):
        dwctl(cluster.folder, "raft", "member", "remove", str(shard), name, "--force", "--yes")
    if dwctl(cluster.folder, "shard", "show", str(shard))["shard"]["leader"] != voters[0]:
        dwctl(cluster.folder, "failover", "leader", str(shard), "--to", voters[0], "--yes")


def rates(cluster: Cluster, seconds: float) -> tuple[float, float]:
    """Returns the PUTs a second that the busiest daemon allows, and those that the clients saw."""
    before = list(map(cpu_seconds, cluster.pids))
    results = together(cluster, ("put", "put"), seconds=seconds, concurrency=48)
    busiest = max(cpu_seconds(pid) - used for pid, used in zip(cluster.pids, before, strict=True))
    puts = sum(len(one.latencies) for one in results)
    return puts / busiest, puts / seconds


def gain_figures(folder: Path, seconds: float) -> Iterator[Figure]:
    with running(folder, 6, DWD_GATEWAY_WORKERS="1") as cluster:
        left, right = cluster.names[:3], cluster.names[3:]
        dwctl(folder, "shard", "mode", "set", "manual")
        cluster.make_bucket(BUCKET)
        pin(cluster, SHARD, left)
        rates(cluster, 2.0)
        measured = {"one shard": rates(cluster, seconds)}
        dwctl(folder, "shard", "split", str(SHARD), "--at", f"{BUCKET}/m", "--yes")
        pin(cluster, SHARD + 1, left)
        for name, voters in (("two shards on the same three nodes", left[::-1]), ("two on three nodes each", right)):
            pin(cluster, SHARD + 2, voters)
            measured[name] = rates(cluster, seconds)
    for name, (derived, seen) in measured.items():
        yield Figure(name=f"PUT, {name} (clients saw {seen:,.0f})", value=derived, unit="/s")
        if name != "one shard":
            yield Figure(
                name=f"  of one shard (aim {GAIN_MIN})", value=100 * derived / measured["one shard"][0], unit="%"
            )


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--objects", type=int, default=1_000_000, help="in the shard that is split; 0: only the gain")
    parser.add_argument("--seconds", type=float, default=10.0, help="for each rate; 0: only the split")
    chosen, found = parser.parse_args(), list[Figure]()
    with tempfile.TemporaryDirectory(prefix="dwd-split-") as scratch:
        if chosen.objects:
            fill(Path(scratch, "split"), chosen.objects)
        print(f"load average {os.getloadavg()[0]:.2f}, {os.cpu_count()} cores", flush=True)
        found += split_figures(Path(scratch, "split")) if chosen.objects else ()
        found += gain_figures(Path(scratch, "gain"), chosen.seconds) if chosen.seconds else ()
    print(*found, sep="\n")
    too_little = bool(chosen.seconds) and found[-1].value < 100 * GAIN_MIN
    return 1 if too_little or any(figure.aim and figure.value > figure.aim for figure in found) else 0


if __name__ == "__main__":
    sys.exit(main())
