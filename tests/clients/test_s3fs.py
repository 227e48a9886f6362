"""s3fs: files of fsspec, buffered in parts."""

from pathlib import Path

import s3fs

from tests.clients.cluster import S3, same_trees


def test_files_are_written_read_moved_and_listed(s3: S3, bucket: str, tree: Path, tmp_path: Path) -> None:
    files = s3fs.S3FileSystem(endpoint_url=s3.endpoint, key=s3.access_key, secret=s3.secret_key)
    files.put(f"{tree}/", f"{bucket}/t/", recursive=True)
    files.get(f"{bucket}/t/", f"{tmp_path / 'down'}/", recursive=True)
    same_trees(tree, tmp_path / "down")
    large = (tree / "b/e/big.bin").read_bytes()
    with files.open(f"{bucket}/stream", "wb", block_size=5 * 2**20) as stream:
        for at in range(0, len(large), 3_000_000):
            stream.write(large[at : at + 3_000_000])
    with files.open(f"{bucket}/stream", "rb") as stream:
        stream.seek(12_345_678)
        assert stream.read(1_000_000) == large[12_345_678:13_345_678]
    files.mv(f"{bucket}/stream", f"{bucket}/moved")
    assert not files.exists(f"{bucket}/stream")
    assert files.info(f"{bucket}/moved")["size"] == len(large)
    assert files.glob(f"{bucket}/t/**/*.txt") == [f"{bucket}/t/a.txt", f"{bucket}/t/b/e/=@,;'~.txt"]
    files.rm(bucket, recursive=True)
