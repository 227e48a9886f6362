"""Shares pins between nodes. A pin protects a block from garbage collection while it is being read."""

from dwd.base.ids import NodeId, stamp_ms
from dwd.blocks.devices.ports import DeviceService
from dwd.blocks.pins.cluster import SILENCE_SECONDS, ClusterPins
from dwd.blocks.pins.messages import PinAnswer, PinQuery
from dwd.blocks.pins.rpc.service import query_peer_pins, serve_pins
from dwd.meta.core.control.rows import Liveness, NodeRow, NodeStanding
from dwd.node.network import Network
from dwd.objects.context import Context

NEARLY_FULL_RESERVES = 1.5
"""The free space at which a device counts as nearly full, as a multiple of the space that it keeps in reserve.

Pins then stop protecting blocks from deletion. This happens before the device starts to refuse writes.
"""


def may_have_pins(row: NodeRow, unix_ms: int) -> bool:
    """Returns whether the node may still be reading blocks.

    A node that recently went down may only be paused or partitioned. If it was drained, it is assumed to be stopped.
    """
    if row.liveness is not Liveness.DOWN:
        return True
    return row.standing is NodeStanding.ACTIVE and unix_ms - stamp_ms(row.liveness_since) < 1000 * SILENCE_SECONDS


def connect_pins(own_node: NodeId, network: Network, context: Context, devices: DeviceService) -> None:
    """Serves pin queries from other nodes, and lets `context.pins` query the pins of the whole cluster."""

    async def handle_query(query: PinQuery) -> PinAnswer:
        if not query.checks_space:
            return await context.pins.report_pins(query)
        disks = await devices.stats(recount=False)
        full = (disk for disk in disks if disk.available_bytes < NEARLY_FULL_RESERVES * disk.reserve_bytes)
        return PinAnswer(full_devices=tuple(disk.device for disk in full if disk.total_bytes))

    async def query_node(node: NodeId, query: PinQuery) -> PinAnswer:
        return await (handle_query(query) if node == own_node else query_peer_pins(network.channels, node, query))

    def list_nodes() -> dict[NodeId, bool]:
        rows = context.meta.view.topology().nodes
        return {row.node: may_have_pins(row, context.clock.unix_ms()) for row in rows} | {own_node: True}

    serve_pins(network.server, handle_query)
    context.pins.ask_cluster = ClusterPins(list_nodes, query_node, context.clock).ask
