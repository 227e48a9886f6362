"""A restore never changes the meaning of a policy, whether saved or already here."""

import pytest

from dwd.base.errors import SafetyRefused
from dwd.objects.iam.stand_in import SET_MARKER, stands_in_for_minio
from tests.support.fakes.iam import policy
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.restore_site import Site

DENIAL = policy(("Deny", "PutObjectTagging", "photos/*"), Principal="*").encode()


async def back_up(site: Site, *, marked: Site) -> None:
    await marked.meta.control(SET_MARKER, deadline=soon())
    await site.meta.set_bucket_document("photos", "policy", DENIAL, fenced=False, deadline=soon())
    await site.put("key", b"data")
    await site.back_up()


async def test_empty_cluster_becomes_a_stand_in(site: Site, fresh: Site) -> None:
    await back_up(site, marked=site)
    await fresh.restore(accounts="true")
    assert stands_in_for_minio(fresh.meta.view)
    assert fresh.meta.view.documents("photos")["policy"] == DENIAL


@pytest.mark.parametrize("was_stand_in", [True, False])
async def test_other_kind_of_store_gets_only_the_data(site: Site, fresh: Site, was_stand_in: bool) -> None:
    await back_up(site, marked=site if was_stand_in else fresh)
    assert "without its access rules" in await fresh.plan()
    await fresh.restore()
    assert await fresh.get("key") == b"data"
    assert "policy" not in fresh.meta.view.documents("photos")
    with pytest.raises(SafetyRefused, match="another meaning"):
        await fresh.plan(accounts="true")
