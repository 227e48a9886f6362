"""What a real node has loaded while no feature is in use."""

import re

import pytest

from dwd.node.features import FEATURES
from tests.support.daemons.harness import until
from tests.support.daemons.install import Node

MODULES_MAX = 307
"""Of `dwd.features`. It leaves little room, so that a new import at the start is noticed."""
OPTIONAL = re.compile(
    r"""
      alerting\.channels\.(sender|core\.vendors)
    | audit\.(api|siem|retention\.anchors\.registry)
    | backup\.(wiring|capture|catalogue|maintenance|repository)
    | compliance\.(wiring|reports|enforcement\.(checks|enforcer))
    | diagnosis\.(?!feature|points|alerts|wiring)
    | (drills|runbooks)\.(?!feature|points|alerts)
    | metrics\.(promql|catalogue)
    | slo\.(api|rendering)
    | sql\.(wiring|engine|guard|postgres|tables)
    | upgrade\.(wiring|api|roll|slots)
    | vulnerabilities\.(wiring|api|watch)
    | \w+\.(doctor|pages|sql_table)
    """,
    re.VERBOSE,
)


@pytest.mark.campaign
def test_idle_node_lists_every_worker_and_loads_no_unused_code(tmp_path, monkeypatch):
    node = Node(tmp_path)
    node.init()
    declared = {worker.name for feature in FEATURES for worker in feature.workers} - {"dr.founding"}

    def have_run():
        rows = node.dwctl("worker", "list").good().json["workers"]
        return declared <= {row["name"] for row in rows if int(row["runs"])}

    monkeypatch.setenv("PYTHONVERBOSE", "1")  # the daemon is not forked then, and logs each import
    with node.daemon() as daemon:
        monkeypatch.delenv("PYTHONVERBOSE")
        node.wait_ready(daemon)
        node.dwctl("status").good()
        until("every declared worker has run", have_run)
        loaded = set(re.findall(r"import 'dwd\.features\.([\w.]+)'", daemon.text()))
    assert sorted(filter(OPTIONAL.match, loaded)) == []
    assert len(FEATURES) < len(loaded) <= MODULES_MAX
