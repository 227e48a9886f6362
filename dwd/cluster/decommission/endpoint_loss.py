"""Judges whether the other regions would still reach this one without some of its nodes.

It goes by the nodes that each region has reported to reach (`dwd.meta.region_routes`). For a region that has not
reported, it matches this region's endpoints with the addresses of the listeners.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence, Set

from dwd.base.frozen import frozen
from dwd.base.ids import NodeId
from dwd.base.regions import Federation, Region, RegionState
from dwd.base.replication import REPLICATION, Consistency
from dwd.base.units import join_first_few
from dwd.meta import region_routes
from dwd.meta.core.absences import AbsenceKind, list_absences
from dwd.meta.core.control.rows import Liveness, NodeRow, NodeStanding
from dwd.meta.region_routes import UNIDENTIFIED, Route
from dwd.meta.view import ControlView

USUAL_PORT = 7410


@frozen
class EndpointLoss:
    """Says which regions would no longer reach this one, and what follows. `commands` add an endpoint."""

    text: str
    commands: tuple[str, ...]
    is_certain: bool
    """False if it is not known to which nodes an endpoint leads."""


def judge_endpoint_loss(view: ControlView, stopped: Set[NodeId]) -> tuple[EndpointLoss, ...]:
    """Returns what follows for replication if the nodes in `stopped` are off, besides those that are down already."""
    federation, rows = view.federation(), view.topology().nodes
    survivors = [row for row in rows if row.node not in stopped and row.liveness is not Liveness.DOWN]
    listeners = region_routes.read_listeners(view)
    if federation is None or federation.own.state is RegionState.REMOVED or not survivors or not listeners:
        return ()
    may_listen = {row.node for row in rows if listeners.get(row.node) != ""}
    alive = {row.node for row in survivors}
    cut: dict[Region, Sequence[Route]] = {}
    doubtful: dict[Region, Sequence[Route]] = {}
    for peer in federation.other_regions():
        routes = _list_routes(view, federation, peer, listeners)
        nodes = {route.node for route in routes}
        if nodes & alive:
            continue
        is_direct = all(listeners.get(route.node) == route.address for route in routes)
        if is_direct or not may_listen & alive:
            cut[peer] = routes
        elif UNIDENTIFIED not in nodes or may_listen - alive - nodes:
            doubtful[peer] = routes
    findings = []
    for is_certain, peers in ((True, cut), (False, doubtful)):
        if peers:
            suspects = [row for row in rows if row.node in may_listen - alive]
            cause = _describe_cause(federation.own, peers, suspects, is_certain=is_certain)
            text = "; ".join((cause, *_list_effects(view, federation, peers)))
            commands = tuple(_list_remedies(view, federation.own, peers, survivors, listeners))
            findings.append(EndpointLoss(text=text, commands=commands, is_certain=is_certain))
    return tuple(findings)


def warn_of_endpoint_loss(view: ControlView, going: Collection[NodeId]) -> tuple[str, ...]:
    """Returns the warnings for a plan that prepares nodes for shutdown. Nodes prepared earlier count as off."""
    topology = view.topology()
    leaving = (row.node for row in topology.nodes if row.standing is not NodeStanding.ACTIVE)
    findings = judge_endpoint_loss(view, {*going, *leaving, *list_absences(topology, AbsenceKind.FAILOVER)})
    return tuple(
        f"{each.text}; first run: {', then '.join(f'`{line}`' for line in each.commands)}" for each in findings
    )


def _list_routes(
    view: ControlView, federation: Federation, peer: Region, listeners: Mapping[NodeId, str]
) -> Sequence[Route]:
    """Returns the peer's routes to this region. An unidentified node is looked up by its listener's address."""
    reported = region_routes.read_inbound_routes(view, peer.number).routes
    nodes = {address: node for node, address in listeners.items()}
    return [
        route if route.node != UNIDENTIFIED else Route(address=route.address, node=nodes.get(route.address, route.node))
        for route in reported or [Route(address=address) for address in federation.own.endpoints]
    ]


def _describe_cause(
    own: Region, peers: Mapping[Region, Sequence[Route]], suspects: Sequence[NodeRow], *, is_certain: bool
) -> str:
    routes = [route for each in peers.values() for route in each]
    addresses = sorted({route.address for route in routes})
    reached = {route.node for route in routes}
    names = join_first_few(row.name for row in suspects if row.node in reached or UNIDENTIFIED in reached)
    endpoints = f"the only endpoint{'s' if len(addresses) > 1 else ''} of {own.name} for {_join(peers)}"
    verb = "would go" if is_certain else "may go"
    doubt = "" if is_certain else ", unless a load balancer or proxy there also leads to another node"
    return f"{endpoints} ({join_first_few(addresses)}) {verb} with {names or 'a node that was removed'}{doubt}"


def _list_effects(view: ControlView, federation: Federation, peers: Collection[Region]) -> Iterator[str]:
    own, members = federation.own, federation.charter.members()
    senders = [peer for peer in peers if not peer.witness]
    if own.witness or not senders:
        yield f"{_join(peers)} could no longer get the vote of {own.name}"
    else:
        relay = ", unless another region relays it" if len(senders) < len(federation.peers()) else ""
        yield f"replication from {_join(senders)} to {own.name} would stop{relay}"
    stopped: dict[str, list[Region]] = {}
    strong = (pact.bucket for pact in federation.charter.pacts)
    for bucket in sorted({*view.buckets_with_document(REPLICATION), *filter(view.bucket, strong)}):
        settings, pact = view.replication(bucket), view.get_strong_config(bucket)
        if pact is not None:
            voters = [region for region in members if region.number in pact.voters]
        elif settings.consistency is Consistency.QUORUM:
            voters = [region for region in members if settings.is_full_replica(region)]
        else:
            continue
        has_majority = 2 * (len(voters) - 1) > len(voters)
        if own in voters and not has_majority and (writers := [peer for peer in senders if peer in voters]):
            stopped[bucket] = writers
    if stopped:
        where = _join({region for regions in stopped.values() for region in regions})
        yield f"writes in {where} would fail in the buckets that need a quorum of regions: {join_first_few(stopped)}"
    if federation.charter.auto_failover_seconds and not own.witness and len(peers) == len(members) - 1:
        yield f"automatic failover could take {own.name} for lost"


def _list_remedies(
    view: ControlView,
    own: Region,
    peers: Collection[Region],
    survivors: Sequence[NodeRow],
    listeners: Mapping[NodeId, str],
) -> Iterator[str]:
    """Yields the commands that make a surviving node an endpoint."""
    node = max(survivors, key=lambda row: bool(listeners.get(row.node)))
    if not (address := listeners.get(node.node)):
        address = f"{node.addresses.grpc.rpartition(':')[0]}:{USUAL_PORT}"
        yield f'systemctl restart dwd # on {node.name}, after adding regions = "{address}" to [listen] in dwd.toml'
    proxied = [peer for peer in peers if region_routes.read_inbound_routes(view, peer.number).is_proxied]
    if proxied:
        yield f"systemctl restart dwd # in {_join(proxied)}, after adding a proxy for {address} to region_proxies"
    if direct := [peer for peer in peers if peer not in proxied]:
        options = " ".join(f"--endpoint {each}" for each in dict.fromkeys((*own.endpoints, address)))
        yield f"dwctl region set {own.name} {options} # {_join(direct)} must be able to connect to {node.name} there"


def _join(regions: Collection[Region]) -> str:
    return join_first_few(sorted(region.name for region in regions))
