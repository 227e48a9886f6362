"""Real daemons split and merge shards under clients."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from itertools import combinations
from pathlib import Path

import pytest

from tests.support.daemons.clients import Anywhere, Load, content, verify
from tests.support.daemons.harness import Cluster, until

BUCKET = "cut"


def groups(cluster: Cluster) -> list[int]:
    return [one["group"] for one in cluster.dwctl("shard", "list").good().json["shards"]]


def listed(cluster: Cluster, bucket: str) -> list[str]:
    pages = Anywhere(cluster).call(lambda s3: list(s3.get_paginator("list_objects_v2").paginate(Bucket=bucket)))
    return [entry["Key"] for page in pages for entry in page["Contents"]]


@pytest.mark.slow
@pytest.mark.parametrize(("nodes", "workers"), [(1, "1"), pytest.param(3, "2", marks=pytest.mark.campaign)])
def test_clients_lose_nothing_when_their_shard_is_split_and_merged(
    make_cluster: Callable[..., Cluster], monkeypatch: pytest.MonkeyPatch, nodes: int, workers: str
) -> None:
    monkeypatch.setenv("DWD_GATEWAY_WORKERS", workers)
    cluster = make_cluster(nodes)
    cluster.dwctl("bucket", "create", BUCKET).good()
    with Load(cluster, BUCKET) as load:
        until("objects are written", load.more(6))
        cluster.dwctl("shard", "split", "1", "--at", f"{BUCKET}/w1", "--yes").good()
        assert groups(cluster) == [2, 3]
        until("both halves take writes", load.more(6))
        cluster.dwctl("shard", "merge", "2", "--yes").good()
        until("the merged shard takes writes", load.more(6))
    load.check()
    assert (groups(cluster), listed(cluster, BUCKET)) == ([4], sorted(load.acknowledged))


@pytest.mark.campaign
def test_single_node_splits_a_large_shard_by_itself(make_cluster, monkeypatch):
    monkeypatch.setenv("DWD_GATEWAY_WORKERS", "1")
    cluster = make_cluster(1)
    cluster.dwctl("bucket", "create", BUCKET).good()
    cluster.dwctl("settings", "set", "shards.window=1s", "shards.split_objects=10").good()
    with Load(cluster, BUCKET) as load:
        until("the shard is split", lambda: len(groups(cluster)) > 1, seconds=120)
        until("the halves take writes", load.more(6))
    load.check()
    assert listed(cluster, BUCKET) == sorted(load.acknowledged)


@pytest.mark.campaign
def test_clients_lose_nothing_when_several_shards_are_split_at_once(make_cluster):
    cluster = make_cluster(3)
    cluster.dwctl("bucket", "create", BUCKET).good()

    def split(group, key):
        return cluster.dwctl("shard", "split", str(group), "--at", f"{BUCKET}/{key}", "--yes").good()

    with Load(cluster, BUCKET, threads=4) as load, ThreadPoolExecutor(4) as pool:
        for keys in (["w2"], ["w1", "w3"], [f"w{writer}/00002" for writer in range(4)]):
            until("objects are written", load.more(8))
            list(pool.map(split, groups(cluster), keys))
        until("the new shards take writes", load.more(8))
    load.check()
    assert (len(groups(cluster)), listed(cluster, BUCKET)) == (8, sorted(load.acknowledged))
    jobs = [job for job in cluster.dwctl("job", "list", "--all").good().json["jobs"] if job["kind"] == "shard.split"]
    spans = sorted((job["created_unix_ms"], job["updated_unix_ms"]) for job in jobs)
    assert any(later[0] < earlier[1] for earlier, later in combinations(spans, 2)), "no two splits overlapped"


@pytest.mark.campaign
def test_continuous_backup_goes_on_by_itself_after_a_split(
    make_cluster: Callable[..., Cluster], tmp_path: Path
) -> None:
    cluster = make_cluster(3)
    cluster.dwctl("bucket", "create", BUCKET).good()
    recipient = cluster.dwctl("backup", "keygen", str(tmp_path / "key")).good().json["recipient"]
    cluster.dwctl("backup", "repo", "add", "vault", str(tmp_path / "vault"), "--recipient", recipient).good()
    cluster.dwctl("backup", "policy", "set", "all", "--repo", "vault", "--continuous").good()
    cluster.dwctl("backup", "run", "all").good()
    with Load(cluster, BUCKET) as load:
        until("objects are written", load.more(20))
        cluster.dwctl("shard", "split", "1", "--yes").good()
        until("more are written", load.more(20))

    def shipped() -> bool:
        return bool(cluster.dwctl("backup", "policy", "show", "all").good().json["rpo_seconds"] == 0)

    until("all is shipped", shipped, seconds=120)
    cluster.dwctl("restore", "vault", "--bucket", BUCKET, "--to-bucket", "again", "--yes").good()
    assert listed(cluster, "again") == sorted(load.acknowledged)
    verify(cluster, "again", load.acknowledged)


@pytest.mark.campaign
def test_large_database_is_split_while_a_slow_backup_runs(
    make_cluster: Callable[..., Cluster], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DWD_GATEWAY_WORKERS", "1")
    cluster = make_cluster(1)
    cluster.dwctl("bucket", "create", BUCKET).good()
    client, sizes = Anywhere(cluster), {"a-large": 32 << 20, **{f"k{number:03}": 8_000 for number in range(300)}}
    for key, size in sizes.items():
        client.put(BUCKET, key, content(key, size))
    recipient = cluster.dwctl("backup", "keygen", str(tmp_path / "key")).good().json["recipient"]
    cluster.dwctl("backup", "repo", "add", "vault", str(tmp_path / "vault"), "--recipient", recipient).good()
    cluster.dwctl("backup", "policy", "set", "all", "--repo", "vault", "--bandwidth", "64KiB").good()
    cluster.dwctl("backup", "run", "all", "--no-wait").good()
    (job,) = (job["job"] for job in cluster.dwctl("job", "list").good().json["jobs"] if job["kind"] == "backup.run")

    settings = ("shards.window=1s", "shards.split_database_bytes=1MiB", "shards.mode=aggressive")
    cluster.dwctl("settings", "set", *settings).good()
    until("the shard and its halves are split", lambda: len(groups(cluster)) >= 4, seconds=120)
    assert cluster.dwctl("job", "show", job).good().json["state"] == "running"

    cluster.dwctl("job", "pause", job).good()  # a run reads its bandwidth limit when it starts or resumes
    cluster.dwctl("backup", "policy", "set", "all", "--bandwidth", "0").good()
    until("the backup has paused", lambda: cluster.dwctl("job", "show", job).good().json["state"] == "paused")
    cluster.dwctl("job", "resume", job).good()
    cluster.dwctl("job", "watch", job).good()
    cluster.dwctl("restore", "vault", "--bucket", BUCKET, "--to-bucket", "again", "--yes").good()
    assert listed(cluster, "again") == sorted(sizes)
    verify(cluster, "again", sizes)
