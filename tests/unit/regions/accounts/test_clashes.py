"""Regions that do not reach each other make a bucket of the same name."""

from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from dwd.api.admin.rpc.regions import RegionsServicer
from dwd.base.errors import Conflict
from dwd.base.formats.classification import CLASSIFICATION
from dwd.base.versions import Versioning
from dwd.meta.core.control.commands import CreateUser
from dwd.meta.core.control.replication.commands import SumAccounts
from dwd.objects.values import Caller
from dwd.pb.admin.v1 import regions_pb2 as pb
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import BUCKET, USER, Site, World, clusters
from tests.support.regions.accounts import do, document, heal, short_timeouts

__all__ = ["short_timeouts"]
ANN = Caller(user="ann", access_key="", admin=False)


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    """Three regions. The first two are cut off from each other, and the third reaches the second."""
    async with clusters(tmp_path, "eu", "us", "ap") as made:
        await made.federate()
        await do(made.sites[0], CreateUser(name="ann"))
        await made.converge()
        made.wires.cut("eu", "us", "ap")
        yield made


async def make_both(world: World, second_owner: Caller = USER) -> None:
    for site, owner in zip(world.sites, (USER, second_owner), strict=False):
        await site.objects.create_bucket(owner, BUCKET, deadline=soon())
        for key in (site.region.name, "both"):
            await site.put(key, site.region.name.encode())
    await world.eventually(lambda: world.sites[2].get("both"))


async def clash_is_known(world: World) -> None:
    world.wires.heal()
    for site in world.sites[1:]:
        await world.eventually(
            lambda site=site: site.parts.accounts.has_same_accounts(world.sites[0].region, deadline=soon())
        )
        assert (await site.meta.read(SumAccounts(), deadline=soon())).unsettled


async def merge(site: Site, *, dry_run: bool = False) -> pb.MergeBucketReply:
    context = SimpleNamespace(meta=site.meta, regions=site.parts, deadline=soon)
    return await RegionsServicer(context).MergeBucket(pb.MergeBucketRequest(bucket=BUCKET, dry_run=dry_run), None)


async def contents(world: World) -> set[tuple[object, ...]]:
    found = set()
    for site in world.sites:
        row = site.meta.view.bucket(BUCKET)
        found.add((row.owner, await site.get("eu"), await site.get("us"), await site.get("both")))
    return found


@pytest.mark.slow
async def test_they_become_one_when_one_owner_made_both(world: World) -> None:
    await make_both(world)
    for site, versioning in zip(world.sites, (Versioning.SUSPENDED, Versioning.ENABLED), strict=False):
        await site.objects.set_versioning(USER, BUCKET, versioning, deadline=soon())
    await world.sites[1].put("versioned", b"v")
    await heal(world)
    assert await contents(world) == {("u", b"eu", b"us", b"us")}
    eu = world.sites[0]
    assert (await eu.get("versioned"), eu.rows("SELECT size FROM displaced")) == (b"v", [(2,)])
    assert {site.meta.view.bucket(BUCKET).versioning for site in world.sites} == {Versioning.ENABLED}


@pytest.mark.parametrize(("keeper", "owner", "cors"), [(0, "u", b"eu"), (1, "ann", None)])
@pytest.mark.slow
async def test_an_operator_chooses_whose_owner_and_settings_stay(
    world: World, keeper: int, owner: str, cors: bytes | None
) -> None:
    await make_both(world, ANN)
    await do(world.sites[0], document("cors", b"eu"))
    for site in world.sites[:2]:
        await do(site, document("notification", b"hook"))
    await clash_is_known(world)
    (other,) = (await merge(world.sites[keeper], dry_run=True)).merged
    assert (other.made_in, list(other.differences)) == (("us", "eu")[keeper], ["cors", "owner", "owner-grant"])
    assert await world.sites[0].get("us") is None
    await merge(world.sites[keeper])
    await world.converge()
    assert await contents(world) == {(owner, b"eu", b"us", b"us")}
    assert {site.meta.view.documents(BUCKET).get("cors") for site in world.sites} == {cors}
    assert ["notification" in site.meta.view.documents(BUCKET) for site in world.sites[:2]] == [not keeper, keeper]
    with pytest.raises(Conflict, match="does not conflict with a bucket"):
        await merge(world.sites[keeper])


@pytest.mark.slow
async def test_the_older_stays_when_two_operators_merge_against_each_other(world: World) -> None:
    await make_both(world, ANN)
    await clash_is_known(world)
    world.wires.cut("eu", "us", "ap")
    for site in world.sites[:2]:
        await merge(site)
    await heal(world)
    assert await contents(world) == {("u", b"eu", b"us", b"us")}


@pytest.mark.slow
async def test_classes_of_either_bucket_stay(world: World) -> None:
    await make_both(world)
    for site, name in zip(world.sites, (b"phi", b"pci"), strict=False):
        await do(site, document(CLASSIFICATION, b'{"labels":[{"data_class":"%s"}]}' % name))
    await clash_is_known(world)
    await merge(world.sites[0])
    await world.converge()
    assert {site.meta.view.classification(BUCKET).possible_classes() for site in world.sites} == {
        frozenset({"phi", "pci"})
    }


@pytest.mark.parametrize("kind", [CLASSIFICATION, "object-lock"])
@pytest.mark.slow
async def test_no_protection_is_merged_away(world: World, kind: str) -> None:
    """No release can read that classification, so the name's protections do not have it."""
    await make_both(world)
    await do(world.sites[1], document("versioning", b"enabled"), document(kind, b"[]"))
    await clash_is_known(world)
    with pytest.raises(Conflict, match=f"different object protections: {kind}"):
        await merge(world.sites[0])
