"""The audit archive has the names of objects, so it goes only where every bucket's objects may go."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from dwd.api.admin.context import OPERATOR
from dwd.base.replication import REPLICATION, Replication, encode_replication
from dwd.features.audit.retention.archive import Archive
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.regions import BUCKET, federation


@pytest.mark.slow
async def test_archive_stays_out_of_regions_that_a_bucket_excludes(tmp_path: Path) -> None:
    async with federation(tmp_path, "eu", "us") as both:
        eu = both.sites[0]
        archive = Archive(meta=eu.meta, objects=eu.objects, reader=Mock(), clock=CLOCK)
        for regions, expected in (((), ()), (("us",), ("eu", "us")), (("eu",), ("eu",)), ((), ("eu",))):
            document = encode_replication(Replication(regions=regions))
            await eu.objects.set_document(OPERATOR, BUCKET, REPLICATION, document, deadline=soon())
            assert eu.meta.view.replication((await archive.open()).value.bucket).regions == expected
