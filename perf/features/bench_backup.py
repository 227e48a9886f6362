"""Measures backups and restores of three nodes, beside the cluster's own rates, the disk, rclone and restic.

All write to directories on one disk. rclone does not sync its files, so that is done after it, within its time.
restic cannot read from S3, so it gets the copy that rclone made. That favours it, and so do the objects: they share
most of their bytes, which restic stores once. Every time includes the start of the command.
"""

import argparse
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from perf.harness import disk
from perf.harness.cluster import WITHOUT_NUMBER, Cluster, dwctl
from perf.harness.federation import until

SMALL, LARGE = 4 * 1024, 16 * 1024 * 1024
FILL_SECONDS = 3_600.0
SAMPLE_SECONDS = 5.0
ROUNDS = 3


def timed(work: Callable[[], object]) -> float:
    began = time.monotonic()
    work()
    return time.monotonic() - began


def say(what: str, figure: str, beside: str = "") -> None:
    print(f"{what:<44}{figure:>14}   {beside}", flush=True)


class Bench:
    """One cluster with a repository, and a policy for each bucket."""

    def __init__(self, folder: Path, cluster: Cluster) -> None:
        self.folder, self.cluster = folder, cluster
        self.dwctl = partial(dwctl, cluster.folder)
        recipient = self.dwctl("backup", "keygen", str(folder / "key"))["recipient"]
        self.dwctl("backup", "repo", "add", "vault", str(folder / "vault"), "--recipient", recipient)

    def fill(self, bucket: str, size: int, count: int, *policy: str) -> float:
        """Makes a bucket with its policy, and returns the seconds that its objects took."""
        self.dwctl("bucket", "create", bucket)
        self.dwctl("backup", "policy", "set", bucket, "--repo", "vault", "--bucket", bucket, *policy)
        abreast = min(count, 64 if size == SMALL else 4)
        return self.cluster.load(bucket, "put", size, concurrency=abreast, seconds=FILL_SECONDS, count=count).seconds

    def backup(self, bucket: str) -> float:
        return timed(partial(self.dwctl, "backup", "run", bucket))

    def restore(self, bucket: str) -> float:
        beside = ("--bucket", bucket, "--to-bucket", f"{bucket}-back")
        return timed(partial(self.dwctl, "restore", "vault", *beside, "--yes"))

    def large(self, count: int) -> None:
        megabytes, cluster = count * LARGE / 1e6, self.cluster
        put = megabytes / self.fill("large", LARGE, count)
        read = cluster.load("large", "get", LARGE, concurrency=4, seconds=FILL_SECONDS, count=count, stored=count)
        get, target = len(read.latencies) * LARGE / 1e6 / read.seconds, disk.measure(self.folder)
        say(f"{count} x 16 MiB: PUT, GET, MB/s", f"{put:.0f}, {get:.0f}", f"the disk writes {target.write_mb_s:.0f}")
        cluster.forget_peak()
        backup, restore = self.backup("large"), self.restore("large")
        for what, seconds, limit in (
            ("backup", backup, min(get, target.write_mb_s)),
            ("restore, with its proof", restore, min(put, target.read_mb_s)),
        ):
            say(what, f"{megabytes / seconds:.0f} MB/s", f"{megabytes / seconds / limit:.0%} of {limit:.0f} (aim 60%)")
        say("largest daemon", f"{cluster.memory().peak_mib:.0f} MiB", "(aim 300)")
        self.peers("large", backup)

    def small(self, count: int, *, peers: bool) -> None:
        self.fill("small", SMALL, count)
        self.cluster.forget_peak()
        backup = self.backup("small")
        say(f"{count} x 4 KiB: backup", f"{backup:.1f} s", "(aim 60 for 100,000)")
        say("again, with nothing changed", f"{self.backup('small'):.1f} s", "(aim 5)")
        say("restore, with its proof", f"{self.restore('small'):.1f} s")
        say("largest daemon", f"{self.cluster.memory().peak_mib:.0f} MiB", "(aim 300)")
        if peers:
            self.peers("small", backup)

    def peers(self, bucket: str, ours: float) -> None:
        if not (shutil.which("rclone") and shutil.which("restic")):
            say("rclone and restic", "not installed")
            return
        s3, copy = self.cluster.s3, self.folder / f"rclone-{bucket}"
        environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(self.folder),
            "RCLONE_S3_PROVIDER": "Other",
            "RCLONE_S3_ENDPOINT": s3["endpoint"],
            "RCLONE_S3_REGION": s3["region"],
            "RCLONE_S3_ACCESS_KEY_ID": s3["access_key"],
            "RCLONE_S3_SECRET_ACCESS_KEY": s3["secret_key"],
            "RESTIC_REPOSITORY": str(self.folder / f"restic-{bucket}"),
            "RESTIC_PASSWORD": os.urandom(8).hex(),
        }
        run = partial(subprocess.run, env=environment, check=True, capture_output=True)
        run(["restic", "init"])
        for what, command in (
            ("rclone sync", ["rclone", "sync", "--transfers=16", "--use-server-modtime", f":s3:{bucket}", str(copy)]),
            ("restic, of that local copy", ["restic", "backup", str(copy)]),
        ):
            seconds = timed(partial(run, command)) + timed(os.sync)
            say(what, f"{seconds:.1f} s", f"{seconds / ours:.2f} times our {ours:.1f} s")

    def puts(self, bucket: str) -> tuple[float, float]:
        """Returns the p99 of small PUTs and the daemons' processor time for one, both in ms."""
        before = self.cluster.cpu_seconds()
        done = self.cluster.load(bucket, "put", SMALL, concurrency=8, seconds=SAMPLE_SECONDS, count=WITHOUT_NUMBER)
        if done.errors:
            sys.exit(f"a PUT failed: {done.errors[0]}")
        spent = self.cluster.cpu_seconds() - before
        return statistics.quantiles(done.latencies, n=100)[-1] * 1000, spent * 1000 / len(done.latencies)

    def clients(self) -> None:
        self.dwctl("bucket", "create", "plain")
        alone, _ = self.puts("plain")
        job = self.dwctl("backup", "run", "small", "--full", "--no-wait", check=False)["job"]
        beside, _ = self.puts("plain")
        short = "; the run ended before the sample" if self.dwctl("job", "show", job)["over"] else ""
        say("clients' p99 beside a run", f"{beside:.0f} ms", f"{beside / alone:.2f} times {alone:.0f} (aim 2){short}")
        self.dwctl("wait", f"job/{job}=done")

    def archiver(self) -> None:
        plain = statistics.median(self.puts("plain")[1] for _ in range(ROUNDS))
        self.fill("archived", SMALL, 1, "--continuous")
        self.backup("archived")
        cost = statistics.median(self.puts("archived")[1] for _ in range(ROUNDS))
        say("processor time of an archived PUT", f"{cost:.2f} ms", f"{cost / plain - 1:+.0%} on {plain:.2f} (aim 5%)")
        show = partial(self.dwctl, "backup", "policy", "show", "archived")
        shipped = timed(lambda: until("all is shipped", lambda: show()["rpo_seconds"] == 0))
        say("the last of them is shipped within", f"{shipped:.1f} s", "(aim 5)")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--large", type=int, default=128, help="how many objects of 16 MiB")
    parser.add_argument("--small", type=int, default=100_000, help="how many objects of 4 KiB")
    parser.add_argument("--no-small-peers", action="store_true", help="spare rclone and restic the small objects")
    asked = parser.parse_args()
    print(f"load average {os.getloadavg()[0]:.2f}, {os.cpu_count()} cores")
    with tempfile.TemporaryDirectory(prefix="dwd-bench-") as scratch:
        cluster = Cluster.up(Path(scratch) / "cluster", nodes=3, profile="auto")
        try:
            bench = Bench(Path(scratch), cluster)
            bench.large(asked.large)
            bench.small(asked.small, peers=not asked.no_small_peers)
            bench.clients()
            bench.archiver()
        finally:
            cluster.down()


if __name__ == "__main__":
    main()
