"""No region shows a part of a bucket as whole while one restores it, and a backup has every strong write."""

import os
from contextlib import AsyncExitStack
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import NotFound, Unavailable
from dwd.base.ids import JobId
from dwd.base.regions import RegionState
from dwd.features.backup.catalogue.entries import Policy, policies
from dwd.features.backup.core.saved import Scope
from dwd.features.backup.restore import notices
from dwd.features.backup.restore.version_writer import VersionWriter
from dwd.meta.jobs.runner import JobRunner
from dwd.meta.restore_targets import ALL_BUCKETS, Lack, RestorePlace
from dwd.objects.completeness import is_being_filled
from dwd.objects.restores_port import NOT_HERE_YET, OBJECT_LOST
from dwd.objects.values import ListRequest, Precondition
from dwd.regions.accounts.messages import OfferAccounts
from dwd.regions.conditional.messages import AskToReserve
from dwd.regions.membership.core.config_changes import with_region
from dwd.regions.replication import send_queues
from dwd.regions.strong.reader import StrongReader
from tests.support.fakes.dr_node import add_dr_parts
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import BUCKET, federation
from tests.support.fakes.restore_site import OWNER, Site, kinds_of
from tests.support.fakes.waiting import until
from tests.support.features.restore_gaps import fail_restore_at, listed, lose, outcome, save, stop_restore
from tests.support.regions.replication import configure
from tests.support.regions.strong import declare, make_strong

pytestmark = pytest.mark.slow


@pytest.fixture
async def regions(tmp_path, site, monkeypatch):
    """Eu can read the repository of `site`. No object travels while `is_held` is set."""
    state, send = SimpleNamespace(is_held=False), send_queues.send_feed

    async def send_unless_held(*arguments, **options):
        await until(lambda: not state.is_held)
        return await send(*arguments, **options)

    monkeypatch.setattr(send_queues, "send_feed", send_unless_held)
    async with federation(tmp_path, "eu", "us", "ap", witness="ap") as world, AsyncExitStack() as stack:
        state.world = world
        for each in world.sites[:2]:
            parts = add_dr_parts(each.node, tmp_path / each.region.name, kinds_of, each.region.cluster)
            setattr(state, each.region.name, Site(await stack.enter_async_context(parts)))
        await state.eu.attach(site)
        state.keeper = notices.NoticeKeeper(state.eu.parts)
        yield state


async def await_notice(regions, expected):
    """Waits until us knows these pairs of a lack and whether objects are awaited."""

    async def is_known():
        await regions.keeper.work()
        known = regions.us.meta.view.restore_targets().notices
        return [(notice.place.lack, notice.is_awaited) for notice in known] == expected

    await regions.world.eventually(is_known)


async def test_other_region_fails_answers_until_all_that_is_restored_has_arrived(site, regions, tmp_path):
    eu, us = regions.eu, regions.us
    await save(site, "a", "b")
    async with eu.halted_restore(bucket="photos") as running:
        await until(lambda: us.meta.view.bucket("photos"))
        assert await outcome(listed(us)) == await us.try_get("a") == NOT_HERE_YET  # the notice came first
        assert await outcome(us.put("a", b"", precondition=Precondition(if_none_match=("*",)))) == NOT_HERE_YET
        await regions.world.converge()
        await us.put("own", b"own")
        assert (await us.get("own"), await us.get("never"), await us.get("k", BUCKET)) == (b"own", None, None)
        await regions.world.converge()
        regions.is_held = True
    await eu.proof(running)
    await await_notice(regions, [(Lack.NOTHING, True)])
    assert await outcome(listed(us)) == await us.try_get("a") == NOT_HERE_YET
    assert is_being_filled(us.meta.view, "photos")
    await us.add_repository(tmp_path / "second")
    assert "in region eu had not finished" in (await us.node.run("backup.run", policy="all")).error
    regions.is_held = False
    await await_notice(regions, [])
    assert (await listed(us), us.meta.view.restore_targets().includes("photos")) == (["a", "b", "own"], False)
    assert not notices.NOTICES.list_names(eu.meta.view)


async def test_stopped_restore_fails_only_what_it_lacks_until_its_region_is_failed_over(site, regions):
    await save(site, "a", "b")
    await stop_restore(regions.eu, after=1)
    await await_notice(regions, [(Lack.STOPPED, False)])
    us = regions.us
    assert (await listed(us, prefix="a"), await outcome(listed(us))) == (["a"], NOT_HERE_YET)
    regions.world.wires.cut("eu", "us", "ap")
    assert (await us.get("a"), await us.try_get("never")) == (b"saved", NOT_HERE_YET)
    await declare(regions.world.sites[1], "eu", RegionState.FENCED)
    assert await listed(us) == ["a"]


async def test_lost_object_is_lost_in_every_region_until_that_is_accepted(site, regions, tmp_path):
    await save(site, "a")
    await lose(site, regions.eu, tmp_path / "vault", "k")
    await await_notice(regions, [(Lack.LOST, False)])
    assert await regions.us.try_get("k") == await outcome(listed(regions.us)) == OBJECT_LOST
    assert not is_being_filled(regions.us.meta.view, "photos")
    await regions.eu.restore(versions="none")
    await await_notice(regions, [])
    assert (await regions.us.get("k"), await listed(regions.us)) == (None, ["a"])


async def test_notice_stays_small_while_a_region_is_away(regions):
    old = [
        RestorePlace(job=JobId(n), bucket="b", prefix=str(n), lack=Lack.OBJECTS) for n in range(notices.GAPS_MAX + 1)
    ]
    (place,) = notices._plan_notice(old, (), (), regions.eu.meta.view.federation())
    assert (place.bucket, place.prefix, place.reached) == (ALL_BUCKETS, "", ())


async def test_joining_region_denies_no_bucket_before_it_knows_all(regions):
    eu, us, wires = regions.eu, regions.us, regions.world.wires

    def lose_definitions(_source, _target, request):
        if isinstance(request, OfferAccounts) and request.accounts:
            raise Unavailable("federation.unreachable", "lost")
        return request

    wires.meddle = lose_definitions
    await eu.objects.create_bucket(OWNER, "photos", deadline=soon())
    await regions.world.sites[1].parts.paxos.change(
        lambda was: with_region(was, replace(was.region_by_name("us"), seeding=True)), deadline=soon()
    )
    assert (
        await us.try_get("k")
        == await outcome(us.objects.list_bucket_page(OWNER, deadline=soon()))
        == "geo.not_here_yet"
    )
    wires.meddle = lambda _source, _target, request: request
    await regions.world.converge()
    assert await listed(us) == []
    with pytest.raises(NotFound):
        await us.objects.open(OWNER, "never", "k", deadline=soon())


async def test_backup_has_the_strong_writes_that_had_not_reached_its_region(regions, tmp_path, monkeypatch):
    world, us = regions.world, regions.us
    await make_strong(world)
    await us.add_repository(tmp_path / "second")
    await world.sites[0].put("deleted", b"old")
    assert await world.sites[1].get("deleted") == b"old"
    regions.is_held = True
    monkeypatch.setattr(StrongReader, "catch_up", AsyncMock(return_value=("", True)))
    await world.sites[0].delete("deleted")
    for key in ("a", "b"):
        await world.sites[0].put(key, os.urandom(100))
    assert "contains 2 versions" in (await us.node.run("backup.run", policy="all")).result
    world.wires.cut("us", "eu", "ap")
    row = await us.node.run("backup.run", policy="all")
    assert (row.error_code, "strong bucket bkt" in row.error) == ("backup.incomplete", True)
    regions.is_held = False


@pytest.mark.parametrize("place", [{}, {"bucket": "photos"}])
async def test_other_region_denies_no_bucket_that_a_stopped_restore_owes(site, regions, place):
    await save(site, "a")
    await fail_restore_at(regions.eu, "execute_commands", **place)
    await await_notice(regions, [(Lack.STOPPED, False)])
    buckets = regions.us.objects.list_bucket_page(OWNER, deadline=soon())
    assert await outcome(buckets) == await regions.us.try_get("a") == NOT_HERE_YET
    await regions.eu.restore(versions="none", **place)
    await await_notice(regions, [])
    await regions.world.converge()
    assert await regions.us.get("a") is None


async def test_other_region_denies_no_bucket_that_the_notice_has_overtaken(site, regions):
    def lose_bucket(_source, _target, request):
        if isinstance(request, OfferAccounts):
            return replace(request, accounts=tuple(a for a in request.accounts if a.account.name != "photos"))
        return request

    await save(site, "a")
    regions.world.wires.meddle = lose_bucket
    async with regions.eu.halted_restore() as running:
        await await_notice(regions, [(Lack.OBJECTS, True)])
        await until(lambda: regions.us.meta.view.restore_targets().notices[0].place.has_buckets)
        assert regions.us.meta.view.bucket("photos") is None
        buckets = regions.us.objects.list_bucket_page(OWNER, deadline=soon())
        assert await outcome(buckets) == await regions.us.try_get("a") == NOT_HERE_YET
    await regions.eu.proof(running)


async def test_restore_of_a_backup_of_one_bucket_leaves_the_others_alone(site, regions):
    await policies(site.parts).put("all", Policy(repo="vault", scope=Scope(bucket="photos")))
    await site.objects.create_bucket(OWNER, "unsaved", deadline=soon())
    await save(site, "a")
    async with regions.eu.halted_restore() as running:
        await await_notice(regions, [(Lack.OBJECTS, True)])
        await until(lambda: regions.us.meta.view.restore_targets().notices[0].place.bucket == "photos")
        assert not (await regions.us.objects.list(OWNER, ListRequest(bucket=BUCKET), deadline=soon())).objects
        assert await outcome(listed(regions.us)) == NOT_HERE_YET
        assert regions.eu.meta.view.bucket("unsaved") is None
    await regions.eu.proof(running)


async def test_restore_leaves_alone_the_buckets_that_its_region_does_not_store(site, regions, tmp_path):
    us = regions.us
    await configure(regions.world.sites[0], regions=["us"])
    await until(lambda: us.meta.view.replication(BUCKET).regions)
    await save(site, "a")
    await stop_restore(regions.eu)
    await await_notice(regions, [(Lack.STOPPED, False)])
    assert (is_being_filled(us.meta.view, "photos"), is_being_filled(us.meta.view, BUCKET)) == (True, False)
    await us.add_repository(tmp_path / "second")
    await policies(us.parts).put("all", Policy(repo="vault", scope=Scope(bucket=BUCKET)))
    await us.back_up()


async def test_read_through_serves_a_restored_object_that_has_not_arrived(site, regions):
    await save(site, "a", "b")
    await configure(regions.world.sites[0], read_through=True)
    await regions.world.converge()
    regions.is_held = True
    await stop_restore(regions.eu, after=1, bucket="photos", to_bucket=BUCKET)
    await await_notice(regions, [(Lack.STOPPED, True)])
    answers = [await regions.us.try_get(key, bucket=BUCKET) for key in ("a", "b", "never")]
    regions.is_held = False
    assert answers == [b"saved", NOT_HERE_YET, None]


async def test_loss_is_answered_while_paused_and_concerns_only_its_keys(site, regions, tmp_path):
    us = regions.us
    await save(site, "a", "z")
    await lose(site, regions.eu, tmp_path / "vault", "k", "m")
    await await_notice(regions, [(Lack.LOST, False)])
    await declare(regions.world.sites[0], "eu", RegionState.PAUSED)
    assert [await us.try_get(key) for key in ("k", "l", "m")] == [OBJECT_LOST, None, OBJECT_LOST]
    regions.world.wires.cut("eu", "us", "ap")
    assert [await us.try_get(key) for key in ("b", "k", "m", "n")] == [None, NOT_HERE_YET, NOT_HERE_YET, None]
    assert (await listed(us, prefix="z"), await outcome(listed(us))) == (["z"], NOT_HERE_YET)


async def test_restore_keeps_a_conditional_write_that_has_not_arrived_from_another_region(site, regions):
    eu, us = regions.eu, regions.us
    await save(site, "a", "b")
    await eu.objects.create_bucket(OWNER, "photos", deadline=soon())
    await regions.world.converge()
    regions.is_held = True
    await us.put("a", b"client", precondition=Precondition(if_none_match=("*",)))
    async with eu.halted_restore(bucket="photos") as running:
        pass
    await eu.proof(running)
    regions.is_held = False
    await await_notice(regions, [])
    assert (await eu.get("a"), await us.get("a"), await listed(us)) == (b"client", b"client", ["a", "b"])


async def test_restore_downloads_nothing_again_while_the_deciding_region_is_away(site, regions, monkeypatch):
    us, downloads, refused, write = regions.us, [], [], VersionWriter._write_versions

    async def count_downloads(self, due, **options):
        downloads.extend(due)
        await write(self, due, **options)

    def refuse(_asker, _asked, request):
        if isinstance(request, AskToReserve):
            refused.append(request)
            raise Unavailable("federation.unreachable", "region eu does not answer")
        return request

    monkeypatch.setattr(VersionWriter, "_write_versions", count_downloads)
    monkeypatch.setattr(JobRunner, "_compute_backoff", lambda *_: 0.01)
    await save(site, "a")
    await us.attach(site)
    regions.world.wires.meddle = refuse
    job = await us.start(bucket="photos")
    await until(lambda: len(refused) >= 5)
    assert len(downloads) == 1
    regions.world.wires.meddle = lambda _asker, _asked, request: request
    await us.proof(job)
    assert await us.get("a") == b"saved"
