"""A mirror notices that its remote bucket was deleted and made again."""

from unittest.mock import AsyncMock

import pytest

from tests.support.fakes.mirror_site import MirrorSite
from tests.support.fakes.two_sides import held

OLD, NEW = {"a": b"old", "b": b"old"}, {"c": b"new"}
rest = AsyncMock()


async def start(**options) -> MirrorSite:
    site = MirrorSite(delete="yes", **options)
    await site.sides.open()
    await site.write(site.source, OLD)
    return site


async def make_again(site, *, shows_date=True) -> None:
    await site.delete(site.sides.far, *await held(site.sides.far))
    site.advance()
    site.sides.far_created_ms = site.target_clock.unix_ms() if shows_date else None


@pytest.mark.parametrize("shows_date", [True, False])
async def test_new_source_deletes_nothing_until_a_new_mirror_confirms_it(shows_date) -> None:
    site = await start(outward="no")
    await site.run()
    await make_again(site, shows_date=shows_date)
    await site.write(site.source, NEW)
    for _ in range(2):
        await site.run(rest, rest)
        assert (site.status().health, await held(site.target)) == ("incomplete", OLD | NEW)
        assert "made again" in site.status().findings.pending[0].why
        site.restart()
    await site.kind.cancelled(site.job)
    site.start_job(2)
    await site.run()
    assert (site.status().health, await held(site.target)) == ("in sync", NEW)


async def test_mirror_deletes_again_once_the_new_source_has_its_objects_back() -> None:
    site = await start(outward="no")
    await site.run()
    await make_again(site)
    await site.write(site.source, NEW)
    await site.run(lambda: site.write(site.source, OLD), lambda: site.delete(site.source, "a"))
    assert (site.status().health, (await held(site.target)).keys()) == ("in sync", {"b", "c"})


@pytest.mark.parametrize("proof", ["an old object", "the creation date"])
async def test_deletions_are_copied_when_the_source_is_proven_to_be_the_same(proof) -> None:
    site = await start(outward="no")
    await site.run()
    site.advance()
    if proof == "an old object":
        site.sides.far_created_ms = site.target_clock.unix_ms()
    await site.delete(site.source, *(["a"] if proof == "an old object" else OLD))
    await site.write(site.source, NEW)
    await site.run()
    assert (site.status().health, await held(site.target)) == ("in sync", await held(site.source))


async def test_next_change_refills_a_new_target_and_the_mirror_is_not_in_sync_meanwhile(monkeypatch) -> None:
    site = await start(every="604800")
    healths, put = [], site.target.put

    async def note_health(key, *arguments, **more):
        healths.extend([site.status().health] if key in OLD else [])
        return await put(key, *arguments, **more)

    async def change() -> None:
        await make_again(site)
        monkeypatch.setattr(site.target, "put", note_health)
        await site.write(site.source, NEW)

    await site.follow(change, rest)
    assert healths == ["unknown", "unknown"]
    assert (site.status().health, await held(site.target)) == ("in sync", OLD | NEW)


@pytest.mark.parametrize("kept", [{}, {"zz": b"old"}])
async def test_check_searches_for_an_old_object_once_however_many_pages_have_deletions(monkeypatch, kept) -> None:
    site = await start(outward="no")
    await site.write(site.source, kept)
    await site.run()
    await site.delete(site.source, *OLD)
    await site.write(site.source, NEW)
    searches, pages, own_pages = [], site.source.pages, site.target.pages

    def note_search(**options):
        searches.extend([] if "after" in options else [options])
        return pages(**options)

    async def list_singly(**options):
        async for page in own_pages(**options):
            for entry in page:
                yield (entry,)

    monkeypatch.setattr(site.source, "pages", note_search)
    monkeypatch.setattr(site.target, "pages", list_singly)
    await site.run()
    assert (len(searches), await held(site.target)) == (1, NEW | kept)
