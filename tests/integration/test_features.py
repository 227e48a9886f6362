"""The example feature, added to a copy of the tree as examples/README.md says."""

import json
import shutil
import subprocess
import sys
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest

from tests.support.daemons.harness import until
from tests.support.daemons.install import Node

ROOT = Path(__file__).parents[2]
EXAMPLE = ROOT / "examples" / "unversioned"
pytestmark = [pytest.mark.integration, pytest.mark.campaign]
RUNBOOK = """
name: count
summary: Count the buckets without versions.
steps:
  - {id: count, title: Count, check: Unversioned/Count, expect: result.buckets == 1, timeout: 10s}
"""


def tree_with_example(tree):
    for folder in ("dwd", "dwctl", "examples", "proto", "tools"):
        shutil.copytree(ROOT / folder, tree / folder)
    shutil.copy(EXAMPLE / "unversioned.proto", tree / "proto/dwd/admin/v1")
    subprocess.run([sys.executable, tree / "tools/protos.py"], check=True, capture_output=True)
    features = tree / "dwd/node/features.py"
    added = "from examples.unversioned.feature import FEATURE as UNVERSIONED\nFEATURES = ("
    features.write_text(features.read_text().replace("FEATURES = (", added).replace("SQL,\n", "SQL, UNVERSIONED,\n"))
    return tree


def test_example_brings_its_method_worker_and_alert(tmp_path):
    node = Node(tmp_path / "node", source=tree_with_example(tmp_path / "tree"))
    node.init()

    def count(**headers):
        with urlopen(Request(f"http://{node.admin}/api/v1/unversioned", headers=headers), timeout=20) as reply:
            return json.load(reply)["buckets"]

    with node.daemon() as daemon:
        node.wait_ready(daemon)
        bearer = "Bearer " + node.dwctl("token", "create", "look", "--role", "auditor").good().json["secret"]
        assert count(Authorization=bearer) == 0
        with pytest.raises(HTTPError, match="401"):
            count()
        node.dwctl("bucket", "create", "plain").good()
        until("the bucket is counted", lambda: count(Authorization=bearer) == 1)
        assert "unversioned.count" in str(node.dwctl("worker", "list").good().json)
        until("the alert fires", lambda: "BucketsUnversioned" in str(node.dwctl("alert", "list").json), seconds=120)
        (runbook := tmp_path / "count.yaml").write_text(RUNBOOK)
        node.dwctl("runbook", "run", str(runbook), "--yes").good()
