"""A mirror keeps the tags and headers that others edit on its copies, and deletes only what it has just looked at."""

from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import Conflict, PermissionDenied
from dwd.base.units import DAY_SECONDS, MIB
from dwd.objects.s3client.ports import HeaderHandling
from dwd.objects.values import ObjectHeaders
from tests.support.fakes.gateway import ALICE
from tests.support.fakes.mirror_site import MirrorSite
from tests.support.fakes.two_sides import fill, held, put_in_parts

RED, CLEAN = {"team": "red"}, {"scan": "clean"}
HEADERS = ObjectHeaders(
    system={"expires": "Thu, 01 Jan 2037 00:00:00 GMT", "content-language": "zh"}, user={"title": "甲"}, tags=RED
)
rest = AsyncMock()


async def start(**options) -> MirrorSite:
    site = MirrorSite(**{"delete": "yes", "every": "604800", **options})
    await site.sides.open()
    await site.write(site.source, {"a": b"ours", "b": b"ours"}, headers=HEADERS)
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


def edit_header(group: str, name: str, value: str | None):
    """Returns an edit that sets or removes one header, and keeps the mark."""

    async def edit(site) -> None:
        headers = (await site.target.find("a")).headers
        entries = {key: text for key, text in {**getattr(headers, group), name: value}.items() if text}
        await site.write(site.target, {"a": b"ours"}, headers=replace(headers, **{group: entries}))

    return edit


HEADER_EDITS = {
    "new metadata": edit_headers,
    "metadata without ASCII": edit_header("user", "title", "乙"),
    "mtime": edit_header("user", "mtime", "1.5"),
    "no mtime": edit_header("user", "mtime", None),
    "caching": edit_header("system", "cache-control", "max-age=60"),
    "expires": edit_header("system", "expires", "Fri, 02 Jan 2037 00:00:00 GMT"),
    "no language": edit_header("system", "content-language", None),
}
EDITS = HEADER_EDITS | {
    "tags": lambda site: edit_tags(site, site.target, CLEAN),
    "no tags": lambda site: edit_tags(site, site.target, {}),
}


@pytest.mark.parametrize("edit", EDITS)
async def test_edit_outlasts_a_thorough_check_and_can_be_brought_back(edit) -> None:
    site = await start()
    await EDITS[edit](site)
    edited, site.sides.feed.expired = await site.target.find("a"), len(site.sides.feed.log) + 1
    await site.write(site.source, {"c": b"new"})
    await site.follow(rest)
    assert (site.status().health, await site.target.find("a")) == ("foreign writes", edited)
    assert await site.differences() == {"a": "overwritten_there"}
    await site.bring_back()
    site.restart()
    await site.follow(rest, lambda: change_source(site, "write"), rest)
    assert (site.status().health, await site.differences()) == ("in sync", {})


@pytest.mark.parametrize("change", ["write", "same bytes", "delete"])
@pytest.mark.parametrize("edit", EDITS)
@pytest.mark.parametrize("outward", ["yes", "no"])
async def test_edit_is_held_back_when_the_source_is_overwritten_or_deleted(outward, edit, change) -> None:
    site = await start(outward=outward)
    await EDITS[edit](site)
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


@pytest.mark.parametrize("tags", [RED, {}])
async def test_edit_that_restores_earlier_tags_of_the_mirror_is_held_back(tags) -> None:
    site = await start()
    await site.follow(*(lambda step=step: edit_tags(site, site.source, step) for step in ({}, RED, CLEAN)))
    await edit_tags(site, site.target, tags)
    await site.follow(lambda: change_source(site, "delete"), rest)
    assert (site.status().health, await read_tags(site.target)) == ("foreign writes", tags)


@pytest.mark.parametrize("refusal", [None, Conflict("remote.archived", "it is archived")])
async def test_large_copy_gets_new_tags_without_an_upload_unless_the_server_refuses(monkeypatch, refusal) -> None:
    site = await start()
    await site.follow(lambda: site.write(site.source, {"a": bytes(MIB)}))
    monkeypatch.setattr(site.source, "open", read := AsyncMock(wraps=site.source.open))
    monkeypatch.setattr(site.target, "rewrite", AsyncMock(wraps=site.target.rewrite, side_effect=refusal))
    await site.follow(lambda: edit_tags(site, site.source, CLEAN))
    assert (await read_tags(site.target), read.called) == (CLEAN, bool(refusal))
    await site.follow(lambda: change_source(site, "write"))
    assert (site.status().health, await site.differences()) == ("in sync", {})


async def start_without_digests(origin: str, headers: ObjectHeaders) -> MirrorSite:
    """Returns a mirror that has yet to check copies of release 1.5, or objects that its target held at the start."""
    site = MirrorSite(delete="yes", every="604800")
    await site.sides.open()
    await site.write(site.source, {"a": b"ours", "b": b"ours"}, headers=headers)
    if origin == "release 1.5":
        site.meta.active_version = 22
        await site.follow()
    else:
        await site.write(site.target, {"a": b"ours", "b": b"ours"}, headers=headers)
    return site


async def finalize(site) -> None:
    site.meta.active_version = 23


@pytest.mark.parametrize("edit", [None, "tags", "no tags", "expires"])
@pytest.mark.parametrize("tags", [RED, {}])
@pytest.mark.parametrize("origin", ["release 1.5", "the target"])
async def test_copy_without_digests_is_protected_after_one_check_that_writes_only_tagged_ones(origin, tags, edit):
    site = await start_without_digests(origin, replace(HEADERS, tags=tags))
    before = await site.target.find("b")
    await site.follow(lambda: finalize(site), rest)
    assert (await site.target.find("b") != before) == bool(tags)
    unedited = await site.target.find("a")
    await EDITS.get(edit, rest)(site)
    is_edited = await site.target.find("a") != unedited
    await site.follow(lambda: change_source(site, "write"), rest)
    assert await site.differences() == ({"a": "changed_both"} if is_edited else {})


async def test_first_check_holds_back_edited_headers_of_a_copy_of_the_last_release() -> None:
    site = await start_without_digests("release 1.5", HEADERS)
    await edit_headers(site)
    await site.follow(lambda: finalize(site), rest)
    assert await site.differences() == {"a": "overwritten_there"}


def change_like_a_server(monkeypatch, site) -> None:
    """Makes the target drop one header, fill in two, and format a date anew."""
    show = site.target._shown

    def change(entry):
        headers = entry.headers
        system = {"cache-control": "max-age=600", **headers.system}
        system.pop("content-language", None)
        if system.get("expires") == "2037-01-01":
            system["expires"] = "Thu, 01 Jan 2037 00:00:00 GMT"
        guess = headers.content_type.replace("application/octet-stream", "text/plain")
        return replace(show(entry), headers=replace(headers, system=system, content_type=guess))

    handling = HeaderHandling(
        unkept=frozenset({"content-language"}),
        defaults={"cache-control": "max-age=600"},
        guessed_type="text/plain",
        keeps_odd_expires=False,
    )
    monkeypatch.setattr(site.target, "_shown", change)
    monkeypatch.setattr(site.target, "probe_headers", AsyncMock(return_value=handling))


async def test_what_the_server_changes_is_no_foreign_edit_but_another_caching_is(monkeypatch) -> None:
    site = await start()
    change_like_a_server(monkeypatch, site)
    odd = ObjectHeaders(system={"expires": "2037-01-01"})
    await site.follow(
        lambda: site.write(site.source, {"a": b"ours"}, headers=odd), lambda: change_source(site, "write")
    )
    await site.follow(lambda: change_source(site, "same bytes"), lambda: site.delete(site.source, "b"))
    assert (site.status().health, await site.differences()) == ("in sync", {})
    await EDITS["caching"](site)
    await site.follow(lambda: change_source(site, "write"))
    assert await site.differences() == {"a": "changed_both"}


async def test_tags_that_cannot_be_read_are_not_taken_for_removed(monkeypatch) -> None:
    site = await start()
    show = site.target._shown

    def hide_tags(entry):
        return replace(show(entry), headers=replace(entry.headers, tags={}), may_hide_tags=True)

    monkeypatch.setattr(site.target, "_shown", hide_tags)
    monkeypatch.setattr(site.target, "read_tags", AsyncMock(side_effect=PermissionDenied("remote.denied", "no")))
    await site.follow(lambda: change_source(site, "write"))
    assert (site.status().health, (await held(site.target))["a"]) == ("in sync", b"longer")


async def test_tags_that_are_counted_but_cannot_be_read_are_an_edit_of_an_untagged_copy(monkeypatch) -> None:
    site = await start()
    await site.follow(lambda: change_source(site, "write"))
    await edit_tags(site, site.target, CLEAN)
    show = site.target._shown

    def count_tags(entry):
        return replace(show(entry), headers=replace(entry.headers, tags={}), has_unread_tags=bool(entry.headers.tags))

    monkeypatch.setattr(site.target, "_shown", count_tags)
    await site.follow(lambda: change_source(site, "delete"))
    assert await site.differences() == {"a": "created_there"}


@pytest.mark.parametrize("edit", ["tags", "no tags", "new metadata"])
async def test_edit_during_a_multipart_upload_is_held_back(monkeypatch, edit) -> None:
    site = await start()
    put_part = site.target.put_part

    async def put_part_slowly(*arguments):
        await EDITS[edit](site)
        return await put_part(*arguments)

    monkeypatch.setattr(site.target, "put_part", put_part_slowly)
    await site.follow(lambda: put_in_parts(site.source, "a", [b"in one part"]), rest)
    assert ((await held(site.target))["a"], await site.differences()) == (b"ours", {"a": "changed_both"})


async def test_mirror_without_tags_keeps_those_of_others() -> None:
    site = await start(no_tags="yes")
    await edit_tags(site, site.target, CLEAN)
    await site.follow(lambda: change_source(site, "same bytes"), lambda: change_source(site, "write"))
    assert (site.status().health, await read_tags(site.target)) == ("foreign writes", CLEAN)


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
