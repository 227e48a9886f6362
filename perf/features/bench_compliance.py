"""What the audit of writes and HIPAA cost a PUT and a GET of 4 KiB at concurrency 64.

    python -m perf.features.bench_compliance

One cluster has four buckets, which take turns in every round. `writes` is compared with `nothing`, both over plain
HTTP. `hipaa` is compared with `encrypted`, which has the TLS and the encryption at rest that HIPAA demands, and also
with `nothing`. The aims are about processor time. The run fails if the trail lacks records that it was to pay for.
"""

import argparse
import os
import sys
import tempfile
import time
from pathlib import Path
from statistics import median

from dwctl.dev.layout import DevFolder
from dwctl.dev.tls import ensure_s3_certificate
from perf.harness import s3_load
from perf.harness.aims import KIB
from perf.harness.cluster import WITHOUT_NUMBER, Cluster, dwctl
from perf.harness.meter import Meter, Used

SIZE, CONCURRENCY, STORED = 4 * KIB, 64, 128
BUCKETS = {"nothing": "http", "writes": "http", "encrypted": "https", "hipaa": "https"}
AIMS = {"writes": ("nothing", 0.10), "hipaa": ("encrypted", 0.15)}
"""What a bucket is compared with, and how much more processor time it may take."""
RECORDS = {("writes", "put"): 1, ("hipaa", "put"): 2, ("hipaa", "get"): 1}
"""How many records a request leaves in the trail."""
SETTLE_SECONDS = 0.4
"""Records that nobody waits for are written after their requests, and belong to the round."""
STORE_SECONDS_MAX, IDLE_SECONDS = 120.0, 2.0


class Bench:
    def __init__(self, cluster: Cluster, folder: Path) -> None:
        self._cluster = cluster
        self._meter = Meter(dict(zip(cluster.names, cluster.pids, strict=True)), folder)
        self._idle = Used()
        self._puts = self._records = 0

    def prepare(self) -> None:
        for line in (
            "bucket create nothing --encryption off",
            "bucket create writes --encryption off",
            "bucket create encrypted --encryption on",
            "bucket create hipaa --encryption on",
            "bucket set writes --audit writes",
            f"compliance key assign {self._cluster.s3['access_key']} jane",
            "compliance grant add jane --bucket hipaa --role editor --purpose treatment",
            "compliance enable hipaa --bucket hipaa --yes",
        ):
            dwctl(self._cluster.folder, *line.split())
        for bucket in BUCKETS:
            self._load(bucket, "put", "stored", STORE_SECONDS_MAX, STORED)
        time.sleep(IDLE_SECONDS)
        with self._meter.timed() as self._idle:
            time.sleep(IDLE_SECONDS)

    def round(self, bucket: str, verb: str, seconds: float) -> tuple[float, float]:
        """Returns the processor milliseconds of all daemons for one request, and the requests a second."""
        self._puts += 1
        with self._meter.timed() as used:
            done = self._load(bucket, verb, "stored" if verb == "get" else f"put-{self._puts}", seconds, WITHOUT_NUMBER)
            time.sleep(SETTLE_SECONDS)
        requests = len(done.latencies)
        return sum(used.without(self._idle).seconds.values()) / requests * 1e3, requests / done.seconds

    def require_records(self) -> None:
        newest = int(dwctl(self._cluster.folder, "audit", "status")["newest"])
        if newest < self._records:
            sys.exit(f"the trail has {newest:,} records, and the requests should have left {self._records:,}")

    def _load(self, bucket: str, verb: str, prefix: str, seconds: float, count: int) -> s3_load.Result:
        s3 = self._cluster.s3
        load = s3_load.Load(
            endpoints=[s3["endpoint"].replace("https", BUCKETS[bucket])],
            **{name: s3[name] for name in ("access_key", "secret_key", "region")},
            bucket=bucket,
            prefix=prefix,
            verb=verb,
            size=SIZE,
            concurrency=CONCURRENCY,
            seconds=seconds,
            count=count,
            stored=STORED,
        )
        if (done := s3_load.run(load)).errors:
            sys.exit(f"{verb} of {bucket}: {done.errors[0]}\n{self._cluster.complaints()}")
        self._records += len(done.latencies) * RECORDS.get((bucket, verb), 0)
        return done


def compare(bench: Bench, verb: str, options: argparse.Namespace) -> bool:
    """Prints the table of one verb. Returns whether the aims are met."""
    rounds: dict[str, list[tuple[float, float]]] = {bucket: [] for bucket in BUCKETS}
    for number in range(options.rounds):
        for bucket in reversed(BUCKETS) if number % 2 else BUCKETS:
            rounds[bucket].append(bench.round(bucket, verb, options.seconds))

    def more(bucket: str, than: str) -> float:
        return median(own / other for (own, _), (other, _) in zip(rounds[bucket], rounds[than], strict=True)) - 1

    met = True
    print(f"\n{verb.upper():<10}{'ms':>8}{'a second':>10}{'over nothing':>14}{'over its base':>15}{'aim':>6}")
    for bucket, figures in rounds.items():
        ms, rate = map(median, zip(*figures, strict=True))
        line = f"{bucket:<10}{ms:8.3f}{rate:10,.0f}{more(bucket, 'nothing'):14.1%}"
        if bucket in AIMS:
            base, aim = AIMS[bucket]
            missed = more(bucket, base) > aim
            met, line = met and not missed, f"{line}{more(bucket, base):15.1%}{aim:6.0%}{' !' * missed}"
        print(line)
    return met


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=2.0, help="of one bucket in one round")
    options = parser.parse_args()
    print(f"load average at the start: {os.getloadavg()[0]:.2f}")
    with tempfile.TemporaryDirectory(prefix="dwd-trust-") as scratch:
        folder = Path(scratch)
        ensure_s3_certificate(DevFolder(root=folder / "dwd"))
        cluster = Cluster.up(folder / "dwd", nodes=options.nodes, profile="auto", environment=Meter.environment(folder))
        try:
            os.environ["SSL_CERT_FILE"] = cluster.s3["ca_bundle"]
            bench = Bench(cluster, folder)
            bench.prepare()
            met = [compare(bench, verb, options) for verb in ("put", "get")]
            bench.require_records()
        finally:
            cluster.down()
    print("Processor time is that of all daemons, less what they use when idle. Figures are medians of the rounds.")
    sys.exit(0 if all(met) else 1)


if __name__ == "__main__":
    main()
