"""Connects this node to its peers: outgoing channels, one gRPC server, and the membership that authorizes both."""

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from functools import partial

import structlog

from dwd.api.admin.emergency_operators import EmergencyOperators
from dwd.base.errors import Conflict
from dwd.base.frozen import frozen
from dwd.base.ids import NodeId, hex_id
from dwd.blocks.rpc.client import EXCHANGE, LANE
from dwd.features.upgrade.rpc.peer_releases import require_compatible_peers
from dwd.meta.core.control.state import Part
from dwd.meta.freshness import Freshness
from dwd.meta.view import TOPOLOGY, ControlView
from dwd.net.discovery.duplicate_check import build_twin_error, require_no_duplicate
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
from dwd.node.membership.superseded import record_superseded, require_not_superseded
from dwd.runtime.concurrency import map_concurrent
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
TWINS = gauge(
    "dwd.cluster.member.twin",
    "1 for a node that this node has seen running twice in the last six minutes",
    labels=("member",),
    needed_by=Audience.ON_CALL,
)
_log = structlog.get_logger("dwd.node")


@frozen
class Network:
    """The node's RPC components. `Listeners` starts the server once every service is registered."""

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
        node_id = node_context.identity.node_id
        address_table = AddressTable(node_id, node_context.files, node_context.paths.addresses, node_context.clock)
        files, paths = node_context.files, node_context.paths
        emergency = EmergencyOperators(files, paths.emergency_operators, node_context.clock)
        membership = Membership(node_id, load_peers(files, paths), address_table.hints, emergency)
        async with node_context.ports.ways(node_id, membership) as directory:
            network = cls._assemble(directory, node_context, membership, address_table)
            unwatch = OPERATORS_LEFT.watch(lambda: _measure_operator_expiry(membership, node_context.clock.unix_ms()))
            unwatch_detours = DETOURS.watch(lambda: _measure_detours(network.routes.detours(), membership))
            unwatch_twins = TWINS.watch(lambda: _measure_twins(address_table, membership))
            try:
                yield network
            finally:
                unwatch_twins()
                unwatch_detours()
                unwatch()
                network.certificate.stop()
                await network.server.stop()
                if network.bulk is not None:
                    await network.bulk.close()
                await network.routes.close()

    @classmethod
    def _assemble(
        cls, directory: Directory, node_context: NodeContext, membership: Membership, address_table: AddressTable
    ) -> Network:
        """Builds the components. `directory` gives the addresses to dial, and `membership` decides who may call."""
        bounds, lane = node_context.settings.limits, node_context.settings.rpc.bulk.method(LANE)
        routes = Routes(
            address_table.node,
            node_context.identity.credential,
            directory,
            members=membership.get_committed_addresses,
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
                calls_grow="calls_max" not in bounds.model_fields_set,
                uncounted_streams=frozenset({lane}),
                bulk_streams=frozenset({lane, EXCHANGE}),
                count_peers=lambda: max(0, len(membership.get_committed_addresses()) - 1),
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
            bulk=_make_bulk_listener(node_context),
            dialer=BulkDialer(channels, node_context.settings.rpc.bulk, node_context.ports.detour),
            certificate=NodeCertificate(
                node_context.paths.identity, node_context.identity, node_context.clock, server, channels
            ),
            whereabouts=address_table,
            telling=GrpcGossip(channels, address_table, node_context.clock),
        )
        if network.bulk is not None:
            network.certificate.add_listener(network.bulk)
        network.telling.register(network.server)
        RoutingService(directory, partial(routes.schedule_probe, suddenly=True, tells=False)).register(server)
        return network

    async def require_single_instance(self) -> None:
        """Raises Conflict if this node already runs at a previous address (`dwd.net.discovery.duplicate_check`)."""
        await require_no_duplicate(self.telling, self.whereabouts.node, self._list_own_addresses())

    async def require_no_twin(self, node_context: NodeContext) -> None:
        """Raises Conflict if this node or a peer finds another daemon with this identity, or if the node has moved.

        The other daemon goes on voting and storing, so this node's directories count as outdated from then on.
        """
        files, paths, node_id = node_context.files, node_context.paths, self.whereabouts.node
        checks: list[Callable[[], Awaitable[str | None]]] = [self.telling.find_own_twin, self.require_single_instance]
        try:
            twin, _ = await map_concurrent(checks, lambda check: check())
            if twin:
                raise build_twin_error(node_id, twin)
        except Conflict as error:
            self._keep_out(node_context, str(error.fields["address"]))
            require_not_superseded(files, paths, node_id)
            raise
        require_not_superseded(files, paths, node_id)

    async def require_address_free(self) -> None:
        """Raises Conflict if the peers know a running twin, so that this daemon must not commit its own address."""
        if twin := await self.telling.find_own_twin():
            raise build_twin_error(self.whereabouts.node, twin)

    def stop_as_twin(self, node_context: NodeContext, address: str) -> None:
        """Stops this daemon, because the cluster has chosen its twin at `address`."""
        error = build_twin_error(self.whereabouts.node, address)
        _log.critical("another daemon runs as this node", error=error.message, hint=error.hint)
        node_context.on_fatal(error)
        self._keep_out(node_context, address)

    def _keep_out(self, node_context: NodeContext, twin_address: str) -> None:
        """Marks this machine's copy of the node as outdated, and keeps it from taking over when the twin restarts."""
        node_context.starts.mark_all_outdated()
        if twin_address != str(node_context.settings.advertise):
            record_superseded(node_context.files, node_context.paths, self.whereabouts.node, twin_address)

    def _list_own_addresses(self) -> list[str]:
        committed = self.membership.get_committed_addresses().get(self.whereabouts.node, "")
        return [address for address in (self.whereabouts.previous_address, committed) if address]

    async def require_compatible_peers(self, node_context: NodeContext) -> None:
        """Raises VersionRefused if a running node has an earlier release that this one cannot run beside."""
        peers = self.membership.get_committed_addresses().keys() - {self.whereabouts.node}
        marker = read_marker(node_context.files, node_context.paths.data_marker)
        await require_compatible_peers(self.channels, peers, marker.version)

    def learn_addresses(self, node_context: NodeContext, addresses: Mapping[NodeId, str]) -> None:
        """Stores the node addresses supplied by a peer that is sending a Raft group's replica to this node.

        Addresses normally come from the control group, the Raft group for cluster-wide state. But this node may get its
        replica of that group from a node that joined later, whose address it does not know yet.
        """
        if self.membership.add_addresses(addresses):
            save_peers(node_context.files, node_context.paths, self.membership.get_committed_addresses())

    def sync_with_control(self, node_context: NodeContext, view: ControlView, freshness: Freshness) -> None:
        """Keeps addresses, members and operators in sync with the control Raft group.

        Removed nodes and revoked operators are disconnected. Operators' requests are admitted only while `freshness`
        considers the local replica current.
        """
        saved_addresses = dict(self.membership.get_committed_addresses())

        def apply_changes() -> None:
            nonlocal saved_addresses
            topology = view.topology_or_none()
            if topology is None:
                return
            for node in self.membership.update(topology):
                self._disconnect_removed(node)
            addresses = dict(self.membership.get_committed_addresses())
            if addresses != saved_addresses:
                saved_addresses = addresses
                save_peers(node_context.files, node_context.paths, addresses)
            if self.membership.update_operators(view.operators()):
                closed_streams = self.server.close_denied()
                if closed_streams:
                    _log.info("closed the streams of operators who no longer have access", streams=closed_streams)

        self.membership.set_freshness_check(freshness.require)
        view.watch(apply_changes, TOPOLOGY | {Part.OPERATORS})
        apply_changes()

    def _disconnect_removed(self, node: NodeId) -> None:
        _log.info("node is no longer a member", peer=hex_id(node))
        self.channels.forget(node)
        self.server.close_peer(node)


def _make_bulk_listener(node_context: NodeContext) -> BulkListener | None:
    rpc = node_context.settings.rpc
    if rpc.bulk is BulkMode.OFF:
        return None
    if rpc.bulk is BulkMode.CLEAR:
        _log.warning(
            "fragments are sent between nodes without TLS",
            setting="rpc.bulk",
            hint="change this setting unless the network is trusted",
        )
    credential = node_context.identity.credential if rpc.bulk is BulkMode.TLS else None
    return BulkListener(
        node_context.settings.listen.grpc.host, rpc.bulk_port, credential, limit=node_context.descriptors.bulk
    )


def _measure_operator_expiry(membership: Membership, now_ms: int) -> list[tuple[float, dict[str, str | int]]]:
    """Returns the seconds until each operator's certificate expires, if its expiry is known."""
    rows = membership.list_enabled_operators()
    return [((row.expires_unix_ms - now_ms) / 1000, {"operator": row.name}) for row in rows if row.expires_unix_ms]


def _measure_twins(table: AddressTable, membership: Membership) -> list[tuple[float, dict[str, str | int]]]:
    return [(1, {"member": membership.name_of(node)}) for node in table.twins.list_recent()]


def _measure_detours(
    routes: Mapping[NodeId, Route], membership: Membership
) -> list[tuple[float, dict[str, str | int]]]:
    return [(1, {"peer": membership.name_of(node), "route": route.kind}) for node, route in routes.items()]
