"""Raises the load on a development cluster until the forecast triggers a shard split, and shows the decision.

    dwctl dev up --nodes 3 && python -m perf.demos.hot_shard        watch with `dwctl top`

It shortens the window and lowers the threshold, so that the demo takes two minutes instead of an hour, and restores
the settings at the end. Exits 0 only if the shard was split before the load reached the limit.
"""

import argparse
import json
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

from dwctl.client import AdminClient
from dwctl.session import admin

BUCKET, OBJECTS = "hot-shard", 200
LIMIT, RISE_SECONDS, WINDOW_SECONDS = 100, 90.0, 2
"""The operations a second rise steadily, and reach the limit after so many seconds."""
SETTINGS = (
    "shards.mode=predictive",
    f"shards.window={WINDOW_SECONDS}s",
    f"shards.split_operations={LIMIT}",
    "shards.minimum_gap=2m",
)
SHOW_SECONDS = 10.0
STRIDE = 77
"""It has no factor in common with OBJECTS, so the reads visit all keys in a scattered order."""


def dwctl(*words: str) -> None:
    """Shows a command and what it prints."""
    print("\n$ dwctl", *words, flush=True)
    subprocess.run([sys.executable, "-m", "dwctl.main", *words], check=True)


def answer(*words: str) -> Any:
    done = subprocess.run([sys.executable, "-m", "dwctl.main", *words, "--json"], check=True, stdout=subprocess.PIPE)
    return json.loads(done.stdout)


def fill() -> None:
    if all(bucket["name"] != BUCKET for bucket in answer("bucket", "list")["buckets"]):
        answer("bucket", "create", BUCKET)
    with tempfile.TemporaryDirectory() as folder:
        for number in range(OBJECTS):
            Path(folder, f"{number:03}").write_text(str(number))
        answer("object", "cp", "-r", folder, f"dwd://{BUCKET}")


def rise(client: AdminClient) -> tuple[str, float]:
    """Reads faster and faster. Returns the job that steering started and the rate then; no job if there was none."""
    began, reads, looked, shown = time.monotonic(), 0, 0.0, 0.0
    known = {one.job for one in decisions(client)}
    while (seconds := time.monotonic() - began) < 1.5 * RISE_SECONDS:
        rate = LIMIT * seconds / RISE_SECONDS
        if reads < rate * seconds / 2:
            request = client.pb.StatObjectRequest(bucket=BUCKET, key=f"{reads * STRIDE % OBJECTS:03}")
            client.ask(client.stub.StatObject, request)
            reads += 1
        else:
            time.sleep(0.005)
        if seconds - looked >= 1:
            looked = seconds
            if jobs := {one.job for one in decisions(client) if one.action == "split"} - known - {""}:
                return jobs.pop(), rate
        if seconds - shown >= SHOW_SECONDS:
            shown = seconds
            show_forecast(client, seconds)
    return "", rate


def decisions(client: AdminClient) -> Any:
    return client.ask(client.shards.ListShardDecisions, client.shards_pb.ListShardDecisionsRequest()).decisions


def show_forecast(client: AdminClient, seconds: float) -> None:
    found = client.ask(client.shards.ForecastShards, client.shards_pb.ForecastShardsRequest())
    for one in sorted(found.shards, key=lambda one: one.operations)[-1:]:
        error = f", past error {one.error:.0%}" if one.HasField("error") else ""
        ahead = f"{one.ahead[-1]:.0f} in {len(one.ahead) * WINDOW_SECONDS} s"
        print(f"{seconds:3.0f} s  shard {one.shard}: {one.operations:.0f} operations/s, {ahead}; {one.state}{error}")


def main() -> int:
    argparse.ArgumentParser(description=__doc__).parse_args()
    fill()
    before = answer("settings", "set", *SETTINGS)["base_version"]
    try:
        with admin(None) as client:
            job, rate = rise(client)
        dwctl("shard", "history", "--limit", "2")
        if job:
            dwctl("job", "watch", job)
        dwctl("shard", "list")
    finally:
        answer("settings", "rollback", "--to", str(before), "--yes")
    print(
        f"\nThe split started at {rate:.0f} operations per second; the limit is {LIMIT}."
        if job
        else "\nNo shard was split."
    )
    return 0 if job and rate < LIMIT else 1


if __name__ == "__main__":
    sys.exit(main())
