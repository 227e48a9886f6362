"""Every region lists the multipart uploads that go on through it."""

from unittest.mock import patch

from dwd.objects.values import ObjectHeaders
from tests.sim.regions.nemesis import Nemesis
from tests.sim.regions.site import Site
from tests.support.fakes.regions import BUCKET, USER
from tests.support.regions.outdated_disks import in_two_regions


async def begin(site: Site, *keys: str) -> None:
    for key in keys:
        headers = ObjectHeaders()
        await site.objects.create_upload(USER, BUCKET, key, headers=headers, checksum_kind=None, deadline=site.soon())


async def listed(site: Site, limit: int) -> list[str]:
    found, more = [("", "")], True
    while more:
        key, upload = found[-1]
        page = await site.objects.list_uploads(
            USER, BUCKET, delimiter="/", after_key=key, after_upload=upload, limit=limit, deadline=site.soon()
        )
        shown = [*((one.key, one.upload_id) for one in page.uploads), *((one, "") for one in page.prefixes)]
        assert 0 < len(shown) <= limit
        found, more = found + sorted(shown), page.truncated
    return [key for key, _ in found[1:]]


@in_two_regions
async def test_a_listing_pages_through_the_uploads_of_all_regions(eu: Site, us: Site, net: Nemesis) -> None:
    await begin(eu, "a", "c", "d/1")
    await begin(us, "c", "d/2", "e")
    with patch("dwd.base.upload_ids.MARK", "0" * 8):
        await begin(eu, "b, begun under 1.1")
    for limit in (1, 2, 1000):
        assert await listed(us, limit) == ["a", "c", "c", "d/", "e"]
    net.cut(eu, us)
    assert await listed(us, 1000) == ["c", "d/", "e"]
    assert (await us.objects.list_uploads(USER, BUCKET, deadline=us.soon())).missing_regions == ("eu",)
