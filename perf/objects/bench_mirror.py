"""Measures a mirror to another server: how it follows a large bucket, and how fast it fills a target.

    python -m perf.objects.bench_mirror [--quick] [--only follow|small|large] [--objects N] [--rounds N]

`follow` gives two clusters the same million objects, as rows without data. It measures how long a change takes to
arrive, the requests of an idle mirror, and the memory beside a small bucket's. The first check reads the headers of
every copy. The idle requests are counted after it, so a million objects take about twenty minutes.

`small` and `large` copy a bucket to MinIO with a mirror, `mc mirror` and `rclone copy`, which take turns. The mirror's
time includes dwctl's start and plan. `minio`, `mc` and `rclone` must be on PATH.
"""

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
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

SMALL, CHANGES, IDLE_SECONDS = 2_000, 5, 10.0
LOADS = {"small": ("4 KiB", 4 * KIB, 5_000), "large": ("16 MiB", 16 * MIB, 48)}


@dataclass
class Following:
    """The seconds of a change during and after the first check, the idle requests, and the peak memory."""

    during: float
    after: float
    idle_requests: float
    peak_mib: float


def wait_until(is_done: Callable[[], Any], pause_seconds: float) -> float:
    began = time.monotonic()
    while not is_done():
        time.sleep(pause_seconds)
    return time.monotonic() - began


def add_remote(cluster: Cluster, s3: Mapping[str, str]) -> None:
    keys = {"AWS_ACCESS_KEY_ID": s3["access_key"], "AWS_SECRET_ACCESS_KEY": s3["secret_key"]}
    _ = dwctl(cluster.folder, "remote", "add", "far", "--endpoint", s3["endpoint"], environment=keys)


def fill(folder: Path, objects: int) -> None:
    cluster = Cluster.up(folder, nodes=1, profile="auto")
    try:
        cluster.make_bucket(BUCKET)
        cluster.client().put_object(Bucket=BUCKET, Key=MODEL, Body=b"the same everywhere")
    finally:
        cluster.down()
    fill_stopped(folder, objects)


def start_filled(folders: list[Path], objects: int, ending: ExitStack) -> list[Cluster]:
    with ProcessPoolExecutor(len(folders)) as pool:
        _ = list(pool.map(fill, folders, [objects] * len(folders)))
    clusters = []
    for folder in folders:
        clusters.append(Cluster.up(folder, nodes=1, profile="auto"))
        ending.callback(clusters[-1].down)
    return clusters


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


def measure_following(scratch: Path, objects: int) -> Following:
    with ExitStack() as ending:
        source, target = start_filled([scratch / f"{name}-{objects}" for name in ("here", "there")], objects, ending)
        add_remote(source, target.s3)
        _ = dwctl(source.folder, "bucket", "mirror", BUCKET, f"s3://{BUCKET}", "--remote=far", "--delete", "--yes")
        began = time.monotonic()
        during = time_changes(source, target, "during")
        _ = wait_until(lambda: read_mirror(source)["health"] == "in sync", 2.0 if objects == SMALL else 20.0)
        print(f"the first check compares {objects / (time.monotonic() - began):,.0f} objects a second", flush=True)
        after, idle_requests = time_changes(source, target, "after"), count_idle_requests(source)
        return Following(during=during, after=after, idle_requests=idle_requests, peak_mib=source.memory().peak_mib)


def read_mirror(cluster: Cluster) -> dict[str, Any]:
    (mirror,) = dwctl(cluster.folder, "bucket", "mirrors")["mirrors"]
    return dict(mirror)


def count_idle_requests(cluster: Cluster) -> float:
    time.sleep(1)
    if not (requests := sum(read_metric(cluster, "dwd_s3client_requests"))):
        sys.exit("the node reports no requests to other servers")
    time.sleep(IDLE_SECONDS)
    return sum(read_metric(cluster, "dwd_s3client_requests")) - requests


def judge_following(scratch: Path, objects: int) -> list[str]:
    verdicts, results = [], {}
    for count in sorted({SMALL, objects}):
        result = results[count] = measure_following(scratch, count)
        figures = {
            "seconds of a change during a check": judged(result.during, most=5.0),
            "after it": judged(result.after, most=5.0),
            "idle requests": judged(result.idle_requests, most=0.0),
        }
        if count > SMALL:
            figures["memory over the small bucket's"] = judged(result.peak_mib / results[SMALL].peak_mib, most=1.5)
        print(f"{count:,} objects: " + "; ".join(map(" ".join, figures.items())), flush=True)
        verdicts += figures.values()
    return verdicts


def time_copy(tool: str, cluster: Cluster, minio: SingleMinIO, bucket: str, copy: str, keys: list[str]) -> float:
    minio.make_bucket(copy)
    there, tail = minio.client(), set(keys[1:][-100:])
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
        _ = wait_until(lambda: has_key(there, copy, keys[-1]), 0.1)
        _ = wait_until(lambda: set(list_keys(there, copy, after=keys[-len(tail) - 1])) >= tail, 0.05)
        seconds = time.monotonic() - began
        if not set(list_keys(there, copy)) >= set(keys):  # an earlier copy was slower than all that followed it
            _ = wait_until(lambda: set(list_keys(there, copy)) >= set(keys), 0.1)
            seconds = time.monotonic() - began
        _ = dwctl(cluster.folder, "job", "cancel", started["job"], "--yes")
        return seconds
    return time.monotonic() - began


def has_key(s3: Any, bucket: str, key: str) -> bool:
    """Looks a key up. For a listing, MinIO would read the whole directory, and slow the copy that is being timed."""
    try:
        return bool(s3.head_object(Bucket=bucket, Key=key))
    except s3.exceptions.ClientError:
        return False


def list_keys(s3: Any, bucket: str, after: str = "") -> list[str]:
    pages = s3.get_paginator("list_objects_v2").paginate(Bucket=bucket, StartAfter=after)
    return [entry["Key"] for page in pages for entry in page.get("Contents", ())]


def measure_filling(scratch: Path, parts: list[str], *, rounds: int, share: int) -> list[str]:
    verdicts, tools = [], ["dwd", "mc", "rclone"]
    with ExitStack() as ending:
        ending.callback((minio := SingleMinIO(scratch / "minio")).down)
        minio.up()
        ending.callback((cluster := Cluster.up(scratch / "dwd", nodes=1, profile="auto")).down)
        add_remote(cluster, minio.s3)
        for name, size, whole in map(LOADS.__getitem__, parts):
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
            print(f"{len(keys):,} objects of {name}: {times}; over the faster peer {verdicts[-1]}", flush=True)
    return verdicts


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true")
    parser.add_argument("--objects", type=int, default=1_000_000)
    parser.add_argument("--only", choices=("follow", *LOADS))
    parser.add_argument("--rounds", type=int, default=1)
    options = parser.parse_args()
    verdicts, parts = [], [part for part in LOADS if options.only in {None, part}]
    if parts and (missing := [name for name in ("minio", "mc", "rclone") if not shutil.which(name)]):
        print(f"copying is not measured, because PATH lacks {', '.join(missing)}", flush=True)
        parts = []
    with tempfile.TemporaryDirectory(prefix="dwd-perf-") as scratch:
        if options.only in {None, "follow"}:
            objects = SMALL if options.quick else max(SMALL, options.objects)
            verdicts += judge_following(Path(scratch), objects)
        if parts:
            verdicts += measure_filling(Path(scratch), parts, rounds=options.rounds, share=8 if options.quick else 1)
    sys.exit(1 if any("!" in verdict for verdict in verdicts) else 0)


if __name__ == "__main__":
    main()
