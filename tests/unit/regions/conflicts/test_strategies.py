"""The strategies, as the workers of all regions carry them out."""

import base64
import gzip
import hmac
import json
from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
from aiohttp import test_utils, web

from dwd.base.errors import Conflict, InvalidArgument, NotFound, PermissionDenied
from dwd.base.regions import FederationConfig, RegionState
from dwd.meta.core.control.commands import SetRemote
from dwd.meta.core.control.rows import KeySource
from dwd.net.keys.remote_keys import encrypt_remote_keys
from dwd.objects.access.public import NOTHING_BLOCKED
from dwd.objects.access.stored_format import BLOCK, POLICY, encode_access_block
from dwd.objects.core.headers import decode_headers
from dwd.objects.notifications.webhook import SIGNATURE, HttpPoster, Webhook
from dwd.objects.values import Caller, ObjectHeaders
from dwd.regions.conflicts import hook, strategies
from dwd.regions.replication import send_queues
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import BUCKET, USER, Site, World, federation
from tests.support.fakes.waiting import until
from tests.unit.regions.conflicts.conftest import call, clash, everywhere, settled

pytestmark = pytest.mark.slow


async def amend(world: World, *priorities: int, draining: str = "") -> None:
    def amended(charter: FederationConfig) -> FederationConfig:
        regions = (
            replace(one, priority=priority, state=RegionState.DRAINING if one.name == draining else one.state)
            for one, priority in zip(charter.regions, priorities, strict=True)
        )
        return replace(charter, regions=tuple(regions))

    await world.sites[0].parts.paxos.change(amended, deadline=soon())
    await until(lambda: all((known := s.meta.view.federation()) and known.charter.revision > 1 for s in world.sites))


async def add_remote(site: Site, endpoint: str) -> None:
    sealed = encrypt_remote_keys(site.node.ring, "shop", secret_key="word", session_token="")
    command = SetRemote(
        name="shop",
        endpoint=endpoint,
        region="r",
        virtual_host=False,
        authority=b"",
        source=KeySource.STORED,
        profile="",
        access_key="a",
        sealed_keys=sealed,
        changed_by="ann",
    )
    await site.meta.control(command, deadline=soon())


async def test_highest_priority_wins_among_three_and_the_others_are_kept(tmp_path: Path) -> None:
    async with federation(tmp_path, "eu", "us", "ap") as world:
        eu, us, ap = world.sites
        await amend(world, 1, 3, 2)
        await call(eu, "SetConflictStrategy", strategy="priority")
        orders = {"a": (us, ap, eu), "b": (ap, us, eu), "c": (eu, ap, us), "d": (us, eu, ap)}
        await clash(world, *((site, key, site.region.name.encode()) for key in orders for site in orders[key]))
        await settled(world)
        for key in orders:
            assert await everywhere(world, key) == b"us"
            assert {one.loser.region for one in (await call(ap, "ListConflicts", prefix=key)).conflicts} >= {"eu", "ap"}
        assert not us.rows("SELECT 1 FROM decisions") + ap.rows("SELECT 1 FROM decisions")


async def test_what_had_seen_the_winner_stands_even_when_it_arrives_after_the_ruling(world: World) -> None:
    eu, us = world.sites
    keys = ("known", "written", "deleted")
    await amend(world, 2, 1)
    await clash(world, *((site, key, site.region.name.encode()) for key in keys for site in (eu, us)))
    await us.put("known", b"later")
    await world.converge()
    world.wires.cut("eu", "us")
    await us.put("written", b"later")
    await us.delete("deleted")
    for key in keys[1:]:  # the arbiter's own edits must not lift its rulings
        await eu.objects.describe(USER, BUCKET, key, lambda was: replace(was, tags={"t": "1"}), deadline=soon())
    await call(eu, "SetConflictStrategy", strategy="priority")
    await until(lambda: len(eu.rows("SELECT 1 FROM decisions")) >= 2)
    assert [await eu.get(key) for key in keys] == [b"later", b"eu", b"eu"]
    world.wires.heal()
    await settled(world)
    assert [await everywhere(world, key) for key in keys] == [b"later", b"later", None]
    assert {one.key for one in (await call(us, "ListConflicts", region="eu")).conflicts} == set(keys)


async def test_ruling_is_retracted_when_the_loser_was_deleted_elsewhere(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(send_queues, "RELAY_MS", 0)
    async with federation(tmp_path, "eu", "us", "ap") as world:
        eu, us, ap = world.sites
        await amend(world, 1, 2, 3)
        await call(eu, "SetConflictStrategy", strategy="priority")
        world.wires.cut("us", "eu", "ap")
        await ap.put("k", b"deleted")
        await world.eventually(lambda: eu.get("k"))
        world.wires.cut("ap", "eu")
        await ap.delete("k")
        await us.put("k", b"won")
        world.wires.heal()
        world.wires.cut("ap", "eu", "us")
        await until(lambda: eu.rows("SELECT 1 FROM decisions"))
        assert await eu.get("k") == b"deleted"
        world.wires.heal()
        await settled(world)
        assert await everywhere(world, "k") == b"won"


async def test_deletion_is_remembered_for_as_long_as_its_key_has_a_record(world: World) -> None:
    eu, us = world.sites
    await amend(world, 2, 1)
    await clash(world, (eu, "k", b"lost"), (us, "k", b"won"))
    await us.delete("k")
    await world.converge()
    await world.eventually(us.collect_tombstones)
    await us.put("k", b"new")
    await call(eu, "SetConflictStrategy", strategy="priority")
    await settled(world)
    assert await everywhere(world, "k") == b"new"


async def test_hook_merges_three_writers_after_it_has_failed(tmp_path: Path) -> None:
    failures = [web.Response(status=204), web.Response(body=bytes(hook.MERGED_BYTES_MAX + 1))]
    failures += [web.Response(text="<!DOCTYPE html>Please sign in")]

    async def union(request: web.Request) -> web.Response:
        body = await request.read()
        assert request.headers[SIGNATURE] == "sha256=" + hmac.digest(b"word", body, "sha256").hex()
        sides = (base64.b64decode(json.loads(body)[side]["body"]) for side in ("current", "loser"))
        return failures.pop() if failures else web.Response(body=b" ".join(sorted(set(b" ".join(sides).split()))))

    application = web.Application()
    application.router.add_post("/union", union)
    async with test_utils.TestServer(application) as server, federation(tmp_path, "eu", "us", "ap") as world:
        eu, us, ap = world.sites
        with pytest.raises(NotFound, match="no remote"):
            await call(eu, "SetConflictStrategy", strategy="merge", hook="shop/union")
        await add_remote(eu, f"http://127.0.0.1:{server.port}")
        await call(eu, "SetConflictStrategy", strategy="merge", hook="shop/union")
        long, large = b"a" * 100_000, bytes(strategies.SIDE_BYTES_MAX + 1)
        await clash(world, (eu, "k", long), (us, "k", b"b"), (ap, "k", b"c"), (eu, "large", large), (us, "large", b""))
        await settled(world)
        assert await everywhere(world, "k") == long + b" b c"
        (left,) = (await call(us, "ListConflicts")).conflicts
        assert (left.key, left.outlook) == ("large", "needs an operator: one version is too large for the hook")
        with pytest.raises(InvalidArgument, match="too large"):
            await call(eu, "ResolveConflict", key="large", seen=left.seen, keep="merged")

        await call(eu, "SetConflictStrategy", strategy="manual")
        await clash(world, (eu, "asked", b"a"), (us, "asked", b"b"))
        seen = (await call(eu, "ShowConflict", key="asked")).seen
        await call(eu, "ResolveConflict", key="asked", seen=seen, keep="merged", hook="shop/union")
        assert await eu.get("asked") == b"a b"


async def test_next_region_keeps_all_when_the_first_takes_no_writes(world: World) -> None:
    eu, us = world.sites
    await clash(world, (eu, "k", b"lost"), (us, "k", b"won"))
    await amend(world, 0, 0, draining="eu")
    assert (await call(us, "SetConflictStrategy", strategy="keep-all")).arbiter == "us"
    await settled(world)
    (decision,) = (await call(us, "ListConflictDecisions")).decisions
    assert (decision.who, decision.new_key) == ("strategy keep-all", f"k.conflict-eu-{decision.id}")
    assert [await everywhere(world, key) for key in ("k", decision.new_key)] == [b"won", b"lost"]


async def test_policy_that_names_a_key_binds_the_key_of_its_loser(world: World) -> None:
    eu, us = world.sites
    await call(eu, "SetConflictStrategy", strategy="keep-all")
    await clash(world, *((site, key, b"x") for key in ("denied", "excepted", "open") for site in (eu, us)))
    await settled(world)
    reading = {"Principal": {"AWS": "*"}, "Action": "s3:GetObject"}
    statements = [
        {**reading, "Effect": "Allow", "NotResource": f"arn:aws:s3:::{BUCKET}/excepted"},
        {**reading, "Effect": "Deny", "Resource": f"arn:aws:s3:::{BUCKET}/denied"},
    ]
    policy = json.dumps({"Version": "2012-10-17", "Statement": statements}).encode()
    for kind, document in ((POLICY, policy), (BLOCK, encode_access_block(NOTHING_BLOCKED))):
        await eu.meta.set_bucket_document(BUCKET, kind, document, fenced=True, deadline=soon())
    moved = {one.key: one.new_key for one in (await call(eu, "ListConflictDecisions")).decisions}
    guest = Caller(user="guest", access_key="", admin=False)
    await eu.objects.head(guest, BUCKET, moved["open"], deadline=soon())
    for key in ("denied", "excepted"):
        with pytest.raises(PermissionDenied):
            await eu.objects.head(guest, BUCKET, moved[key], deadline=soon())


async def test_loser_expires_unless_it_waits_for_an_operator(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    eu, us = world.sites
    monkeypatch.setattr(strategies, "DAY_MS", 400)
    with pytest.raises(InvalidArgument, match="one of"):
        await call(eu, "SetConflictStrategy", strategy="dice")
    await call(eu, "SetConflictStrategy", strategy="manual", keep_days=1)
    await clash(world, (eu, "k", b"lost"), (us, "k", b"won"))
    shown = await call(eu, "ShowConflict", key="k")
    assert (shown.outlook, shown.expires_unix_ms) == ("needs an operator", 0)
    await call(eu, "SetConflictStrategy", strategy="last-writer")
    await until(lambda: not us.rows("SELECT 1 FROM displaced"))
    (decision,) = (await call(eu, "ListConflictDecisions")).decisions
    assert decision.decided_unix_ms >= shown.current.written_unix_ms + 400
    assert await everywhere(world, "k") == b"won"


async def tag(site: Site, **tags: str) -> None:
    await site.objects.describe(USER, BUCKET, "k", lambda was: replace(was, tags=tags), deadline=soon())


def tags_in(site: Site, table: str) -> list[dict[str, str]]:
    return [dict(decode_headers(headers).tags) for (headers,) in site.rows(f"SELECT headers FROM {table}")]


async def test_merged_object_gets_the_tags_that_its_winner_got_meanwhile(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    eu, us = world.sites
    monkeypatch.setattr(HttpPoster, "ask", AsyncMock(return_value=b"merged"))
    await add_remote(eu, "http://127.0.0.1:1")
    headers = ObjectHeaders(tags={"changed": "0", "removed-in-eu": "0", "removed-in-us": "0"})
    await clash(world, (eu, "k", b"lost"), (us, "k", b"won"), headers=headers)
    world.wires.cut("eu", "us")
    await tag(us, **{"changed": "1", "removed-in-eu": "0", "us": "1"})
    await call(eu, "SetConflictStrategy", strategy="merge", hook="shop/union")
    await until(lambda: eu.rows("SELECT 1 FROM decisions"))
    await tag(eu, **{"changed": "0", "removed-in-us": "0", "eu": "1"})
    world.wires.heal()
    await settled(world)
    assert await everywhere(world, "k") == b"merged"
    assert tags_in(eu, "objects") == tags_in(us, "objects") == [{"changed": "1", "eu": "1", "us": "1"}]


async def test_overruled_winner_keeps_the_tags_that_it_got_meanwhile(world: World) -> None:
    eu, us = world.sites
    await amend(world, 2, 1)
    await clash(world, (eu, "k", b"lost"), (us, "k", b"won"))
    world.wires.cut("eu", "us")
    await tag(us, late="1")
    await call(eu, "SetConflictStrategy", strategy="priority")
    await until(lambda: eu.rows("SELECT 1 FROM decisions"))
    world.wires.heal()
    await settled(world)
    for site in world.sites:
        assert (tags_in(site, "objects"), tags_in(site, "displaced")) == ([{}], [{"late": "1"}])


@pytest.mark.parametrize("deletion_wins", [False, True])
async def test_keep_all_does_not_bring_back_a_deleted_loser(tmp_path: Path, deletion_wins: bool) -> None:
    async with federation(tmp_path, "eu", "us", "ap") as world:
        eu, us, ap = world.sites
        world.wires.cut("us", "eu", "ap")
        await ap.put("k", b"deleted")
        await world.eventually(lambda: eu.get("k"))
        world.wires.cut("ap", "eu")
        if not deletion_wins:
            await ap.delete("k")
        await us.put("k", b"won")
        world.wires.heal()
        world.wires.cut("ap", "eu", "us")
        await until(lambda: eu.rows("SELECT 1 FROM displaced"))
        if deletion_wins:
            await ap.delete("k")
        world.wires.heal()
        await world.converge()
        await call(eu, "SetConflictStrategy", strategy="keep-all")
        assert str(await call(eu, "ListConflicts")).count("it was deleted or has expired") == 1


@pytest.mark.parametrize("answer", [b"\n<HTML>", gzip.compress(b"a b")], ids=["page", "gzip"])
def test_page_or_gzip_is_a_merge_only_when_a_side_is_one_too(answer: bytes) -> None:
    webhook = Webhook(name="shop", url="")
    hook._reject_proxy_response(webhook, answer, [b"a", answer])
    with pytest.raises(Conflict, match="neither version"):
        hook._reject_proxy_response(webhook, answer, [b"a", b"b"])
