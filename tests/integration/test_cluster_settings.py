"""Settings on real daemons: a change reaches every node, is proven there, and is rolled back."""

from pathlib import Path

import pytest

from tests.support.daemons.harness import Cluster, until

pytestmark = pytest.mark.integration


def test_change_is_proven_on_every_node_and_rolled_back(cluster: Cluster) -> None:
    done = cluster.dwctl("settings", "set", "heal.pace=900MiB", "scrub.period=9", "--node", "n2").good().json
    try:
        told = cluster.dwctl("settings", "explain", "heal.pace").good().json
        assert [node["node"] for node in told["nodes"]] == cluster.names
        assert [node["node"] for node in told["nodes"] if node["uses"] == "900MiB"] == ["n2"]
        stale = cluster.dwctl("settings", "set", "heal.pace", "1MiB", "--if-version", str(done["base_version"]))
        assert (stale.code, "scrub.period of node n2 from unset to 9" in stale.err) == (8, True)
    finally:
        back = cluster.dwctl("settings", "rollback", "--to", str(done["base_version"]), "--yes").good().json
    assert [one["after_source"] for one in back["effects"]] == [one["before_source"] for one in done["effects"]]


@pytest.mark.campaign
def test_node_is_named_while_it_is_down_and_takes_the_value_when_it_returns(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path / "three", 3)
    try:
        cluster.up()
        cluster.act("kill", "n3")
        done = until("a leader is there", lambda: cluster.dwctl("settings", "set", "scrub.period", "9").good().json)
        assert [(node["node"], node["state"]) for node in done["pending"]] == [("n3", "unreachable")]
        cluster.act("start", "n3")
        until("n3 uses it", lambda: cluster.dwctl("settings", "explain", "scrub.period").good().json["in_effect"])
    finally:
        cluster.down()
