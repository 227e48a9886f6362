"""Which survival goals another layout would cost."""

import pytest

from dwd.base.errors import SafetyRefused
from dwd.base.ids import LayoutEpoch, NodeId
from dwd.base.policy import Goal, Policy
from dwd.blocks.placement.core.placement import plan_layout
from dwd.cluster.decommission.core.goals import describe_lost_goals
from dwd.cluster.decommission.device_drain import DeviceDrainKind
from tests.support.fakes.job_cluster import JobCluster
from tests.unit.cluster.survival.site import Site, SiteSurvey, kinds, virtual

ZONES = ("a", "b", "a", "b", "a", "c")
PHOTOS = {Policy(profile="rs-2-1", goal=Goal.ZONE): "photos"}


@virtual
async def test_only_a_goal_that_was_kept_can_be_lost() -> None:
    site = Site(JobCluster(kinds, nodes=len(ZONES)), ZONES)
    whole = site.blocks.layout()
    two_zones = plan_layout([one for one in whole.devices if one.node != 6], epoch=LayoutEpoch(2), partitions=16)
    assert "photos must survive the loss of a zone" in next(
        describe_lost_goals(PHOTOS, site.topology(), whole, two_zones)
    )
    assert not list(describe_lost_goals(PHOTOS, site.topology(), two_zones, two_zones))


@virtual
async def test_the_last_device_of_a_zone_is_drained_only_by_force() -> None:
    site = Site(JobCluster(kinds, nodes=len(ZONES)), ZONES)
    site.policies = PHOTOS
    drain = DeviceDrainKind(SiteSurvey(site.cluster.nodes[NodeId(1)]))
    assert not await drain._check_survival_goals(101, force=False)
    with pytest.raises(SafetyRefused, match="photos must survive"):
        await drain._check_survival_goals(106, force=False)
    assert await drain._check_survival_goals(106, force=True)
