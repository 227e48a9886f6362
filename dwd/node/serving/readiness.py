"""Decides whether this node has started, and whether it should be sent requests.

Invariant: a node that drains, or whose devices have failed, still starts. Its supervisor would otherwise end it again
and again, while it holds votes and data that have to be moved.
"""

from __future__ import annotations

from collections.abc import Iterable

from dwd.base.errors import DwError
from dwd.base.ids import NodeId
from dwd.blocks.placement.core.layout import Layout
from dwd.blocks.placement.settings import AUTOMATIC_LAYOUT
from dwd.blocks.placement.topology import DeviceView
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import DeviceState, NodeStanding
from dwd.node.background import Background
from dwd.node.metadata import Metadata
from dwd.node.network import Network
from dwd.node.serving.catch_up import CatchUpCheck
from dwd.runtime.observability.health import Health

_WORKING = frozenset({DeviceState.ACTIVE, DeviceState.DRAINING, DeviceState.READ_ONLY})


def health_of(node: NodeId, network: Network, metadata: Metadata, background: Background) -> Health:
    """Returns the checks behind /health/started and /health/ready."""
    health = Health()

    def control() -> str:
        try:
            metadata.client.freshness.require()
            if metadata.client.view.topology().cluster is None:
                return "the cluster is not known here yet"
        except DwError as error:
            return error.message
        return ""

    def layout() -> str:
        try:
            background.topology.layout()
        except DwError as error:
            return error.message
        return ""

    def placed() -> str:
        if layout() or not AUTOMATIC_LAYOUT.of(metadata.client.view.topology()):
            return ""
        return why_not_placed(background.topology.layout(), background.topology.devices().values(), node)

    health.add_started("certificate", network.certificate.check)
    health.add_started("control", control)
    health.add_started("layout", layout)
    health.add_ready("devices", lambda: why_no_devices(metadata.client.view.topology_or_none(), node))
    health.add_ready("draining", lambda: why_draining(metadata.client.view.topology_or_none(), node))
    health.add_ready("failover", background.survival.door.why_not_ready)
    health.add_ready("disks", background.regions.why_not_ready)
    if background.node_context.settings.kubernetes.stateful_set:
        # `helm --wait` and `kubectl rollout status` go by readiness, and whatever follows them writes at once.
        health.add_ready("placed", placed)
    catching_up = CatchUpCheck(metadata.host, background.node_context.clock)
    _ = background.tasks.spawn(catching_up.run(metadata.client.freshness.is_fresh), name="catching up")
    health.add_ready("replicas", catching_up.why_not)
    return health


def why_no_devices(topology: Topology | None, node: NodeId) -> str:
    """Returns a reason unless at least one device of the node can be read."""
    if topology is not None and any(row.node == node and row.state in _WORKING for row in topology.devices):
        return ""
    return "no device of this node is known to work; see `dwctl device list`"


def why_not_placed(layout: Layout, devices: Iterable[DeviceView], node: NodeId) -> str:
    """Returns a reason while a new node waits for its first layout. Until then `auto` chooses as if it were absent."""
    if any(one.node == node for one in layout.devices) or not any(one.node == node and one.placed for one in devices):
        return ""
    return "the layout has not taken this node in yet; see `dwctl layout show`"


def why_draining(topology: Topology | None, node: NodeId) -> str:
    """Returns a reason while the node is being emptied, and afterwards."""
    row = None if topology is None else topology.node(node)
    if row is None or row.standing is NodeStanding.ACTIVE:
        return ""
    return f"this node is {row.standing.name.lower()}; `dwctl node undrain {row.name}` takes it back"
