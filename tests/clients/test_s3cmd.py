"""s3cmd: syncs trees, copies, asks for what it shows of objects and buckets."""

import os
from pathlib import Path

from tests.clients.cluster import S3, program, run, same_trees


def test_a_tree_is_synced_there_and_back(s3: S3, bucket: str, tree: Path, tmp_path: Path) -> None:
    where = ("--config", os.devnull, "--no-ssl", "--host", s3.host, "--host-bucket", s3.host)
    keys = ("--access_key", s3.access_key, "--secret_key", s3.secret_key)

    def s3cmd(*words: str | Path) -> str:
        return run(program("s3cmd"), *where, *keys, *words)

    s3cmd("sync", f"{tree}/", f"s3://{bucket}/t/")
    s3cmd("sync", f"s3://{bucket}/t/", f"{tmp_path / 'down'}/")
    same_trees(tree, tmp_path / "down")
    s3cmd("cp", f"s3://{bucket}/t/b/e/big.bin", f"s3://{bucket}/copy")
    assert "File size: 20971520" in s3cmd("info", f"s3://{bucket}/copy")
    assert "Location:" in s3cmd("info", f"s3://{bucket}")
    s3cmd("modify", "--add-header=x-amz-meta-said:yes", f"s3://{bucket}/copy")
    assert "x-amz-meta-said" in s3cmd("info", f"s3://{bucket}/copy")
    s3cmd("rb", "--recursive", "--force", f"s3://{bucket}")
