"""Users, keys and buckets between regions."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from dwd.base.errors import PermissionDenied
from dwd.base.versions import Versioning
from dwd.meta.core.control import commands as c
from dwd.meta.core.control.documents import ENABLED, OBJECT_LOCK, SUSPENDED, VERSIONING
from dwd.meta.core.control.replication.commands import SumAccounts
from dwd.meta.core.control.rows import Standing
from dwd.net.keys.access_keys import PURPOSE, AccessKey, decrypt_secret, encrypt_secret
from dwd.regions.accounts import sender
from dwd.regions.accounts.messages import OfferAccounts
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import BUCKET, USER, Site, World, clusters, federation
from tests.support.fakes.waiting import until
from tests.support.regions.accounts import (
    do,
    document,
    heal,
    short_timeouts,  # noqa: F401 - a fixture
)


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    """Two regions that know ann and her key, and are cut off from each other."""
    async with federation(tmp_path, "eu", "us") as made:
        await do(made.sites[0], c.CreateUser(name="ann"), key_for(made.sites[0], "ann", "KEY"))
        await made.converge()
        made.wires.cut("eu", "us")
        yield made


def key_for(site: Site, user: str, key: str) -> c.CreateAccessKey:
    sealed = encrypt_secret(site.node.ring, AccessKey(id=key, secret=f"secret of {key}"))
    return c.CreateAccessKey(access_key=key, user=user, sealed_secret=sealed)


def works(site: Site, key: str) -> bool:
    found = site.meta.view.access_key(key)
    if found.key is None or found.user is None:
        return False
    assert decrypt_secret(site.node.ring.for_purpose(PURPOSE), key, found.key.sealed_secret) == f"secret of {key}"
    return found.key.standing is found.user.standing is Standing.ENABLED


@pytest.mark.parametrize(
    "revocation",
    [
        c.SetAccessKeyState(access_key="KEY", standing=Standing.DISABLED),
        c.DeleteAccessKey(access_key="KEY"),
        c.SetUserState(name="ann", standing=Standing.DISABLED),
        c.DeleteUser(name="ann"),
    ],
    ids=lambda command: type(command).__name__,
)
async def test_revocation_wins_when_the_other_region_enabled_later(world: World, revocation: c.ControlCommand) -> None:
    eu, us = world.sites
    assert works(us, "KEY")
    await do(eu, revocation)
    for standing in (Standing.DISABLED, Standing.ENABLED):
        await do(
            us, c.SetAccessKeyState(access_key="KEY", standing=standing), c.SetUserState(name="ann", standing=standing)
        )
    await heal(world)
    assert (works(eu, "KEY"), works(us, "KEY")) == (False, False)


async def test_revocation_travels_first_and_can_be_taken_back_once_it_was_seen(world: World) -> None:
    eu, us = world.sites
    await do(eu, c.SetAccessKeyState(access_key="KEY", standing=Standing.DISABLED), c.CreateUser(name="bob"))
    await do(eu, c.SetAccessKeyState(access_key="KEY", standing=Standing.DISABLED))
    turn = eu.parts.accounts._followers[us.region.number].task  # it may have looked for revocations before this one
    await until(lambda: turn is None or turn.done())
    world.wires.carried.clear()
    await heal(world)
    offers = [one for by, _, one in world.wires.carried if by == "eu" and isinstance(one, OfferAccounts)]
    assert [one.account.name for offer in offers for one in offer.accounts if one.account.name in {"KEY", "bob"}][
        :2
    ] == ["KEY", "bob"]
    await do(us, c.SetAccessKeyState(access_key="KEY", standing=Standing.ENABLED))
    await world.converge()
    assert works(eu, "KEY")


async def test_new_bearer_of_a_name_gets_no_key_of_the_old_one(world: World) -> None:
    eu, us = world.sites
    await do(eu, c.DeleteUser(name="ann"), c.CreateUser(name="ann", admin=True), key_for(eu, "ann", "NEW"))
    await do(us, key_for(us, "ann", "LATE"))
    await heal(world)
    for site in world.sites:
        assert [works(site, key) for key in ("KEY", "LATE", "NEW")] == [False, False, True]


async def test_user_made_twice_is_an_admin_only_if_both_were(world: World) -> None:
    eu, us = world.sites
    await do(eu, c.CreateUser(name="bob"))
    await do(us, c.CreateUser(name="bob", admin=True))
    await heal(world)
    assert [getattr(site.meta.view.user("bob"), "admin", None) for site in world.sites] == [False, False]


async def test_documents_merge_by_kind_and_lock_wins_over_suspension(world: World) -> None:
    eu, us = world.sites
    await do(eu, document(VERSIONING, ENABLED), document(OBJECT_LOCK, b"{}"), document("cors", b"\xff eu"))
    await do(us, document(VERSIONING, SUSPENDED), document("tagging", b"us"), document("notification", b"here"))
    await heal(world)
    shared = {VERSIONING: ENABLED, OBJECT_LOCK: b"{}", "cors": b"\xff eu", "tagging": b"us"}
    assert [site.meta.view.documents(BUCKET) for site in world.sites] == [shared, {**shared, "notification": b"here"}]
    await do(us, document("cors", b""))
    await world.converge()
    assert "cors" not in eu.meta.view.documents(BUCKET)


async def test_deleted_bucket_returns_when_another_region_wrote_into_it(world: World) -> None:
    eu, us = world.sites
    await us.objects.set_versioning(USER, BUCKET, Versioning.ENABLED, deadline=soon())
    await us.put("k", b"acknowledged")
    await eu.objects.delete_bucket(USER, BUCKET, deadline=soon())
    await heal(world)
    assert await eu.get("k") == b"acknowledged"


async def test_bucket_made_anew_takes_the_place_of_the_deleted_one(world: World) -> None:
    eu, us = world.sites
    await do(us, document("cors", b"old"))
    await eu.objects.delete_bucket(USER, BUCKET, deadline=soon())
    await eu.objects.create_bucket(USER, BUCKET, deadline=soon())
    await eu.put("k", b"new")
    await heal(world)
    assert (await us.get("k"), us.meta.view.documents(BUCKET)) == (b"new", {})


async def test_buckets_of_one_name_stay_apart_until_one_is_deleted(tmp_path: Path) -> None:
    async with clusters(tmp_path, "eu", "us") as world:
        eu, us = world.sites
        for site in world.sites:
            await site.objects.create_bucket(USER, BUCKET, deadline=soon())
            await site.put(site.region.name, b"x")
        await world.federate()
        await world.eventually(lambda: eu.parts.accounts.has_same_accounts(us.region, deadline=soon()))
        await until(
            lambda: any(one.code == "geo.bucket_unknown" for one in eu.parts.sender.get_route_errors().values())
        )
        assert [one.name for one in (await us.meta.read(SumAccounts(), deadline=soon())).unsettled] == [BUCKET]
        assert (await eu.get("us"), await us.get("eu")) == (None, None)
        await us.delete("us")
        await until(lambda: us.rows("SELECT 1 FROM feeds JOIN shares USING (bucket) WHERE cursor = head"))
        await us.objects.delete_bucket(USER, BUCKET, deadline=soon())
        await world.converge()
        assert await us.get("eu") == b"x"


async def test_all_is_sent_anew_when_a_region_forgot_what_it_acknowledged(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sender, "COMPARE_SECONDS", 0.05)
    eu, us = world.sites
    swallowed = []

    def swallow_once(_from: str, _to: str, request: object) -> object:
        if (
            not swallowed
            and isinstance(request, OfferAccounts)
            and any(one.account.name == "bob" for one in request.accounts)
        ):
            swallowed.append(request)
            return OfferAccounts()
        return request

    world.wires.meddle = swallow_once
    await do(eu, c.CreateUser(name="bob"))
    await heal(world)
    assert (len(swallowed), us.meta.view.user("bob") is not None) == (1, True)


async def test_witness_neither_gets_accounts_nor_gives_any(tmp_path: Path) -> None:
    async with federation(tmp_path, "eu", "us", "ap", witness="ap") as world:
        eu, _, ap = world.sites
        assert not [one for _, to, one in world.wires.carried if to == "ap" and isinstance(one, OfferAccounts)]
        with pytest.raises(PermissionDenied):
            await ap.parts.links.ask(eu.region, OfferAccounts(), deadline=soon())
