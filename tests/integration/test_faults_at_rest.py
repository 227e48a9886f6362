"""Freezes the control leader of a cluster that has stopped ticking, and whose workers sleep."""

import os
import signal
import time
from pathlib import Path
from urllib.request import urlopen

import pytest

from tests.support.daemons.clients import SIZES, client_at, content
from tests.support.daemons.harness import Cluster, until

pytestmark = [pytest.mark.integration, pytest.mark.campaign]
SAMPLE_SECONDS = 3
"""An active node has dozens of ticks in this time, and runs its job runner at least twice."""
PULSES_MAX = 2 * SAMPLE_SECONDS


def count_ticks_and_runs(admin: str) -> tuple[float, float]:
    with urlopen(f"http://{admin}/metrics", timeout=60) as answer:
        lines = answer.read().decode().splitlines()
    ticks, runs = (
        sum(float(line.split()[-1]) for line in lines if line.startswith(name) and part in line)
        for name, part in (("dwd_raft_loop_lag", "_count"), ("dwd_runtime_worker_runs", '"jobs.runner"'))
    )
    assert min(ticks, runs) > 0
    return ticks, runs


def check_at_rest(cluster: Cluster) -> bool:
    before = {node["admin"]: count_ticks_and_runs(node["admin"]) for node in cluster.document["nodes"]}
    time.sleep(SAMPLE_SECONDS)
    for admin, (earlier_ticks, earlier_runs) in before.items():
        ticks, runs = count_ticks_and_runs(admin)
        assert ticks - earlier_ticks <= PULSES_MAX
        assert runs == earlier_runs
    return True


def test_writes_go_on_and_workers_wake_when_the_leader_freezes_at_rest(tmp_path: Path) -> None:
    cluster, bodies = Cluster(tmp_path, 3), {f"key-{size}": content("key", size) for size in SIZES}
    try:
        s3 = cluster.up().document["s3"]
        clients = {name: client_at(s3, url) for name, url in zip(cluster.names, s3["endpoints"], strict=True)}
        until("a bucket is created", lambda: clients["n1"].create_bucket(Bucket="bkt"))
        until("no node ticks or polls", lambda: check_at_rest(cluster), seconds=180)
        leader = cluster.leader("control")
        until("the cluster rests again after that question", lambda: check_at_rest(cluster), seconds=180)
        survivor = next(client for name, client in clients.items() if name != leader)
        os.kill(cluster.node(leader)["pid"], signal.SIGSTOP)
        try:
            for key, body in bodies.items():
                survivor.put_object(Bucket="bkt", Key=key, Body=body)  # the client does not retry
            survivor.create_bucket(Bucket="other")
            until(
                "the frozen node counts as down",
                lambda: [node["name"] for node in cluster.status()["nodes"] if node["state"] == "down"] == [leader],
            )
        finally:
            os.kill(cluster.node(leader)["pid"], signal.SIGCONT)
        cluster.wait_whole()
        for key, body in bodies.items():
            assert clients[leader].get_object(Bucket="bkt", Key=key)["Body"].read() == body
    finally:
        cluster.down()
