"""What strangers, other sites and stored names can do to the console: nothing."""

import asyncio
from collections.abc import AsyncGenerator

import aiohttp
import pytest

from dwd.api.console.sessions import LINK_SECONDS
from dwd.api.console.sign_in import ATTEMPTS
from dwd.api.rest import server
from dwd.api.rest.options import RestOptions
from dwd.api.s3.exchange import Reply
from dwd.meta.core.control.rows import Standing, TokenRole
from tests.unit.api.console.rig import IDLE_SECONDS, Browser, Rig, console, event

MARKUP = '"><img src=x onerror=alert(1)> `<script>`'


async def test_stranger_gets_only_the_sign_in_page_and_static_files(rig: Rig) -> None:
    stranger = Browser(rig.api)
    for address in ("/ui", "/ui/stored", "/ui/unknown"):
        assert (await stranger.get(address)).headers["Location"].startswith("/ui/sign-in")
    assert (await stranger.get("/ui/live?page=/ui")).status == 401
    assert (await stranger.post("/ui", action="create", name="x")).status == 401
    assert (await stranger.get("/ui/static/console.css")).status == 200
    assert (await stranger.get("/ui/static/%2e%2e%2fsite.py")).status == 404
    assert rig.admin.listings == 0
    assert rig.admin.made_by == []


async def test_link_works_once_and_not_for_long(rig: Rig) -> None:
    code, late = rig.links.make(rig.peer("ann")), rig.links.make(rig.peer("ann"))
    answer = await Browser(rig.api).sign_in(code=code)
    assert answer.headers["Set-Cookie"].endswith("; Path=/ui; HttpOnly; SameSite=Lax")
    assert (await Browser(rig.api).sign_in(code=code)).status == 401
    rig.clock.advance(LINK_SECONDS)
    assert (await Browser(rig.api).sign_in(code=late)).status == 401


async def test_link_is_dead_when_its_maker_was_revoked(rig: Rig) -> None:
    code = rig.links.make(rig.peer("ann"))
    del rig.roles["ann"]
    assert (await Browser(rig.api).sign_in(code=code)).status == 403


async def test_user_and_key_must_be_those_of_an_operators_token(rig: Rig) -> None:
    tokens, browser = rig.api.tokens, Browser(rig.api)
    key = tokens.add(TokenRole.OPERATOR, name="night shift")
    revoked = tokens.add(TokenRole.ADMIN, name="gone", standing=Standing.DISABLED)
    other = key[:-1] + ("a" if key[-1] != "a" else "b")
    wrong = [("night shift", other), ("day shift", key), ("gone", revoked), ("é", "é"), ("", "")]
    answers = [await browser.sign_in(user=user, key=word) for user, word in wrong]
    assert {(one.status, one.body) for one in answers} == {(401, answers[0].body)}, "no cause is told apart"
    assert (await browser.sign_in(user="app", key=tokens.add(TokenRole.WRITER, name="app"))).status == 403
    assert (await browser.sign_in(user="night shift", key=key)).status == 303
    assert b"night shift" in (await browser.get()).body


async def test_attempts_are_limited_but_a_link_still_works(rig: Rig) -> None:
    browser, key = Browser(rig.api), rig.api.tokens.add(TokenRole.ADMIN)
    for _ in range(ATTEMPTS.burst):
        assert (await browser.sign_in(user="test", key="guess")).status == 401
    refused = await browser.sign_in(user="test", key=key)
    assert (refused.status, refused.headers["Retry-After"]) == (503, "10")
    await rig.signed_in()
    rig.clock.advance(10)
    assert (await browser.sign_in(user="test", key=key)).status == 303


async def test_signing_in_never_leads_to_another_site(rig: Rig) -> None:
    wishes = ["//evil.example", "https://evil.example/ui", "/ui\r\nX: y", "/ui\\@evil", "/ui/jobs?after=3"]
    answers = [await Browser(rig.api).sign_in(code=rig.links.make(rig.peer("ann")), next=one) for one in wishes]
    assert [one.headers["Location"] for one in answers] == ["/ui"] * 4 + wishes[-1:]


async def test_form_of_another_site_changes_nothing(rig: Rig) -> None:
    ann, bob = await rig.signed_in(), await rig.signed_in("bob")
    forgeries = [
        ({"Origin": "https://evil.example", "Sec-Fetch-Site": ""}, "console.cross_site"),
        ({"Origin": "http://127.0.0.1:9000", "Sec-Fetch-Site": ""}, "console.cross_site"),  # the S3 port
        ({"Origin": "null"}, "console.cross_site"),
        ({"Origin": ""}, "console.cross_site"),
        ({"Sec-Fetch-Site": "same-site"}, "console.cross_site"),
        ({"X-CSRF-Token": ""}, "console.csrf"),
        ({"X-CSRF-Token": bob.csrf_token}, "console.csrf"),
    ]
    for headers, code in forgeries:
        for method, address in (("POST", "/ui"), ("POST", "/ui/sign-out"), ("PUT", "/ui/stored")):
            answer = await ann.send(method, address, "action=create&name=x", headers)
            assert (answer.status, answer.json["code"]) == (403, code), (headers, address)
    code = rig.links.make(rig.peer("bob"))
    assert (await ann.post("/ui/sign-in", {"Origin": "https://evil.example"}, code=code)).status == 403
    assert (await ann.get("/ui?action=create&name=x")).status == 200
    assert rig.admin.made_by == []
    assert (await ann.post("/ui", action="create", name="x")).json["message"] == "Made."
    assert rig.admin.made_by == ["operator/ann"]


async def test_another_site_may_link_to_a_page_but_not_load_it(rig: Rig) -> None:
    ann = await rig.signed_in()
    for destination, status in {"document": 200, "iframe": 403, "script": 403, "empty": 403}.items():
        answer = await ann.get(headers={"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": destination})
        assert answer.status == status


async def test_name_of_a_stranger_is_refused(rig: Rig) -> None:
    ann = await rig.signed_in()
    hosts = {"evil.example": 403, "127.0.0.1.evil.example": 403, "N1.example:1": 200, "localhost": 200, "[::1]:1": 200}
    assert {host: (await ann.get(headers={"Host": host})).status for host in hosts} == hosts


async def test_plain_http_from_another_machine_is_refused(rig: Rig, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "is_loopback", lambda address: False)
    answer = await Browser(rig.api).get("/ui/sign-in")
    assert answer.status == 403
    assert b"console.tls_needed" in answer.body
    assert b"<form" not in answer.body


@pytest.mark.parametrize(
    ("source", "host", "status"),
    [("127.0.0.1", "localhost:8490", 200), ("127.0.0.1", "n1.example", 403), ("127.0.0.2", "localhost:8490", 403)],
)
async def test_tunnel_is_accepted_when_it_ends_at_the_address_of_the_listener(
    rig: Rig, monkeypatch: pytest.MonkeyPatch, source: str, host: str, status: int
) -> None:
    """Here 127.0.0.1 stands for the node's network address, and 127.0.0.2 for another machine."""
    monkeypatch.setattr(server, "is_loopback", lambda address: False)
    async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(local_addr=(source, 0))) as session:
        answer = await session.get(f"http://127.0.0.1:{rig.api.port}/ui/sign-in", headers={"Host": host})
        assert answer.status == status


async def test_cookie_is_secure_behind_tls() -> None:
    async with console(RestOptions(port=0, tls_proxy=True)) as rig:
        headers = {"Host": "dwd.example", "Origin": "https://dwd.example"}
        answer = await Browser(rig.api).post("/ui/sign-in", headers, code=rig.links.make(rig.peer("ann")))
    assert answer.headers["Set-Cookie"].startswith("__Secure-")
    assert answer.headers["Set-Cookie"].endswith("; Secure")


async def test_stolen_cookie_and_its_stream_are_dead_after_signing_out(rig: Rig) -> None:
    ann = await rig.signed_in()
    thief = Browser(rig.api, ann.cookie, ann.csrf_token)
    stream = await thief.stream()
    await event(stream, "part-names")
    assert "Max-Age=0" in (await ann.post("/ui/sign-out")).headers["Set-Cookie"]
    assert "you signed out" in await event(stream, "ended")
    assert await stream.content.read() == b""
    assert (await thief.get()).status == 303
    assert (await thief.post("/ui", action="create", name="x")).status == 401


async def test_planted_cookie_does_not_make_somebody_another(rig: Rig) -> None:
    ann, eve = await rig.signed_in(), await rig.signed_in("eve")
    assert (await ann.get(headers={"Cookie": f"{eve.cookie}; {ann.cookie}"})).status == 303
    assert (await ann.get(headers={"Cookie": f"dwd-n1=rubbish; {ann.cookie}"})).status == 200


async def test_role_decides_as_in_the_api_and_at_each_request(rig: Rig) -> None:
    eve = await rig.signed_in("eve")
    assert b"photos" in (await eve.get()).body
    assert (await eve.post("/ui", action="create", name="x")).json["code"] == "access.role"
    rig.roles["eve"] = rig.roles["ann"]
    assert (await eve.post("/ui", action="create", name="x")).status == 200
    assert rig.admin.made_by == ["operator/eve"]


async def test_markup_in_names_and_addresses_is_shown_as_text(rig: Rig) -> None:
    rig.admin.names = [MARKUP, "a\r\revent: ended\rdata: forged\n\nb"]
    ann = await rig.signed_in()
    page = (await ann.get("/ui?word=<img src=y>{0}")).body.decode()
    part = await event(await ann.stream(), "part-names")
    for html in (page, part):
        assert "&lt;img src=x" in html
        assert "<code>&lt;script&gt;</code>" in html
        assert "<img src=x" not in html
    assert "<h1>Test &lt;img src=y&gt;{0}</h1>" in page
    assert "\r" not in part
    assert part.endswith("forged\n\nb</a>"), "a name cannot end the event that it stands in"


async def test_every_answer_forbids_inline_code_and_stored_pages_run_nothing(rig: Rig) -> None:
    ann = await rig.signed_in()
    for address in ("/ui", "/ui/sign-in", "/ui/unknown", "/ui/static/console.js"):
        policy = (await ann.get(address)).headers["Content-Security-Policy"]
        assert policy.startswith("default-src 'none'; script-src 'self'; style-src 'self';")
        assert "frame-ancestors 'none'" in policy
    assert (await ann.get()).headers["Cache-Control"] == "no-store"
    assert "sandbox" in (await ann.get("/ui/stored")).headers["Content-Security-Policy"]


async def test_bad_forms_are_refused(rig: Rig) -> None:
    ann = await rig.signed_in()
    bodies = {"action=nothing": 400, "action=create&name=%ff": 400, "action=create&name=" + "x" * 70_000: 413}
    assert [(await ann.send("POST", "/ui", body)).status for body in bodies] == list(bodies.values())
    assert rig.admin.made_by == []


@pytest.mark.parametrize("end", ["revoked", "signed out", "idle", "idle, revoked"])
async def test_download_is_cut_when_its_right_ends(rig: Rig, monkeypatch: pytest.MonkeyPatch, end: str) -> None:
    async def chunks() -> AsyncGenerator[bytes]:
        yield b"a"
        await ended.wait()
        yield b"b"

    monkeypatch.setattr("tests.unit.api.console.rig.Reply", lambda **_: Reply(stream=chunks()))
    browser, ended = Browser(rig.api), asyncio.Event()
    await browser.sign_in(code=rig.links.make(rig.peer("ann")))
    async with rig.api.session.get(f"{browser.origin}/ui/stored", headers={"Cookie": browser.cookie}) as download:
        assert await download.content.readexactly(1) == b"a"
        if "idle" in end:
            rig.clock.advance(IDLE_SECONDS)
            assert not await browser.is_signed_in()
        if "revoked" in end:
            del rig.roles["ann"]
        if end == "signed out":
            await browser.post("/ui/sign-out")
        ended.set()
        if end == "idle":
            assert await download.read() == b"b"
        else:
            with pytest.raises(aiohttp.ClientPayloadError):
                await download.read()
