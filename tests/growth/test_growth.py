"""The page "Grow a store" is short, and works under traffic."""

import os
import shutil
import subprocess
import sys

import pytest

from tests.integration.reader import blocks, steps

PATH = f"{os.environ['PATH']}:/usr/sbin:/sbin"
PROGRAMS = ("ip", "unshare", "nsenter", "mkfs.ext4", "openssl", "restic")
MISSING = [name for name in PROGRAMS if not shutil.which(name, path=PATH)] + (["root"] if os.geteuid() else [])


def test_page_reaches_a_tried_standby_in_twenty_commands_without_a_file_to_edit():
    commands = [step.command for step in steps("grow")]
    assert commands.index("dwctl failover readiness --check") <= 20
    assert not blocks("grow", "toml")


@pytest.mark.campaign
@pytest.mark.skipif(bool(MISSING), reason=f"this needs {', '.join(MISSING)}")
def test_store_grows_and_fails_over_without_a_failed_request_or_a_lost_byte(tmp_path):
    namespaces = ["unshare", "--net", "--mount", "--pid", "--kill-child", "--mount-proc"]
    kept = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
    command = [*namespaces, sys.executable, "-m", "tests.growth.run", tmp_path]
    ran = subprocess.run(command, env=kept | {"PATH": PATH}, check=False, timeout=900)
    assert ran.returncode == 0, f"the daemons' logs are in {tmp_path}"
