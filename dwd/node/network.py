"""Connects this node with the others: channels lead out, one gRPC server takes calls in, membership judges both."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial

import structlog

from dwd.addresses.alone import require_alone
from dwd.addresses.rpc.tell import GrpcTelling
from dwd.addresses.whereabouts import Whereabouts
from dwd.base.ids import NodeId, hex_id
from dwd.meta.freshness import Freshness
from dwd.meta.view import ControlView
from dwd.node.certificate import NodeCertificate
from dwd.node.data_marker import read_marker
from dwd.node.directory import Membership
from dwd.node.essentials import Essentials
from dwd.node.paths import load_peers, save_peers
from dwd.observability.metrics import Audience, gauge
from dwd.rpc.admission import Limits
from dwd.rpc.bulk.dialer import BulkDialer
from dwd.rpc.bulk.listener import BulkListener
from dwd.rpc.bulk.tickets import BulkMode
from dwd.rpc.channels import Channels, Directory
from dwd.rpc.routes.service import RoutingService
from dwd.rpc.routes.table import Route, Routes
from dwd.rpc.server import RpcServer
from dwd.upgrade.rpc.peer_releases import require_compatible_peers

OPERATORS_LEFT = gauge(
    "dwd.operators.certificate.left",
    "Until the certificate of an operator in force ends",
    "s",
    labels=("operator",),
    needed_by=Audience.ON_CALL,
)
DETOURS = gauge(
    "dwd.rpc.detour",
    "1 for each node that this one does not reach directly, by route: indirect, small-packets",
    "{route}",
    labels=("peer", "route"),
    needed_by=Audience.ON_CALL,
)
_log = structlog.get_logger("dwd.node")


@dataclass(frozen=True, slots=True, kw_only=True)
class Network:
    """The server is started by `Listeners`, once every service is registered."""

    membership: Membership
    routes: Routes
    channels: Channels
    server: RpcServer
    bulk: BulkListener | None
    dialer: BulkDialer
    certificate: NodeCertificate
    whereabouts: Whereabouts
    telling: GrpcTelling

    @classmethod
    @asynccontextmanager
    async def open(cls, essentials: Essentials) -> AsyncIterator[Network]:
        own = essentials.identity.node_id
        whereabouts = Whereabouts(own, essentials.files, essentials.paths.addresses, essentials.clock)
        membership = Membership(own, load_peers(essentials.files, essentials.paths), whereabouts.hints)
        async with essentials.ports.ways(own, membership) as ways:
            network = cls._over(ways, essentials, membership, whereabouts)
            unwatch = OPERATORS_LEFT.watch(lambda: _operators_left(membership, essentials.clock.unix_ms()))
            unwatch_detours = DETOURS.watch(lambda: _detours(network.routes.detours(), membership))
            try:
                yield network
            finally:
                unwatch_detours()
                unwatch()
                network.certificate.stop()
                await network.server.stop()
                if network.bulk is not None:
                    await network.bulk.close()
                await network.routes.close()

    @classmethod
    def _over(
        cls, ways: Directory, essentials: Essentials, membership: Membership, whereabouts: Whereabouts
    ) -> Network:
        """Put the parts together. `ways` says where to dial a node, `membership` who may call."""
        bounds = essentials.settings.limits
        routes = Routes(
            whereabouts.node, essentials.identity.credential, ways, members=membership.committed, clock=essentials.clock
        )
        channels = routes.channels
        server = RpcServer(
            str(essentials.settings.listen.grpc),
            essentials.identity.credential,
            membership,
            clock=essentials.clock,
            limits=Limits(
                calls_max=bounds.calls_max,
                calls_per_peer_max=bounds.calls_per_peer_max,
                connections_max=essentials.descriptors.grpc,
            ),
        )
        network = cls(
            membership=membership,
            routes=routes,
            channels=channels,
            server=server,
            bulk=_bulk_listener(essentials),
            dialer=BulkDialer(channels, essentials.settings.rpc.bulk, essentials.ports.detour),
            certificate=NodeCertificate(
                essentials.paths.identity, essentials.identity, essentials.clock, server, channels
            ),
            whereabouts=whereabouts,
            telling=GrpcTelling(channels, whereabouts, essentials.clock),
        )
        network.telling.register(network.server)
        RoutingService(ways, partial(routes.suspect, suddenly=True, tells=False)).register(server)
        return network

    async def require_alone(self) -> None:
        """Refuse to run twice: raises Conflict when this node answers where it was before (`dwd.addresses.alone`)."""
        own = self.whereabouts.node
        known = (self.whereabouts.before, self.membership.committed().get(own, ""))
        await require_alone(self.telling, own, (place for place in known if place))

    async def require_compatible_peers(self, essentials: Essentials) -> None:
        """Raises VersionRefused when a running node is more than one series older than this one."""
        peers = self.membership.committed().keys() - {self.whereabouts.node}
        marker = read_marker(essentials.files, essentials.paths.owner)
        await require_compatible_peers(self.channels, peers, marker.version)

    def introduce(self, essentials: Essentials, addresses: Mapping[NodeId, str]) -> None:
        """Take over where nodes are from one that brings a replica here: control may come from a node that joined
        after this one, whose address is known from nowhere else.
        """
        if self.membership.introduce(addresses):
            save_peers(essentials.files, essentials.paths, self.membership.committed())

    def follow(self, essentials: Essentials, view: ControlView, freshness: Freshness) -> None:
        """Take addresses, members and operators from control, now and whenever it changes; who was removed or revoked
        is cut off. What operators ask is admitted while `freshness` says that the copy may be gone by.
        """
        known = dict(self.membership.committed())

        def changed() -> None:
            nonlocal known
            topology = view.topology_or_none()
            if topology is None:
                return
            for node in self.membership.update(topology):
                self._cut_off(node)
            addresses = dict(self.membership.committed())
            if addresses != known:
                known = addresses
                save_peers(essentials.files, essentials.paths, addresses)
            if self.membership.admit_operators(view.operators()):
                ended = self.server.close_denied()
                if ended:
                    _log.info("ended streams of operators who are not admitted any more", streams=ended)

        self.membership.go_by(freshness.require)
        view.watch(changed)
        changed()

    def _cut_off(self, node: NodeId) -> None:
        _log.info("node is no longer a member", peer=hex_id(node))
        self.channels.forget(node)
        self.server.close_peer(node)


def _bulk_listener(essentials: Essentials) -> BulkListener | None:
    rpc = essentials.settings.rpc
    if rpc.bulk is BulkMode.OFF:
        return None
    _log.warning("fragments travel between nodes without TLS", setting="rpc.bulk")
    return BulkListener(essentials.settings.listen.grpc.host, rpc.bulk_port)


def _operators_left(membership: Membership, now_ms: int) -> list[tuple[float, dict[str, str | int]]]:
    """Returns how long each operator's certificate lasts, where its end is known."""
    rows = membership.operators_in_force()
    return [((row.expires_unix_ms - now_ms) / 1000, {"operator": row.name}) for row in rows if row.expires_unix_ms]


def _detours(routes: Mapping[NodeId, Route], membership: Membership) -> list[tuple[float, dict[str, str | int]]]:
    return [(1, {"peer": membership.name_of(node), "route": route.kind}) for node, route in routes.items()]
