"""The AWS CLI and rclone over 1 Mbit/s, in a network namespace."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.s3.clients import program
from tests.support.sampling import by_form

pytestmark = [pytest.mark.integration, pytest.mark.campaign]

SIZES_MIB = by_form(short=("1",) * 3, long=("9", *["1"] * 8))
"""Two parts and eight files use all ten connections of the AWS CLI. Three files outlast CREDIT_SECONDS."""


@pytest.mark.parametrize("client", ["aws", "rclone"])
def test_client_at_its_defaults_copies_up_and_down(client, tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", f"{os.environ['PATH']}:/usr/sbin:/sbin")
    for name in (client, "tc", "nsenter"):
        program(name)
    unshare = [program("unshare"), "--net", *(["--map-root-user"] if os.geteuid() else [])]
    subprocess.run(
        [*unshare, sys.executable, "-m", "tests.s3.slow_line", client, tmp_path, *SIZES_MIB],
        cwd=Path(__file__).parents[2],
        env={name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")},
        check=True,
    )
