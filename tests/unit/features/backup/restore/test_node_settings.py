"""A restore brings back node settings, but does not change those that the new cluster's clients use."""

import datetime as dt
from pathlib import Path

import pytest

from dwd.api.admin.s3_certificates import CERTIFICATE_ID, S3_CERTIFICATES, S3Certificate
from dwd.meta.core.control.commands import SetSetting
from dwd.meta.replicated.records import ReplicatedRecords
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.restore_site import Site
from tests.support.s3.certificate import self_signed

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


@pytest.mark.parametrize(("last_year", "is_served"), [(2021, False), (2100, True)])
async def test_restore_serves_the_saved_certificate_only_while_it_is_valid(
    site: Site, fresh: Site, tmp_path: Path, last_year: int, is_served: bool
) -> None:
    chain, key = self_signed(tmp_path, until=dt.datetime(last_year, 1, 1, tzinfo=dt.UTC))
    records = ReplicatedRecords(S3_CERTIFICATES, meta=site.meta, clock=site.parts.clock, ring=site.parts.ring)
    await records.put("a" * 16, S3Certificate(chain=chain.read_text()), secret=key.read_bytes())
    await site.meta.control(SetSetting(name=CERTIFICATE_ID, value="a" * 16), deadline=soon())
    await site.put("key", b"data")
    await site.back_up()

    await fresh.restore(accounts="true")

    assert bool(fresh.meta.view.topology().setting(CERTIFICATE_ID)) is is_served
