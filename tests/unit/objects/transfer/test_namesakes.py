"""A transfer stays with its local bucket, and does not go on with another one that gets the same name."""

from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import pytest

from dwd.base.errors import NotFound, Unavailable
from dwd.base.ids import stamp_from_unix_ms
from dwd.objects.transfer.bucket_pair import BucketOpener
from dwd.objects.transfer.copy_job import CopyKind
from dwd.objects.transfer.import_job import ImportKind
from dwd.objects.transfer.mirror_job import MirrorKind
from tests.support.fakes.gateway import ALICE, BOB
from tests.support.fakes.mirror_site import PAIR, MirrorSite
from tests.support.fakes.solo_job import SoloJob
from tests.support.fakes.two_sides import held

BOBS = {"a": b"bob's", "secret": b"bob's"}


async def start(**options) -> MirrorSite:
    """Returns a site whose local bucket is opened as on a node."""
    site = MirrorSite(**options)
    await site.sides.open()
    await site.write(site.source, {"a": b"alice's"})
    remotes = AsyncMock(bucket=AsyncMock(return_value=site.sides.far))
    site.places = BucketOpener(objects=site.sides.ours, remotes=remotes, clock=site.clock, context=Mock(meta=site.meta))
    site.places.open_feed, site.places.count_here = site.sides.open_feed, site.sides.count_here
    site.kind = MirrorKind(site.places, site.records)
    site.job.plan = await site.kind.plan(site.arguments, force=False)
    site.meta.created = stamp_from_unix_ms(site.clock.unix_ms())
    return site


async def give_name_to_bob(site: MirrorSite):
    """Returns Alice's bucket, as the trash keeps it."""
    trashed = site.sides.ours._buckets.pop("dst")
    site.advance()
    await site.sides.ours.create_bucket(BOB, "dst", deadline=10**9)
    await site.write(site.sides.near, BOBS)
    return trashed


@pytest.mark.parametrize("outward", ["yes", "no"])
@pytest.mark.parametrize("is_of_1_5", [False, True])
async def test_mirror_waits_for_its_own_bucket_to_return_from_the_trash(outward, is_of_1_5) -> None:
    site, trash = await start(outward=outward), []
    if is_of_1_5:
        site.job.plan = replace(site.job.plan, details=b"")

    async def swap():
        trash.append(await give_name_to_bob(site))
        await site.write(site.sides.far, {"new": b"alice's"})

    with pytest.raises(Unavailable, match="another bucket"):
        await site.run(swap)
    assert (await held(site.sides.near), set((await held(site.sides.far)).values())) == (BOBS, {b"alice's"})
    with pytest.raises(NotFound, match="another bucket"):
        await site.differences()
    site.sides.ours._buckets["dst"] = trash.pop()
    await site.write(site.source, {"a": b"next"})
    await site.run()
    assert (await held(site.target))["a"] == b"next"


async def test_mirror_does_not_follow_an_older_namesake_from_the_trash() -> None:
    site = await start()
    await site.run()
    await give_name_to_bob(site)
    bucket = site.sides.ours._buckets["dst"]
    bucket.info = replace(bucket.info, created_unix_ms=1)
    with pytest.raises(Unavailable, match="another bucket"):
        await site.run()


async def test_foreign_writes_are_not_brought_back_into_a_namesake() -> None:
    site = await start()
    await site.run()
    await give_name_to_bob(site)
    with pytest.raises(NotFound, match="another bucket"):
        await ImportKind(site.places, site.records).plan({**PAIR, "foreign_writes": "yes"}, force=False)


async def test_import_writes_nothing_to_a_namesake_that_appears_within_a_page() -> None:
    site = await start(outward="no")
    kind, read = ImportKind(site.places), site.source.open

    async def swap_and_open(key, **more):
        site.source.open = read
        await give_name_to_bob(site)
        await site.delete(site.target, "a")
        return await read(key, **more)

    job = SoloJob(await kind.plan(PAIR, force=False), PAIR)
    site.source.open = swap_and_open
    await kind.run(job)
    with pytest.raises(NotFound, match="another bucket"):
        await kind.verify(job)
    assert await held(site.target) == {"secret": b"bob's"}


@pytest.mark.parametrize("arguments", [{"from": "dst/", "to": "other/"}, {"from": "other/", "to": "dst/"}])
async def test_copy_job_uses_no_namesake(arguments) -> None:
    site = await start()
    await site.sides.ours.create_bucket(ALICE, "other", deadline=10**9)
    kind = CopyKind(site.places)
    job = SoloJob(await kind.plan(arguments, force=False), arguments)
    await give_name_to_bob(site)
    with pytest.raises(NotFound, match="another bucket"):
        await kind.run(job)
