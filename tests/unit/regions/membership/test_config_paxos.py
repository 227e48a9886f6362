"""Regions decide their charter."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from dwd.base.errors import AlreadyExists, PermissionDenied, Unavailable
from dwd.base.regions import FederationConfig, Invitation, RegionState
from dwd.regions.membership.core.config_changes import admit, invite, with_region
from dwd.regions.membership.messages import Ballot, Greeting
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import World, clusters
from tests.support.regions.failover import change, label


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    async with clusters(tmp_path, "eu", "us", "ap", witness="ap") as made:
        await made.federate()
        yield made


def remove_us(charter: FederationConfig) -> FederationConfig:
    return with_region(charter, replace(charter.region_by_number(2), state=RegionState.REMOVED))


async def test_no_change_is_lost_when_all_regions_propose_at_once(world: World) -> None:
    await asyncio.gather(*(change(site, label(site.region.name)) for site in world.sites))
    last = await change(world.sites[0], lambda charter: charter)
    assert (last.region_by_name("eu").labels, last.revision) == (("ap", "eu", "us"), 4)


async def test_majority_decides_and_the_minority_is_told_who_is_missing(world: World) -> None:
    eu, us, _ = world.sites
    world.wires.cut("us", "eu", "ap")
    with pytest.raises(Unavailable, match=r"2 of 3 regions.*ap.*eu"):
        await change(us, label("minority"))
    await change(eu, label("majority"))
    world.wires.heal()
    assert (await change(us, label("later"))).region_by_name("eu").labels == ("later", "majority")


async def test_decision_stands_when_only_its_proposer_heard_of_it(world: World) -> None:
    eu, us, _ = world.sites

    def no_news(by: str, to: str, request: object) -> object:
        if isinstance(request, Greeting) or (isinstance(request, Ballot) and (by, to) == ("eu", "us")):
            raise Unavailable("test.cut", "it was lost")
        return request

    world.wires.meddle = no_news
    await change(eu, label("first"))
    world.wires.cut("eu", "us", "ap")
    later = await change(us, label("second"))
    assert (later.region_by_name("eu").labels, later.revision) == (("first", "second"), 3)


async def test_one_of_two_regions_goes_on_alone_and_the_other_learns_its_fate(tmp_path: Path) -> None:
    async with clusters(tmp_path, "eu", "us") as world:
        await world.federate()
        eu, us = world.sites
        before = await us.parts.paxos.read_federation(deadline=soon())
        world.wires.cut("eu", "us")
        with pytest.raises(Unavailable):
            await change(eu, remove_us)
        await change(eu, remove_us, without=us.region.number)
        world.wires.heal()
        await us.parts.gossip.gossip_with_all(before)
        with pytest.raises(PermissionDenied, match=r"federation\.removed"):
            await change(us, label("back"))


async def test_rotation_of_an_authority_is_told_which_regions_have_not_heard(world: World) -> None:
    world.wires.cut("us", "eu")
    assert await world.sites[0].parts.gossip.publish_authorities() == ("us",)


def test_invitation_admits_one_cluster_under_a_name_that_is_free() -> None:
    invitation = Invitation(token="t", name="us", witness=False, priority=0, expires_unix_ms=10)
    join = partial(admit, token="t", endpoints=("us:7410",), authorities="")
    joined = join(invite(FederationConfig(identity="f", revision=1), invitation, 0), cluster="first")
    assert join(joined, cluster="first") == joined
    with pytest.raises(PermissionDenied):
        join(joined, cluster="second")
    with pytest.raises(AlreadyExists):
        invite(joined, replace(invitation, token="other"), 0)
