"""The AWS SDK for JavaScript, version 3, from npm: objects, managed uploads, pages, presigned URLs."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.clients.cluster import S3, program

PACKAGES = Path(sys.prefix) / "javascript"
"""Where `make s3` installs what npm has; modules are found from the working directory."""


@pytest.mark.parametrize("script", ["client.mjs", "presigner.mjs"])
def test_objects_uploads_pages_and_links(s3: S3, bucket: str, script: str) -> None:
    node = program("node")
    if not (PACKAGES / "node_modules").is_dir():
        pytest.skip("npm is not installed, so neither are the SDK's packages")
    done = subprocess.run(
        [node, "--input-type=module", "-", bucket],
        stdin=(Path(__file__).parent / "javascript" / script).open(),
        cwd=PACKAGES,
        env=s3.environment,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
