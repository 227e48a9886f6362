"""The daemons report the state of the cluster in the gauges that the rules read."""

from tests.support.daemons.harness import Cluster, until


def test_leader_reports_every_member_and_every_node_its_devices(cluster: Cluster) -> None:
    def named(metric: str, label: str) -> set[str]:
        found = cluster.dwctl("metrics", "query", metric, "--by", label).good().json
        return {series["labels"][label] for series in found["results"][0]["series"]}

    until("the members are reported", lambda: named("dwd.cluster.member.down", "member") == {*cluster.names})
    until("the devices are reported", lambda: named("dwd.devices.state", "node") == {*cluster.names})
