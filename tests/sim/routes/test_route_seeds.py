"""One world with broken links in every test run, and what others have found. `make sim-routes` runs many more."""

import asyncio
from collections.abc import Iterable
from contextvars import copy_context
from itertools import pairwise, permutations

import pytest

from dwd.base.ids import NodeId
from dwd.net.rpc.routes.table import DIRECT, Route
from tests.sim.network import Endpoint
from tests.sim.routes.network import Link, RoutedNetwork, SimRoutes
from tests.sim.routes.world import RouteWorld, route_plan
from tests.sim.world import run
from tests.support.fakes.virtual_time import Life, SeededRng, run_mortally

A, B, C, D, E = NODES = tuple(map(NodeId, range(1, 6)))


@pytest.mark.slow
def test_promises_hold_when_links_are_broken() -> None:
    outcome = run(route_plan(1, seconds=5), RouteWorld)
    assert not outcome.violations, "again: python -m tests.sim.routes.run --seed 1 --seconds 5"
    assert outcome.counts["routes changed"]


def table_of_a() -> SimRoutes:
    network = RoutedNetwork(asyncio.get_running_loop(), SeededRng())
    network.endpoints = {node: Endpoint(node, Life(), copy_context()) for node in NODES}
    network.routes = {node: SimRoutes(network, endpoint) for node, endpoint in network.endpoints.items()}
    return network.routes[A]


async def leave(routes: SimRoutes, links: Iterable[Link], *, missed: Iterable[NodeId], seconds: float) -> None:
    routes.network.barred = set(permutations(NODES, 2)) - set(links)
    for node in missed:
        routes.schedule_probe(node, suddenly=True, tells=False)
    await asyncio.sleep(seconds)


@pytest.mark.parametrize(("handshake_seconds", "seconds"), [(0.02, 0.9), (0.1, 1.8)])
def test_far_end_of_a_line_is_found_in_time(handshake_seconds, seconds, monkeypatch) -> None:
    monkeypatch.setattr("tests.sim.routes.network.HANDSHAKE_SECONDS", (handshake_seconds, handshake_seconds))

    async def play() -> None:
        await leave(routes := table_of_a(), pairwise(NODES), missed=(C, D, E), seconds=seconds)
        assert routes.detours() == {C: Route(via=B), D: Route(via=C), E: Route(via=D)}

    run_mortally(play())


def test_lost_nodes_are_looked_for_at_once_when_one_of_them_is_back() -> None:
    async def play() -> None:
        await leave(routes := table_of_a(), (), missed=(B, C), seconds=2.5)
        routes.schedule_probe(C, suddenly=False)
        await leave(routes, pairwise(NODES), missed=(B,), seconds=1)
        assert routes.detours() == {C: Route(via=B)}

    run_mortally(play())


def test_connection_moves_when_the_route_to_its_intermediary_does() -> None:
    async def play() -> None:
        await leave(routes := table_of_a(), ((A, B), (B, C)), missed=(C,), seconds=1)
        assert routes.to(C).carries()
        await leave(routes, ((A, D), (D, B), (B, C)), missed=(B,), seconds=1)
        assert routes.to(C).carries()

    run_mortally(play())


@pytest.mark.parametrize(("connects", "detours"), [(True, 0), (False, 3)])
def test_route_is_kept_when_its_open_connection_works_and_a_new_one_is_only_late(connects, detours) -> None:
    async def play() -> None:
        routes = table_of_a()

        async def answers(_node: NodeId, route: Route, **_: bool) -> bool:
            await asyncio.sleep(1.2 if route == DIRECT else 0.02)  # a lost SYN costs a second
            return connects or route != DIRECT

        routes._probe_route = answers
        await leave(routes, permutations(NODES, 2), missed=(B, C, D), seconds=3)
        assert len(routes.detours()) == detours
        assert routes.has_poor_links()

    run_mortally(play())


def test_overloaded_node_gets_no_new_connections_until_its_link_is_cut() -> None:
    async def play() -> None:
        routes = table_of_a()
        routes.is_overloaded = lambda node: node == C
        await leave(routes, permutations(NODES, 2), missed=(C,), seconds=1)
        assert not routes.network.tests
        await leave(routes, ((A, B), (B, C)), missed=(C,), seconds=1)
        assert routes.detours() == {C: Route(via=B)}

    run_mortally(play())
