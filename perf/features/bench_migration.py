"""Copies a bucket from MinIO with `dwctl migrate minio` and with `mc mirror`, into the same cluster.

The two take turns. The time of dwctl includes its start, its plan and its verification of every version. `mc mirror`
copies neither versions nor locks, and verifies nothing. `minio` and `mc` must be on PATH.
"""

import argparse
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from statistics import median

from perf.harness.aims import KIB, MIB, judged
from perf.harness.cluster import Cluster, dwctl
from perf.peers.minio import SingleMinIO

LOADS = {"4 KiB": (4 * KIB, 5_000), "16 MiB": (16 * MIB, 48)}


def one_round(minio: SingleMinIO, cluster: Cluster, bucket: str, *, mc_first: bool) -> tuple[float, float]:
    """Returns the seconds of `mc mirror` and of dwctl."""
    exports, seconds = minio.export(), {}
    cluster.make_bucket(f"{bucket}-mc")
    for by_mc in (mc_first, not mc_first):
        began = time.monotonic()
        if by_mc:
            _ = minio.mc("mirror", "--quiet", f"old/{bucket}", f"new/{bucket}-mc", new=cluster.s3)
        else:
            _ = dwctl(
                cluster.folder, "migrate", "minio", *exports, "--remote=minio", f"--bucket={bucket}", "--finish", "-y"
            )
        seconds[by_mc] = time.monotonic() - began
    return seconds[True], seconds[False]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    options, verdicts = parser.parse_args(), []
    if not SingleMinIO.installed():
        print("nothing was measured: install conda-forge's minio-server and minio-client, and put them on PATH")
        return
    with tempfile.TemporaryDirectory(prefix="dwd-perf-") as scratch, ExitStack() as ending:
        ending.callback((minio := SingleMinIO(Path(scratch, "minio"))).down)
        minio.up()
        ending.callback((cluster := Cluster.up(Path(scratch, "dwd"), nodes=3, profile="auto")).down)
        arguments, keys = minio.as_remote()
        _ = dwctl(cluster.folder, *arguments, environment=keys)
        for name, (size, count) in LOADS.items():
            rounds = []
            for number in range(options.rounds):
                minio.make_bucket(bucket := f"of-{size}-{number}")
                load = {"verb": "put", "size": size, "concurrency": 16, "seconds": 600.0, "count": count}
                if errors := minio.ask(bucket=bucket, prefix="k", **load).errors:
                    sys.exit(f"MinIO cannot store objects: {errors[0]}")
                rounds.append(one_round(minio, cluster, bucket, mc_first=not number % 2))
            ratios = [theirs / ours for theirs, ours in rounds]
            verdicts.append(judged(median(ratios), least=1.0))
            took = median(ours for _, ours in rounds)
            spread = f"[{min(ratios):.2f}, {max(ratios):.2f}]"
            print(f"{count:,} objects of {name}: {took:.1f} s; over mc mirror {verdicts[-1]} {spread}")
    sys.exit(1 if any("!" in one for one in verdicts) else 0)


if __name__ == "__main__":
    main()
