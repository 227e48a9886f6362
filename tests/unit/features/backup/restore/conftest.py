"""A cluster with a bucket and a repository, and a second cluster that can read that repository."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from dwd.base.ids import ClusterId
from tests.support.fakes.dr_node import dr_node
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.restore_site import OWNER, Site, kinds_of


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    async with dr_node(tmp_path / "old", kinds_of) as node:
        made = Site(node)
        await made.objects.create_bucket(OWNER, "photos", deadline=soon())
        await made.add_repository(tmp_path / "vault")
        yield made


@pytest.fixture
async def fresh(tmp_path: Path, site: Site) -> AsyncIterator[Site]:
    async with dr_node(tmp_path / "new", kinds_of, cluster=ClusterId("f" * 32)) as node:
        made = Site(node)
        await made.attach(site)
        yield made
