"""Connects this node with the others: channels lead out, one gRPC server takes calls in, membership judges both."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from functools import partial

import structlog

from dwd.base.frozen import frozen
from dwd.base.ids import NodeId, hex_id
from dwd.features.upgrade.rpc.peer_releases import require_compatible_peers
from dwd.meta.freshness import Freshness
from dwd.meta.view import ControlView
from dwd.net.discovery.duplicate_check import require_no_duplicate
from dwd.net.discovery.rpc.gossip import GrpcGossip
from dwd.net.discovery.table import AddressTable
from dwd.net.rpc.admission import Limits
from dwd.net.rpc.bulk.dialer import BulkDialer
from dwd.net.rpc.bulk.listener import BulkListener
from dwd.net.rpc.bulk.tickets import BulkMode
from dwd.net.rpc.channels import Channels, Directory
from dwd.net.rpc.routes.service import RoutingService
from dwd.net.rpc.routes.table import Route, Routes
from dwd.net.rpc.server import RpcServer
from dwd.node.context import NodeContext
from dwd.node.data_dir.data_marker import read_marker
from dwd.node.data_dir.paths import load_peers, save_peers
from dwd.node.identity.certificate import NodeCertificate
from dwd.node.membership.directory import Membership
from dwd.runtime.observability.metrics import Audience, gauge

OPERATORS_LEFT = gauge(
    "dwd.operators.certificate.left",
    "Time until the certificate of an active operator expires",
    "s",
    labels=("operator",),
    needed_by=Audience.ON_CALL,
)
DETOURS = gauge(
    "dwd.rpc.detour",
    "1 for each node that this node cannot reach directly, by route: indirect, small-packets",
    "{route}",
    labels=("peer", "route"),
    needed_by=Audience.ON_CALL,
)
_log = structlog.get_logger("dwd.node")


@frozen
class Network:
    """The server is started by `Listeners`, once every service is registered."""

    membership: Membership
    routes: Routes
    channels: Channels
    server: RpcServer
    bulk: BulkListener | None
    dialer: BulkDialer
    certificate: NodeCertificate
    whereabouts: AddressTable
    telling: GrpcGossip

    @classmethod
    @asynccontextmanager
    async def open(cls, node_context: NodeContext) -> AsyncIterator[Network]:
        own = node_context.identity.node_id
        whereabouts = AddressTable(own, node_context.files, node_context.paths.addresses, node_context.clock)
        membership = Membership(own, load_peers(node_context.files, node_context.paths), whereabouts.hints)
        async with node_context.ports.ways(own, membership) as ways:
            network = cls._over(ways, node_context, membership, whereabouts)
            unwatch = OPERATORS_LEFT.watch(lambda: _operators_left(membership, node_context.clock.unix_ms()))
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
        cls, ways: Directory, node_context: NodeContext, membership: Membership, whereabouts: AddressTable
    ) -> Network:
        """Put the parts together. `ways` says where to dial a node, `membership` who may call."""
        bounds = node_context.settings.limits
        routes = Routes(
            whereabouts.node,
            node_context.identity.credential,
            ways,
            members=membership.committed,
            clock=node_context.clock,
        )
        channels = routes.channels
        server = RpcServer(
            str(node_context.settings.listen.grpc),
            node_context.identity.credential,
            membership,
            clock=node_context.clock,
            limits=Limits(
                calls_max=bounds.calls_max,
                calls_per_peer_max=bounds.calls_per_peer_max,
                connections_max=node_context.descriptors.grpc,
                wide_area=True,
            ),
        )
        routes.on_unreachable = server.close_unreachable
        network = cls(
            membership=membership,
            routes=routes,
            channels=channels,
            server=server,
            bulk=_bulk_listener(node_context),
            dialer=BulkDialer(channels, node_context.settings.rpc.bulk, node_context.ports.detour),
            certificate=NodeCertificate(
                node_context.paths.identity, node_context.identity, node_context.clock, server, channels
            ),
            whereabouts=whereabouts,
            telling=GrpcGossip(channels, whereabouts, node_context.clock),
        )
        if network.bulk is not None:
            network.certificate.also_show(network.bulk)
        network.telling.register(network.server)
        RoutingService(ways, partial(routes.suspect, suddenly=True, tells=False)).register(server)
        return network

    async def require_alone(self) -> None:
        """Refuse to run twice: raises Conflict when this node answers where it was before
        (`dwd.net.discovery.duplicate_check`).
        """
        own = self.whereabouts.node
        known = (self.whereabouts.before, self.membership.committed().get(own, ""))
        await require_no_duplicate(self.telling, own, (place for place in known if place))

    async def require_compatible_peers(self, node_context: NodeContext) -> None:
        """Raises VersionRefused when a running node is more than one series older than this one."""
        peers = self.membership.committed().keys() - {self.whereabouts.node}
        marker = read_marker(node_context.files, node_context.paths.owner)
        await require_compatible_peers(self.channels, peers, marker.version)

    def introduce(self, node_context: NodeContext, addresses: Mapping[NodeId, str]) -> None:
        """Take over where nodes are from one that brings a replica here: control may come from a node that joined
        after this one, whose address is known from nowhere else.
        """
        if self.membership.introduce(addresses):
            save_peers(node_context.files, node_context.paths, self.membership.committed())

    def follow(self, node_context: NodeContext, view: ControlView, freshness: Freshness) -> None:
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
                save_peers(node_context.files, node_context.paths, addresses)
            if self.membership.admit_operators(view.operators()):
                ended = self.server.close_denied()
                if ended:
                    _log.info("closed the streams of operators who no longer have access", streams=ended)

        self.membership.go_by(freshness.require)
        view.watch(changed)
        changed()

    def _cut_off(self, node: NodeId) -> None:
        _log.info("node is no longer a member", peer=hex_id(node))
        self.channels.forget(node)
        self.server.close_peer(node)


def _bulk_listener(node_context: NodeContext) -> BulkListener | None:
    rpc = node_context.settings.rpc
    if rpc.bulk is BulkMode.OFF:
        return None
    if rpc.bulk is BulkMode.CLEAR:
        _log.warning("fragments are sent between nodes without TLS", setting="rpc.bulk")
    credential = node_context.identity.credential if rpc.bulk is BulkMode.TLS else None
    return BulkListener(node_context.settings.listen.grpc.host, rpc.bulk_port, credential)


def _operators_left(membership: Membership, now_ms: int) -> list[tuple[float, dict[str, str | int]]]:
    """Returns how long each operator's certificate lasts, where its end is known."""
    rows = membership.operators_in_force()
    return [((row.expires_unix_ms - now_ms) / 1000, {"operator": row.name}) for row in rows if row.expires_unix_ms]


def _detours(routes: Mapping[NodeId, Route], membership: Membership) -> list[tuple[float, dict[str, str | int]]]:
    return [(1, {"peer": membership.name_of(node), "route": route.kind}) for node, route in routes.items()]
