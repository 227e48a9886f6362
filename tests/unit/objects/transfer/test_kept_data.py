"""A mirror holds mass deletions back, keeps what other transfers wrote, and reports what it may have missed."""

from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import Conflict, PermissionDenied, Unavailable
from dwd.objects.transfer.core.comparison import build_copy_headers
from dwd.objects.transfer.import_job import ImportKind
from dwd.objects.values import ObjectHeaders
from tests.support.fakes.mirror_site import PAIR, MirrorSite
from tests.support.fakes.solo_job import carry_out
from tests.support.fakes.two_sides import held

MANY = {f"k{number:03}": b"x" for number in range(120)}
rest = AsyncMock()


async def start(objects, version=23, **options) -> MirrorSite:
    site = MirrorSite(**{"delete": "yes", "every": "604800", **options})
    site.meta.active_version = version
    await site.sides.open()
    await site.write(site.source, objects)
    await site.follow()
    return site


async def confirm(site: MirrorSite, **more) -> None:
    """Does what `dwctl bucket resolve --keep source` does."""
    await site.kind.cancelled(site.job)
    site.arguments |= more
    site.start_job(2)
    await site.follow()


async def test_emptied_source_is_mirrored_only_after_one_confirmation() -> None:
    site = await start({"a": b"x", "b": b"x"})
    await site.follow(lambda: site.delete(site.source, "a", "b"), rest, seconds=60)
    assert (site.status().health, len(await held(site.target))) == ("incomplete", 2)
    assert "the source is empty" in site.job.blockers[-1]
    with pytest.raises(Unavailable, match="the source is empty"):
        await confirm(site)
    await confirm(site, empties="yes")
    assert (site.status().health, await held(site.target)) == ("in sync", {})
    await site.follow(lambda: site.write(site.source, {"c": b"x"}), lambda: site.delete(site.source, "c"))
    assert await held(site.target) == {"c": b"x"}


@pytest.mark.parametrize("is_intended", [False, True])
async def test_deletion_of_most_objects_is_held_back_also_by_checks(is_intended) -> None:
    site, keys = await start(MANY), list(MANY)
    await site.follow(lambda: site.delete(site.source, *keys[:20]), lambda: site.delete(site.source, *keys[20:70]))
    for _ in range(2):
        site.restart()
        await site.follow(rest, seconds=600)
        assert (site.status().health, len(await held(site.target))) == ("incomplete", 100)
    assert "`dwctl bucket resolve j1 --keep source`" in site.job.blockers[-1]
    if is_intended:
        await confirm(site)
    else:
        await site.follow(lambda: site.write(site.source, MANY), rest, lambda: site.delete(site.source, keys[0]))
    assert (site.status().health, await site.differences()) == ("in sync", {})


async def test_turnover_is_no_mass_deletion() -> None:
    site = await start(MANY)
    await site.write(site.source, newer := {f"new/{key}": b"x" for key in MANY})
    await site.follow(lambda: site.delete(site.source, *MANY))
    assert (site.status().health, await held(site.target)) == ("in sync", newer)


@pytest.mark.parametrize("started_at_version", [22, 23])
async def test_inward_mirror_keeps_what_another_transfer_wrote(started_at_version) -> None:
    site = await start({"a": b"ours"}, started_at_version, outward="no", every="10")
    site.meta.active_version = 23
    site.advance(10)
    await site.run()
    await site.write(site.target, {"a": b"them"})
    headers = build_copy_headers(await site.target.find("a"), modified_unix_ms=0)
    await site.write(site.target, theirs := {"a": b"them", "new": b"them"}, headers=headers)
    await site.run()
    assert (site.status().health, await held(site.target)) == ("foreign writes", theirs)


async def test_foreign_write_that_cannot_be_looked_up_is_listed_and_fails_its_import(monkeypatch) -> None:
    site = await start({}, delete="no")
    await site.write(site.target, {"new": b"them"})
    monkeypatch.setattr(site.target, "find", AsyncMock(side_effect=PermissionDenied("remote.denied", "no")))
    with pytest.raises(Conflict, match="'new': cannot look it up"):
        await site.bring_back()


@pytest.mark.parametrize(("seconds", "is_checked"), [(60, False), (90_000, True)])
async def test_merge_during_a_long_outage_starts_a_check(monkeypatch, seconds, is_checked) -> None:
    site = await start({"a": b"x", "b": b"x"})
    await site.delete(site.source, "b")
    site.advance(seconds)
    changed = await site.sides.feed.read({1: 0})
    merged = replace(changed, keys=frozenset(), positions={2: 9})  # the deletion has expired
    monkeypatch.setattr(site.sides.feed, "read", AsyncMock(return_value=merged))
    await site.follow()
    assert ("b" not in await held(site.target)) == is_checked


async def test_import_keeps_tags_that_the_source_shows_only_in_a_download(monkeypatch) -> None:
    site = MirrorSite(outward="no")
    await site.sides.open()
    await site.write(site.source, {"a": b"x"}, headers=ObjectHeaders(tags={"team": "red"}))
    found = await site.source.find("a")
    monkeypatch.setattr(site.source, "find", AsyncMock(return_value=replace(found, headers=ObjectHeaders())))
    monkeypatch.setattr(site.source, "read_tags", AsyncMock(return_value=found.headers.tags))
    await carry_out(ImportKind(site.sides), PAIR)
    assert (await site.target.find("a")).headers.tags == {"team": "red"}
