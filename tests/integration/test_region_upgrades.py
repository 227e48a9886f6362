"""Real regions of real wheels are upgraded one after the other, and work together meanwhile."""

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest

from dwctl.dev.cluster import fetch_http_status
from perf.upgrade.lab import Lab, outcome, stock
from perf.upgrade.wheels import NEXT, TAGGED, THIS
from tests.support.daemons.balancer import Writers, balancing
from tests.support.daemons.clients import content
from tests.support.daemons.federation import Federation, federation
from tests.support.daemons.harness import until
from tests.support.daemons.upgrading import await_release, eventually, obeying_switch, require_tag, versions
from tests.support.sampling import by_form

pytestmark = pytest.mark.campaign

ALONE = ("--waive", "backups", "--waive", "quorum", "--waive", "survival", "--waive", "error-budget")
"""A region of one node is away while that restarts."""
QUICKLY = (*ALONE, "--soak", "0s", "--drain", "0s", "--yes")


@contextmanager
def two_regions(root: Path, release: str, later: str) -> Iterator[tuple[Federation, Lab, Lab]]:
    slots = stock(release, later)
    with (
        obeying_switch(),
        federation(root, options=("--slots", str(slots), "--release", release)) as world,
    ):
        world.bucket("shop")
        yield world, Lab(root / "eu", slots), Lab(root / "us", slots)


def weight(region: Lab) -> int:
    with urlopen(f"http://{region.document['nodes'][0]['admin']}/health/weight", timeout=30) as answer:
        return int(json.load(answer)["percent"])


def await_status(region: Lab, what: str, holds: Callable[[Any], bool]) -> None:
    def look() -> bool:
        code, found = outcome(region.dwctl("upgrade", "regions", "status"))
        assert code == 0, found
        if found["job"]["state"] == "failed":
            pytest.fail(found["job"]["error"])
        assert holds(found), found
        return True

    eventually(what, look)


def await_gate(region: Lab, percent: int) -> None:
    await_status(region, f"{percent} % is awaited", lambda found: percent in [leg["awaits"] for leg in found["legs"]])


def exchange(world: Federation, key: str) -> None:
    """Each region writes an object, the other deletes it, and the first writes it again."""
    for here, there in (("eu", "us"), ("us", "eu")):
        name, body = f"{key}/{here}", content(key, 300_000)
        world.s3[here].put_object(Bucket="shop", Key=name, Body=body)
        world.arrives(there, "shop", name, body)
        world.s3[there].delete_object(Bucket="shop", Key=name)
        world.arrives(here, "shop", name, None)
        world.s3[here].put_object(Bucket="shop", Key=name, Body=b"again")
        world.arrives(there, "shop", name, b"again")


def test_clients_follow_the_weights_and_never_fail_when_both_regions_are_upgraded(tmp_path: Path) -> None:
    with (
        two_regions(tmp_path / "world", THIS, NEXT) as (world, eu, us),
        balancing(tmp_path, "regions", {"eu": eu.document["nodes"][0], "us": us.document["nodes"][0]}) as balancer,
    ):
        start = ("upgrade", "regions", "start", NEXT, "--hold", "4s", "--approve-at", "5,50", *QUICKLY, "--no-wait")
        assert "upgrade.not_allowed" in world.dwctl("eu", *start).err
        us.ask("upgrade", "regions", "allow", NEXT, *ALONE)
        with Writers(eu.document["s3"], balancer.url, "shop") as writers:
            writers.await_more(10)
            eu.ask(*start)
            for name, region in (("us", us), ("eu", eu)):
                await_release(region, NEXT)
                await_gate(eu, 5)
                sent = balancer.server(name)["stot"]
                writers.await_more(20)
                assert (balancer.server(name)["stot"], balancer.server(name)["weight"]) == (sent, "0")
                assert fetch_http_status(region.document["nodes"][0]["admin"], "/health/region") == 503
                eu.ask("upgrade", "regions", "approve", name, "5")
                await_gate(eu, 50)
                balancer.await_weight(name, 25)
                if name == "us":
                    us.ask("upgrade", "finalize", "--yes")
                    assert min(versions(us)) > max(versions(eu))
                    exchange(world, "mixed")
                eu.ask("upgrade", "regions", "approve", name, "50")
            await_status(eu, "the job is done", lambda found: found["job"]["state"] == "done")
        assert (writers.failed, weight(eu), weight(us)) == ([], 100, 100)
        for key, size in writers.written.items():
            for name in world.s3:
                world.arrives(name, "shop", key, content(key, size))


def test_region_leaves_the_tagged_release_while_the_other_is_down_and_they_meet_again(tmp_path: Path) -> None:
    require_tag()
    with two_regions(tmp_path / "world", TAGGED, THIS) as (world, eu, us):
        start = ("upgrade", "regions", "start", THIS, *QUICKLY)
        world.dev("kill", "us")
        assert "upgrade.region_unreachable" in world.dwctl("eu", *start).err
        alone = (*start, "--region", "eu")
        until("eu has missed us", lambda: "unhealthy" in world.dwctl("eu", "region", "health").out)
        assert "upgrade.no_stand_in" in world.dwctl("eu", *alone, "--dry-run").err
        eu.ask(*alone, "--force")
        eu.ask("upgrade", "finalize", "--yes")
        world.s3["eu"].put_object(Bucket="shop", Key="meanwhile", Body=b"new")

        world.dev("start", "us")
        world.arrives("us", "shop", "meanwhile", b"new")
        assert (set(us.releases().values()), weight(eu)) == ({TAGGED}, 100)
        assert min(versions(eu)) > max(versions(us))
        exchange(world, "mixed")


def test_regions_of_both_releases_seed_each_other_and_exchange_a_backlog(tmp_path):
    require_tag()
    sizes = {f"{number:02}": (100, 20_000, 20_000, 300_000)[number % 4] for number in range(by_form(short=12, long=40))}
    with two_regions(tmp_path / "world", TAGGED, THIS) as (world, eu, us):

        def write(region, bucket, prefix):
            for key, size in sizes.items():
                world.s3[region].put_object(Bucket=bucket, Key=prefix + key, Body=content(prefix + key, size))

        def await_copies(region, bucket, prefix):
            def count():
                return world.s3[region].list_objects_v2(Bucket=bucket, Prefix=prefix)["KeyCount"]

            until(f"{region} lists all of {bucket}/{prefix}", lambda: count() == len(sizes), seconds=120)
            for key, size in sizes.items():
                world.arrives(region, bucket, prefix + key, content(prefix + key, size))

        eu.activate("n1", THIS)
        await_release(eu, THIS)
        until("eu is finalized", lambda: world.dwctl("eu", "upgrade", "finalize", "--yes").good())
        assert min(versions(eu)) > max(versions(us))
        for here, there in (("eu", "us"), ("us", "eu")):
            bucket = world.bucket(f"made-in-{here}")
            world.dwctl(here, "geo", "bucket", bucket, "--regions", here, "--yes").good()
            write(here, bucket, "")
            world.dwctl(here, "geo", "bucket", bucket, "--regions", "all", "--yes").good()
            with world.apart("eu", "us"):
                write(here, "shop", here)
            await_copies(there, bucket, "")
            await_copies(there, "shop", here)
        for region in ("eu", "us"):
            world.dwctl(region, "geo", "sync", "--wait").good()
        world.dwctl("eu", "geo", "verify").good()


def test_returning_region_catches_up_with_a_region_of_the_tagged_release(tmp_path):
    require_tag()
    with two_regions(tmp_path / "world", TAGGED, THIS) as (world, eu, _):
        eu.activate("n1", THIS)
        await_release(eu, THIS)
        until("eu is finalized", lambda: world.dwctl("eu", "upgrade", "finalize", "--yes").good())
        world.dwctl("us", "geo", "bandwidth", "eu", "300KB/s").good()
        world.dev("kill", "eu")
        for number in range(25):  # they take longer than a region waits if it finds no other one serving
            world.s3["us"].put_object(Bucket="shop", Key=str(number), Body=content(str(number), 300_000))
        world.dev("start", "eu")
        address = eu.document["nodes"][0]["admin"]
        until("eu takes clients", lambda: fetch_http_status(address, "/health/region") == 200, seconds=180)
        assert world.s3["eu"].list_objects_v2(Bucket="shop")["KeyCount"] == 25
