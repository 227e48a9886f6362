"""A full backup of small objects, idle and beside 23 HEADs and three PUTs a second.

One node backs up the same objects twice, each time into a new repository. The clients first run without a backup, for
their usual latency. They write to another bucket, so that both backups copy the same.
"""

import argparse
import os
import sys
import time
from contextlib import AbstractContextManager
from pathlib import Path

from perf.harness.aim_table import show_table
from perf.harness.aims import KIB, judged
from perf.harness.full_store import BUCKET, FullStore, open_full_store
from perf.harness.light_clients import Requests, send_steadily
from perf.harness.s3_load import hash_key

INLINE_BYTES, BLOCK_BYTES, BLOCK_SHARE = 1 * KIB, 32 * KIB, 0.05
HEADS_PER_SECOND, PUTS_PER_SECOND = 23, 3
WARM_SECONDS = 2.0
WRITTEN_BUCKET = "written"


def run_clients(store: FullStore) -> AbstractContextManager[Requests]:
    client, body = store.cluster.client(), os.urandom(BLOCK_BYTES)

    def head(number: int) -> object:
        key = hash_key(str(INLINE_BYTES), number * 7919 % store.counts[INLINE_BYTES])
        return client.head_object(Bucket=BUCKET, Key=key)

    def put(number: int) -> object:
        return client.put_object(Bucket=WRITTEN_BUCKET, Key=str(number), Body=body)

    return send_steadily({"HEAD": (head, HEADS_PER_SECOND), "PUT": (put, PUTS_PER_SECOND)}, time.time)


def add_policy(store: FullStore, name: str, recipient: str, *scope: str) -> None:
    store.dwctl("backup", "repo", "add", name, str(store.folder / name), "--recipient", recipient)
    store.dwctl("backup", "policy", "set", name, "--repo", name, "--bucket", BUCKET, *scope)


def back_up(store: FullStore, policy: str) -> tuple[float, float]:
    """Returns when the job was created and when it ended, in Unix time."""
    job = store.dwctl("backup", "run", policy)
    return job["created_unix_ms"] / 1000, job["updated_unix_ms"] / 1000


def compute_p99(requests: Requests, verb: str, since: float, until: float) -> float:
    ordered = sorted(seconds for sent, began, seconds in requests if sent == verb and since <= began <= until)
    return ordered[int(0.99 * (len(ordered) - 1))]


def measure(store: FullStore, objects: int, usual_seconds: float) -> list[tuple[str, str, str, str]]:
    store.cluster.make_bucket(WRITTEN_BUCKET)
    store.keep_scrubs_away()
    recipient = store.dwctl("backup", "keygen", str(store.folder / "vault.key"))["recipient"]
    add_policy(store, "warm", recipient, "--prefix", "model/")
    for name in ("idle", "busy"):
        add_policy(store, name, recipient)
    blocks = int(BLOCK_SHARE * objects)
    store.seed({INLINE_BYTES: objects - blocks, BLOCK_BYTES: blocks})
    store.start()
    back_up(store, "warm")  # the daemon loads the code of backups
    idle = back_up(store, "idle")
    with run_clients(store) as requests:
        time.sleep(WARM_SECONDS + usual_seconds)
        usual = (time.time() - usual_seconds, time.time())
        busy = back_up(store, "busy")
    busy_rate, idle_rate = (objects / (ended - began) for began, ended in (busy, idle))
    verdict = judged(busy_rate / idle_rate, least=0.6)
    rows = [("objects a second, beside clients and idle", f"{busy_rate:.0f}", f"{idle_rate:.0f}", verdict)]
    for verb in ("HEAD", "PUT"):
        during, before = compute_p99(requests, verb, *busy), compute_p99(requests, verb, *usual)
        figures = (f"{during * 1e3:.0f}", f"{before * 1e3:.0f}", judged(during / before))
        rows.append((f"p99 of {verb}s in ms, with and without the backup", *figures))
    return rows


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--objects", type=int, default=1_000_000, help="80000 is the short form")
    parser.add_argument("--seconds", type=float, default=8.0, help="how long clients run before the backup")
    parser.add_argument("--tree", type=Path, help="measure the code of this checkout")
    options = parser.parse_args()
    with open_full_store(nodes=1, devices=3, profile="replica-3", tree=options.tree) as store:
        rows = measure(store, options.objects, options.seconds)
    sys.exit(show_table("A full backup beside light clients", ("", "", "", "ratio"), rows))


if __name__ == "__main__":
    main()
