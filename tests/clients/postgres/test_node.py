"""node-postgres, from npm. It sends every parameter as text without a type."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.clients.cluster import program

PACKAGES = Path(sys.prefix) / "javascript"


def test_pool_parameters_and_several_statements() -> None:
    node, script = program("node"), Path(__file__).parents[1] / "javascript" / "postgres.mjs"
    if not (PACKAGES / "node_modules").is_dir():
        pytest.skip("npm is not installed, so neither is node-postgres")
    subprocess.run([node, "--input-type=module"], input=script.read_bytes(), cwd=PACKAGES, timeout=300, check=True)
