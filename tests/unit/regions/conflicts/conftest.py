"""Regions with conflicts, and an operator who calls the Conflicts service of one."""

from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.api.admin.rpc import conflicts
from dwd.meta.core.control.rows import Role
from dwd.pb.admin.v1 import conflicts_pb2
from dwd.regions.conflicts import worker
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.regions import BUCKET, Site, World, federation


@pytest.fixture(autouse=True)
def _eager(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(conflicts, "peer_of", lambda _: SimpleNamespace(name="ann"))
    monkeypatch.setattr(worker.Resolver, "idle_seconds", 0.02)
    monkeypatch.setattr(worker, "RETRY_MS_MIN", 10)


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    async with federation(tmp_path, "eu", "us") as made:
        yield made


def call(site: Site, method: str, *, role: Role = Role.ADMIN, **fields: Any) -> Any:
    context: Any = SimpleNamespace(
        meta=site.meta, regions=site.parts, clock=CLOCK, deadline=soon, role_of=lambda _: role
    )
    request = getattr(conflicts_pb2, f"{method}Request")(bucket=BUCKET, **fields)
    return getattr(conflicts.ConflictsServicer(context), method)(request, None)


async def clash(world: World, *writes: tuple[Site, str, bytes], **more: Any) -> None:
    """Makes the writes one after another while all regions are apart, and lets the regions meet."""
    names = [site.region.name for site in world.sites]
    for place, name in enumerate(names[:-1], start=1):
        world.wires.cut(name, *names[place:])
    for site, key, data in writes:
        await site.put(key, data, **more)
    world.wires.heal()
    await world.converge()


async def settled(world: World) -> None:
    """Returns once all regions agree, and no strategy has anything left to do for now."""

    async def done() -> bool:
        await world.converge()
        listed = [(await call(site, "ListConflicts")).conflicts for site in world.sites]
        return all(one.outlook.startswith(("expires", "needs")) for found in listed for one in found)

    await world.eventually(done, "strategies that are done")
    await world.converge()


async def everywhere(world: World, key: str, **more: Any) -> bytes | None:
    (held,) = {await site.get(key, **more) for site in world.sites}
    return held
