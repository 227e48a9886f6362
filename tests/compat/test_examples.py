"""The examples of every release run on this tree, as their own usage says."""

from __future__ import annotations

import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.compat.releases import EXAMPLE_SUFFIX, kept_examples
from tests.support.daemons.clients import content

pytestmark = pytest.mark.slow

Program = Callable[..., str]


def key_value(run: Program, _folder: Path) -> None:
    run("values", "put", "colour", "red")
    assert run("values", "get", "colour") == "red\n"


def six_folders(run: Program, folder: Path) -> None:
    (folder / "file").write_bytes(content("file", 1_500_000))
    run("put", "file", "disks")
    for lost in ("disk-2", "disk-5"):
        shutil.rmtree(folder / "disks" / lost)
    run("get", "disks", "copy")
    assert (folder / "copy").read_bytes() == (folder / "file").read_bytes()


USES = {use.__name__: use for use in (key_value, six_folders)}
LOCAL_EXAMPLES = [path for path in kept_examples() if not path.name.startswith("region_failover")]
"""That one needs two regions, so tests/integration/test_failover_example.py runs it."""


@pytest.mark.parametrize("example", LOCAL_EXAMPLES, ids=lambda path: f"{path.parent.name}-{path.name}")
def test_released_example_runs(example: Path, tmp_path: Path) -> None:
    def run(*arguments: str) -> str:
        command = [sys.executable, str(example), *arguments]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120, check=False)
        assert done.returncode == 0, done.stderr
        assert "must stop" not in done.stderr
        return done.stdout

    USES[example.name.removesuffix(EXAMPLE_SUFFIX)](run, tmp_path)
