"""How the nodes of a region notice that it was out of service, and what they tell a returning region."""

import asyncio
from types import SimpleNamespace

import pytest

from dwd.base.errors import Unavailable
from dwd.base.regions import Federation, FederationConfig, Region
from dwd.regions.failover import presence
from dwd.regions.failover.catch_up import AskReturnStatus, CatchUp
from dwd.regions.failover.core.balancer_probes import BalancerProbes
from dwd.regions.failover.presence import Presence, ServiceRecord

EU, US = Region(number=1, name="eu"), Region(number=2, name="us")
FEDERATION = Federation(own=EU, charter=FederationConfig(identity="f", revision=1, regions=(EU, US)))


def list_cuts(probes, *, silent_from, seconds=400):
    """Returns the seconds in which a node counts as cut off."""
    watch, cuts = BalancerProbes(), []
    for now in range(seconds):
        if watch.check_cut(now, reaches_peer=now < silent_from):
            cuts.append(now)
        if now in probes:
            watch.note_probe(now)
    return cuts


def test_uplink_is_cut_from_when_probes_and_peers_are_missing_until_the_next_probe():
    assert list_cuts({*range(0, 21, 2), *range(300, 400, 2)}, silent_from=22) == list(range(25, 301))


@pytest.mark.parametrize(
    ("probes", "silent_from"),
    [((), 0), ((10, 11, 12), 12), (range(0, 400, 2), 20), (range(0, 400, 30), 20), (range(20), 400), (range(20), 100)],
    ids=["no balancer", "by hand", "link alone", "slow balancer", "balancer alone", "balancer removed"],
)
def test_uplink_is_not_cut(probes, silent_from):
    assert not list_cuts(probes, silent_from=silent_from)


def test_balancer_that_probes_in_bursts_causes_one_return_at_most():
    assert max(list_cuts({now for now in range(400) if now % 30 < 8}, silent_from=0)) == 30


class Site:
    """The clock and the control group of one region."""

    def __init__(self, nodes):
        self.seconds, self.step_ms, self.record = 1000.0, 0, ServiceRecord()
        topology = SimpleNamespace(nodes=range(nodes))
        self.view = SimpleNamespace(federation=lambda: FEDERATION, topology=lambda: topology)
        self.freshness = SimpleNamespace(is_fresh=lambda: True)

    def monotonic(self):
        return self.seconds

    def unix_ms(self):
        return int(self.seconds * 1000) + self.step_ms

    async def update(self, _name, change):
        self.record = change(self.record)
        return self.record

    def add_node(self):
        node = Presence(self, self, self.monotonic)
        node.records, node.read_local = self, lambda: self.record
        return node

    async def serve(self, *nodes, seconds=4):
        for _ in range(seconds):
            self.seconds += 1
            for node in nodes:
                node._note_service(FEDERATION)
                await node.work()
            await asyncio.sleep(0)


async def test_step_of_the_wall_clock_is_no_outage():
    site = Site(nodes=1)
    await site.serve(node := site.add_node())
    site.step_ms = 3_600_000
    assert node.is_confirmed()


@pytest.mark.parametrize(("stall", "is_brief"), [(4, True), (60, False)])
async def test_only_a_short_stall_begins_a_return_with_a_time_limit(stall, is_brief):
    site = Site(nodes=1)
    await site.serve(node := site.add_node())
    assert not site.record.latest.is_brief
    site.record, site.seconds = ServiceRecord(taken=1, confirmed=1), site.seconds + stall
    await site.serve(node)
    assert (site.record.confirmed, site.record.latest.is_brief) == (2, is_brief)


@pytest.mark.parametrize("is_served", [True, False])
async def test_unready_node_answers_for_its_region_only_while_another_node_serves(is_served, monkeypatch):
    async def is_open(_federation):
        return True

    monkeypatch.setattr(presence, "TICK_SECONDS", 0)
    site, handlers = Site(nodes=3), {}
    catch_up = CatchUp(
        meta=site, links=SimpleNamespace(serve=handlers.__setitem__), gate=None, accounts=None, clock=site
    )
    catch_up.presence, catch_up.is_open = site.add_node(), is_open
    await site.serve(other := site.add_node())
    asking = handlers[AskReturnStatus](US, AskReturnStatus())
    answer, _ = await asyncio.gather(asking, site.serve(*[other] * is_served), return_exceptions=True)
    assert answer.is_open if is_served else isinstance(answer, Unavailable)
