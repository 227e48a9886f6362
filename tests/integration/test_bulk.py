"""A directory goes into a bucket, on into another, and back; then both are emptied. All by dwctl, on real daemons."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from tests.support.daemons.clients import content
from tests.support.daemons.harness import Cluster, until
from tests.support.sampling import by_form

COUNT, PACE = by_form(short=(4_000, "16"), long=(12_000, "8"))


@pytest.mark.slow
def test_buckets_are_filled_copied_and_emptied_by_dwctl_alone(cluster: Cluster, tmp_path: Path) -> None:
    files = {f"d{n % 3}/f{n}": content(str(n), 100 if n % 50 else 40_000) for n in range(300)}
    files["large"] = content("large", 2_000_000)
    for name, data in files.items():
        (tmp_path / "in" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "in" / name).write_bytes(data)
    for name in ("bulk-a", "bulk-b"):
        cluster.dwctl("bucket", "create", name).good()
    assert cluster.dwctl("object", "cp", "-r", str(tmp_path / "in"), "dwd://bulk-a").good().json["copied"] == 301
    cluster.dwctl("object", "cp", "-r", "dwd://bulk-a", "dwd://bulk-b/copy", "--yes").good()
    cluster.dwctl("object", "delete", "bulk-b", "--prefix", "copy/d1/", "--yes").good()
    back = tmp_path / "back"
    cluster.dwctl("object", "cp", "-r", "dwd://bulk-b/copy", str(back)).good()
    found = {path.relative_to(back).as_posix(): path.read_bytes() for path in back.rglob("*") if path.is_file()}
    assert found == {name: data for name, data in files.items() if not name.startswith("d1/")}
    for name, count in (("bulk-a", 301), ("bulk-b", 201)):
        result = cluster.dwctl("bucket", "empty", name, "--yes").good().json["result"]
        assert result == f"deleted {count} objects in bucket {name}"
        cluster.dwctl("bucket", "delete", name, "--yes").good()


@pytest.mark.campaign
def test_bucket_is_filled_and_emptied_while_its_shards_split_and_merge(
    make_cluster: Callable[..., Cluster], tmp_path: Path
) -> None:
    cluster, source = make_cluster(3), tmp_path / "in"
    source.mkdir()
    for number in range(COUNT):
        (source / f"{number:05}").write_bytes(content(str(number), 100 if number % 200 else 40_000))
    cluster.dwctl("bucket", "create", "bulk").good()

    def shards() -> list[str]:
        return [str(one["group"]) for one in cluster.dwctl("shard", "list").good().json["shards"]]

    def job(name: str) -> Any:
        return cluster.dwctl("job", "show", name).good().json

    with ThreadPoolExecutor(1) as pool:
        filling = pool.submit(cluster.dwctl, "object", "cp", "-r", str(source), "dwd://bulk", "--parallel", "1")
        until("objects arrive", lambda: cluster.dwctl("object", "list", "bulk", "--limit", "1").json["objects"])
        cluster.dwctl("shard", "split", shards()[0], "--at", f"bulk/{COUNT // 2:05}", "--yes").good()
        assert filling.result().good().json["copied"] == COUNT
    assert cluster.dwctl("object", "cp", "-r", str(source), "dwd://bulk").good().json["unchanged"] == COUNT
    emptying = cluster.dwctl("bucket", "empty", "bulk", "--pace", PACE, "--yes", "--no-wait").good().json["job"]
    until("it has begun", lambda: job(emptying)["done"])
    cluster.dwctl("job", "pause", emptying).good()
    cluster.dwctl("shard", "split", shards()[1], "--yes").good()
    assert not job(emptying)["over"]
    cluster.dwctl("job", "resume", emptying).good()
    cluster.dwctl("shard", "merge", shards()[0], "--yes").good()
    cluster.dwctl("job", "watch", emptying).good()
    cluster.dwctl("bucket", "delete", "bulk", "--yes").good()
