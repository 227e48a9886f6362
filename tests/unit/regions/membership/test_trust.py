"""What a witness that lies cannot bring about, and what an honest one still can."""

from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from dwd.base.errors import Conflict, InvalidArgument, PermissionDenied, Unavailable
from dwd.base.ids import RegionId
from dwd.base.regions import FederationConfig, Invitation, RegionState
from dwd.base.strong_buckets import Pact
from dwd.meta.core.control.replication.commands import VoteOnCharter
from dwd.meta.core.control.replication.federation_config import encode_charter
from dwd.regions.failover.messages import AskStanding
from dwd.regions.membership.core.config_changes import MEMBERS_MAX, admit, invite, with_region
from dwd.regions.membership.messages import Ballot, Greeting
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import World, clusters
from tests.support.regions.failover import change, charter, label


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    async with clusters(tmp_path, "eu", "us", "ap", witness="ap") as made:
        await made.federate()
        yield made


def invite_sa(known: FederationConfig) -> FederationConfig:
    return invite(known, Invitation(token="t", name="sa", witness=False, priority=0, expires_unix_ms=10), 0)


def test_a_full_federation_issues_no_invitation() -> None:
    config = FederationConfig(identity="f", revision=1)
    for name in (f"r{number}" for number in range(MEMBERS_MAX)):
        config = invite(config, Invitation(token=name, name=name, witness=False, priority=0, expires_unix_ms=10), 0)
        config = admit(config, name, cluster=name, endpoints=("host:1",), authorities="")
    with pytest.raises(InvalidArgument, match="at most 32 regions"):
        invite_sa(config)


def forgeries(true: FederationConfig) -> Iterator[bytes]:
    (_, us, ap), following = true.regions, replace(true, revision=true.revision + 1)
    for region in (
        replace(ap, witness=False),
        replace(ap, witness=False, number=RegionId(4), name="sa"),
        replace(us, authorities=ap.authorities),
        replace(us, endpoints=ap.endpoints),
        replace(us, state=RegionState.REMOVED),
    ):
        yield encode_charter(with_region(following, region))
    yield encode_charter(invite_sa(following))
    yield encode_charter(
        replace(following, pacts=(Pact(bucket="b", identity=1, era=2, holders=(us.number, ap.number)),))
    )


async def test_no_request_of_a_witness_changes_the_roster(world: World) -> None:
    eu, _, ap = world.sites
    true = charter(eu)
    for forged in forgeries(true):
        asks: list[Any] = [
            Greeting(revision=2, charter=forged),
            Ballot(charter=forged, ballot=1),
            Ballot(charter=encode_charter(true), ballot=1, proposal=forged),
            AskStanding(charter=forged, towards=()),
        ]
        for ask in asks:
            with pytest.raises(Unavailable, match="only the witness ap"):
                await ap.parts.links.ask(eu.region, ask, deadline=soon())
    with pytest.raises(PermissionDenied):
        await change(ap, invite_sa)
    assert await change(eu, lambda same: same) == true


async def test_no_answer_of_a_witness_changes_the_roster(world: World) -> None:
    eu, _, ap = world.sites
    true, forged = charter(eu), next(forgeries(charter(eu)))
    world.wires.cut("eu", "us")
    await ap.meta.control(VoteOnCharter(revision=1, ballot=1, proposal=forged), deadline=soon())
    with pytest.raises(Unavailable, match="only the witness ap"):
        await change(eu, label("x"))
    await ap.parts.paxos.learn(forged, deadline=soon())
    for asking in (change(eu, label("x")), eu.parts.paxos.exchange_config(ap.region, true, deadline=soon())):
        with pytest.raises(Unavailable, match="only the witness ap"):
            await asking
    world.wires.heal()
    assert (await change(eu, label("x"))).region_by_name("ap").witness


async def test_an_older_roster_does_not_return_by_way_of_a_region_that_is_behind(world: World) -> None:
    eu, us, _ = world.sites
    world.wires.cut("eu", "us")
    await change(eu, invite_sa)
    with pytest.raises(Conflict, match="not a valid successor"):
        await eu.parts.paxos.learn(encode_charter(replace(charter(us), revision=9)), teller=us.region, deadline=soon())


async def test_an_operator_vouches_for_the_witness_when_the_proposer_is_lost(world: World) -> None:
    eu, us, _ = world.sites
    world.wires.cut("eu", "us")
    decided = await change(eu, invite_sa)
    with pytest.raises(Unavailable, match=r"affecting \['sa'\]") as refused:
        await us.parts.paxos.change(label("x"), believed="another", deadline=soon())
    fingerprint = refused.value.hint.split()[-1].strip("`")
    assert await us.parts.paxos.change(lambda same: same, believed=fingerprint, deadline=soon()) == decided
