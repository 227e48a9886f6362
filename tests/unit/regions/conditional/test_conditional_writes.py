"""One region decides each conditional write: races, lost regions, failovers and peers of the previous release."""

import asyncio
import os
from collections.abc import AsyncIterator, Awaitable
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from dwd.base.errors import Conflict, DwError, Unavailable
from dwd.base.failovers import Failover, FailoverKind, Outcome
from dwd.base.ids import RegionId
from dwd.base.limits import BLOCK_BYTES
from dwd.base.regions import FederationConfig, Region, RegionState
from dwd.base.replication import Replication, Rule, Strategy
from dwd.base.versions import Versioning
from dwd.meta.core.command_versions import version_needed_error
from dwd.meta.core.shard.commands import PutObject
from dwd.meta.core.shard.replication.commands import ReserveKey
from dwd.meta.core.shard.replication.conflict_commands import ConflictsPage, Keep
from dwd.objects.values import ObjectHeaders, Precondition, Sighting
from dwd.regions.conditional import decider as deciding
from dwd.regions.conditional import writer
from dwd.regions.conditional.core.role import find_decider
from dwd.regions.conditional.messages import AskHolder, AskToReserve
from dwd.regions.conflicts import inbox
from dwd.regions.conflicts.resolution import OpenConflict
from dwd.regions.conflicts.strategies import plan_resolution
from dwd.regions.conflicts.worker import Resolver
from dwd.regions.membership.ports import UNKNOWN_METHOD
from dwd.regions.replication.object_replicator import DELEGATED_BYTES_MIN
from dwd.regions.replication.quorum import AskToCarry
from dwd.runtime.worker import Progress
from tests.support.fakes.meta_nodes import SHARD, soon
from tests.support.fakes.regions import BUCKET, USER, Site, World, federation
from tests.support.regions.failover import Run, charter, hold_objects
from tests.support.regions.replication import configure, doors, refused, three, without

__all__ = ["three"]  # a fixture

ABSENT = Precondition(if_none_match=("*",))
IF_ABSENT = {"if-none-match": "*"}


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    async with federation(tmp_path, "eu", "us", "witness", witness="witness") as made:
        yield made


async def outcome(write: Awaitable[object]) -> str:
    try:
        await write
    except DwError as error:
        return error.code
    return "ok"


def list_requests(world: World) -> list[type[object]]:
    kinds = [type(request) for _, _, request in world.wires.carried]
    return [kind for kind in kinds if kind in {AskToReserve, AskHolder, AskToCarry}]


async def use_versioning(world: World, versioning: Versioning) -> None:
    if versioning is not Versioning.OFF:
        await world.sites[0].objects.set_versioning(USER, BUCKET, versioning, deadline=soon())
        await world.converge()


@pytest.mark.parametrize("versioning", [Versioning.OFF, Versioning.ENABLED])
async def test_one_of_the_racing_writers_wins_and_all_can_read_it(three: World, versioning: Versioning) -> None:
    await use_versioning(three, versioning)
    condition = ABSENT
    for turn in range(3):
        writes = [
            site.put("k", f"{site.region.name} {turn}".encode(), precondition=condition) for site in three.sites * 2
        ]
        outcomes = await asyncio.gather(*map(outcome, writes))
        assert sorted(outcomes) == [*["objects.precondition_failed"] * 5, "ok"]
        winner = three.sites[outcomes.index("ok") % 3]
        assert {await site.get("k") for site in three.sites} == {f"{winner.region.name} {turn}".encode()}
        condition = Precondition(if_match=((await winner.objects.open(USER, BUCKET, "k", deadline=soon())).info.etag,))


async def test_copies_completions_and_deletions_see_another_regions_conditional_write(three: World) -> None:
    async with doors(three) as (eu, us, ap):
        await us.call("PUT", "/bkt/source", os.urandom(100_000))
        for key in ("copied", "completed", "deleted"):
            assert (await ap.call("PUT", f"/bkt/{key}", b"first", IF_ABSENT)).status == 200
        refused(await us.call("PUT", "/bkt/copied", b"", {**IF_ABSENT, "x-amz-copy-source": "/bkt/source"}), 412)

        objects = three.sites[1].objects
        upload = await objects.create_upload(
            USER, BUCKET, "completed", headers=ObjectHeaders(), checksum_kind=None, deadline=soon()
        )
        path = f"/bkt/completed?uploadId={upload.upload_id}"
        etag = (await us.call("PUT", f"{path}&partNumber=1", b"part")).headers["etag"]
        part = f"<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>"
        parts = f"<CompleteMultipartUpload>{part}</CompleteMultipartUpload>".encode()
        assert b"PreconditionFailed" in (await us.call("POST", path, parts, IF_ABSENT)).body
        first = {"if-match": (await us.call("HEAD", "/bkt/completed")).headers["etag"]}
        assert b"<ETag>" in (await us.call("POST", path, parts, first)).body
        refused(await ap.call("PUT", "/bkt/completed", b"late", first), 412)

        refused(await eu.call("DELETE", "/bkt/deleted", b"", {"if-match": '"other"'}), 412)
        assert (await us.call("DELETE", "/bkt/deleted", b"", first)).status == 204
        refused(await ap.call("PUT", "/bkt/deleted", b"late", first), 404)
        assert (await eu.call("PUT", "/bkt/deleted", b"again", IF_ABSENT)).status == 200


async def test_a_conditional_write_takes_one_request_and_others_take_none(three: World) -> None:
    eu, us, _ = three.sites
    await eu.put("decided-here", b"1", precondition=ABSENT)
    written = await us.put("k", b"not replicated")
    await us.put("self-test", b"1", precondition=replace(ABSENT, is_regional=True))
    assert list_requests(three) == []
    assert await outcome(us.put("k", b"2", precondition=ABSENT)) == "objects.precondition_failed"
    await us.put("k", os.urandom(BLOCK_BYTES + 1), precondition=Precondition(if_match=(written.etag,)))
    await us.delete("k")
    await us.put("k", b"3", precondition=ABSENT)
    assert list_requests(three) == [AskToReserve] * 3


async def test_a_retry_gets_the_original_answer_although_the_condition_now_fails(three: World) -> None:
    us = three.sites[1]
    first, again = [await us.put("k", b"1", precondition=ABSENT, idempotency_key="once") for _ in range(2)]
    assert first == again


async def test_the_answer_is_503_while_the_decider_or_the_last_writer_is_away(three: World) -> None:
    async with doors(three) as (eu, us, ap):
        without(three, "eu")
        refused(await us.call("PUT", "/bkt/k", b"1", IF_ABSENT), 503, "decided in region eu")
        assert (await us.call("HEAD", "/bkt/k")).status == 404
        assert (await us.call("PUT", "/bkt/plain", b"1")).status == 200
        assert (await eu.call("PUT", "/bkt/own", b"1", IF_ABSENT)).status == 200
        three.wires.heal()
        assert (await ap.call("PUT", "/bkt/k", b"1", IF_ABSENT)).status == 200
        without(three, "ap")
        refused(await us.call("PUT", "/bkt/k", b"2", IF_ABSENT), 503, "region ap")
        assert (await us.call("PUT", "/bkt/other", b"2", IF_ABSENT)).status == 200


async def test_a_stalled_write_cannot_commit_after_its_reservation_was_revoked(three: World) -> None:
    _, us, ap = three.sites
    stalled, free, keyed = asyncio.Event(), asyncio.Event(), us.meta.keyed

    async def stall(command: Any, **more: Any) -> Any:
        if isinstance(command, PutObject):
            stalled.set()
            await free.wait()
        return await keyed(command, **more)

    with patch.object(us.meta, "keyed", stall), patch.object(deciding, "GRACE_SECONDS", 0):
        async with asyncio.TaskGroup() as tasks:
            late = tasks.create_task(outcome(us.put("k", b"us", precondition=ABSENT)))
            await stalled.wait()
            assert await outcome(ap.put("k", b"ap", precondition=ABSENT)) == "ok"
            free.set()
    assert (late.result(), await us.get("k")) == ("objects.precondition_failed", b"ap")


async def test_a_loser_gets_412_even_if_the_winners_bytes_cannot_be_fetched(three: World) -> None:
    eu, us, _ = three.sites
    await eu.put("k", os.urandom(DELEGATED_BYTES_MIN))
    hold_objects(three, "eu")
    assert await outcome(us.put("k", b"2", precondition=ABSENT)) == "objects.precondition_failed"


@pytest.mark.parametrize("error", [Unavailable(UNKNOWN_METHOD, "no such method"), version_needed_error("it", 23)])
async def test_each_region_decides_for_itself_until_the_decider_is_finalized(three: World, error: DwError) -> None:
    def refuse(_source: str, _target: str, request: Any) -> Any:
        if isinstance(request, AskToReserve):
            raise error
        return request

    us, three.wires.meddle = three.sites[1], refuse
    outcomes = [await outcome(us.put("k", b"1", precondition=ABSENT)) for _ in range(2)]
    assert outcomes == ["ok", "objects.precondition_failed"]


@pytest.mark.slow
async def test_planned_failover_and_failback_move_the_role_with_its_reservations(tmp_path: Path) -> None:
    async with federation(tmp_path, "eu", "us", "ap") as world:
        eu, us, ap = world.sites
        before = charter(eu).revision
        hold_objects(world, "ap")
        await ap.put("k", b"ap", precondition=ABSENT)
        await Run(us, "failover", region="eu", to="us").whole()
        without(world, "eu")
        assert await outcome(us.put("k", b"us", precondition=ABSENT)) == "objects.precondition_failed"
        await ap.put("second", b"ap", precondition=ABSENT)
        world.wires.heal()
        await Run(eu, "failback", region="eu").whole()
        without(world, "us")
        assert await outcome(eu.put("second", b"eu", precondition=ABSENT)) == "objects.precondition_failed"
        await eu.put("third", b"eu", precondition=ABSENT)

        row = us.meta.view.bucket(BUCKET)
        assert row is not None
        stale = ReserveKey(
            bucket=BUCKET,
            key="new",
            bucket_epoch=row.epoch,
            revision=before,
            holder=us.region.number,
            base=0,
            settled=0,
        )
        with pytest.raises(Conflict, match="reservation has changed"):
            await eu.meta.keyed(stale, deadline=soon())


async def list_conflicts(site: Site) -> list[OpenConflict]:
    row, page = site.meta.view.bucket(BUCKET), ConflictsPage(bucket=BUCKET)
    assert row is not None
    records = (await inbox.read_conflicts_page(site.meta, page, deadline=soon())).records
    return [OpenConflict(context=site.node.context, row=row, record=one, who="operator") for one in records]


async def count_alerting(site: Site) -> int:
    resolver = Resolver(site.node.context, site.parts.webhooks, lambda: asyncio.sleep(0))
    while await resolver.work() is Progress.BUSY:
        pass
    return resolver.conditional_records


@pytest.mark.slow
@pytest.mark.parametrize("versioning", [Versioning.OFF, Versioning.ENABLED])
async def test_a_race_across_an_unplanned_failover_alerts_and_waits_for_an_operator(
    world: World, versioning: Versioning
) -> None:
    eu, us, _ = world.sites
    await use_versioning(world, versioning)
    await eu.put("k", b"old")
    await world.converge()
    await eu.delete("k")
    await world.converge()
    world.wires.cut("eu", "us", "witness")
    await eu.put("k", b"eu", precondition=ABSENT)
    assert await outcome(us.put("k", b"us", precondition=ABSENT)) == "geo.undecided"
    await Run(us, "fence", region="eu").whole(force=True)
    await us.put("k", b"us", precondition=ABSENT)
    world.wires.heal()

    async def is_readmitted() -> bool:
        return all(charter(site).regions[0].state is RegionState.ACTIVE for site in (eu, us))

    await world.eventually(is_readmitted)
    await world.converge()
    assert find_decider(charter(eu), Replication()) == charter(eu).region_by_name("us")
    (case,) = await list_conflicts(eu)
    assert (await eu.get("k"), await count_alerting(eu)) == (b"us", 1)
    for strategy in Strategy:
        assert plan_resolution(case.record, Replication(strategy=strategy), charter(eu), versioning).keep is None
    await case.keep_one(Keep.LOSER, deadline=soon())
    await world.converge()
    assert (await us.get("k"), await list_conflicts(us), await count_alerting(eu)) == (b"eu", [], 0)


async def test_writes_that_follow_each_other_leave_no_conflict(world: World) -> None:
    eu, us, _ = world.sites
    await use_versioning(world, Versioning.ENABLED)
    first = await eu.put("k", b"1", precondition=ABSENT)
    second = await us.put("k", b"2", precondition=Precondition(if_match=(first.etag,)))
    await eu.objects.delete_seen(USER, BUCKET, "k", Sighting(etag=second.etag), deadline=soon())
    await us.put("k", b"3", precondition=ABSENT)
    await world.converge()
    assert (await eu.get("k"), await list_conflicts(eu)) == (b"3", [])


async def test_a_decider_that_is_removed_from_the_bucket_hands_its_reservations_over(world: World) -> None:
    eu, us, _ = world.sites
    hold_objects(world, "eu")
    await eu.put("k", b"eu", precondition=ABSENT)
    await configure(us, regions=("us",))
    with patch.object(writer, "HOLD_SECONDS_MAX", 0.2):
        assert await outcome(us.put("k", b"us", precondition=ABSENT)) == "geo.undecided"
    hold_objects(world)
    assert await outcome(us.put("k", b"us", precondition=ABSENT)) == "objects.precondition_failed"
    world.wires.cut("eu", "us")
    await us.put("new", b"us", precondition=ABSENT)


@pytest.mark.parametrize(
    ("history", "states", "settings", "decider"),
    [
        ("", {}, Replication(), "a"),
        ("planned ab", {}, Replication(), "b"),
        ("planned ab, back ba", {}, Replication(), "a"),
        ("planned ba, back ab", {}, Replication(), "a"),
        ("planned ab, planned ca", {}, Replication(), "b"),
        ("planned ab, unplanned bc, back ca", {}, Replication(), "a"),
        ("planned ab", {}, Replication(regions=("a", "c")), "a"),
        ("unplanned ab", {}, Replication(regions=("a", "c")), "c"),
        ("drain ac", {"a": RegionState.REMOVED}, Replication(), "c"),
        ("", {"a": RegionState.REMOVED}, Replication(), "b"),
        ("", {}, Replication(added=(("a", 5),)), "b"),
        ("planned ab", {}, Replication(added=(("b", 20),)), "a"),
        ("unplanned ab", {"a": RegionState.FENCED}, Replication(regions=("a",)), None),
    ],
)
def test_the_role_leaves_a_region_only_when_it_fails_over(
    history: str, states: dict[str, RegionState], settings: Replication, decider: str | None
) -> None:
    numbers = {name: RegionId(number) for number, name in enumerate("abc", start=1)}
    regions = [Region(number=numbers[name], name=name, state=states.get(name, RegionState.ACTIVE)) for name in numbers]
    failovers = [
        Failover(
            name=manner,
            manner=FailoverKind(manner),
            source=numbers[move[0]],
            target=numbers[move[1]],
            by="",
            reason="",
            began_unix_ms=10,
            outcome=Outcome.DONE,
        )
        for manner, move in map(str.split, filter(None, history.split(", ")))
    ]
    config = FederationConfig(identity="f", revision=1, regions=tuple(regions), failovers=tuple(failovers))
    found = find_decider(config, settings)
    assert (found and found.name) == decider


async def test_conditional_write_copies_no_object_that_the_regions_filter_excludes(world: World) -> None:
    eu, us = world.sites[:2]
    await eu.objects.set_destinations(USER, BUCKET, (Rule(region="us", prefix="public/"),), deadline=soon())
    await world.converge()
    await eu.put("secret/x", b"only in eu")
    etag = (await eu.objects.open(USER, BUCKET, "secret/x", deadline=soon())).info.etag
    assert await outcome(us.put("secret/x", b"new", precondition=ABSENT)) == "objects.precondition_failed"
    assert (
        await outcome(us.put("secret/x", b"new", precondition=Precondition(if_match=(etag,)))) == "geo.bucket_elsewhere"
    )
    assert AskToCarry not in list_requests(world)


async def test_a_store_of_one_region_reserves_nothing(tmp_path: Path) -> None:
    async with federation(tmp_path, "eu", "witness", witness="witness") as alone:
        eu, before = alone.sites[0], alone.sites[0].meta.position(SHARD)
        await eu.put("plain", b"1")
        plain = eu.meta.position(SHARD) - before
        await eu.put("conditional", b"1", precondition=ABSENT)
        assert (list_requests(alone), eu.meta.position(SHARD) - before) == ([], 2 * plain)


@pytest.mark.parametrize("versioning", [Versioning.OFF, Versioning.ENABLED])
async def test_writers_that_take_turns_need_one_round_trip_each(world: World, versioning: Versioning) -> None:
    await use_versioning(world, versioning)
    eu, us, _ = world.sites
    condition = ABSENT
    for turn, site in enumerate((us, eu, us, us, eu)):
        world.wires.carried.clear()
        written = await site.put("k", b"%d" % turn, precondition=condition)
        assert list_requests(world) == [AskToReserve] * (site is us)
        condition = Precondition(if_match=(written.etag,))
        await world.converge()


@pytest.mark.parametrize("versioning", [Versioning.OFF, Versioning.ENABLED])
@pytest.mark.parametrize("size", [100, 200_000])
async def test_region_that_lacks_the_latest_change_needs_one_round_trip(
    world: World, versioning: Versioning, size: int
) -> None:
    """The steps are those of a lock file, and of a state file."""
    await use_versioning(world, versioning)
    hold_objects(world, "eu", "us")
    eu, us, _ = world.sites

    async def check(site: Site, key: str, condition: Precondition, expected: str) -> None:
        world.wires.carried.clear()
        assert await outcome(site.put(key, b"second", precondition=condition)) == expected
        assert list_requests(world) == [AskToReserve if site is us else AskHolder]

    for first, second in ((eu, us), (us, eu)):
        content, name = os.urandom(size), first.region.name
        await first.put(f"{name}/held", content, precondition=ABSENT)
        await check(second, f"{name}/held", ABSENT, "objects.precondition_failed")
        assert await second.get(f"{name}/held") == content

        await first.put(f"{name}/released", content, precondition=ABSENT)
        await first.delete(f"{name}/released")
        await check(second, f"{name}/released", ABSENT, "ok")

        written = await first.put(f"{name}/state", content, precondition=ABSENT)
        await check(second, f"{name}/state", Precondition(if_match=(written.etag,)), "ok")
        assert await second.get(f"{name}/state") == b"second"
    hold_objects(world)
    await world.converge()
    assert await list_conflicts(eu) == []


@pytest.mark.parametrize("holder", [0, 1])
async def test_loser_of_a_close_race_needs_one_round_trip(world: World, holder: int) -> None:
    winner, loser = world.sites[holder], world.sites[1 - holder]
    hold_objects(world, "eu", "us")
    reserved, keyed = asyncio.Event(), winner.meta.keyed

    async def commit_late(command: Any, **more: Any) -> Any:
        if isinstance(command, PutObject):
            world.wires.carried.clear()
            reserved.set()
            await asyncio.sleep(5 * deciding.LOOK_SECONDS)
        return await keyed(command, **more)

    with patch.object(winner.meta, "keyed", commit_late), patch.object(deciding, "GRACE_SECONDS", 5):
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(winner.put("k", b"winner", precondition=ABSENT))
            await reserved.wait()
            assert await outcome(loser.put("k", b"loser", precondition=ABSENT)) == "objects.precondition_failed"
    assert (len(list_requests(world)), await loser.get("k")) == (1, b"winner")


async def test_only_a_large_winner_or_a_third_region_adds_round_trips(three: World) -> None:
    eu, us, ap = three.sites
    hold_objects(three, "eu", "ap")
    await eu.put("large", os.urandom(DELEGATED_BYTES_MIN), precondition=ABSENT)
    written = await ap.put("third", b"1", precondition=ABSENT)
    three.wires.carried.clear()
    assert await outcome(us.put("large", b"2", precondition=ABSENT)) == "objects.precondition_failed"
    assert list_requests(three) == [AskToReserve, AskToCarry]
    three.wires.carried.clear()
    await us.put("third", b"2", precondition=Precondition(if_match=(written.etag,)))
    assert list_requests(three) == [AskToReserve, AskHolder, AskToReserve]


async def test_write_sees_the_older_version_that_a_missing_deletion_uncovers(world: World) -> None:
    eu, us, _ = world.sites
    await use_versioning(world, Versioning.ENABLED)
    hold_objects(world, "eu")
    older = await eu.put("k", b"older")
    newer = await eu.put("k", b"newer")
    assert await outcome(us.put("k", b"us", precondition=ABSENT)) == "objects.precondition_failed"
    await eu.objects.delete_version(USER, BUCKET, "k", newer.version, deadline=soon())
    assert await outcome(us.put("k", b"us", precondition=Precondition(if_match=(older.etag,)))) == "ok"


@pytest.mark.parametrize("versioning", [Versioning.OFF, Versioning.ENABLED])
async def test_later_edit_of_a_replaced_version_does_not_hold_up_a_write(world: World, versioning: Versioning) -> None:
    eu, us, _ = world.sites
    await use_versioning(world, versioning)
    await eu.put("k", b"replaced")
    await world.converge()
    hold_objects(world, "eu", "us")
    written = await us.put("k", b"current")
    await eu.objects.describe(USER, BUCKET, "k", lambda headers: replace(headers, tags={"a": "b"}), deadline=soon())
    world.wires.carried.clear()
    assert await outcome(us.put("k", b"next", precondition=Precondition(if_match=(written.etag,)))) == "ok"
    assert list_requests(world) == [AskToReserve]
