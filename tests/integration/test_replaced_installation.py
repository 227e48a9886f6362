"""Daemons load their features at first use, also after another release was installed over them."""

import json
import shutil
from pathlib import Path
from urllib.request import Request, urlopen

import pytest

from tests.console.visitor import Visitor
from tests.support.daemons.clients import catch_up
from tests.support.daemons.harness import Cluster

pytestmark = [pytest.mark.integration, pytest.mark.slow]
ROOT = Path(__file__).parents[2]


def install_broken_release(tree):
    for path in (tree / "dwd").rglob("*"):
        if path.is_file():
            path.write_text("raise SystemExit('{{ another release')")


def test_features_load_on_a_follower_and_without_a_quorum_when_the_installation_was_replaced(tmp_path):
    tree, cluster = tmp_path / "tree", Cluster(tmp_path / "cluster", nodes=3)
    for folder in ("dwd", "dwctl"):
        shutil.copytree(ROOT / folder, tree / folder)
    cluster.source = tree
    try:
        cluster.up()
        cluster.source = None
        install_broken_release(tree)
        cluster.wait_healthy()
        leader = cluster.leader("control")
        follower, last = (name for name in cluster.names if name != leader)
        secret = cluster.dwctl("token", "create", "look", "--role", "admin").good().json["secret"]

        def rest(name, path):
            address = f"http://{cluster.node(name)['admin']}/api/v1/{path}"
            with urlopen(Request(address, headers={"Authorization": f"Bearer {secret}"}), timeout=60) as reply:
                return json.load(reply)

        catch_up(cluster)
        assert rest(follower, "openapi.json")["paths"]
        assert "node-replacement" in str(cluster.dwctl("runbook", "list").good().json)
        visitor = Visitor(f"http://{cluster.node(follower)['admin']}").sign_in(user="look", key=secret)
        for address in ("/ui/", "/ui/alerts", "/ui/compliance"):
            assert ((seen := visitor.get(address)).status, seen.failures) == (200, [])

        cluster.act("kill", leader, follower)
        assert last in str(cluster.dwctl("raft", "status").json)
        assert cluster.dwctl("doctor").json["nodes_examined"] == 1
        assert "cannot_load" not in cluster.log(last)
    finally:
        cluster.source = None
        cluster.down()
