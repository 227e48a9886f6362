"""What the tests of real S3 clients share: the cluster that `make s3` runs them against, a bucket, a tree of files.

They run in an environment of their own (`requirements-s3.lock`), without the project: nothing of it is imported here.
"""

import itertools
import json
import os
from pathlib import Path

import pytest

from tests.clients.cluster import S3

MIB = 1024 * 1024
_numbers = itertools.count(1)


@pytest.fixture(scope="session")
def s3() -> S3:
    found = json.loads(Path(os.environ["DWD_S3_CLUSTER"]).read_text())["s3"]
    return S3(**{name: found[name] for name in ("endpoint", "access_key", "secret_key", "region")})


@pytest.fixture
def bucket(s3: S3, request: pytest.FixtureRequest) -> str:
    """A new bucket, named for the test's file."""
    name = f"{request.path.stem.removeprefix('test_').replace('_', '-')}-{next(_numbers)}"
    s3.boto3().create_bucket(Bucket=name)
    return name


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    """Files of many sizes, among them one that clients send in parts, with names that have to be encoded."""
    root = tmp_path / "tree"
    sizes = {"a.txt": 5, "b/c d.bin": 70_000, "b/ü+&%.bin": 0, "b/e/big.bin": 20 * MIB, "b/e/=@,;'~.txt": 300}
    for name, size in sizes.items():
        path = root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(os.urandom(size))
    return root
