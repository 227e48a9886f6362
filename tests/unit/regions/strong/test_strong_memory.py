"""Voters that start anew, and cannot know whether their disks are old. `tests/sim/strong` gives them old ones."""

import sys
from pathlib import Path

import pytest

from dwd.base.errors import InvalidArgument, PermissionDenied
from dwd.base.regions import Region
from dwd.meta.core.shard.strong.rows import KeyVote
from dwd.regions.strong import vote_recovery
from dwd.regions.strong.core.decrees import is_chosen
from dwd.regions.strong.messages import AskMemory, AskVote
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.regions import BUCKET, Site, World, federation
from tests.support.regions.replication import configure, doors, refused, without
from tests.support.regions.strong import make_strong, world

__all__ = ["world"]


def restart(site: Site) -> None:
    """Leaves the node as it is after a start, once nobody has vouched for it in time."""
    for era in (recalls := site.parts.strong._memory._recalls):
        recalls[era] = vote_recovery._RecoveryState(doubted=sys.maxsize)


async def relearned(world: World, site: Site, node: vote_recovery.VoteRecovery | None = None) -> None:
    async def is_sure() -> bool:
        site.workers.wake(vote_recovery.VoteRecovery.name)
        pact = world.sites[0].meta.view.get_strong_config(BUCKET)
        return pact is not None and not await (node or site.parts.strong._memory).find_blocker(pact)

    await world.eventually(is_sure)


async def test_a_restarted_voter_waits_for_a_lost_one_until_an_operator_names_that(world: World) -> None:
    eu, us, ap = world.sites
    await make_strong(world)
    await eu.put("k", b"1")
    without(world, "us")
    await relearned(world, eu, vote_recovery.VoteRecovery(meta=eu.meta, quorums=eu.parts.strong._quorums, clock=CLOCK))
    restart(ap)
    async with doors(world) as (here, *_):
        refused(await here.call("GET", "/bkt/k", b"", {}), 503, "dwctl geo bucket bkt")
    assert "ap: the region has restarted" in (await configure(eu)).strong.absent
    with pytest.raises(InvalidArgument, match="specify a voter"):
        await configure(eu, relearn_without=["mars"])
    (pact,) = eu.parts.strong._quorums.federation().charter.pacts
    request = AskMemory(bucket=BUCKET, era=pact.era, without=(us.region.number,))
    with pytest.raises(PermissionDenied):
        await ap.parts.links.ask(eu.region, request, deadline=soon())
    await configure(eu, relearn_without=["us"])
    await relearned(world, ap)
    assert await eu.get("k") == b"1"


async def test_an_answer_is_not_counted_when_its_voter_has_relearned_since(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with federation(tmp_path, "eu", "us") as two:
        (eu, us), handlers = two.sites, two.wires.ends["us"]._handlers
        await configure(eu, consistency="strong")
        assert await eu.get("k") is None
        honest, answers = handlers[AskVote], []

        async def answer_late(sender: Region, request: AskVote) -> object:
            answers.append(await honest(sender, request))
            if len(answers) == 1:
                restart(us)
                await relearned(two, us)
            return answers[-1]

        monkeypatch.setitem(handlers, AskVote, answer_late)
        assert await eu.get("k") is None
        assert len(answers) > 1


def test_a_decree_proves_nothing_when_it_is_below_the_promise_of_its_voter() -> None:
    accepted = KeyVote(promised=1, accepted=1)
    assert is_chosen([accepted, accepted])
    assert not is_chosen([accepted, KeyVote(promised=2, accepted=1)])
