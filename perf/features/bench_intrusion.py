"""What the monitor of attacks costs: a request, the judge's longest turn, and its memory under a flood.

The monitor's share of a request is far below the noise of a real cluster. So its code is timed alone, and compared
with the processor time that one real node spends on the same kind of request.
"""

import argparse
import os
import sys
import tempfile
import time
import tracemalloc
from collections.abc import Iterator
from pathlib import Path

from dwd.features.intrusion.core.activity import ADDRESSES_MAX, USES_MAX, Failures, Report, Use
from dwd.features.intrusion.core.analyzer import Analyzer
from dwd.features.intrusion.core.detections import Round
from dwd.features.intrusion.core.lockout_trial import LockoutTrial
from dwd.features.intrusion.core.lockouts import Lockouts
from dwd.features.intrusion.core.settings import DEFAULTS
from dwd.features.intrusion.lockout_filter import LockoutFilter
from dwd.features.intrusion.middleware import IntrusionMiddleware
from dwd.net.middleware.request import SAMPLE_BYTES, Effect, Interface, Request
from dwd.runtime.clock import SystemClock
from perf.harness.cluster import WITHOUT_NUMBER, Cluster

SHARE_MAX = 0.01
TURN_SECONDS_MAX = 0.02
REQUESTS = 50_000
STORED = 2_000
FLOOD_ROUNDS = 20
VERBS = {"put": Effect.WRITE, "get": Effect.READ}
CLOCK = SystemClock()
ACCOUNTS = LockoutTrial("")
"""In this directory every key exists, and no network is familiar."""


def monitor_seconds(effect: Effect) -> float:
    """Returns the time of the three calls that a door makes for one request, as the best of five runs."""
    sentry = IntrusionMiddleware(LockoutFilter(ACCOUNTS, DEFAULTS, CLOCK), ACCOUNTS, b"secret")
    sentry.watching, sample = True, os.urandom(SAMPLE_BYTES)
    request = Request(
        door=Interface.S3, address="10.0.0.1", credential="KEY", who="user/ann", bucket="b", effect=effect
    )
    request.sample, keys, best = sample, [f"4096/{number}" for number in range(REQUESTS)], float("inf")
    for _ in range(5):
        began = time.process_time()
        for request.key in keys:
            sentry.check_before_auth(request)
            sentry.check(request)
            sentry.observe(request)
        best = min(best, time.process_time() - began)
    return best / REQUESTS


def request_seconds(seconds: float) -> Iterator[tuple[str, float]]:
    """Yields the processor time of one node for each kind of 4 KiB request."""
    with tempfile.TemporaryDirectory(prefix="dwd-bench-") as scratch:
        cluster = Cluster.up(Path(scratch), nodes=1, profile="auto")
        try:
            cluster.make_bucket("bench")
            cluster.load("bench", "put", 4096, concurrency=64, seconds=60, count=STORED)
            for verb in VERBS:
                before = cluster.cpu_seconds()
                done = cluster.load(
                    "bench", verb, 4096, concurrency=64, seconds=seconds, count=WITHOUT_NUMBER, stored=STORED
                )
                yield verb, (cluster.cpu_seconds() - before) / len(done.latencies)
        finally:
            cluster.down()


def flood(judge: Analyzer) -> float:
    """Judges full reports of ever new addresses, keys and buckets. Returns the longest turn."""
    lockouts, longest = Lockouts(), 0.0
    for second in range(FLOOD_ROUNDS):
        names = [f"{second + 1}.{number // 250}.{number % 250}.1" for number in range(USES_MAX)]
        uses = (
            Use(who=name, address=name, bucket=name, requests=1, deletes=1, scrambled=1, listed=True, regranted=True)
            for name in names
        )
        failures = (Failures(address=name, keys={name: 6}, unknown={1}) for name in names[:ADDRESSES_MAX])
        round_ = Round(now_ms=CLOCK.unix_ms(), policy=DEFAULTS, directory=ACCOUNTS, lockouts=lockouts, allowances=())
        turns = judge.analyze(round_, [Report(uses=tuple(uses), failures=tuple(failures))])
        began = time.process_time()
        for _ in turns:
            began, longest = time.process_time(), max(longest, time.process_time() - began)
        lockouts.changes.clear()
    return longest


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=5.0, help="of load for each kind of request")
    options = parser.parse_args()
    print(f"load average {os.getloadavg()[0]:.2f}")
    shares = []
    for verb, whole in list(request_seconds(options.seconds)):
        own = monitor_seconds(VERBS[verb])
        shares.append(own / whole)
        print(f"{verb} 4 KiB: {own * 1e6:.2f} µs of {whole * 1e6:.0f} µs, {shares[-1]:.2%} (aim: {SHARE_MAX:.0%})")
    longest = flood(Analyzer())
    tracemalloc.start()
    flood(judge := Analyzer())
    held = tracemalloc.get_traced_memory()[0]
    del judge
    print(
        f"flood: longest turn {longest * 1e3:.1f} ms (aim: {TURN_SECONDS_MAX * 1e3:.0f}), {held / 2**20:.1f} MiB held"
    )
    if max(shares) > SHARE_MAX or longest > TURN_SECONDS_MAX:
        sys.exit("an aim was missed")


if __name__ == "__main__":
    main()
