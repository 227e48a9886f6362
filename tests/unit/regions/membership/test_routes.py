"""Regions learn each other's listeners, and warn of the loss of the last one that another region reaches."""

from dataclasses import replace
from itertools import cycle
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from dwd.api.admin.rpc.what_if import make_endpoint_finding
from dwd.base.ids import NodeId, RegionId, hex_id
from dwd.base.json_form import to_json
from dwd.base.loss_outcomes import describe_outcome
from dwd.base.regions import Federation, FederationConfig, Region
from dwd.base.replication import Consistency, Replication
from dwd.cluster.decommission.endpoint_loss import judge_endpoint_loss, warn_of_endpoint_loss
from dwd.cluster.survival.core.verdict import Outcome, Verdict
from dwd.cluster.survival.rpc.verdicts import encode_verdict
from dwd.meta.core.control.commands import SetSetting
from dwd.meta.core.control.rows import Liveness, NodeStanding
from dwd.meta.region_routes import (
    INBOUND,
    LISTENERS,
    UNIDENTIFIED,
    InboundRoutes,
    Listener,
    OutboundRoutes,
    Route,
    read_inbound_routes,
)
from dwd.regions.membership.messages import AskListeners, ListenerAddresses
from dwd.regions.membership.route_finder import (
    CHECK_SECONDS,
    REMEMBER_SECONDS,
    RouteFinder,
    _select_dialable,
    update_routes,
)
from dwd.regions.settings import FALLBACK_ENDPOINTS
from dwd.runtime.config.values import Address
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.regions import federation

N1, N2, N3 = map(NodeId, (1, 2, 3))
ADDRESSES = {node: f"10.0.0.{node}:7410" for node in (N1, N2, N3)}
DIRECT = {node: Route(address=address, node=node) for node, address in ADDRESSES.items()}
OFFERED = tuple(DIRECT.values())
TUNNEL = Route(address="tunnel:7410", node=N1)
EU = Region(number=RegionId(1), name="eu", endpoints=(ADDRESSES[N1],))


def test_only_addresses_that_have_answered_become_fallbacks() -> None:
    routes = update_routes(OutboundRoutes(), OFFERED, EU.endpoints, [DIRECT[N1], DIRECT[N2]])
    assert routes.fallbacks == (DIRECT[N2],)


def test_fallback_outlasts_an_outage_but_not_its_withdrawal() -> None:
    known = update_routes(OutboundRoutes(), OFFERED, EU.endpoints, list(DIRECT.values()))
    assert update_routes(known, OFFERED, EU.endpoints, []) == known
    assert update_routes(known, OFFERED[:2], EU.endpoints, []).fallbacks == (DIRECT[N2],)
    assert update_routes(known, (), EU.endpoints, [DIRECT[N1]]).fallbacks == ()


def test_node_behind_a_tunnel_is_never_dialed_directly() -> None:
    assert not update_routes(OutboundRoutes(), OFFERED, [TUNNEL.address], [DIRECT[N1]]).fallbacks
    known = update_routes(OutboundRoutes(), OFFERED, [TUNNEL.address], [TUNNEL, DIRECT[N1], DIRECT[N2]])
    assert update_routes(known, OFFERED, [TUNNEL.address], [DIRECT[N1], DIRECT[N2]]).fallbacks == (DIRECT[N2],)


def test_offered_addresses_are_checked_and_bounded() -> None:
    many = [Route(address=f"10.0.1.{number}:7410", node=N1) for number in range(50)]
    bad = [Route(address=address, node=N1) for address in ("127.0.0.1:7410", "[::1]:7410", "unix:/run/x")]
    assert _select_dialable([*bad, *many], EU) == tuple(many[:8])


def build_view(listeners, *reached, down=(), drained=(), others=("us",), is_proxied=False):
    """Returns the view of region eu, which has three nodes and the quorum bucket `orders`."""
    regions = (EU, *(Region(number=RegionId(number), name=name) for number, name in enumerate(others, start=2)))
    records = {f"{LISTENERS}/{hex_id(node)}": Listener(address=address) for node, address in listeners.items()}
    records |= {f"{INBOUND}/{each.number}": InboundRoutes(routes=reached, is_proxied=is_proxied) for each in regions}
    nodes = [
        SimpleNamespace(
            node=node,
            name=f"n{node}",
            liveness=Liveness.DOWN if node in down else Liveness.UP,
            standing=NodeStanding.DRAINED if node in drained else NodeStanding.ACTIVE,
            addresses=SimpleNamespace(grpc=f"10.0.0.{node}:7400"),
        )
        for node in ADDRESSES
    ]
    return Mock(
        federation=lambda: Federation(own=EU, charter=FederationConfig(identity="f", revision=1, regions=regions)),
        topology=lambda: SimpleNamespace(nodes=nodes, settings=()),
        find_record=lambda path: SimpleNamespace(body=to_json(records[path])) if path in records else None,
        buckets_with_document=lambda _: ("logs", "orders"),
        replication=lambda name: Replication(consistency=Consistency.QUORUM) if name == "orders" else Replication(),
        get_strong_config=lambda _: None,
    )


def test_only_listener_is_named_with_its_effects_and_the_remedy() -> None:
    view = build_view({N1: ADDRESSES[N1], N2: "", N3: ""})
    (finding,) = judge_endpoint_loss(view, {N1})
    assert "the only endpoint of eu for us (10.0.0.1:7410) would go with n1" in finding.text
    assert "replication from us to eu would stop" in finding.text
    assert finding.text.endswith("a quorum of regions: orders")
    assert 'on n2, after adding regions = "10.0.0.2:7410"' in finding.commands[0]
    assert finding.commands[1].startswith("dwctl region set eu --endpoint 10.0.0.1:7410 --endpoint 10.0.0.2:7410 #")
    assert (
        describe_outcome(encode_verdict(Verdict(findings=(make_endpoint_finding(finding),))))
        == "replication stops, recoverable"
    )
    assert not judge_endpoint_loss(view, {N2, N3})


@pytest.mark.parametrize(
    ("stopped", "down", "is_cut"),
    [({N1}, (), False), ({N2}, (), False), ({N1, N2}, (), True), ({N2}, (N1,), True), ({N1, N3}, (), False)],
)
def test_listener_counts_only_if_the_other_region_has_reached_it(stopped, down, is_cut) -> None:
    assert bool(judge_endpoint_loss(build_view(ADDRESSES, DIRECT[N1], DIRECT[N2], down=down), stopped)) == is_cut


def test_plan_counts_a_drained_node_as_off() -> None:
    assert not warn_of_endpoint_loss(build_view(ADDRESSES, DIRECT[N1], DIRECT[N2]), {N1})
    (warning,) = warn_of_endpoint_loss(build_view(ADDRESSES, DIRECT[N1], DIRECT[N2], drained=(N2,)), {N1})
    assert "would go with n1, n2" in warning
    assert "--endpoint 10.0.0.3:7410" in warning


def test_quorum_of_three_regions_outlasts_one() -> None:
    (finding,) = judge_endpoint_loss(build_view(ADDRESSES, DIRECT[N1], others=("us", "ap")), {N1})
    assert "orders" not in finding.text


def test_outcome_is_unknown_if_the_endpoint_may_lead_to_the_lost_node() -> None:
    (finding,) = judge_endpoint_loss(build_view(ADDRESSES, replace(TUNNEL, node=UNIDENTIFIED)), {N1})
    assert make_endpoint_finding(finding).outcome is Outcome.UNKNOWN


def test_finding_is_cautious_about_an_address_that_is_no_listener() -> None:
    (finding,) = judge_endpoint_loss(build_view(ADDRESSES, TUNNEL), {N1})
    assert "may go with n1, unless a load balancer" in finding.text
    (finding,) = judge_endpoint_loss(build_view({N1: ADDRESSES[N1], N2: "", N3: ""}, TUNNEL), {N1})
    assert "would go with n1;" in finding.text


def test_remedy_names_region_proxies_where_they_replace_the_endpoints() -> None:
    (finding,) = judge_endpoint_loss(build_view(ADDRESSES, TUNNEL, is_proxied=True), {N1})
    assert ["region_proxies" in command for command in finding.commands] == [True]


class ScriptedDialer:
    """Links between regions in memory, on which only the addresses in `nodes` answer."""

    def __init__(self, links, nodes, proxies=()) -> None:
        self.ask, self.serve, self.nodes, self.proxies = links.ask, links.serve, nodes, proxies

    def list_configured_addresses(self, region):
        return self.proxies or region.endpoints

    async def identify_node(self, _region, address, _seconds):
        return self.nodes.get(address)


@pytest.mark.slow
async def test_fallback_is_learned_stored_reported_and_can_be_turned_off(tmp_path) -> None:
    async with federation(tmp_path, "eu", "us") as world:
        eu, us = world.sites
        node = eu.meta.view.topology().nodes[0].node
        answering = {"eu:7410": NodeId(node + 1), ADDRESSES[N2]: node}

        def start(site, **options):
            dialer = ScriptedDialer(world.wires.ends[site.region.name], answering, **options)
            return RouteFinder(node=site.meta.view.topology().nodes[0].node, meta=site.meta, links=dialer, clock=CLOCK)

        in_eu, in_us = start(eu), start(us)
        in_eu.listener = Address(host="10.0.0.2", port=7410)
        await in_eu.work()
        await in_us.work()
        assert {route.address for route in read_inbound_routes(eu.meta.view, us.region.number).routes} == set(answering)
        assert start(us).list_fallbacks(eu.region) == [ADDRESSES[N2]]
        assert not start(us, proxies=["proxy:1"]).list_fallbacks(eu.region)

        await eu.meta.control(SetSetting(name=FALLBACK_ENDPOINTS.name, value="off"), deadline=soon())
        await in_us.work()
        assert not in_us.list_fallbacks(eu.region)
        assert [route.address for route in read_inbound_routes(eu.meta.view, us.region.number).routes] == ["eu:7410"]


class Checks:
    """A leader whose checks of region eu run on a clock of their own. `answer` says which node is at an address."""

    def __init__(self, offered, answer) -> None:
        self.now, self.dialed, self.stored, self.reports = 0.0, [], [], []
        self._offered, self._answer, region = offered, answer, replace(EU, endpoints=(TUNNEL.address,))
        view = Mock(
            federation=lambda: Mock(other_regions=lambda: [region]),
            topology=lambda: Mock(nodes=(), setting=lambda _: None),
            find_record=lambda _: SimpleNamespace(body=to_json(self.stored[-1])) if self.stored else None,
        )
        meta = Mock(view=view)
        links = Mock(ask=self._ask, identify_node=self._identify, list_configured_addresses=lambda _: region.endpoints)
        self._finder = finder = RouteFinder(node=N1, meta=meta, links=links, clock=Mock(monotonic=lambda: self.now))
        finder._listeners, finder._remove_stale_records = AsyncMock(), AsyncMock()
        finder._are_fallbacks_allowed = lambda: True
        finder._outbound = Mock(put=AsyncMock(side_effect=lambda _, routes: self.stored.append(routes)))

    async def run(self, seconds) -> None:
        for _ in range(int(seconds / CHECK_SECONDS)):
            await self._finder.work()
            self.now += CHECK_SECONDS

    async def _ask(self, _region, request, **_):
        if not isinstance(request, AskListeners):
            self.reports.append(request)
        return ListenerAddresses(listeners=self._offered)

    async def _identify(self, _region, address, _seconds):
        self.dialed.append(address)
        return self._answer(address)


async def test_checks_skip_a_node_behind_an_endpoint_and_back_off_from_a_silent_listener() -> None:
    nodes = {TUNNEL.address: N1, ADDRESSES[N2]: N2}
    checks = Checks(OFFERED, nodes.get)
    await checks.run(300)
    assert [checks.dialed.count(address) for address in ADDRESSES.values()] == [0, 60, 6]
    nodes[ADDRESSES[N3]] = N3
    await checks.run(300)
    assert checks.stored[-1].fallbacks == (DIRECT[N2], DIRECT[N3])


async def test_nodes_behind_a_load_balancer_are_kept_until_they_expire() -> None:
    turns = cycle([N1] * 3 + [N2] * 3 + [N3] * 3)
    checks = Checks(OFFERED, lambda address: next(turns) if address == TUNNEL.address else None)
    await checks.run(2 * REMEMBER_SECONDS)
    assert (len(checks.stored), len(set(checks.reports))) == (3, 3)
    assert [route.node for route in checks.reports[-1].routes] == [N1, N2, N3]
    turns = cycle([N1])
    await checks.run(REMEMBER_SECONDS + CHECK_SECONDS)
    assert checks.reports[-1].routes == (TUNNEL,)
