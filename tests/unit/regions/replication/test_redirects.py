"""A region sends clients on to one that serves them, where the bucket says so."""

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.api.admin.regions import RegionSpec, set_region
from dwd.base.errors import InvalidArgument
from dwd.base.regions import RegionState
from dwd.regions.membership.core.config_changes import with_region
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import federation
from tests.support.regions.replication import configure, doors, refused


@pytest.mark.slow
async def test_clients_are_sent_on_when_a_region_is_closed_or_lacks_the_bucket(tmp_path: Path) -> None:
    async with federation(tmp_path, "eu", "us") as world, doors(world) as (_, door):
        us = world.sites[1]
        admin: Any = SimpleNamespace(regions=us.parts, deadline=soon)
        with pytest.raises(InvalidArgument, match="has an S3 URL"):
            await configure(us, redirect=True)
        with pytest.raises(InvalidArgument):
            await set_region(admin, "eu", RegionSpec(s3_url="https://eu\r\nx: y"))
        await set_region(admin, "eu", RegionSpec(s3_url="https://eu.example/"))
        closed = replace(us.region, state=RegionState.DRAINING)
        await us.parts.paxos.change(lambda charter: with_region(charter, closed), deadline=soon())
        refused(await door.call("PUT", "/bkt/k", b"1"), 503)
        await configure(us, redirect=True)
        refused(await door.call("PUT", "/bkt/k", b"1"), 307, "TemporaryRedirect", "<Endpoint>eu.example<")
        refused(await door.call("POST", "/bkt?delete", b"<Delete><Object><Key>k</Key></Object></Delete>"), 307)
        refused(await door.call("GET", "/bkt/k"), 404)
        await configure(us, regions=["eu"])
        for target in ("/bkt/a%20b/%C3%A4%3F?partNumber=1", "/bkt?prefix=a%2Bb"):
            answer = await door.call("GET", target)
            assert (answer.status, answer.headers["location"]) == (307, f"https://eu.example{target}")
