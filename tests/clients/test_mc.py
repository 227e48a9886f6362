"""MinIO's `mc`, and so minio-go: streams, copies with each checksum, and mirrors. Over TLS it sends other trailers."""

import os
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.clients.cluster import S3, program, run, same_trees

Mc = Callable[..., str]


@pytest.fixture(params=["http", "https"])
def mc(s3: S3, tmp_path: Path, request: pytest.FixtureRequest) -> Mc:
    host = s3.host if request.param == "http" else os.environ["DWD_S3_TLS_ADDRESS"]
    settings = {"HOME": str(tmp_path), "MC_UPDATE": "off", "SSL_CERT_FILE": os.environ["DWD_S3_TLS_CERTIFICATE"]}

    def mc(*words: str | Path, stdin: str = "") -> str:
        return run(program("mc"), *words, environment=settings, stdin=stdin)

    if "MinIO" not in mc("--version"):
        pytest.skip("mc is the Midnight Commander here")
    mc("alias", "set", "--", "dwd", f"{request.param}://{host}", s3.access_key, s3.secret_key)
    return mc


@pytest.mark.parametrize("text", ["", "hello\n"])
def test_a_stream_of_unknown_length_is_stored(mc: Mc, bucket: str, text: str) -> None:
    mc("pipe", f"dwd/{bucket}/piped", stdin=text)
    assert mc("cat", f"dwd/{bucket}/piped") == text


@pytest.mark.parametrize("checksum", ["CRC32", "CRC32C", "CRC32-FO", "CRC32C-FO", "CRC64NVME", "SHA1", "SHA256"])
def test_files_keep_their_checksum(mc: Mc, s3: S3, bucket: str, tree: Path, checksum: str) -> None:
    for file in (tree / "a.txt", tree / "b/e/big.bin"):
        mc("cp", "--checksum", checksum, file, f"dwd/{bucket}/")
        found = s3.boto3().get_object(Bucket=bucket, Key=file.name, ChecksumMode="ENABLED")
        assert found[f"Checksum{checksum.removesuffix('-FO')}"]
        assert found["Body"].read() == file.read_bytes()


def test_a_tree_is_mirrored_copied_and_removed(mc: Mc, bucket: str, tree: Path, tmp_path: Path) -> None:
    mc("mirror", tree, f"dwd/{bucket}/first")
    (tree / "a.txt").unlink()
    mc("mirror", "--remove", tree, f"dwd/{bucket}/first")
    mc("cp", "--recursive", f"dwd/{bucket}/first/", f"dwd/{bucket}/second/")
    mc("mirror", f"dwd/{bucket}/second", tmp_path / "back")
    same_trees(tree, tmp_path / "back")
    mc("rb", "--force", f"dwd/{bucket}")
    assert f"{bucket}/" not in mc("ls", "dwd")
