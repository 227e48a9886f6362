"""dwctl wait: which answers make a condition hold, and what a script learns from the exit code."""

from collections.abc import Callable
from types import SimpleNamespace

import pytest

from dwd.base.errors import Unavailable
from dwd.pb.admin.v1.admin_pb2 import ClusterStatusReply, DeviceInfo, NodeInfo
from dwd.pb.admin.v1.backups_pb2 import BackupPolicyInfo, ListBackupPoliciesReply
from dwd.pb.admin.v1.failover_pb2 import RegionHealth, ShowRegionHealthReply
from dwd.pb.admin.v1.geo_pb2 import GeoLagFigures, GeoLink, GeoStatusReply
from dwd.pb.admin.v1.heal_pb2 import HealStatusReply
from dwd.pb.admin.v1.jobs_pb2 import JobInfo
from dwd.pb.admin.v1.layout_pb2 import LayoutDeviceView, LayoutView
from tests.support.cli.scripted_node import Node, Ran

Dwctl = Callable[..., Ran]
ANSWERS = {
    "ClusterStatus": ClusterStatusReply(health="degraded", nodes=[NodeInfo(name="n1", state="down")]),
    "HealStatus": HealStatusReply(uncounted_shards=[1]),
    "ListBackupPolicies": ListBackupPoliciesReply(policies=[BackupPolicyInfo(name="never-run")]),
    "GetJob": JobInfo(state="failed", over=True),
    "ShowRegionHealth": ShowRegionHealthReply(regions=[RegionHealth(name="eu", health="unknown", state="fenced")]),
    "GeoStatus": GeoStatusReply(links=[GeoLink(region="ap"), GeoLink(region="us", lag=GeoLagFigures(seconds=7))]),
}


@pytest.mark.parametrize(
    ("conditions", "code"),
    [
        ("cluster=serving node/n1=down job/j1=ended region/eu=fenced lag<1m", 0),
        ("cluster=serving cluster=healthy", 1),
        ("node/n1=up", 1),
        ("node/n9=down", 1),
        ("heal=done", 1),
        ("job/j1=done", 1),
        ("region/eu=unhealthy", 1),
        ("lag<5s", 1),
        ("rpo/never-run<1d", 1),
        ("lag<soon", 2),
        ("serving", 2),
        ("region/mars=active", 3),
    ],
)
def test_exit_code_tells_whether_all_hold(dwctl: Dwctl, node: Node, conditions: str, code: int) -> None:
    node.answers |= ANSWERS
    assert dwctl("wait", *conditions.split(), "--timeout", "0s").code == code


@pytest.mark.parametrize(
    ("epoch", "states", "code"),
    [(2, ["up", "down"], 0), (1, ["up", "waiting"], 1), (1, ["up"], 1), (0, ["up", "up"], 1)],
)
def test_layout_is_ready_only_when_it_has_the_devices_of_every_node(
    dwctl: Dwctl, node: Node, epoch: int, states: list[str], code: int
) -> None:
    nodes = [NodeInfo(id=name, name=name) for name in ("n1", "n2")]
    devices = [DeviceInfo(node=one.id) for one in nodes[: len(states)]]
    node.answers["ClusterStatus"] = ClusterStatusReply(health="healthy", nodes=nodes, devices=devices)
    node.answers["ShowLayout"] = LayoutView(epoch=epoch, devices=[LayoutDeviceView(state=one) for one in states])
    assert dwctl("wait", "cluster=healthy", "--timeout", "0s").code == 0
    assert dwctl("wait", "layout=ready", "--timeout", "0s").code == code


def test_it_waits_on_when_no_node_answers_at_first(dwctl: Dwctl, node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    later = [HealStatusReply(degraded=2), HealStatusReply(degraded=0)]
    monkeypatch.setattr(
        "dwctl.live_view.time", SimpleNamespace(sleep=lambda _: node.answers.update(HealStatus=later.pop(0)))
    )
    node.answers["HealStatus"] = Unavailable("rpc.unreachable", "nobody answers")
    assert dwctl("wait", "heal=done", "--timeout", "0s").code == 5
    assert dwctl("wait", "heal=done", "--json").document["conditions"] == {"heal=done": "0 blocks remaining"}
