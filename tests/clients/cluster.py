"""The cluster as clients see it, and their commands as people run them."""

import filecmp
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import boto3
import pytest

COMMAND_SECONDS = 300


@dataclass(frozen=True, kw_only=True)
class S3:
    """Where the cluster answers, and a key for it."""

    endpoint: str
    access_key: str
    secret_key: str
    region: str

    @property
    def host(self) -> str:
        return self.endpoint.partition("://")[2]

    @property
    def environment(self) -> dict[str, str]:
        """What clients that follow AWS's conventions read."""
        return {
            "AWS_ACCESS_KEY_ID": self.access_key,
            "AWS_SECRET_ACCESS_KEY": self.secret_key,
            "AWS_REGION": self.region,
            "AWS_DEFAULT_REGION": self.region,
            "AWS_ENDPOINT_URL": self.endpoint,
            "AWS_EC2_METADATA_DISABLED": "true",
        }

    def boto3(self, **settings: Any) -> Any:
        return boto3.client(
            "s3",
            endpoint_url=self.endpoint,
            region_name=self.region,
            aws_access_key_id=self.access_key,
            aws_secret_access_key=self.secret_key,
            **settings,
        )


def same_trees(left: Path, right: Path) -> None:
    names = [sorted(path.relative_to(root) for path in root.rglob("*") if path.is_file()) for root in (left, right)]
    assert names[0] == names[1]
    for name in names[0]:
        assert filecmp.cmp(left / name, right / name, shallow=False), name


def program(name: str) -> str:
    """Where a client is. Skips the test when it is not installed."""
    found = shutil.which(name, path=f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}")
    if found is None:
        pytest.skip(f"{name} is not installed")
    return found


def run(
    *words: str | Path, environment: Mapping[str, str] | None = None, user: str | None = None, stdin: str = ""
) -> str:
    """What a command printed. Fails the test, with both streams, when it did not exit 0."""
    done = subprocess.run(
        [str(word) for word in words],
        env={"PATH": os.environ["PATH"], "HOME": "/nonexistent", **(environment or {})},
        input=stdin,
        capture_output=True,
        text=True,
        user=user,
        timeout=COMMAND_SECONDS,
        check=False,
    )
    assert done.returncode == 0, f"{' '.join(map(str, words))}: exit {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout


def until(what: str, holds: Callable[[], object]) -> None:
    """Asks until the answer is true, and fails the test after COMMAND_SECONDS."""
    for _ in range(COMMAND_SECONDS * 10):
        if holds():
            return
        time.sleep(0.1)
    pytest.fail(f"not in time: {what}")
