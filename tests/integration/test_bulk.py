"""A directory goes into a bucket, on into another, and back; then both are emptied. All by dwctl, on real daemons."""

from __future__ import annotations

from pathlib import Path

from tests.integration.clients import content
from tests.integration.harness import Cluster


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
