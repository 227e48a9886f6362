"""A mirror keeps the tags and headers that others edit on its copies, and deletes only what it has just looked at."""

from __future__ import annotations

from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from dwd.base.units import DAY_SECONDS
from dwd.objects.values import ObjectHeaders
from tests.support.fakes.gateway import ALICE
from tests.support.fakes.mirror_site import MirrorSite
from tests.support.fakes.two_sides import fill, held

RED, CLEAN = {"team": "red"}, {"scan": "clean"}
rest = AsyncMock()


async def start(**options) -> MirrorSite:
    site = MirrorSite(**{"delete": "yes", "every": "604800", **options})
    await site.sides.open()
    await site.write(site.source, {"a": b"ours", "b": b"ours"}, headers=ObjectHeaders(tags=RED))
    await site.follow()
    return site


async def edit_tags(site, bucket, tags) -> None:
    site.advance()
    await bucket._objects.describe(ALICE, bucket.name, "a", lambda old: replace(old, tags=tags))


async def edit_headers(site, state="done") -> None:
    headers = (await site.target.find("a")).headers
    await site.write(site.target, {"a": b"ours"}, headers=replace(headers, user={**headers.user, "state": state}))


async def read_tags(bucket):
    return (await bucket.find("a")).headers.tags


@pytest.mark.parametrize("tags", [CLEAN, {}])
async def test_edited_tags_are_brought_back(tags) -> None:
    site = await start()
    for edited in (tags, {"again": "yes"}):
        await edit_tags(site, site.target, edited)
        assert await site.differences() == {"a": "overwritten_there"}
        assert (await site.bring_back()).startswith("1 object (4 B) is identical")
        assert (await read_tags(site.source), await site.differences()) == (edited, {})


async def test_edited_headers_are_brought_back() -> None:
    site = await start()
    for state in ("begun", "done"):
        await edit_headers(site, state)
        assert await site.differences() == {"a": "overwritten_there"}
        await site.bring_back()
        assert ((await site.source.find("a")).headers.user["state"], await site.differences()) == (state, {})


async def test_tags_that_changed_on_both_sides_are_held_back_until_a_new_mirror_replaces_them() -> None:
    site = await start()
    await edit_tags(site, site.target, CLEAN)
    await site.follow(lambda: edit_tags(site, site.source, {"team": "blue"}), rest)
    assert (site.status().health, await site.differences()) == ("foreign writes", {"a": "changed_both"})
    await site.kind.cancelled(site.job)
    site.start_job(2)
    await site.follow()
    assert (site.status().health, await read_tags(site.target)) == ("in sync", {"team": "blue"})


async def change_source(site, change: str) -> None:
    if change == "delete":
        await site.delete(site.source, "a")
    else:
        await site.write(site.source, {"a": b"ours" if change == "same bytes" else b"longer"})


async def edit_caching(site) -> None:
    headers = replace((await site.target.find("a")).headers, system={"cache-control": "max-age=60"})
    await site.write(site.target, {"a": b"ours"}, headers=headers)


@pytest.mark.parametrize("change", ["write", "same bytes", "delete"])
@pytest.mark.parametrize("edit", [edit_headers, edit_caching, lambda site: edit_tags(site, site.target, CLEAN)])
@pytest.mark.parametrize("outward", ["yes", "no"])
async def test_edit_is_held_back_when_the_source_is_overwritten_or_deleted(outward, edit, change) -> None:
    site = await start(outward=outward)
    await edit(site)
    edited = await site.target.find("a")
    await change_source(site, change)
    site.advance(8 * DAY_SECONDS)
    await site.follow(rest)
    assert (site.status().health, await site.target.find("a")) == ("foreign writes", edited)
    assert await site.differences() == {"a": "created_there" if change == "delete" else "changed_both"}


@pytest.mark.parametrize("change", ["write", "same bytes", "delete"])
@pytest.mark.parametrize("history", ["retagged", "retagged by an earlier mirror", "tags back", "headers back"])
async def test_copy_with_edits_that_the_source_had_too_follows_its_source(history, change) -> None:
    site = await start()
    if history.endswith("back"):
        await (edit_headers(site) if history == "headers back" else edit_tags(site, site.target, CLEAN))
        await site.bring_back()
    else:
        await edit_tags(site, site.source, CLEAN)
    await site.follow(rest)
    if history == "retagged by an earlier mirror":
        await site.kind.cancelled(site.job)
        site.start_job(2)
        await site.follow(rest)
    await site.follow(lambda: change_source(site, change), rest)
    assert (site.status().health, await site.differences()) == ("in sync", {})


async def test_new_mirror_replaces_an_edited_copy_of_an_overwritten_source() -> None:
    site = await start()
    await edit_tags(site, site.target, CLEAN)
    await site.follow(lambda: change_source(site, "write"), rest)
    await site.kind.cancelled(site.job)
    site.start_job(2)
    await site.follow()
    assert (site.status().health, (await held(site.target))["a"]) == ("in sync", b"longer")


async def test_mark_keeps_the_form_of_the_last_release_until_the_upgrade_is_finalized() -> None:
    site = await start()
    site.meta.active_version = 22
    await site.follow(lambda: change_source(site, "write"), rest)
    assert (await site.target.find("a")).headers.user["dwd-mirror"].count("-") == 1


async def test_series_of_tag_edits_in_the_source_is_not_foreign() -> None:
    site = await start()
    for tags in ({}, CLEAN, RED, {}):
        await site.follow(lambda tags=tags: edit_tags(site, site.source, tags), rest, seconds=3_600)
        assert (site.status().health, await read_tags(site.target)) == ("in sync", tags)


async def test_header_that_the_server_drops_is_no_foreign_edit(monkeypatch) -> None:
    site = await start()
    put = site.target.put
    monkeypatch.setattr(
        site.target, "put", lambda *what, headers, **more: put(*what, headers=replace(headers, system={}), **more)
    )
    await site.write(site.source, {"a": b"next"}, headers=ObjectHeaders(system={"expires": "0"}))
    await site.follow(lambda: edit_tags(site, site.source, RED), rest)
    assert (site.status().health, await read_tags(site.target)) == ("in sync", RED)


async def test_default_caching_of_the_target_is_no_foreign_edit(monkeypatch) -> None:
    site = await start()
    show = site.target._shown

    def add_caching(entry):
        headers = replace(entry.headers, system={"cache-control": "max-age=600"})
        return replace(show(entry), headers=headers, may_add_caching=True)

    monkeypatch.setattr(site.target, "_shown", add_caching)
    await site.follow(lambda: change_source(site, "write"), rest)
    assert (site.status().health, await site.differences()) == ("in sync", {})


async def test_mirror_without_tags_brings_back_no_removal_of_tags() -> None:
    site = await start(no_tags="yes")
    await site.bring_back(replace="all")
    assert await read_tags(site.source) == RED


@pytest.mark.parametrize("change", ["none", "write", "delete"])
async def test_inward_mirror_keeps_the_tags_of_clients_and_alerts(change) -> None:
    site = await start(outward="no")
    await edit_tags(site, site.target, CLEAN)
    await site.write(site.source, {"a": b"longer"} if change == "write" else {})
    await site.delete(site.source, *(["a"] if change == "delete" else []))
    site.advance(8 * DAY_SECONDS)
    await site.follow(rest)
    assert (site.status().health, await read_tags(site.target)) == ("foreign writes", CLEAN)


async def test_inward_mirror_keeps_the_headers_of_clients_and_alerts() -> None:
    site = await start(outward="no")
    await edit_headers(site)
    site.advance(8 * DAY_SECONDS)
    await site.follow(rest)
    assert (site.status().health, (await site.target.find("a")).headers.user["state"]) == ("foreign writes", "done")


async def test_write_during_the_copies_of_a_batch_is_not_deleted_by_a_server_that_ignores_etags(monkeypatch) -> None:
    site = await start()
    delete, put = site.target.delete, site.target.put

    async def put_slowly(key, *arguments, **more):
        if key == "big":
            site.advance(600)
            await fill(site.target, {"a": b"them"})
        return await put(key, *arguments, **more)

    monkeypatch.setattr(site.target, "delete", lambda objects: delete([replace(entry, etag="") for entry in objects]))
    monkeypatch.setattr(site.target, "put", put_slowly)
    await site.delete(site.source, "a")
    await site.write(site.source, {"big": b"new"})
    await site.follow(rest)
    assert (site.status().health, (await held(site.target)).get("a")) == ("foreign writes", b"them")


async def test_write_after_the_listing_of_a_check_is_not_deleted(monkeypatch) -> None:
    site = MirrorSite(delete="yes")
    await site.sides.open()
    await site.write(site.source, {"a": b"ours"})
    await site.write(site.target, {"stray": b"old"})
    delete, find = site.target.delete, site.source.find

    async def find_slowly(key):
        await site.write(site.target, {key: b"them"} if key == "stray" else {})
        return await find(key)

    monkeypatch.setattr(site.target, "delete", lambda objects: delete([replace(entry, etag="") for entry in objects]))
    monkeypatch.setattr(site.source, "find", find_slowly)
    await site.follow()
    assert (await held(site.target)).get("stray") == b"them"


async def test_advice_says_that_keeping_the_target_copies_its_deleted_objects_again() -> None:
    site = await start()
    await site.write(site.target, {"a": b"them"})
    await site.delete(site.target, "b")
    site.restart()
    await site.follow()
    assert "what they deleted is then copied again" in site.status().describe_foreign_writes()
    await site.bring_back(replace="all")
    await site.follow(rest, rest)
    assert await held(site.target) == {"a": b"them", "b": b"ours"}
