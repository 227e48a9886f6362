"""Live parts and the life of sessions, by a manual clock."""

import asyncio
from dataclasses import replace

import pytest
from markupsafe import Markup

from dwd.api.console import sessions
from dwd.api.console.live import STREAMS_MAX, STREAMS_PER_SESSION_MAX, Live
from dwd.api.console.sessions import LIFE_SECONDS, SESSIONS_PER_PERSON_MAX
from dwd.base.errors import Busy, PermissionDenied, Unavailable
from dwd.meta.core.control.rows import Role
from dwd.net.middleware.request import Interface, Request
from tests.support.fakes.waiting import until
from tests.unit.api.console.rig import IDLE_SECONDS, PAGE, Browser, Rig, event


async def test_part_is_rendered_once_for_all_viewers_and_only_while_they_look(rig: Rig) -> None:
    ann, bob = await rig.signed_in(), await rig.signed_in("bob")
    await ann.get()
    streams = [await one.stream() for one in (ann, ann, bob)]
    for stream in streams:
        assert "photos" in await event(stream, "part-names")
    assert rig.admin.listings == 1
    await bob.post("/ui", action="create", name="films")
    for stream in streams:
        assert "films" in await event(stream, "part-names")
        stream.close()
    assert rig.admin.listings == 2
    await until(lambda: not len(rig.site.live) and not len(rig.site.live._tasks))


async def test_part_is_renewed_by_itself_and_for_each_role_apart(rig: Rig) -> None:
    rendered: list[Role] = []

    async def render(page, part, view) -> Markup:
        rendered.append(view.role)
        return Markup("{} {}").format(view.role.name, min(rendered.count(view.role), 2))

    live, table = Live(render, rig.site.sessions, rig.clock), rig.site.sessions
    streams, sent = [], []
    for name in ("ann", "eve"):
        session = table.find(table.begin(rig.peer(name), name))
        parts = [(PAGE, replace(PAGE.parts[0], seconds=0.001))]
        streams.append(
            live.stream_events(
                session, rig.site._build_view(Request(door=Interface.CONSOLE), session, "/ui", {}), parts
            )
        )
        sent.append(b"")
        async with asyncio.timeout(30):
            while b" 2\n" not in sent[-1]:
                sent[-1] += await anext(streams[-1])
    assert b"AUDITOR" not in sent[0]
    assert b"ADMIN" not in sent[1]
    for stream in streams:
        await stream.aclose()
    await live.close()


async def test_part_that_fails_says_why_and_recovers(rig: Rig) -> None:
    ann = await rig.signed_in()
    rig.admin.trouble = Unavailable("meta.unavailable", "no leader", hint="see `dwctl why cluster`")
    page = (await ann.get()).body.decode()
    assert "No leader." in page
    assert "0 settings" in page
    stream = await ann.stream()
    assert "meta.unavailable" in await event(stream, "part-names")
    rig.admin.trouble = RuntimeError("secret detail")
    rig.site._refresh_after_change()
    shown = await event(stream, "part-names")
    assert "console.failed" in shown
    assert "secret detail" not in shown
    rig.admin.trouble = None
    rig.site._refresh_after_change()
    assert "photos" in await event(stream, "part-names")


async def test_without_a_quorum_people_sign_in_and_see_what_needs_none(rig: Rig) -> None:
    rig.quorum = False
    ann = await rig.signed_in()
    page = (await ann.get()).body.decode()
    assert "photos" in page
    assert page.count("data-failure") == page.count("meta.control_stale") == 1
    assert (await ann.post("/ui", action="create", name="x")).status == 503
    assert rig.admin.made_by == []


async def test_open_stream_does_not_keep_a_session_alive(rig: Rig) -> None:
    ann = await rig.signed_in()
    rig.clock.advance(IDLE_SECONDS - 1)
    stream = await ann.stream()
    await event(stream, "beat")
    rig.clock.advance(1)
    rig.site.live.wake_streams()
    assert "idle for too long" in await event(stream, "ended")
    assert not await ann.is_signed_in()


async def test_session_that_is_used_all_day_leaves_nothing_behind_and_ends(rig: Rig) -> None:
    ann, live = await rig.signed_in(), rig.site.live
    stream = await ann.stream()
    for turn in range(LIFE_SECONDS // 1_440 - 1):
        rig.clock.advance(1_440)
        assert (await ann.get(f"/ui?word={turn}")).status == 200
    assert len(live._kept) <= 64
    assert len(live._feeds) == 3
    rig.clock.advance(1_440)
    live.wake_streams()
    assert "the limit of one day" in await event(stream, "ended")
    await until(lambda: not live._feeds and not len(rig.site.sessions))


async def test_session_ends_with_its_operator_or_certificate(rig: Rig) -> None:
    ann, bob = await rig.signed_in(), Browser(rig.api)
    await bob.sign_in(code=rig.links.make(rig.peer("bob", lasts_ms=60_000)))
    stream, role = await ann.stream(), rig.roles.pop("ann")
    rig.site.live.wake_streams()
    assert "revoked" in await event(stream, "ended")
    rig.roles["ann"] = role
    assert not await ann.is_signed_in(), "it does not come back"
    assert await bob.is_signed_in()
    rig.clock.advance(60)
    assert not await bob.is_signed_in()


async def test_stream_ends_when_its_role_changes(rig: Rig) -> None:
    stream = await (await rig.signed_in()).stream()
    rig.roles["ann"] = Role.AUDITOR
    rig.site.live.wake_streams()
    await event(stream, "stale")
    assert await stream.content.read() == b""


async def test_streams_are_bounded_and_end_with_the_listener(rig: Rig) -> None:
    ann, bob = await rig.signed_in(), await rig.signed_in("bob")
    streams = [await ann.stream() for _ in range(STREAMS_PER_SESSION_MAX + 1)]
    assert [one.status for one in streams] == [200] * STREAMS_PER_SESSION_MAX + [503]
    assert (await bob.stream()).status == 200
    await rig.site.close()
    async with asyncio.timeout(30):
        await streams[0].content.read()


async def test_one_person_cannot_take_all_streams_by_signing_in_often(rig: Rig) -> None:
    browsers = [await rig.signed_in("eve") for _ in range(STREAMS_MAX // STREAMS_PER_SESSION_MAX)]
    streams = [await one.stream() for one in browsers for _ in range(STREAMS_PER_SESSION_MAX)]
    assert (await (await rig.signed_in()).stream()).status == 200
    assert {one.status for one in streams} == {200, 503}


async def test_sessions_are_bounded_and_nobody_pushes_out_those_of_others(
    rig: Rig, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sessions, "SESSIONS_MAX", SESSIONS_PER_PERSON_MAX + 1)
    table = rig.site.sessions
    bob = table.begin(rig.peer("bob"), "bob")
    anns = [table.begin(rig.peer("ann"), "ann") for _ in range(SESSIONS_PER_PERSON_MAX + 2)]
    assert [table.find(one) is None for one in (bob, *anns[:3])] == [False, True, True, False]
    with pytest.raises(Busy):
        table.begin(rig.peer("eve"), "eve")
    rig.clock.advance(IDLE_SECONDS)
    table.begin(rig.peer("eve"), "eve")
    assert len(table) == 1


async def test_part_that_shows_nothing_is_sent_and_then_rests(rig: Rig) -> None:
    stream = await (await rig.signed_in()).stream()
    await event(stream, "part-names")
    rig.admin.names = []
    rig.site._refresh_after_change()
    assert await event(stream, "part-names") == ""
    rig.admin.names = ["late"]
    rig.clock.advance(60)
    assert await event(await (await rig.signed_in("bob")).stream(), "part-names") == ""
    assert rig.admin.listings == 2


async def test_framework_of_compliance_ends_an_idle_session_sooner(rig: Rig) -> None:
    ann, rig.logoff_seconds = await rig.signed_in(), 60
    rig.clock.advance(60)
    assert not await ann.is_signed_in()


async def test_each_refused_look_is_recorded(rig: Rig) -> None:
    ann, bob, seen = await rig.signed_in(), await rig.signed_in("bob"), []
    rig.middleware.observers.append(seen.append)
    rig.admin.trouble = PermissionDenied("access.scope", "not yours")
    for browser in (ann, bob):
        await browser.get()
    assert [one.who for one in seen if one.refused] == ["operator/ann", "operator/bob"]
