"""A restore brings back node settings, but does not change those that the new cluster's clients use."""

from __future__ import annotations

import pytest

from dwd.api.admin.s3_certificates import CERTIFICATE_ID
from dwd.meta.core.control.commands import SetSetting
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.restore_site import Site

pytestmark = pytest.mark.slow


async def test_restore_keeps_the_certificate_of_the_new_cluster(site: Site, fresh: Site) -> None:
    for key, value in {CERTIFICATE_ID: "a" * 16, "s3.domain": "s3.test"}.items():
        await site.meta.control(SetSetting(name=key, value=value), deadline=soon())
    await site.put("key", b"data")
    await site.back_up()
    await fresh.meta.control(SetSetting(name=CERTIFICATE_ID, value="b" * 16), deadline=soon())

    await fresh.restore(accounts="true")

    topology = fresh.meta.view.topology()
    assert (topology.setting(CERTIFICATE_ID), topology.setting("s3.domain")) == ("b" * 16, "s3.test")
