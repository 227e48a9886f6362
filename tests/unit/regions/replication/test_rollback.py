"""A region is started with outdated disks, and its peer remembers how far it had come."""

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from dwd.base.crdt.clock import dot_at
from dwd.base.crdt.notes import edit_notes
from dwd.base.errors import NotFound, Unavailable
from dwd.base.ids import CONTROL_GROUP, RegionId, stamp_from_unix_ms
from dwd.base.regions import FederationConfig, RegionState
from dwd.base.replication import REPLICATION, Replication, encode_replication
from dwd.meta.core.control.commands import CreateUser, DeleteUser
from dwd.meta.core.control.replication.accounts import LIVE
from dwd.meta.core.control.replication.commands import Account, AccountKind, MergeAccount
from dwd.meta.core.control.replication.federation_config import encode_charter
from dwd.objects.documents import store_document
from dwd.regions.replication.rollback.watermarks import Uptime, Watermark
from tests.sim.regions.nemesis import Nemesis
from tests.sim.regions.site import Site
from tests.support.fakes.regions import BUCKET, USER
from tests.support.regions.outdated_disks import (
    SETTLE_SECONDS,
    caught_up,
    delete,
    forget_deletions,
    in_two_regions,
    keys,
    put,
)

pytestmark = pytest.mark.slow


@in_two_regions
async def test_a_deleted_bucket_stays_deleted(eu: Site, us: Site, net: Nemesis) -> None:
    settings = encode_replication(Replication(read_through=True))
    await store_document(eu.context, BUCKET, REPLICATION, settings, deadline=eu.soon())
    await put(eu, "erased")
    await asyncio.sleep(2)
    restore = us.back_up()
    await delete(eu, "erased")
    await asyncio.sleep(2)
    await eu.objects.delete_bucket(USER, BUCKET, deadline=eu.soon())
    await asyncio.sleep(2)
    restore()
    with pytest.raises((Unavailable, NotFound)):
        await us.objects.head(USER, BUCKET, "erased", deadline=us.soon())
    await caught_up(us)
    assert [(site.meta.view.buckets(), keys(site)) for site in (eu, us)] == [((), set())] * 2


@in_two_regions
async def test_what_was_deleted_goes_and_what_was_lost_returns(eu: Site, us: Site, net: Nemesis) -> None:
    await eu.meta.control(CreateUser(name="ann"), deadline=eu.soon())
    await put(eu, "kept", "deleted", "rewritten")
    await asyncio.sleep(2)
    net.cut(eu, us)
    await put(us, "sent later and deleted")
    await asyncio.sleep(SETTLE_SECONDS)
    restore = us.back_up()
    net.heal(eu, us)
    await asyncio.sleep(SETTLE_SECONDS)
    await put(us, "lost")
    await delete(eu, "deleted", "rewritten", "sent later and deleted")
    await eu.meta.control(DeleteUser(name="ann"), deadline=eu.soon())
    await forget_deletions(eu, us)
    await put(eu, "rewritten")
    await asyncio.sleep(2)

    net.cut(eu, us)
    restore()
    await put(us, "written while alone")
    net.heal(eu, us)
    await caught_up(us)
    assert keys(eu) == keys(us) == {"kept", "rewritten", "lost", "written while alone"}
    assert not [site for site in (eu, us) if site.rows("SELECT 1 FROM displaced UNION SELECT 1 FROM debts")]
    assert us.meta.view.user("ann") is None


@in_two_regions
async def test_a_write_of_the_last_moment_before_the_copy_stays_deleted(eu: Site, us: Site, net: Nemesis) -> None:
    await put(us, "earlier")
    await asyncio.sleep(SETTLE_SECONDS)
    net.cut(eu, us)
    await put(us, "last")
    old = us.back_up()
    net.heal(eu, us)
    await asyncio.sleep(2 * SETTLE_SECONDS)
    await delete(eu, "last")
    await forget_deletions(eu, us)
    old()
    await caught_up(us)
    assert keys(us) == {"earlier"}


@in_two_regions
async def test_a_write_that_ended_a_rest_just_before_the_copy_stays_deleted(eu: Site, us: Site, net: Nemesis) -> None:
    await asyncio.sleep(3 * SETTLE_SECONDS)
    net.cut(eu, us)
    await put(us, "last")
    old = us.back_up()
    net.heal(eu, us)
    await asyncio.sleep(SETTLE_SECONDS)
    await delete(eu, "last")
    await forget_deletions(eu, us)
    old()
    await caught_up(us)
    assert keys(us) == set()


@in_two_regions
async def test_a_write_stays_deleted_when_the_clock_was_set_back_before_the_copy(
    eu: Site, us: Site, net: Nemesis
) -> None:
    await asyncio.sleep(3 * SETTLE_SECONDS)
    net.cut(eu, us)
    await put(us, "last")
    us.clock.skew_ms = 400
    await put(us, "ahead")
    us.clock.skew_ms = 0
    old = us.back_up()
    net.heal(eu, us)
    await asyncio.sleep(SETTLE_SECONDS)
    await delete(eu, "last", "ahead")
    await forget_deletions(eu, us)
    old()
    await caught_up(us)
    assert keys(us) == set()


@pytest.mark.parametrize(("unix_ms", "covered"), [(2_000, True), (2_500, True), (2_501, False)])
def test_an_uptime_covers_a_last_write_that_the_clock_of_a_peer_has_pushed_past_its_end(unix_ms, covered) -> None:
    uptimes = (Uptime(from_unix_ms=1_000, until_unix_ms=2_000), Uptime(from_unix_ms=5_000, until_unix_ms=9_000))
    assert (
        Watermark(uptimes=uptimes, delivered=stamp_from_unix_ms(9_000)).proves_delivery(stamp_from_unix_ms(unix_ms))
        is covered
    )


@in_two_regions
async def test_a_write_that_a_power_loss_left_only_in_the_log_stays_deleted(eu: Site, us: Site, net: Nemesis) -> None:
    without_the_log = us.back_up()
    us.log = log = []
    await asyncio.sleep(3 * SETTLE_SECONDS)
    net.cut(eu, us)
    await put(us, "last")
    us.log, old = None, us.back_up()
    us.crash()
    await asyncio.sleep(60)
    without_the_log()
    await us.replay(log, shards_after_seconds=5)
    net.heal(eu, us)
    await asyncio.sleep(SETTLE_SECONDS)
    assert keys(eu) == {"last"}
    await delete(eu, "last")
    await forget_deletions(eu, us)
    old()
    await caught_up(us)
    assert keys(us) == set()


@in_two_regions
async def test_unsent_writes_stay_when_the_right_disks_follow_the_wrong_ones(eu: Site, us: Site, net: Nemesis) -> None:
    await put(eu, "deleted")
    await asyncio.sleep(SETTLE_SECONDS)
    net.cut(eu, us)
    wrong = us.back_up()
    await put(us, "unsent")
    await asyncio.sleep(SETTLE_SECONDS)
    right = us.back_up()
    wrong()
    net.heal(eu, us)
    await caught_up(us)
    await put(us, "later")
    await delete(eu, "deleted")
    await forget_deletions(eu, us)
    right()
    await caught_up(us)
    assert (keys(us), us.rows("SELECT key FROM debts WHERE parked")) == ({"unsent", "later"}, [(b"unsent",)])


@in_two_regions
async def test_it_serves_nobody_until_it_has_caught_up_or_the_peer_is_failed_over(
    eu: Site, us: Site, net: Nemesis
) -> None:
    await put(us, "k")
    restore = us.back_up()
    await asyncio.sleep(SETTLE_SECONDS)
    restore()
    with pytest.raises(Unavailable, match="was started with outdated disks"):
        await us.objects.head(USER, BUCKET, "k", deadline=us.soon())
    net.cut(eu, us)
    await asyncio.sleep(SETTLE_SECONDS)
    assert "catching up with region eu" in us.regions.why_not_ready()
    fenced = (replace(eu.region, state=RegionState.FENCED, epoch=2), us.region)
    charter = FederationConfig(identity=eu.region.cluster, revision=2, regions=fenced)
    await us.parts.paxos.learn(encode_charter(charter), deadline=us.soon())
    await caught_up(us)
    assert (await us.objects.head(USER, BUCKET, "k", deadline=us.soon())).size == 1


@in_two_regions
async def test_objects_stay_when_their_bucket_was_deleted_where_it_was_empty(eu: Site, us: Site, net: Nemesis) -> None:
    await put(eu, "k")
    await asyncio.sleep(2)
    restore = us.back_up()
    await asyncio.sleep(SETTLE_SECONDS)
    restore()
    identity = us.meta.view.shared_bucket_id(BUCKET)
    notes = edit_notes(
        us.meta.view.replicated_bucket_state(BUCKET, identity), {LIVE: None}, dot_at(us.stamp, RegionId(3))
    )
    deletion = Account(kind=AccountKind.BUCKET, name=BUCKET, identity=identity, notes=notes)
    eu.workers.pause("accounts.settle")
    us.apply(CONTROL_GROUP, MergeAccount(account=deletion))
    await asyncio.sleep(SETTLE_SECONDS)
    assert keys(eu) == keys(us) == {"k"}


@in_two_regions
async def test_a_paused_region_is_not_level_until_it_is_resumed(eu: Site, us: Site, net: Nemesis) -> None:
    async def become(state: RegionState, revision: int) -> None:
        regions = (eu.region, replace(us.region, state=state))
        charter = encode_charter(FederationConfig(identity=eu.region.cluster, revision=revision, regions=regions))
        await eu.parts.paxos.learn(charter, deadline=eu.soon())

    restore = us.back_up()
    await put(us, "lost")
    await asyncio.sleep(SETTLE_SECONDS)
    await become(RegionState.PAUSED, 2)
    restore()
    await asyncio.sleep(SETTLE_SECONDS)
    assert "catching up" in us.regions.why_not_ready()
    await become(RegionState.ACTIVE, 3)
    await asyncio.sleep(SETTLE_SECONDS)
    await caught_up(us)
    assert keys(us) == {"lost"}


@pytest.mark.parametrize("witness", [False, True])
def test_a_region_that_starts_alone_is_unconfirmed_until_a_peer_answers(tmp_path: Path, witness: bool) -> None:
    async def scenario(eu: Site, us: Site, net: Nemesis) -> None:
        await put(us, "deleted")
        restore = us.back_up()
        await asyncio.sleep(2)
        await delete(eu, "deleted")
        await asyncio.sleep(2)
        net.cut(eu, us)
        restore()
        await put(us, "alone")
        federation = us.meta.view.federation()
        (warning,) = us.parts.warnings()
        assert "disks of region us are unconfirmed" in warning
        assert (us.regions.why_not_ready(), us.regions.explain_diversion(federation)) == (
            "",
            warning if witness else "",
        )
        net.heal(eu, us)
        await caught_up(us)
        assert (list(us.parts.warnings()), us.regions.explain_diversion(federation)) == ([], "")
        assert keys(eu) == keys(us) == {"alone"}

    in_two_regions(scenario, third="witness" if witness else "")(tmp_path)


@in_two_regions
async def test_a_restart_is_no_rollback_and_a_region_at_rest_writes_nothing(eu: Site, us: Site, net: Nemesis) -> None:
    us.crash()
    us.start()
    await put(us, "k")
    await asyncio.sleep(2 * SETTLE_SECONDS)
    watermarks = "SELECT path, revision FROM records WHERE path LIKE 'watermark-%'"
    before = us.rows(watermarks, control=True)
    await asyncio.sleep(2 * SETTLE_SECONDS)
    assert (len(before), us.rows(watermarks, control=True)) == (2, before)
    assert not any(site.rows("SELECT 1 FROM events WHERE kind LIKE 'region.%'", control=True) for site in (eu, us))
