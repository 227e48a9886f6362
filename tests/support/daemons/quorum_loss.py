"""Steps for tests that destroy voters during writes, and then recover the cluster."""

import os
import signal
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import COMMAND_SECONDS, POLL_SECONDS, Cluster

BUCKET = "survivors"
RUNNING = 10


@contextmanager
def writing(cluster: Cluster) -> Iterator[list[str]]:
    """One client puts small objects, one after another, each until it is taken; the keys acknowledged, in order."""
    acknowledged: list[str] = []
    over = threading.Event()

    def work() -> None:
        s3 = cluster.document["s3"]
        client = client_at(s3, s3["endpoints"][0], read_seconds=3.0)
        while not over.is_set():
            key = f"run/{len(acknowledged):05}"
            try:
                client.put_object(Bucket=BUCKET, Key=key, Body=key.encode())
            except Exception:  # noqa: BLE001 - the quorum is gone, or the machine was slow
                over.wait(POLL_SECONDS)
            else:
                acknowledged.append(key)

    thread = threading.Thread(target=work)
    thread.start()
    try:
        yield acknowledged
    finally:
        over.set()
        thread.join()


def groups(cluster: Cluster) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = cluster.dwctl("raft", "status").good().json["groups"]
    return found


def kill_at_once(cluster: Cluster, names: Sequence[str]) -> None:
    for name in names:
        os.kill(int((cluster.root / name / "dwd.pid").read_text()), signal.SIGKILL)


def apply(cluster: Cluster, plan_hash: str) -> Any:
    return cluster.dwctl("cluster", "recover", "apply", "--hash", plan_hash, "--yes")


def start_fenced(cluster: Cluster, name: str) -> None:
    """It does not serve, and says why and what to do."""
    with cluster.logged(name) as said:
        process = cluster.launch(name)
        process.communicate(timeout=COMMAND_SECONDS)
        assert process.returncode != 0
        assert "node.fenced" in said()
        assert "dwd rejoin" in said()
