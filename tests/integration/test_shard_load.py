"""The load of shards on real daemons, and what the cluster does about it."""

from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.support.daemons.clients import Anywhere, Load, bucket, catch_up
from tests.support.daemons.harness import Cluster, run, until


def shards(cluster: Cluster) -> Any:
    return cluster.dwctl("shard", "list").good().json["shards"]


def test_hot_key_is_found_whichever_nodes_answer_its_reads(cluster: Cluster) -> None:
    with bucket(cluster, "hot-key") as name:
        Anywhere(cluster).put(name, "logo", b"x")
        catch_up(cluster)
        clients = [Anywhere(cluster, first) for first in range(cluster.size)]

        def found() -> bool:
            for client in clients * 10:
                client.get(name, "logo")
            keys = cluster.dwctl("shard", "hot", "--limit", "100").good().json["keys"]
            return any(key["key"] == "hot-key/logo" and key["operations"] > key["error"] for key in keys)

        until("the key is among the hottest", found)
        shard = max(shards(cluster), key=lambda one: one["load"]["reads"])
        assert (len(shard["voters"]), shard["leader"] in shard["voters"], shard["objects"] > 0) == (5, True, True)
        assert min(shard["load"].values()) > 0
    assert cluster.dwctl("shard", "mode", "explain").good().json["mode"] == "conservative"
    assert cluster.dwctl("shard", "forecast").good().json["window_seconds"] == 60


@pytest.mark.campaign
def test_leader_moves_its_replica_under_load_and_a_spare_node_gets_shards(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path / "four", 4)
    try:
        words = ("dev", "up", "--nodes", "4", "--shards", "4", "--dir", str(cluster.root))
        cluster.document = cluster.dwctl(*words).good().json
        with bucket(cluster, "moved") as name:
            with Load(cluster, name) as load:
                until("objects are written", load.more(10))
                shard = max(shards(cluster), key=lambda one: one["objects"])
                (spare,) = set(cluster.names) - set(shard["voters"])
                cluster.dwctl("shard", "move", str(shard["group"]), "--from", shard["leader"], "--yes").good()
                shown = cluster.dwctl("shard", "show", str(shard["group"])).good().json
                assert set(shown["shard"]["voters"]) == {*shard["voters"], spare} - {shard["leader"]}
                assert not shown["pinned"]

                cluster.dwctl("settings", "set", "shards.window=1s").good()
                even = Counter(cluster.names * 3)
                until("all hold three", lambda: Counter(n for one in shards(cluster) for n in one["voters"]) == even)
                until("writes go on", load.more(10))
            load.check()
        decisions = cluster.dwctl("shard", "history").good().json["decisions"]
        assert {(one["action"], one["held"]) for one in decisions} == {("move", "")}
    finally:
        cluster.down()


@pytest.mark.campaign
def test_rising_load_is_split_by_the_forecast_before_the_limit(make_cluster: Callable[..., Cluster]) -> None:
    cluster = make_cluster(1)
    run("perf.demos.hot_shard", env=cluster.env).good()
    decision = cluster.dwctl("shard", "history").good().json["decisions"][-1]
    assert "the forecast reaches the limit" in decision["seen"]
    left, right = shards(cluster)
    assert 60 < left["objects"] == 200 - right["objects"] < 140


@pytest.mark.campaign
def test_single_key_read_through_a_gateway_worker_is_reported_and_cold_halves_are_merged(
    make_cluster: Callable[..., Cluster], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DWD_GATEWAY_WORKERS", "1")
    cluster = make_cluster(1)
    client = Anywhere(cluster)

    def held() -> list[str]:
        return [one["held"] for one in cluster.dwctl("shard", "history").good().json["decisions"]]

    def reported() -> bool:
        for _ in range(100):
            client.get(name, "logo")
        return held() == ["single hot key"]

    with bucket(cluster, "single") as name:
        client.put(name, "logo", b"x")
        cluster.dwctl("settings", "set", "shards.window=1s", "shards.split_operations=10").good()
        cluster.dwctl("shard", "mode", "set", "aggressive").good()
        until("the key is reported", reported)
        cluster.dwctl("settings", "unset", "shards.split_operations").good()
        cluster.dwctl("shard", "split", "1", "--at", f"{name}/m", "--yes").good()
        until("the halves are merged", lambda: [one["group"] for one in shards(cluster)] == [4], seconds=150)
        assert client.get(name, "logo") == b"x"
