"""Finds out through which nodes the other regions can be reached, and tells them.

Each node records the address of its listener. The leader of the control Raft group asks every other region for those
addresses, and connects to them and to the region's endpoints. An address that answers with the region's certificate
becomes a fallback, which `GrpcLinks` uses while no endpoint answers. The leader then tells the region what it reached,
so that `dwctl what-if` there knows which nodes the others depend on.

Invariants:
* No request waits for an address that has never answered.
* A node that has answered at an endpoint is not dialed at another address, and `region_proxies` are never bypassed.
"""

from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from ipaddress import ip_address
from itertools import zip_longest
from typing import Protocol

from dwd.base import backoff
from dwd.base.clock import Clock
from dwd.base.errors import DwError, InvalidArgument
from dwd.base.ids import CONTROL_GROUP, NodeId, RegionId, hex_id
from dwd.base.regions import Federation, Region, RegionState
from dwd.meta import region_routes
from dwd.meta.client import MetaClient
from dwd.meta.records import Records
from dwd.meta.region_routes import UNIDENTIFIED, InboundRoutes, Listener, OutboundRoutes, Route
from dwd.regions.membership.core.config_changes import ENDPOINT
from dwd.regions.membership.messages import AskListeners, AskNodeId, ListenerAddresses, NodeIdReply, ReportRoutes
from dwd.regions.membership.ports import Links
from dwd.regions.settings import FALLBACK_ENDPOINTS
from dwd.runtime.concurrency import for_each_concurrent, map_concurrent
from dwd.runtime.config.values import Address
from dwd.runtime.worker import Progress

CHECK_SECONDS = 5.0
"""The pause between two checks, and how long an address has to answer."""
OFFERED_MAX = 8
ROUTES_MAX = 64
CONNECTIONS_PER_PROXY = 3
"""How often a check connects to an address that is no node's own, since it may be a load balancer."""
REMEMBER_SECONDS = 600.0
"""How long an endpoint is taken to lead to a node while only other nodes answer there."""
RETRY_SECONDS_MAX = 300.0
"""The longest pause between two connections to an offered address that has never answered."""


class Dialer(Links, Protocol):
    """Links that can also connect to one chosen address."""

    def list_configured_addresses(self, region: Region) -> Sequence[str]:
        """Returns the region's endpoints, or the proxies that replace them."""
        ...

    async def identify_node(self, region: Region, address: str, seconds: float) -> NodeId | None:
        """Returns the node of the region that answers a new connection to the address, or None if none does."""
        ...


@dataclass(slots=True, kw_only=True)
class _Attempts:
    """What the leader remembers of its connections to one region. Times are monotonic seconds."""

    answered_at: dict[Route, float] = field(default_factory=dict)
    retries: dict[Route, tuple[float, float]] = field(default_factory=dict)
    """For each listener that has never answered, the last pause and the time of the next connection."""

    def list_recent(self, known: Iterable[Route], reached: Iterable[Route], now: float) -> set[Route]:
        """Records the answers, and returns the routes that have not expired. A new leader times them from now."""
        self.answered_at = {route: self.answered_at.get(route, now) for route in known} | dict.fromkeys(reached, now)
        return {route for route, at in self.answered_at.items() if now - at < REMEMBER_SECONDS}

    def select_due(self, listeners: Sequence[Route], fallbacks: Collection[Route], now: float) -> list[Route]:
        """Returns the listeners to connect to now. The pause doubles for each that is no fallback yet."""
        self.retries = {route: self.retries.get(route, (0.0, now)) for route in listeners if route not in fallbacks}
        due = [route for route in listeners if route in fallbacks or self.retries[route][1] <= now]
        for route in self.retries.keys() & due:
            pause = backoff.double_pause(self.retries[route][0], CHECK_SECONDS, RETRY_SECONDS_MAX)
            self.retries[route] = (pause, now + pause)
        return due


class RouteFinder:
    """The worker that keeps the records of `dwd.meta.region_routes` current."""

    name = "federation.routes"
    idle_seconds = CHECK_SECONDS

    def __init__(self, *, node: NodeId, meta: MetaClient, links: Dialer, clock: Clock) -> None:
        self._node, self._meta, self._links, self._clock = node, meta, links, clock
        self._listeners = Records(region_routes.LISTENERS, Listener, meta=meta, clock=clock)
        self._outbound = Records(region_routes.OUTBOUND, OutboundRoutes, meta=meta, clock=clock)
        self._inbound = Records(region_routes.INBOUND, InboundRoutes, meta=meta, clock=clock)
        self._attempts: dict[RegionId, _Attempts] = {}
        self.listener: Address | None = None
        """The address to which this node's listener for other regions is bound."""
        links.serve(AskNodeId, self._serve_node_id)
        links.serve(AskListeners, self._serve_listeners)
        links.serve(ReportRoutes, self._serve_report)

    def list_fallbacks(self, region: Region) -> list[str]:
        """Returns the addresses to dial while none of the region's endpoints answers."""
        if not self._are_fallbacks_allowed() or self._is_proxied(region):
            return []
        routes = region_routes.read_outbound_routes(self._meta.view, region.number).fallbacks
        return [route.address for route in routes if route.address not in region.endpoints]

    async def work(self) -> Progress:
        federation = self._meta.view.federation()
        if federation is None or federation.own.state is RegionState.REMOVED:
            return Progress.IDLE
        if region_routes.read_listeners(self._meta.view).get(self._node) != (address := self._find_own_address()):
            await self._listeners.put(hex_id(self._node), Listener(address=address))
        if self._meta.leads(CONTROL_GROUP):
            others = federation.other_regions()
            self._attempts = {each.number: self._attempts.get(each.number, _Attempts()) for each in others}
            await for_each_concurrent(others, self._check_routes, at_once=len(others))
            await self._remove_stale_records(federation)
        return Progress.IDLE

    def _find_own_address(self) -> str:
        """Returns the address of the listener. A wildcard is replaced by the host that the node advertises."""
        if self.listener is None or not self.listener.is_wildcard:
            return str(self.listener or "")
        rows = (row for row in self._meta.view.topology().nodes if row.node == self._node)
        return next((f"{row.addresses.grpc.rpartition(':')[0]}:{self.listener.port}" for row in rows), "")

    async def _check_routes(self, region: Region) -> None:
        known = region_routes.read_outbound_routes(self._meta.view, region.number)
        configured, offered, is_proxied = (
            self._links.list_configured_addresses(region),
            known.offered,
            self._is_proxied(region),
        )
        with suppress(DwError):  # the region is unreachable, or outdated
            reply = await self._links.ask(region, AskListeners(), deadline=self._clock.monotonic() + CHECK_SECONDS)
            offered = _select_dialable(reply.listeners, region)
        own_addresses, attempts = {route.address for route in offered}, self._attempts[region.number]
        indirect = [each for each in configured if each not in own_addresses] * (CONNECTIONS_PER_PROXY - 1)
        reached = await self._connect_to_all(region, [*configured, *indirect])
        recent = attempts.list_recent(known.configured, reached, self._clock.monotonic())
        routes = update_routes(known, offered, configured, reached, recent)
        if self._are_fallbacks_allowed() and not is_proxied:
            candidates = _list_candidates(offered, configured, routes.configured)
            due = attempts.select_due(candidates, known.fallbacks, self._clock.monotonic())
            reached += await self._connect_to_all(region, [route.address for route in due])
            routes = update_routes(known, offered, configured, reached, recent)
        if routes != known:
            await self._outbound.put(str(region.number), routes)
        answered = {route.address for route in reached}
        if usable := tuple(route for route in (*routes.configured, *routes.fallbacks) if route.address in answered):
            with suppress(DwError):
                report = ReportRoutes(routes=usable, is_proxied=is_proxied)
                await self._links.ask(region, report, deadline=self._clock.monotonic() + CHECK_SECONDS)

    async def _connect_to_all(self, region: Region, addresses: Sequence[str]) -> list[Route]:
        async def identify(address: str) -> NodeId | None:
            return await self._links.identify_node(region, address, CHECK_SECONDS)

        nodes = await map_concurrent(addresses, identify, at_once=len(addresses))
        pairs = {(address, node) for address, node in zip(addresses, nodes, strict=True) if node is not None}
        return [Route(address=address, node=node) for address, node in sorted(pairs)]

    async def _remove_stale_records(self, federation: Federation) -> None:
        view = self._meta.view
        nodes = {hex_id(row.node) for row in view.topology().nodes}
        regions = {str(region.number) for region in federation.other_regions()}
        for records, current in ((self._listeners, nodes), (self._outbound, regions), (self._inbound, regions)):
            for name in {record.name for record in records.read_local(view)} - current:
                await records.remove(name)

    def _are_fallbacks_allowed(self) -> bool:
        return FALLBACK_ENDPOINTS.effective_value(self._meta.view.topology())

    def _is_proxied(self, region: Region) -> bool:
        return tuple(self._links.list_configured_addresses(region)) != region.endpoints

    async def _serve_node_id(self, _asker: Region, _request: AskNodeId) -> NodeIdReply:
        return NodeIdReply(node=self._node)

    async def _serve_listeners(self, _asker: Region, _request: AskListeners) -> ListenerAddresses:
        """Offers the addresses of some listeners, taken from the zones in turn."""
        listeners = region_routes.read_listeners(self._meta.view) if self._are_fallbacks_allowed() else {}
        by_zone: dict[str, list[Route]] = {}
        for row in self._meta.view.topology().nodes:
            if address := listeners.get(row.node):
                by_zone.setdefault(row.domain.zone, []).append(Route(address=address, node=row.node))
        in_turn = [route for turn in zip_longest(*by_zone.values()) for route in turn if route]
        return ListenerAddresses(listeners=tuple(in_turn[:OFFERED_MAX]))

    async def _serve_report(self, asker: Region, report: ReportRoutes) -> NodeIdReply:
        routes = tuple(route for route in report.routes[:ROUTES_MAX] if _is_address(route.address))
        inbound = InboundRoutes(routes=routes, is_proxied=report.is_proxied)
        if inbound != region_routes.read_inbound_routes(self._meta.view, asker.number):
            await self._inbound.put(str(asker.number), inbound)
        return NodeIdReply(node=self._node)


def update_routes(
    known: OutboundRoutes,
    offered: tuple[Route, ...],
    configured: Sequence[str],
    reached: Sequence[Route],
    recent: Collection[Route] = (),
) -> OutboundRoutes:
    """Returns what is known after a check.

    An address that did not answer keeps its routes: its node may return. One that answered keeps those in `recent`,
    because a load balancer shows only some of its nodes in each check.
    """
    answered = {route.address for route in reached}
    kept = (
        route
        for route in (*known.configured, *known.fallbacks)
        if route.address not in answered or (route in recent and route.node != UNIDENTIFIED)
    )
    ordered = sorted({*reached, *kept}, key=lambda route: (route.address, route.node))
    endpoints = tuple(route for route in ordered if route.address in configured)[:ROUTES_MAX]
    candidates = _list_candidates(offered, configured, endpoints)
    return OutboundRoutes(
        offered=offered, configured=endpoints, fallbacks=tuple(route for route in ordered if route in candidates)
    )


def _list_candidates(offered: Sequence[Route], configured: Sequence[str], endpoints: Sequence[Route]) -> list[Route]:
    """Returns the listeners of the nodes that no endpoint leads to. There are none until an endpoint has answered."""
    routed = {route.node for route in endpoints}
    return [route for route in offered if routed and route.node not in routed and route.address not in configured]


def _select_dialable(listeners: Iterable[Route], region: Region) -> tuple[Route, ...]:
    """Drops malformed addresses, and loopback addresses unless the region runs on this machine."""
    is_local = any(map(_is_loopback, region.endpoints))
    valid = (each for each in listeners if each.node != UNIDENTIFIED and _is_address(each.address))
    return tuple(dict.fromkeys(each for each in valid if is_local or not _is_loopback(each.address)))[:OFFERED_MAX]


def _is_address(text: str) -> bool:
    try:
        ENDPOINT.check(text)
    except InvalidArgument:
        return False
    return True


def _is_loopback(address: str) -> bool:
    host = address.rpartition(":")[0].strip("[]")
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
