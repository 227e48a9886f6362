"""s5cmd, and so version 1 of the AWS SDK for Go: sync, copies on the server, streams and batch deletes."""

from pathlib import Path

from tests.clients.cluster import S3, program, run, same_trees


def test_a_tree_is_synced_moved_and_removed(s3: S3, bucket: str, tree: Path, tmp_path: Path) -> None:
    def s5cmd(*words: str, stdin: str = "") -> str:
        return run(program("s5cmd"), "--endpoint-url", s3.endpoint, *words, environment=s3.environment, stdin=stdin)

    s5cmd("sync", f"{tree}/", f"s3://{bucket}/first/")
    s5cmd("mv", f"s3://{bucket}/first/*", f"s3://{bucket}/second/")
    s5cmd("cp", f"s3://{bucket}/second/*", f"{tmp_path}/back/")
    same_trees(tree, tmp_path / "back")
    s5cmd("pipe", f"s3://{bucket}/piped", stdin="hello")
    assert s5cmd("cat", f"s3://{bucket}/piped") == "hello"
    s5cmd("rm", f"s3://{bucket}/*")
    assert s3.boto3().list_objects_v2(Bucket=bucket)["KeyCount"] == 0
