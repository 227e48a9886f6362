"""`dwctl geo`, answered by the real service of a federation in this process."""

import asyncio
import json
import os
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwctl.commands.regions import geo as verbs
from dwd.api.admin.rpc.geo import GeoServicer
from dwd.base.errors import InvalidArgument, Unavailable
from dwd.base.limits import BLOCK_BYTES
from dwd.base.replication import Rule
from dwd.base.settings.frameworks import ENABLED
from dwd.base.units import DAY_MS
from dwd.base.versions import Versioning
from dwd.meta.core.control.commands import NO_QUOTA, Holder, Quota, SetQuota, SetSetting
from dwd.meta.core.control.rows import Role
from dwd.meta.core.shard.replication import anti_entropy as survey
from dwd.meta.core.shard.replication.queries import SurveyKey, SurveyPending
from dwd.net.rpc.guard import bind_caller
from dwd.pb.admin.v1 import geo_pb2
from dwd.regions.failover.core import transitions
from dwd.regions.replication import anti_entropy, shard_config
from dwd.regions.replication.tree import CompareRoot, TellLeaves, TellSightings
from dwd.runtime.pacing import TokenBucket
from dwd.runtime.workers import WorkerState
from tests.support.cli.regions import backup, rest
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.regions import BUCKET, USER, Site, World, federation
from tests.support.fakes.waiting import until
from tests.unit.api.admin.settings.desk import operator

pytestmark = pytest.mark.slow

Geo = Callable[..., Awaitable[Any]]


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    async with federation(tmp_path, "eu", "us") as made:
        for site in made.sites:
            name = site.parts.anti_entropy.name
            site.workers.pause(name)
            await until(lambda run=site.workers._runs[name]: run.state is WorkerState.PAUSED)
        yield made


@pytest.fixture
def geo(dwctl: Callable[..., Any], node: Any, monkeypatch: pytest.MonkeyPatch) -> Geo:
    monkeypatch.setattr(verbs, "WAIT_SECONDS_MIN", 0.02)

    async def run(site: Site, *arguments: str, role: Role = Role.OPERATOR) -> Any:
        context: Any = SimpleNamespace(meta=site.meta, regions=site.parts, clock=CLOCK, deadline=lambda *_: soon())
        context.role_of = lambda _: role
        servicer, loop = GeoServicer(context), asyncio.get_running_loop()
        node.ask = lambda method, request, **_: asyncio.run_coroutine_threadsafe(
            getattr(servicer, method)(request, None), loop
        ).result()
        printed: list[str] = []  # apart from standard output, where the regions log meanwhile
        monkeypatch.setattr("dwctl.output.print_exact", printed.append)
        with bind_caller(operator("ann")):
            ran = await asyncio.to_thread(dwctl, "geo", *arguments)
        return replace(ran, out="\n".join(printed))

    return run


def differences(ran: Any) -> list[tuple[str, str, str]]:
    (one,) = ran.document["comparisons"]
    return sorted((change["key"], change["region"], change["state"]) for change in one["differences"])


async def test_status_and_lag_tell_what_waits_when_a_link_is_cut(world: World, geo: Geo) -> None:
    eu, _ = world.sites
    world.wires.cut("eu", "us")
    await eu.put("k", b"123")
    ran = await geo(eu, "status", "--check", "--json")
    (link,) = ran.document["links"]
    assert (ran.code, link["state"], link["lag"]["operations"], link["lag"]["bytes"]) == (1, "unreachable", 1, 3)
    assert f"{BUCKET}\tus\t1\t" in (await geo(eu, "lag", "--by-shard")).out
    assert "under way" in (await geo(eu, "lag", BUCKET, "k")).out
    assert (await geo(eu, "verify")).code == 1
    assert (await geo(eu, "sync", "--wait", "--timeout", "0")).code == 5
    world.wires.heal()
    await world.converge()
    assert (await geo(eu, "status", "--check")).code == 0
    assert "arrived" in (await geo(eu, "lag", BUCKET, "k")).out


async def test_page_of_a_key_begins_with_an_old_version_that_waits(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(survey, "PAGE_ROWS", 2)
    eu, us = world.sites
    await eu.objects.set_versioning(USER, BUCKET, Versioning.ENABLED, deadline=soon())
    await world.converge()
    versions = [await eu.put("k", bytes(size)) for size in range(1, 6)]
    await world.converge()
    world.wires.cut("eu", "us")
    await eu.objects.delete_version(USER, BUCKET, "k", versions[0].version, deadline=soon())
    query = SurveyKey(bucket=BUCKET, region=us.region.number, key="k")
    page = await eu.meta.read_key(BUCKET, "k", query, deadline=soon())
    assert ([(seen.deleted, seen.size) for seen in page.sightings], page.more) == ([(True, 0), (False, 5)], True)


async def test_checks_do_not_pass_where_nothing_is_replicated_any_more(world: World, geo: Geo) -> None:
    eu, us = world.sites
    charter = await eu.parts.paxos.change(lambda charter: transitions.remove(charter, 2), deadline=soon())
    await eu.parts.paxos.exchange_config(charter.region_by_number(2), charter, deadline=soon())
    alone, removed = await geo(eu, "verify"), await geo(us, "status", "--check")
    assert (alone.code, removed.code) == (2, 1)
    assert "nothing to compare" in alone.err
    assert "was removed" in removed.out


async def test_one_key_under_way_is_found_in_three_round_trips(world: World, geo: Geo) -> None:
    eu, us = world.sites
    await asyncio.gather(*(eu.put(f"k{number}", b"x") for number in range(20)))
    await rest(world)
    eu.workers.pause(eu.parts.sender.name)
    await until(lambda: any(w.name == "geo.send" and w.state.value == "paused" for w in eu.workers.snapshot()))
    await eu.put("k7", b"y")
    ran = await geo(us, "verify", "--json")
    assert (ran.code, differences(ran)) == (1, [("k7", "us", "under way")])
    kinds = (CompareRoot, TellLeaves, TellSightings)
    assert tuple(type(ask) for _, _, ask in world.wires.carried if isinstance(ask, kinds)) == kinds
    assert "still in transit" in (await geo(eu, "verify")).err


@pytest.mark.parametrize("asked", [0, 1])
async def test_region_with_an_older_database_gets_everything_again(
    world: World, geo: Geo, asked: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(survey, "PAGE_ROWS", 1)
    monkeypatch.setattr(anti_entropy, "SLICE_SECONDS", 0)
    eu, us = world.sites
    await asyncio.gather(*(eu.put(key, b"old") for key in ("same", "changed", "deleted", "plumless")))
    await rest(world)
    restore = backup(us)
    # The last has the CRC of "plumless": their leaf takes two pages.
    await asyncio.gather(
        eu.put("changed", b"new"), eu.delete("deleted"), us.put("own", b"new"), eu.put("buckeroo", b"new")
    )
    await rest(world)
    restore()
    lost = ("buckeroo", "changed", "deleted", "own")
    ran = await geo(world.sites[asked], "verify", "--json")
    assert (ran.code, differences(ran)) == (1, [(key, "us", "missing") for key in lost])
    assert ran.document["comparisons"][0]["missing"] == len(lost)
    assert (await geo(world.sites[asked], "sync", "--wait", "--timeout", "60")).code == 0
    for site in world.sites:
        assert [await site.get(key) for key in lost] == [b"new", b"new", None, b"new"]
    ran = await geo(eu, "verify", "--json")
    (one,) = ran.document["comparisons"]
    assert (ran.code, one["root_here"], one["versions_there"]) == (0, one["root_there"], 5)


async def test_only_force_brings_back_what_was_deleted_long_ago(
    world: World, geo: Geo, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(shard_config, "TOMBSTONE_MS_MIN", -DAY_MS)
    eu, us = world.sites
    await us.put("k", b"x")
    await rest(world)
    restore = backup(us)
    await eu.delete("k")
    await until(lambda: not any(site.rows("SELECT 1 FROM entries") for site in world.sites))
    await rest(world)
    restore()
    ran = await geo(eu, "sync", "--wait", "--timeout", "60", "--json")
    assert (ran.code, differences(ran), await eu.get("k")) == (1, [("k", "eu", "refused")], None)
    assert (await geo(us, "dead-letters", "retry", "--force")).code != 0
    await geo(us, "dead-letters", "retry", "--force", "--yes")
    await world.eventually(lambda: eu.get("k"))


async def test_verify_goes_by_the_rules_when_a_region_holds_a_part(
    world: World, geo: Geo, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(anti_entropy, "SLICE_SECONDS", 0)
    eu, us = world.sites
    await eu.put("held", b"1")
    await world.converge()
    await eu.objects.set_destinations(USER, BUCKET, (Rule(region="us", prefix="a"),), deadline=soon())
    await rest(world)
    restore = backup(us)
    for key in ("a", "b", "held"):
        await eu.put(key, b"2")
    await rest(world)
    assert [(await geo(site, "verify")).code for site in world.sites] == [0, 0]
    assert "in no rule" in (await geo(eu, "lag", BUCKET, "b")).out
    restore()
    ran = await geo(eu, "verify", "--json")
    assert (ran.code, differences(ran)) == (1, [("a", "us", "missing"), ("held", "us", "missing")])
    await geo(us, "sync", "--wait", "--timeout", "60")
    assert [await us.get(key) for key in ("a", "b", "held")] == [b"2", None, b"2"]


async def test_worker_compares_after_a_link_has_healed(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(anti_entropy, "SETTLE_SECONDS", 0)
    eu, us = world.sites
    worker, restore, known = eu.parts.anti_entropy, backup(us), eu.meta.view.federation()
    assert known is not None
    worker._passes.clear()
    await eu.put("k", b"x")
    await rest(world)
    for _ in range(4):
        await worker.work()
    assert sum(isinstance(ask, CompareRoot) for _, _, ask in world.wires.carried) == 1
    world.wires.cut("eu", "us")
    restore()
    await eu.parts.gossip.gossip_with_all(known)
    world.wires.heal()
    worker.idle_seconds = 0.02
    eu.workers.resume(worker.name)
    await world.eventually(lambda: us.get("k"))


async def test_dead_letters_are_listed_and_retried(world: World, geo: Geo, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(survey, "PAGE_ROWS", 2)
    eu, us = world.sites
    await us.meta.control(SetQuota(holder=Holder.BUCKET, name=BUCKET, quota=Quota(bytes=50)), deadline=soon())
    await asyncio.gather(*(eu.put(key, bytes(100)) for key in "abc"))
    await until(lambda: len(eu.rows("SELECT 1 FROM debts WHERE parked")) == 3)
    listed = (await geo(eu, "dead-letters", "list", "--json")).document["changes"]
    assert [one["key"] for one in listed if "quota" in one["why"]] == ["a", "b", "c"]
    assert (await geo(eu, "status", "--check")).code == 1
    await us.meta.control(SetQuota(holder=Holder.BUCKET, name=BUCKET, quota=NO_QUOTA), deadline=soon())
    assert (await geo(eu, "dead-letters", "retry", BUCKET, "b", "--json")).document == {"retried": 1}
    assert (await geo(eu, "dead-letters", "retry", "--json")).document == {"retried": 2}
    await world.converge()


async def test_bytes_wait_for_tokens_until_the_limit_is_lifted(
    world: World, geo: Geo, monkeypatch: pytest.MonkeyPatch
) -> None:
    eu, us = world.sites
    context: Any = SimpleNamespace(meta=eu.meta, regions=eu.parts, clock=CLOCK, deadline=lambda *_: soon())

    async def limit(schedule: str) -> None:
        with bind_caller(operator("ann")):
            await GeoServicer(context).SetBandwidth(
                geo_pb2.SetBandwidthRequest(region="us", schedule=schedule), context
            )

    with pytest.raises(InvalidArgument):
        await limit("fast")
    await limit("Mon-Sun 1MiB/s; 2MiB/s")
    assert (await geo(eu, "bandwidth", "--json")).document["limits"][0]["bytes_per_second"] == 2**20
    for size in (1_000, BLOCK_BYTES + 1):
        asked: list[int] = []
        monkeypatch.setattr(TokenBucket, "take", lambda _, units, asked=asked: asked.append(units) or 0.01)
        await limit("1MiB/s")
        await eu.put(str(size), os.urandom(size))
        await until(asked.copy)
        assert "throttled" in (await geo(eu, "status")).out
        assert (asked[0], await us.get(str(size))) == (min(size, BLOCK_BYTES), None)
        await limit("")
        await world.converge()


def listed(ran: Any) -> list[tuple[str, str, str, str]]:
    changes = map(json.loads, ran.out.splitlines())
    return sorted((change["key"], change["kind"], change["state"], change["region"]) for change in changes)


async def test_list_names_exactly_the_keys_that_differ(world: World, geo: Geo, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(survey, "PAGE_ROWS", 2)
    eu, us = world.sites
    for key in ("same", "overwritten", "deleted"):
        await eu.put(key, b"1")
    await us.put("theirs", b"1")
    await world.converge()
    in_sync = await geo(eu, "lag", BUCKET, "--list", "--json")
    assert (in_sync.code, in_sync.out) == (0, "")
    await us.meta.control(SetQuota(holder=Holder.BUCKET, name=BUCKET, quota=Quota(bytes=50)), deadline=soon())
    refused = [f"large{number}" for number in range(3)]
    for key in refused:
        await eu.put(key, bytes(100))
    await until(lambda: len(eu.rows("SELECT 1 FROM debts WHERE parked")) == len(refused))
    world.wires.cut("eu", "us")
    for key in ("new\n", "overwritten", "overwritten"):
        await eu.put(key, b"2")
    await eu.delete("deleted")

    changes = listed(await geo(eu, "lag", BUCKET, "--list", "--json"))
    assert changes == [
        ("deleted", "deletion", "under way", "us"),
        *((key, "write", "refused", "us") for key in refused),
        ("new\n", "write", "under way", "us"),
        ("overwritten", "write", "under way", "us"),
    ]
    keys = sorted(("same", "theirs", "overwritten", "deleted", "new\n", *refused))
    assert [key for key in keys if await eu.get(key) != await us.get(key)] == [change[0] for change in changes]


async def test_empty_list_names_its_direction(world: World, geo: Geo) -> None:
    eu, us = world.sites
    await eu.put("same", b"1")
    await world.converge()
    world.wires.cut("eu", "us")
    await eu.put("lacking", b"1")
    note = (await geo(us, "lag", BUCKET, "--list")).err
    assert "in us has been acknowledged by eu; to list what us lacks, run this with the --context of eu" in note


async def test_list_as_csv_has_one_header(world: World, geo: Geo, monkeypatch: pytest.MonkeyPatch) -> None:
    eu, _ = world.sites
    await eu.put("deleted", b"1")
    await world.converge()
    world.wires.cut("eu", "us")
    await eu.put("a", b"1")
    await eu.delete("deleted")
    await eu.put("b", b"")
    printed: list[str] = []
    monkeypatch.setattr("dwctl.output.print_csv", printed.append)
    await geo(eu, "lag", BUCKET, "--list", "--output", "csv")
    assert [line.split(",")[1] for line in "".join(printed).splitlines()] == ["key", "a", "deleted", "b"]


async def test_list_fails_if_a_shard_cannot_be_read(world: World, geo: Geo, monkeypatch: pytest.MonkeyPatch) -> None:
    eu, _ = world.sites
    read_group = eu.meta.read_group

    async def read(group: Any, query: Any, **options: Any) -> Any:
        if isinstance(query, SurveyPending) and query.position:
            raise Unavailable("raft.no_leader", "the shard has no leader")
        return await read_group(group, query, **options)

    monkeypatch.setattr(eu.meta, "read_group", read)
    ran = await geo(eu, "lag", BUCKET, "--list")
    assert ran.code
    assert "no leader" in ran.err


async def test_only_admins_list_keys_under_a_compliance_framework(world: World, geo: Geo) -> None:
    eu, _ = world.sites
    switch = next(iter(ENABLED.values()))
    await eu.meta.control(SetSetting(name=switch.name, value=switch.kind.store(True)), deadline=soon())
    assert "compliance framework" in (await geo(eu, "lag", BUCKET, "--list")).err
    assert not (await geo(eu, "lag", BUCKET, "--list", role=Role.ADMIN)).code


@pytest.mark.parametrize(
    "words", [("--list",), (BUCKET, "key", "--list"), (BUCKET, "--region", "us"), ("none", "--list")]
)
async def test_list_refuses_a_selection_that_it_cannot_answer(world: World, geo: Geo, words: tuple[str, ...]) -> None:
    assert (await geo(world.sites[0], "lag", *words)).code
