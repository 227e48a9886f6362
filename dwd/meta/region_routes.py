"""The records that say through which nodes and addresses the regions reach each other.

    region-listeners/NODE         the address at which a node of this region listens for other regions
    region-routes-out/REGION      how this region reaches another one
    region-routes-in/REGION       how another region has reported to reach this one

`dwd.regions.membership.route_finder` writes them. Every node reads them from its replica of the control Raft group, so
they are available after a restart, and while the other region is unreachable.
"""

from dwd.base.frozen import frozen
from dwd.base.ids import NodeId, RegionId, hex_id
from dwd.base.json_form import from_json
from dwd.meta.view import ControlView

LISTENERS, OUTBOUND, INBOUND = "region-listeners", "region-routes-out", "region-routes-in"
UNIDENTIFIED = NodeId(0)
"""Stands for a node that is not known, because it has not said who it is, or no region has reported it."""


@frozen
class Listener:
    """A node's listener for other regions. `address` is empty if the node has none."""

    address: str = ""


@frozen
class Route:
    """An address, and a node that has answered there. A load balancer's address leads to several nodes."""

    address: str
    node: NodeId = UNIDENTIFIED


@frozen
class OutboundRoutes:
    """What this region knows about the way to another one."""

    offered: tuple[Route, ...] = ()
    """The listeners of that region's nodes, whether or not they can be reached from here."""
    configured: tuple[Route, ...] = ()
    """The nodes that have lately answered at each of the region's endpoints."""
    fallbacks: tuple[Route, ...] = ()
    """The offered addresses that have answered, and lead to a node that no endpoint leads to."""


@frozen
class InboundRoutes:
    """The addresses at which another region reached this one in its last check, with the nodes lately seen there."""

    routes: tuple[Route, ...] = ()
    is_proxied: bool = False
    """Whether that region dials its `region_proxies` instead of this region's endpoints."""


def read_listeners(view: ControlView) -> dict[NodeId, str]:
    """Returns each node's listener address, which is empty if it has none. A node may not have stored it yet."""
    rows = {row.node: view.find_record(f"{LISTENERS}/{hex_id(row.node)}") for row in view.topology().nodes}
    return {node: from_json(Listener, row.body).address for node, row in rows.items() if row}


def read_outbound_routes(view: ControlView, region: RegionId) -> OutboundRoutes:
    row = view.find_record(f"{OUTBOUND}/{region}")
    return from_json(OutboundRoutes, row.body) if row else OutboundRoutes()


def read_inbound_routes(view: ControlView, region: RegionId) -> InboundRoutes:
    row = view.find_record(f"{INBOUND}/{region}")
    return from_json(InboundRoutes, row.body) if row else InboundRoutes()
