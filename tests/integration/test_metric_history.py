"""The history of metrics on real daemons, as dwctl shows it."""

from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import ClientError

from tests.integration.faulty import Faulty
from tests.support.daemons.harness import Cluster, running, until


def by_node(cluster: Cluster, metric: str, *words: str) -> dict[str, float]:
    (result,) = cluster.dwctl("metrics", "query", metric, "--by", "node", *words).exits(0, 5).json["results"]
    return {series["labels"]["node"]: series["points"][-1]["value"] for series in result["series"]}


def test_every_node_tells_its_present_and_its_past(cluster: Cluster) -> None:
    listed: list[dict[str, Any]] = cluster.dwctl("metrics", "list", "history.disk").good().json["metrics"]
    assert [(one["name"], one["kind"]) for one in listed] == [("dwd.history.disk.failing", "gauge")]
    assert cluster.dwctl("metrics", "query", "process.cpu", "--read", "p99").code == 2
    until("all nodes tell a gauge", lambda: sorted(by_node(cluster, "process.memory")) == cluster.names)
    until("all have a sample", lambda: sorted(by_node(cluster, "process.cpu", "--window", "1d")) == cluster.names)
    assert " ┤" in cluster.dwctl("metrics", "graph", "process.memory", "--since", "5m", json_out=False).good().out
    assert cluster.dwctl("top", "--since", "1h").good().json["total"]["cores"] > 0


@pytest.mark.campaign
def test_history_outlives_a_kill_a_full_disk_a_wrong_clock_and_a_frozen_node(tmp_path: Path) -> None:
    cluster = Faulty(tmp_path / "faulty", 3)
    running.append(cluster)
    try:
        s3 = cluster.up().document["s3"]
        client = cluster.s3("n3", {"id": s3["access_key"], "secret": s3["secret_key"]})
        n3 = cluster.node("n3")["id"]

        def counted(requests: int) -> None:
            """Nobody else makes this request. `dwctl dev up` lists the buckets."""
            with suppress(ClientError):  # a refusal is counted too
                client.head_bucket(Bucket="none")
            words = ("--read", "increase", "--window", "1h", "--where", "node=n3", "--where", "operation=HeadBucket")
            until("it is counted", lambda: by_node(cluster, "gateway.requests", *words) == {"n3": requests})

        counted(1)
        cluster.act("kill", "n3")
        assert cluster.dwctl("metrics", "query", "process.memory").exits(5).json["unreachable"] == ["n3"]
        cluster.begin("n3")
        cluster.wait_healthy()
        counted(2)
        cluster.obey(clock_ms={n3: -3_600_000})
        until("the clock is wrong", lambda: by_node(cluster, "raft.clock_offset_seconds")["n3"] < -3_000)
        cluster.obey()
        until("the clock is right", lambda: by_node(cluster, "raft.clock_offset_seconds")["n3"] > -1)
        counted(3)
        cluster.obey(full=[n3])
        until("the metric says so", lambda: by_node(cluster, "history.disk.failing") == {"n1": 0, "n2": 0, "n3": 1})
        counted(4)
        cluster.obey()
        until("the disk is used again", lambda: by_node(cluster, "history.disk.failing")["n3"] == 0)
        cluster.act("pause", "n3")
        until("the others answer", lambda: sorted(by_node(cluster, "process.memory")) == ["n1", "n2"])
        cluster.act("resume", "n3")
        until("all answer", lambda: len(by_node(cluster, "process.memory")) == 3)
    finally:
        cluster.down()
        running.remove(cluster)
