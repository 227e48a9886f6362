"""aws-cli: copies, syncs and moves trees; presigned URLs; conditional writes."""

from pathlib import Path

import pytest

from tests.clients.cluster import S3, program, run, same_trees


def test_a_tree_is_synced_there_and_back(s3: S3, bucket: str, tree: Path, tmp_path: Path) -> None:
    def aws(*words: str | Path) -> str:
        return run(program("aws"), *words, environment=s3.environment)

    aws("s3", "sync", tree, f"s3://{bucket}/t")
    aws("s3", "sync", f"s3://{bucket}/t", tmp_path / "down")
    same_trees(tree, tmp_path / "down")
    assert "upload" not in aws("s3", "sync", "--size-only", tree, f"s3://{bucket}/t")
    aws("s3", "mv", "--recursive", f"s3://{bucket}/t", f"s3://{bucket}/moved")
    assert "big.bin" in aws("s3", "ls", "--recursive", f"s3://{bucket}/moved/")
    assert aws("s3", "ls", f"s3://{bucket}/").split() == ["PRE", "moved/"]
    run("curl", "-sSf", "-o", tmp_path / "a", aws("s3", "presign", f"s3://{bucket}/moved/a.txt").strip())
    assert (tmp_path / "a").read_bytes() == (tree / "a.txt").read_bytes()
    aws("s3", "rb", "--force", f"s3://{bucket}")


def test_a_key_is_written_once(s3: S3, bucket: str, tree: Path) -> None:
    put = (program("aws"), "s3api", "put-object", "--bucket", bucket, "--key", "k", "--body", str(tree / "a.txt"))
    run(*put, "--if-none-match", "*", environment=s3.environment)
    with pytest.raises(AssertionError, match="PreconditionFailed"):
        run(*put, "--if-none-match", "*", environment=s3.environment)
