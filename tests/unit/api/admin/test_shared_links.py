"""A shared link can be ended by itself."""

import re
from pathlib import Path
from types import SimpleNamespace

import aiohttp
import pytest
from yarl import URL

from dwd.api.admin import operators, tokens
from dwd.api.admin.record_conversion import convert_records
from dwd.api.admin.rpc import browsing
from dwd.api.admin.single_sign_on import SingleSignOn
from dwd.api.s3.options import GatewayOptions
from dwd.api.s3.server import S3Server
from dwd.base.errors import Busy, InvalidArgument
from dwd.base.units import DAY_SECONDS
from dwd.meta.core.control.commands import AddOperator, RevokeApiToken, RevokeOperator
from dwd.meta.core.control.events.commands import ListEvents
from dwd.meta.core.control.rows import Role, TokenRole
from dwd.meta.records import Records
from dwd.objects import shared_links
from dwd.objects.authentication import Credential
from dwd.objects.credentials import ControlCredentials
from dwd.objects.revoked_links import REVOKED_LINKS, Revocation, is_link_revoked
from dwd.objects.s3client.core.address import ServerAddress
from dwd.objects.s3client.core.requests import Keys, Request, Signer
from dwd.objects.service import ObjectService
from dwd.objects.values import ObjectHeaders
from tests.support.fakes.dr_node import dr_node
from tests.support.fakes.iam import iam_world, oidc_provider, serving, share
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.regions import BUCKET, federation
from tests.support.objects.bodies import ADMIN, BytesBody


async def test_only_the_revoked_link_is_refused(tmp_path: Path) -> None:
    async with dr_node(tmp_path) as node, aiohttp.ClientSession() as session:
        meta, objects = node.parts.meta, ObjectService(node.parts.objects)
        await objects.create_bucket(ADMIN, "bkt", deadline=soon())
        await objects.put(ADMIN, "bkt", "k", BytesBody(b"x"), headers=ObjectHeaders(), deadline=soon())
        guests = {"AK": Credential(secret="secret", caller=ADMIN)}
        credentials = ControlCredentials(meta.view, meta.freshness, node.parts.ring, guests)
        server = S3Server(objects, credentials, CLOCK, GatewayOptions(port=0))
        place = ServerAddress(endpoint=f"http://127.0.0.1:{await server.start()}", region="us-east-1")
        keys, now = Keys(access_key="AK", secret_key="secret"), CLOCK.unix_ms() // 1_000
        links = [
            Signer("bkt").presign(Request(method="GET", key="k"), place, keys, unix_seconds=now, lasts_seconds=lasts)
            for lasts in (600, 601)
        ]

        async def statuses() -> list[int]:
            return [(await session.get(URL(link, encoded=True))).status for link in links]

        try:
            assert await statuses() == [200, 200]
            context = SimpleNamespace(meta=meta, clock=CLOCK, deadline=lambda *_: soon())
            await browsing.revoke_share_link(context, browsing.link_id_of_url(links[0]), by="op")
            assert await statuses() == [403, 200]
        finally:
            await server.stop(0.1)


async def test_revocations_for_nodes_of_1_5_are_bounded_and_expire(tmp_path: Path, monkeypatch) -> None:
    async with dr_node(tmp_path) as node:
        monkeypatch.setattr(node.parts.meta, "version", lambda _: 22)
        wall = ManualClock()
        clock = SimpleNamespace(monotonic=CLOCK.monotonic, unix_ms=wall.unix_ms)
        context = SimpleNamespace(meta=node.parts.meta, clock=clock, deadline=lambda *_: soon())
        with pytest.raises(InvalidArgument):
            await browsing.revoke_share_link(context, "http://s3/bkt/k", by="op", limit=1)
        for _ in range(2):
            await browsing.revoke_share_link(context, "a" * 24, by="op", limit=1)
        with pytest.raises(Busy):
            await browsing.revoke_share_link(context, "b" * 24, by="op", limit=1)
        assert is_link_revoked(node.parts.meta.view, "b" * 24, "")
        wall.advance(browsing.LINK_SECONDS_MAX + 3_601)
        await browsing.revoke_share_link(context, "b" * 24, by="op", limit=1)


async def test_revocations_of_others_do_not_keep_a_link_from_being_revoked(tmp_path: Path) -> None:
    async with iam_world(tmp_path) as world:
        for link, by in (("a" * 24, "mal"), ("b" * 24, "ann")):
            await browsing.revoke_share_link(world.context, link, by=by, limit=1)
            assert is_link_revoked(world.context.meta.view, link, "")


@pytest.mark.slow
async def test_link_ends_in_every_region_when_it_or_its_creator_is_revoked(tmp_path: Path) -> None:
    async with (
        federation(tmp_path, "eu", "us") as both,
        serving(both.sites[0].node) as eu,
        serving(both.sites[1].node) as us,
        aiohttp.ClientSession() as session,
    ):
        context = eu.context
        context.s3 = lambda: SimpleNamespace(region="us-east-1")
        await eu.key("u")
        await both.sites[0].put("k", b"x")

        async def add_operator(name: str, key: bytes) -> None:
            command = AddOperator(name=name, role=Role.ADMIN, key=key * 32, expires_unix_ms=2**50, added_by="")
            await context.meta.control(command, deadline=soon())

        async def share(by: str, seconds: int = 600) -> str:
            options = {"version": "", "seconds": seconds, "endpoint": us.url}
            return (await browsing.create_share_link(context, BUCKET, "k", by=by, **options)).url

        async def list_working(links: dict[str, str]) -> list[str]:
            await both.converge()
            return [name for name, url in links.items() if (await session.get(URL(url, encoded=True))).status == 200]

        await add_operator("boss", b"b")
        await add_operator("ann", b"a")
        token, _ = await tokens.create_token(
            context, name="ci", role="operator", user="", scopes=(), days=1, created_by=""
        )
        links = {
            "kept": await share("operator/boss"),
            "unshared": await share("operator/boss", 601),
            "stored": await share("operator/boss", 602),
            "ann": await share("operator/ann", 603),
            "token": await share(f"token/{token.token}", 604),
        }
        assert await list_working(links) == list(links)
        await browsing.revoke_share_link(context, browsing.link_id_of_url(links["unshared"]), by="op")
        assert await list_working(links) == ["kept", "stored", "ann", "token"]
        regional = Records(REVOKED_LINKS, Revocation, meta=context.meta, clock=context.clock)
        await regional.put(browsing.link_id_of_url(links["stored"]), Revocation(until_unix_ms=2**50))  # as 1.5 does
        await convert_records(context.meta, context.clock, context.keyring())
        await operators.revoke_operator(context, "ann", by="op")
        await tokens.revoke_token(context, token.token, by="op")
        await add_operator("ann", b"c")
        links["new ann"] = await share("operator/ann", 605)
        links["unmarked"] = re.sub(r"&?x-dwd-creator=\w+", "", links["ann"])
        assert await list_working(links) == ["kept", "new ann"]


class Links:
    """Links to one object, by the names that a test gives them."""

    def __init__(self, world, keys: Keys) -> None:
        self.world, self.context, self._keys, self._urls = world, world.context, keys, {}

    async def share(self, name: str, by: str, *, as_1_5: bool = False) -> None:
        """Release 1.5 signed with the owner's key, and did not name the creator."""
        options = {"version": "", "seconds": 7 * DAY_SECONDS - len(self._urls), "endpoint": self.world.url}
        keys = self._keys if as_1_5 else None
        self._urls[name] = (
            await browsing.create_share_link(self.context, "one", "a/k", by=by, keys=keys, **options)
        ).url

    async def list_working(self) -> list[str]:
        await self.context.meta.refresh_view(deadline=soon())
        async with aiohttp.ClientSession() as session:
            statuses = {name: (await session.get(URL(url, encoded=True))).status for name, url in self._urls.items()}
        return [name for name, status in statuses.items() if status == 200]

    async def add_operator(self, name: str, key: bytes) -> None:
        command = AddOperator(name=name, role=Role.ADMIN, key=key * 32, expires_unix_ms=2**50, added_by="")
        await self.context.meta.control(command, deadline=soon())

    async def sign_in(self, person: str) -> str:
        row, _ = await SingleSignOn(self.context).issue_token(person, "n", TokenRole.ADMIN, is_current=lambda: True)
        return row.token


@pytest.fixture
async def links(tmp_path: Path):
    async with iam_world(tmp_path) as world:
        world.context.s3 = lambda: SimpleNamespace(region="us-east-1")
        key = await world.admin("CreateAccessKey", user="owner")
        yield Links(world, Keys(access_key=key.id, secret_key=key.secret))


@pytest.mark.slow
async def test_link_of_release_1_5_ends_with_its_creator(links: Links) -> None:
    context = links.context
    for number, name in enumerate(("boss", "ann", "bob", "eve")):
        await links.add_operator(name, bytes([number]))
        await links.share(name, f"operator/{name}", as_1_5=True)
    token = await links.sign_in("oidc/corp/joe")
    await links.share("joe", f"token/{token}", as_1_5=True)
    await operators.revoke_operator(context, "ann", by="op")
    assert await links.list_working() == ["boss", "bob", "eve", "joe"]

    for command in (RevokeOperator(name="bob"), RevokeOperator(name="eve"), RevokeApiToken(token=token)):
        await context.meta.control(command, deadline=soon())  # as 1.5 does
    await links.add_operator("eve", b"e")
    await links.share("new eve", "operator/eve", as_1_5=True)
    await convert_records(context.meta, context.clock, context.keyring())
    assert await links.list_working() == ["boss", "new eve"]


@pytest.mark.slow
@pytest.mark.parametrize("ending", ["token", "sign-on", "issuer", "provider"])
async def test_links_of_earlier_sign_ins_end_with_the_person(links: Links, ending: str) -> None:
    context, person = links.context, "oidc/corp/ann"

    async def put_new_issuer() -> None:
        async with oidc_provider() as provider:
            await links.world.admin(
                "PutOidcProvider", name="corp", issuer=provider.issuer, audiences=["dwd"], seen_sha256="*"
            )

    await put_new_issuer()
    for name, who in (("expired", person), ("replaced", person), ("other", "oidc/corporation/ann")):
        await links.share(name, f"token/{(token := await links.sign_in(who))}")
        if name == "replaced":
            await tokens.revoke_token(context, token, by=person)
    context.clock.seconds = DAY_SECONDS
    assert await links.list_working() == ["expired", "replaced", "other"]
    if ending == "token":
        await tokens.revoke_token(context, await links.sign_in(person), by="operator/boss")
    elif ending == "sign-on":
        await SingleSignOn(context).disable("corp", by="operator/boss")
    elif ending == "issuer":
        await put_new_issuer()
    else:
        await links.world.admin("DeleteOidcProvider", name="corp")
    assert await links.list_working() == ["other"]


@pytest.mark.parametrize("ending", ["link", "key"])
async def test_one_creator_leaves_room_for_others_and_revocations_use_its_own(tmp_path, monkeypatch, ending) -> None:
    monkeypatch.setattr(shared_links, "_PAGES", 1)
    monkeypatch.setattr(shared_links, "VALUE_BYTES_MAX", 2_000)
    async with iam_world(tmp_path) as world:
        owner, links = await world.key("owner"), []

        async def share_many() -> None:
            for seconds in range(600, 620):
                links.append(await share(world, "one", "a/k", seconds))  # noqa: PERF401 (kept on an error)

        with pytest.raises(Busy, match="too many valid"):
            await share_many()
        logged = await world.context.meta.read(ListEvents(kinds=("object.shared",)), deadline=soon())
        assert len(logged.events) == len(links) > 2
        await browsing.create_share_link(
            world.context, "one", "a/k", version="", seconds=60, endpoint=world.url, by="operator/other"
        )
        if ending == "key":
            await world.admin("DeleteAccessKey", id=owner.key)
            await world.admin("CreateAccessKey", user="owner")
        else:
            for link in links[:2]:
                await world.admin("UnshareObject", link_id=link.link_id)
            world.clock.seconds = DAY_SECONDS  # the links have expired, but their revocations have not
            kept = len(links)
            with pytest.raises(Busy, match="too many valid"):
                await share_many()
            assert len(links) - kept == kept - 2
            world.clock.seconds = 8 * DAY_SECONDS
        await share(world, "one", "a/k", 700)


async def test_link_keeps_only_the_start_of_a_long_key(tmp_path) -> None:
    async with iam_world(tmp_path) as world:
        await (await world.key("owner")).put("one/" + "k" * 1_000)
        await share(world, "one", "k" * 1_000)
        links = shared_links.iter_valid_links(world.context.meta.view, world.clock.unix_ms())
        assert [link.key async for link in links] == ["k" * 200 + "*"]
