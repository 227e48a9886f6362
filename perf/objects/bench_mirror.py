"""Measures a mirror to another server: how it follows a large bucket, and how fast it fills a target.

    python -m perf.objects.bench_mirror [--quick]

The first part gives two clusters the same million objects, as rows without data. It measures how long a change takes to
arrive, during the first check and after it, the requests of an idle mirror, and the memory beside a small bucket's.

The second part copies a bucket to MinIO with a mirror, `mc mirror` and `rclone copy`, which take turns. The mirror's
time includes dwctl's start and plan. `minio`, `mc` and `rclone` must be on PATH.
"""

from __future__ import annotations

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from typing import Any
from urllib.request import urlopen

from dwctl.dev.layout import DevFolder, load_plan
from perf.harness.aims import KIB, MIB, judged
from perf.harness.cluster import Cluster, dwctl
from perf.meta.bench_large_bucket import MODEL, fill_stopped
from perf.meta.bench_listing import BUCKET
from perf.peers.minio import SingleMinIO

SMALL, CHANGES, IDLE_SECONDS = 2_000, 5, 5.0
LOADS = {"4 KiB": (4 * KIB, 10_000), "16 MiB": (16 * MIB, 64)}


def wait_until(is_done: Callable[[], Any], pause_seconds: float) -> float:
    began = time.monotonic()
    while not is_done():
        time.sleep(pause_seconds)
    return time.monotonic() - began


def add_remote(cluster: Cluster, s3: Mapping[str, str]) -> None:
    keys = {"AWS_ACCESS_KEY_ID": s3["access_key"], "AWS_SECRET_ACCESS_KEY": s3["secret_key"]}
    _ = dwctl(cluster.folder, "remote", "add", "far", "--endpoint", s3["endpoint"], environment=keys)


def start_filled(folder: Path, objects: int, ending: ExitStack) -> Cluster:
    cluster = Cluster.up(folder, nodes=1, profile="auto")
    try:
        cluster.make_bucket(BUCKET)
        cluster.client().put_object(Bucket=BUCKET, Key=MODEL, Body=b"the same everywhere")
    finally:
        cluster.down()
    fill_stopped(folder, objects)
    ending.callback((cluster := Cluster.up(folder, nodes=1, profile="auto")).down)
    return cluster


def read_metric(cluster: Cluster, name: str) -> list[float]:
    (node,) = load_plan(DevFolder(root=cluster.folder)).nodes
    with urlopen(f"http://{node.admin}/metrics", timeout=30) as answer:
        return [float(value) for value in re.findall(rf"^{name}\S* (\S+)$", answer.read().decode(), re.MULTILINE)]


def time_changes(source: Cluster, target: Cluster, name: str) -> float:
    """Returns the longest time that one of a few writes took to arrive."""
    here, there, seconds = source.client(), target.client(), []
    for key in (f"{name}-{number}" for number in range(CHANGES)):
        here.put_object(Bucket=BUCKET, Key=key, Body=b"new")
        seconds.append(wait_until(lambda key=key: there.list_objects_v2(Bucket=BUCKET, Prefix=key)["KeyCount"], 0.05))
    return max(seconds)


def measure_following(scratch: Path, objects: int) -> tuple[float, float, float, float]:
    """Returns the seconds of a change during and after the first check, the idle requests, and the peak memory."""
    with ExitStack() as ending:
        source, target = (start_filled(scratch / f"{name}-{objects}", objects, ending) for name in ("here", "there"))
        add_remote(source, target.s3)
        _ = dwctl(source.folder, "bucket", "mirror", BUCKET, f"s3://{BUCKET}", "--remote=far", "--delete", "--yes")
        during = time_changes(source, target, "during")
        _ = wait_until(lambda: dwctl(source.folder, "bucket", "mirrors")["mirrors"][0]["health"] == "in sync", 2.0)
        after = time_changes(source, target, "after")
        time.sleep(1)
        requests = sum(read_metric(source, "dwd_s3client_requests"))
        if not requests:
            sys.exit("the node reports no requests to other servers")
        time.sleep(IDLE_SECONDS)
        return during, after, sum(read_metric(source, "dwd_s3client_requests")) - requests, source.memory().peak_mib


def time_copy(tool: str, cluster: Cluster, minio: SingleMinIO, bucket: str, copy: str, keys: list[str]) -> float:
    minio.make_bucket(copy)
    began = time.monotonic()
    if tool == "mc":
        _ = minio.mc("mirror", "--quiet", f"new/{bucket}", f"old/{copy}", new=cluster.s3)
    elif tool == "rclone":
        environment = {name: value for name, value in os.environ.items() if name != "AWS_CA_BUNDLE"}
        for name, s3 in (("HERE", cluster.s3), ("THERE", minio.s3)):
            settings = {"TYPE": "s3", "PROVIDER": "Minio", "ENDPOINT": s3["endpoint"]}
            settings |= {"ACCESS_KEY_ID": s3["access_key"], "SECRET_ACCESS_KEY": s3["secret_key"]}
            environment |= {f"RCLONE_CONFIG_{name}_{key}": value for key, value in settings.items()}
        command = ["rclone", "copy", "--quiet", "--config=", "--transfers=32", f"here:{bucket}", f"there:{copy}"]
        _ = subprocess.run(command, env=environment, check=True, timeout=900)
    else:
        started = dwctl(cluster.folder, "bucket", "mirror", bucket, f"s3://{copy}", "--remote=far", "--yes")
        there = minio.client()
        _ = wait_until(lambda: there.list_objects_v2(Bucket=copy, Prefix=keys[-1])["KeyCount"], 0.1)
        _ = wait_until(lambda: len(list_keys(there, copy)) >= len(keys), 0.1)
        seconds = time.monotonic() - began
        _ = dwctl(cluster.folder, "job", "cancel", started["job"], "--yes")
        return seconds
    return time.monotonic() - began


def list_keys(s3: Any, bucket: str) -> list[str]:
    pages = s3.get_paginator("list_objects_v2").paginate(Bucket=bucket)
    return [entry["Key"] for page in pages for entry in page.get("Contents", ())]


def measure_filling(scratch: Path, *, rounds: int, share: int) -> list[str]:
    verdicts, tools = [], ["dwd", "mc", "rclone"]
    with ExitStack() as ending:
        ending.callback((minio := SingleMinIO(scratch / "minio")).down)
        minio.up()
        ending.callback((cluster := Cluster.up(scratch / "dwd", nodes=1, profile="auto")).down)
        add_remote(cluster, minio.s3)
        for name, (size, whole) in LOADS.items():
            cluster.make_bucket(bucket := f"of-{size}")
            load = {"verb": "put", "size": size, "concurrency": 16, "seconds": 600.0, "count": whole // share}
            if errors := cluster.ask(bucket=bucket, prefix="k", **load).errors:
                sys.exit(f"cannot store objects: {errors[0]}")
            keys, ratios = list_keys(cluster.client(), bucket), []
            for number in range(rounds):
                tools = [*tools[1:], tools[0]]
                took = {
                    tool: time_copy(tool, cluster, minio, bucket, f"{bucket}-{tool}-{number}", keys) for tool in tools
                }
                ratios.append(min(took["mc"], took["rclone"]) / took["dwd"])
            verdicts.append(judged(median(ratios), least=1.5))
            times = ", ".join(f"{tool} {seconds:.1f} s" for tool, seconds in sorted(took.items()))
            print(f"{len(keys):,} objects of {name}: {times}; over the faster peer {verdicts[-1]}")
    return verdicts


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true")
    parser.add_argument("--objects", type=int, default=1_000_000)
    options = parser.parse_args()
    objects = SMALL if options.quick else options.objects
    if missing := [name for name in ("minio", "mc", "rclone") if not shutil.which(name)]:
        print(f"copying is not measured, because PATH lacks {', '.join(missing)}", flush=True)
    with tempfile.TemporaryDirectory(prefix="dwd-perf-") as scratch:
        during, after, requests, peak = measure_following(Path(scratch), objects)
        small_peak = peak if objects == SMALL else measure_following(Path(scratch), SMALL)[3]
        verdicts = [judged(during, most=5.0), judged(after, most=5.0), judged(requests, most=0.0)]
        verdicts.append(judged(peak / small_peak, most=1.5))
        names = ("seconds of a change during a check", "after it", "idle requests", "memory over the small bucket's")
        print(f"{objects:,} objects: " + "; ".join(map(" ".join, zip(names, verdicts, strict=True))), flush=True)
        if not missing:
            verdicts += measure_filling(
                Path(scratch), rounds=1 if options.quick else 3, share=8 if options.quick else 1
            )
    sys.exit(1 if any("!" in verdict for verdict in verdicts) else 0)


if __name__ == "__main__":
    main()
