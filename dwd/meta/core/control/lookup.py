"""Looks up nodes and devices from operator input: by id or id prefix, and nodes also by name."""

from dwd.base.errors import NotFound
from dwd.base.ids import NodeId, hex_id
from dwd.base.short_ids import resolve_id_prefix
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import DeviceRow, NodeRow

NODES, DEVICES = "dwctl node list", "dwctl device list"


def resolve_node(topology: Topology, wanted: str) -> NodeRow:
    """Returns the node with this name or ID prefix. Raises NotFound, or InvalidArgument if the prefix is ambiguous."""
    by_name = {row.name: row for row in topology.nodes}
    if wanted in by_name:
        return by_name[wanted]
    if any(wanted in {row.name, hex_id(row.node)} for row in topology.removed):
        raise NotFound("node.not_found", f"node {wanted[:63]} was removed", hint=f"run `{NODES}` to list the nodes")
    by_id = {hex_id(row.node): row for row in topology.nodes}
    return by_id[resolve_id_prefix(wanted, {text: row.name for text, row in by_id.items()}, what="node", see=NODES)]


def nodes_in_zone(topology: Topology, wanted: str) -> tuple[NodeRow, ...]:
    """Returns the nodes of the zone. Raises NotFound."""
    rows = tuple(row for row in topology.nodes if row.domain.zone == wanted)
    if not rows:
        hint = "run `dwctl topology tree` to list the zones"
        raise NotFound("node.no_such_zone", f"zone {wanted[:63]!r} has no nodes", hint=hint)
    return rows


def resolve_device(topology: Topology, wanted: str) -> DeviceRow:
    """Returns the device with this ID prefix. Raises NotFound, or InvalidArgument if the prefix is ambiguous."""
    by_id = {hex_id(row.device): row for row in topology.devices}
    labels = {text: f"of {node_name(topology, row.node)}" for text, row in by_id.items()}
    return by_id[resolve_id_prefix(wanted, labels, what="device", see=DEVICES)]


def node_name(topology: Topology, node: NodeId) -> str:
    """Returns the node's name, or its id if it is not a member."""
    row = topology.node(node)
    return hex_id(node) if row is None else row.name
