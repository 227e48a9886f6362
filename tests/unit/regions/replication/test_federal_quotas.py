"""Quotas over all regions."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.api.admin.rpc.lifecycle import read_quota, set_quota
from dwd.meta.core.control.commands import Holder
from dwd.objects import quotas
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.regions import USER, federation
from tests.support.fakes.waiting import PATIENCE_SECONDS
from tests.support.regions.replication import configure, doors, refused


async def test_each_object_of_a_user_counts_once_wherever_it_lies(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def used() -> list[tuple[int, int]]:
        await world.converge()
        views = [await read_quota(one, Holder.USER, USER.user, all_regions=True) for one in admins]
        return [(view.bytes, view.objects) for view in views]

    for name, value in {"FRESH_SECONDS": 0, "REST_SHARE": 0, "LOOK_SECONDS": PATIENCE_SECONDS}.items():
        monkeypatch.setattr(quotas, name, value)
    async with federation(tmp_path, "eu", "us") as world, doors(world) as (eu, us):
        admins: list[Any] = [
            SimpleNamespace(meta=one.meta, regions=one.parts, clock=CLOCK, deadline=soon) for one in world.sites
        ]
        await set_quota(admins[0], Holder.USER, USER.user, {"bytes": 100}, all_regions=True)
        for target, size in (("/both", 0), ("/both/old", 10), ("/bkt/k", 5)):
            await eu.call("PUT", target, bytes(size))
        assert await used() == [(15, 2)] * 2
        await configure(world.sites[0], regions=["eu"])
        await world.converge()
        await eu.call("PUT", "/bkt/k", bytes(60))
        assert await used() == [(70, 2)] * 2
        refused(await us.call("PUT", "/both/k", bytes(31)), 403, "QuotaExceeded")

        world.wires.cuts.add(("us", "eu"))  # what eu sends arrives, and is sent again and again
        assert (await read_quota(admins[1], Holder.USER, USER.user, all_regions=True)).uncounted == 1
        for number, door in enumerate((us, eu)):
            await door.call("DELETE", "/both/old")
            refused(await door.call("PUT", f"/both/{number}", bytes(41)), 403)
            assert (await door.call("PUT", f"/both/{number}", bytes(40))).status == 200
        world.wires.heal()
        assert await used() == [(140, 3)] * 2
