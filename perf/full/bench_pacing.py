"""A rebuild on modelled hard disks, idle and beside light reads and three PUTs a second.

One node stores three replicas on four disks, and one disk is retired with its data. This happens in two equal stores,
once without clients and once with them. The clients first run without a rebuild, for their usual latency. They read a
few objects again and again, or with --cold, any object. Rates count from the first rebuilt fragment to the last.
"""

import argparse
import os
import re
import sys
import time
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from pathlib import Path

from perf.harness.aim_table import show_table
from perf.harness.aims import KIB, MIB, judged
from perf.harness.full_store import BUCKET, FullStore, open_full_store
from perf.harness.hard_disks import enter_namespace_or_skip
from perf.harness.light_clients import Requests, send_steadily
from perf.harness.s3_load import hash_key

DISKS = 4
SHARES = {16 * KIB: 0.02, 256 * KIB: 0.28, 4 * MIB: 0.7}
"""The share of the stored bytes for each object size."""
READ_SIZE, HOT_OBJECTS, PUT_BYTES = 256 * KIB, 8, 32 * KIB
READS_PER_SECOND, PUTS_PER_SECOND = 20, 3
POLL_SECONDS, QUIET_SECONDS, WARM_SECONDS, REBUILD_SECONDS_MAX = 0.5, 4.0, 2.0, 1800
SLOWER_MAX = 4
"""A rebuild that takes SLOWER_MAX times as long has missed the aim."""
UNIT_SECONDS = {"ms": 0.001, "s": 1, "min": 60, "h": 3600}

Latencies = dict[str, list[float]]


@dataclass(frozen=True, slots=True, kw_only=True)
class Rebuild:
    bytes_per_second: float
    written_bytes: float
    seconds: float
    """From the command until the last fragment."""
    planned_seconds: float | None
    usual: Latencies
    meanwhile: Latencies


def run_clients(store: FullStore, *, cold: bool) -> AbstractContextManager[Requests]:
    client, body = store.cluster.client(), os.urandom(PUT_BYTES)
    readable = store.counts[READ_SIZE] if cold else HOT_OBJECTS

    def read(number: int) -> object:
        return client.get_object(Bucket=BUCKET, Key=hash_key(str(READ_SIZE), number * 7919 % readable))["Body"].read()

    def write(number: int) -> object:
        return client.put_object(Bucket=BUCKET, Key=f"new/{number}", Body=body)

    return send_steadily({"GET": (read, READS_PER_SECOND), "PUT": (write, PUTS_PER_SECOND)}, time.monotonic)


def select(requests: Requests, since: float, until: float) -> Latencies:
    chosen = [(verb, seconds) for verb, began, seconds in requests if since <= began <= until]
    return {wanted: [seconds for verb, seconds in chosen if verb == wanted] for wanted in ("GET", "PUT")}


def read_planned_seconds(plan: object) -> float | None:
    """Returns the time that a plan names. Release 1.3 names none."""
    if (match := re.search(r"takes about ([^,]+),", str(plan))) is None:
        return None
    return sum(float(number) * UNIT_SECONDS[unit] for number, unit in re.findall(r"([\d.]+) (\w+)", match[1]))


def watch_rebuild(store: FullStore, idle: Rebuild | None) -> list[tuple[float, float]]:
    """Waits until the rebuild has ended, or is clearly slower than `idle`.

    Returns each time at which more bytes had been written, with their total.
    """
    seconds = REBUILD_SECONDS_MAX if idle is None else SLOWER_MAX * idle.seconds
    deadline, readings = time.monotonic() + seconds, list[tuple[float, float]]()
    while time.monotonic() < deadline:
        time.sleep(POLL_SECONDS)
        written = store.sum_metric("dwd_blocks_repair_written")
        if written > (readings[-1][1] if readings else 0):
            readings.append((time.monotonic(), written))
        elif len(readings) > 1 and time.monotonic() - readings[-1][0] > QUIET_SECONDS:
            status = store.dwctl("heal", "status", check=False)
            if status.get("degraded") == status.get("todo_bytes") == 0:
                return readings
    if idle is None or len(readings) < 2:
        sys.exit("the rebuild did not end")
    return readings


def measure_rebuild(options: argparse.Namespace, idle: Rebuild | None = None) -> Rebuild:
    """Measures a rebuild without clients, or with them if `idle` is the result without them."""
    has_clients = idle is not None
    with open_full_store(nodes=1, devices=DISKS, profile="replica-3", hard_disks=True, tree=options.tree) as store:
        store.keep_scrubs_away()  # or a first scrub would raise the usual latency
        store.seed({size: int(share * options.mib * MIB / size) for size, share in SHARES.items()})
        store.start()
        store.dwctl("wait", "cluster=healthy", "--timeout", "300s")
        retire = ("device", "retire", store.dwctl("device", "list")["devices"][-1]["id"], "--force")
        planned_seconds = read_planned_seconds(store.dwctl(*retire, "--dry-run"))
        with run_clients(store, cold=options.cold) if has_clients else nullcontext(Requests()) as requests:
            warm_at = time.monotonic() + WARM_SECONDS
            time.sleep(WARM_SECONDS + options.seconds if has_clients else 0)
            usual_until = time.monotonic()
            store.dwctl(*retire, "--yes", "--no-wait")
            retired_at, readings = time.monotonic(), watch_rebuild(store, idle)
        (began, first), (ended, last) = readings[0], readings[-1]
        return Rebuild(
            bytes_per_second=(last - first) / (ended - began),
            written_bytes=last,
            seconds=ended - retired_at,
            planned_seconds=planned_seconds,
            usual=select(requests, warm_at, usual_until),
            meanwhile=select(requests, began, ended),
        )


def compute_p99(latencies: Latencies, *verbs: str) -> float:
    ordered = sorted(seconds for verb in verbs for seconds in latencies[verb])
    return ordered[int(0.99 * (len(ordered) - 1))]


def build_rows(idle: Rebuild, loaded: Rebuild) -> list[tuple[str, str, str, str]]:
    rates = (loaded.bytes_per_second, idle.bytes_per_second)
    rows = [
        (
            "rebuild in MB/s, beside clients and idle",
            *(f"{r / 1e6:.0f}" for r in rates),
            judged(rates[0] / rates[1], least=0.6),
        )
    ]
    for name, verbs, most in (
        ("all requests", ("GET", "PUT"), 2.0),
        ("GETs", ("GET",), None),
        ("PUTs", ("PUT",), None),
    ):
        during, usual = compute_p99(loaded.meanwhile, *verbs), compute_p99(loaded.usual, *verbs)
        figures = (f"{during * 1e3:.0f}", f"{usual * 1e3:.0f}", judged(during / usual, most=most))
        rows.append((f"p99 of {name} in ms, with and without the rebuild", *figures))
    if (planned := idle.planned_seconds) is not None:
        ratio = planned / idle.seconds
        verdict = judged(ratio, most=2.0) if ratio > 1 else judged(ratio, least=0.5)
        rows.append(("idle rebuild in seconds, planned and real", f"{planned:.0f}", f"{idle.seconds:.0f}", verdict))
    return rows


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mib", type=int, default=4096, help="the size of all objects together")
    parser.add_argument("--seconds", type=float, default=30.0, help="how long clients run before the rebuild")
    parser.add_argument("--cold", action="store_true", help="read from the disks instead of the page cache")
    parser.add_argument("--tree", type=Path, help="measure the code of this checkout")
    options = parser.parse_args()
    enter_namespace_or_skip()
    idle = measure_rebuild(options)
    print(f"idle: {idle.written_bytes / MIB:.0f} MiB in {idle.seconds:.0f} s", flush=True)
    rows = build_rows(idle, measure_rebuild(options, idle))
    sys.exit(show_table("A rebuild on four modelled hard disks", ("", "", "", "ratio"), rows))


if __name__ == "__main__":
    main()
