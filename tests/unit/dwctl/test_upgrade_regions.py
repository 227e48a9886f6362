"""dwctl upgrade regions."""

from collections.abc import Callable

from dwd.features.upgrade.regions.core.spec import parse_rollout_spec
from dwd.pb.admin.v1 import jobs_pb2
from dwd.pb.admin.v1 import region_upgrades_pb2 as pb
from tests.support.cli.scripted_node import Node, Ran

Dwctl = Callable[..., Ran]
APPROVAL = pb.WeightApproval(percent=5, by="ann")
HELD = pb.RegionUpgrade(
    target="1.1.0",
    job=jobs_pb2.JobInfo(job="j7", state="running", blocker="an approval"),
    legs=[pb.RegionLeg(region="us", stage="returning", percent=25, awaits=50, approvals=[APPROVAL])],
    here=pb.RegionConsent(percent=100, steered_by="j7 of region eu"),
)


def test_every_option_of_start_reaches_the_job(dwctl: Dwctl, node: Node) -> None:
    node.answers = {"PlanJob": jobs_pb2.JobPlanInfo(steps=["us"]), "StartJob": jobs_pb2.StartJobReply(job="j7")}
    options = "--region us --region eu --hold 2m --approve-at 100,5 --soak 0s --waive backups --no-wait -y"
    assert dwctl("upgrade", "regions", "start", "1.1.0", *options.split()).code == 0
    wishes = parse_rollout_spec(dict(node.asked)["StartJob"].arguments)
    assert (wishes.regions, wishes.hold_seconds, wishes.gates) == (("us", "eu"), 120, (5, 100))
    assert {one.name: one.value for one in wishes.roll} == {"target": "1.1.0", "soak": "0", "waive": "backups"}


def test_status_says_what_is_awaited_when_a_region_is_held(dwctl: Dwctl, node: Node) -> None:
    node.answers = {"ShowRegionUpgrade": HELD}
    ran = dwctl("upgrade", "regions", "status")
    assert "us\treturning\t25 %\t5 % by ann\t50 % needs approval" in ran.out
    assert "waiting for: an approval" in ran.out + ran.err


def test_approval_names_its_region_and_weight(dwctl: Dwctl, node: Node) -> None:
    node.answers = {"ApproveRegionWeight": HELD}
    assert dwctl("upgrade", "regions", "approve", "us", "50").code == 0
    assert node.asked == [("ApproveRegionWeight", pb.ApproveRegionWeightRequest(region="us", percent=50))]
