"""A strongly consistent bucket in two regions with a witness."""

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from dwd.base.errors import Unavailable
from dwd.base.regions import RegionState
from dwd.base.strong_buckets import PactState
from dwd.regions.membership.core.config_changes import with_region
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import BUCKET, Site, World, federation
from tests.support.fakes.waiting import until
from tests.support.regions.replication import configure


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    async with federation(tmp_path, "eu", "us", "ap", witness="ap") as made:
        yield made


async def make_strong(world: World) -> None:
    await configure(world.sites[0], consistency="strong", survive_region=True)
    await until(
        lambda: all(
            (pact := site.meta.view.get_strong_config(BUCKET)) and pact.state is PactState.ACTIVE
            for site in world.sites[:2]
        )
    )


async def declare(site: Site, name: str, state: RegionState) -> None:
    await site.parts.paxos.change(
        lambda was: with_region(was, replace(was.region_by_name(name), state=state)), deadline=soon()
    )


def lose(world: World, kind: type) -> None:
    def meddle(_source: str, _target: str, request: Any) -> Any:
        if isinstance(request, kind):
            raise Unavailable("federation.unreachable", "lost")
        return request

    world.wires.meddle = meddle
