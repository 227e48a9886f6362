"""A region that catches up on old disks takes nobody's place. These regions run in virtual time."""

import asyncio
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import pytest

from dwd.api.admin.rpc.bucket_regions import BucketRegionsServicer
from dwd.base.errors import Conflict, SafetyRefused, Unavailable
from dwd.base.failovers import FailoverKind, LossBasis
from dwd.base.regions import RegionState
from dwd.base.replication import REPLICATION, Replication, Rule, encode_replication
from dwd.objects.documents import store_document
from dwd.objects.replication import set_destinations
from dwd.pb.admin.v1.bucket_regions_pb2 import SetBucketRegionsRequest
from dwd.regions.failover import planned
from dwd.regions.failover.auto_failover import AutoFailover
from dwd.regions.failover.removal import RegionRemoveKind
from dwd.regions.failover.unplanned import FenceKind
from dwd.regions.replication import sender
from dwd.regions.replication.anti_entropy import Bookmark
from dwd.regions.replication.rollback.purge import Purge
from dwd.regions.replication.rollback.worker import RollbackWatch
from dwd.runtime.worker import Progress
from tests.sim.regions.nemesis import Nemesis
from tests.sim.regions.site import Site
from tests.support.fakes.regions import BUCKET, USER
from tests.support.fakes.solo_job import SoloJob, carry_out
from tests.support.regions.conflicts import in_three_regions, lose
from tests.support.regions.outdated_disks import SETTLE_SECONDS, caught_up, in_two_regions, keys, put

pytestmark = pytest.mark.slow

US = {"region": "us"}
stalled_purge = patch.object(Purge, "run", side_effect=Unavailable("test.stalled", "the purge takes its time"))


async def configure(site: Site, **wish: Any) -> None:
    context: Any = SimpleNamespace(regions=site.parts, objects=site.objects, deadline=site.soon)
    await BucketRegionsServicer(context).SetBucketRegions(SetBucketRegionsRequest(bucket=BUCKET, **wish), context)


async def lose_a_write(site: Site) -> None:
    await asyncio.sleep(SETTLE_SECONDS)
    restore = site.back_up()
    await put(site, "later")
    await asyncio.sleep(SETTLE_SECONDS)
    restore()
    await asyncio.sleep(4)
    assert "outdated disks" in site.regions.why_not_ready()


@in_two_regions
async def test_removal_is_refused_until_the_remaining_region_has_caught_up(eu: Site, us: Site, net: Nemesis) -> None:
    await carry_out(planned.PlannedKind(eu.parts.failover, FailoverKind.DRAIN), US)
    earlier = SoloJob(await RegionRemoveKind(eu.parts.failover).plan(US, force=False), US)
    with stalled_purge:
        await lose_a_write(eu)
        kind = RegionRemoveKind(eu.parts.failover)
        with pytest.raises(SafetyRefused, match="outdated disks"):
            await kind.plan(US, force=False)
        with pytest.raises(SafetyRefused, match="outdated disks"):
            await kind.run(earlier)
        assert "lose later writes" in (await kind.plan(US, force=True)).warnings[0]
    await caught_up(eu)
    await carry_out(kind, US)
    assert keys(eu) == {"later"}


@in_two_regions
async def test_planned_failover_sends_no_clients_to_old_disks(eu: Site, us: Site, net: Nemesis) -> None:
    kind = planned.PlannedKind(us.parts.failover, FailoverKind.PLANNED)
    earlier = SoloJob(await kind.plan(US, force=False), US)
    with stalled_purge:
        await lose_a_write(eu)
        with pytest.raises(SafetyRefused, match="outdated disks"):
            await kind.plan(US, force=True)
        with patch.object(earlier, "wait", side_effect=TimeoutError), pytest.raises(TimeoutError):
            await kind.run(earlier)
        assert "outdated disks" in earlier.blockers[0]
        earlier.step = planned.STEPS.index(planned.STOP)
        await kind.run(earlier)
        earlier.step = planned.STEPS.index(planned.DELIVER)
        with patch.object(planned, "CLOSED_MS_MAX", -1), pytest.raises(Conflict, match="outdated disks"):
            await kind.run(earlier)


@in_two_regions
async def test_region_that_leaves_a_bucket_keeps_what_old_disks_lack(eu: Site, us: Site, net: Nemesis) -> None:
    with stalled_purge:
        await lose_a_write(eu)
        with pytest.raises(SafetyRefused, match="may still need the copies in us"):
            await configure(us, regions=["eu"])
        settings = encode_replication(Replication(regions=("eu",)))  # as if eu had been silent
        await store_document(us.context, BUCKET, REPLICATION, settings, deadline=us.soon())
        await asyncio.sleep(4)
        with pytest.raises(Unavailable, match="outdated disks"):
            await us.parts.leaving.plan({"bucket": BUCKET}, force=True)
    await caught_up(eu)
    with pytest.raises(Conflict, match="no region of bucket") as refused:
        await carry_out(us.parts.leaving, {"bucket": BUCKET})
    assert "outdated disks" in refused.value.hint
    await configure(us, everywhere=True)
    await asyncio.sleep(4)
    await us.parts.anti_entropy.compare(us.region, eu.region, Bookmark(), mend=True)  # as `dwctl geo sync` does
    await asyncio.sleep(SETTLE_SECONDS)
    assert keys(eu) == {"later"}


@in_three_regions
async def test_replication_rules_take_no_source_from_old_disks(eu: Site, us: Site, net: Nemesis) -> None:
    with stalled_purge:
        await lose_a_write(eu)
        with pytest.raises(SafetyRefused, match="may still need the copies in ap"):
            await set_destinations(us.context, USER, BUCKET, (Rule(region="eu"),), deadline=us.soon())


@in_three_regions
async def test_warning_names_an_unfinished_purge_and_the_other_peers(eu: Site, us: Site, net: Nemesis) -> None:
    with stalled_purge:
        await lose_a_write(eu)
        await lose(us, net, RegionState.REMOVED)
        await asyncio.sleep(SETTLE_SECONDS)
        ((text,),) = eu.rows("SELECT text FROM events WHERE kind = 'region.caught_up'", control=True)
    assert "deleted or disposed of may be served again" in text
    assert "only after it has caught up with ap" in text


async def fail_over(source: Site, target: Site) -> None:
    kind, arguments = FenceKind(target.parts.failover), {"region": source.region.name}
    await kind.run(SoloJob(await kind.plan(arguments, force=True), arguments))


def read_loss_basis(site: Site) -> LossBasis:
    return site.meta.view.federation().charter.failovers[0].loss_basis


@in_two_regions
async def test_loss_is_not_counted_on_old_disks_of_the_source(eu: Site, us: Site, net: Nemesis) -> None:
    with stalled_purge:
        await lose_a_write(eu)
        await fail_over(eu, us)
        await asyncio.sleep(SETTLE_SECONDS)
        assert read_loss_basis(us) is LossBasis.ESTIMATE


@in_two_regions
async def test_loss_is_not_counted_once_the_source_has_caught_up_on_old_disks(eu: Site, us: Site, net: Nemesis) -> None:
    with patch.object(sender, "COUNT_SECONDS", 3600), patch.object(AutoFailover, "work", return_value=Progress.IDLE):
        with stalled_purge:
            await lose_a_write(eu)
            await fail_over(eu, us)
            await asyncio.sleep(4)
        await caught_up(eu)
    await asyncio.sleep(SETTLE_SECONDS)
    assert read_loss_basis(us) in {LossBasis.ESTIMATE, LossBasis.UNKNOWN}


@in_two_regions
async def test_loss_is_not_counted_against_old_disks_of_the_target(eu: Site, us: Site, net: Nemesis) -> None:
    with stalled_purge:
        await lose_a_write(us)
        await fail_over(eu, us)
        await asyncio.sleep(SETTLE_SECONDS)
        assert read_loss_basis(us) is LossBasis.ESTIMATE


@in_two_regions
async def test_fenced_region_reopens_only_when_it_serves_objects_again(eu: Site, us: Site, net: Nemesis) -> None:
    def read_state() -> RegionState:
        return us.meta.view.federation().charter.region_by_name("eu").state

    with patch.object(RollbackWatch, "_is_caught_up", return_value=False):
        await lose_a_write(eu)
        await fail_over(eu, us)
        await asyncio.sleep(4 * SETTLE_SECONDS)
        assert (keys(eu), read_state()) == ({"later"}, RegionState.FENCED)
    await asyncio.sleep(SETTLE_SECONDS)
    assert (read_state(), eu.regions.why_not_ready()) == (RegionState.ACTIVE, "")
