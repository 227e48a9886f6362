"""Gives the block store its view of the cluster's devices and layouts (the tables that map blocks to devices).

The data comes from this node's replica of the control Raft group. Each layout is decoded only once.
"""

from collections.abc import Mapping

from dwd.base.errors import Unavailable
from dwd.base.ids import DeviceId, LayoutEpoch, NodeId, stamp_ms
from dwd.base.policy import Goal
from dwd.blocks.placement.core.layout import Layout, decode_layout
from dwd.blocks.placement.goals import GOAL
from dwd.blocks.placement.topology import DeviceHealth, DeviceView
from dwd.meta.core.absences import AbsenceKind, list_absences
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import DeviceRow, DeviceState, Liveness, NodeStanding
from dwd.meta.view import ControlView
from dwd.node.blocks.free_space import read_free_space


class ControlTopology:
    """Provides devices and layouts as the block store's `Topology`, cached until the cluster topology changes."""

    def __init__(self, node: NodeId, view: ControlView) -> None:
        self._node = node
        self._view = view
        self._seen: Topology | None = None
        self._devices: dict[DeviceId, DeviceView] = {}
        self._layouts: dict[LayoutEpoch, Layout] = {}
        self._newest: Layout | None = None

    @property
    def local_node(self) -> NodeId:
        return self._node

    def devices(self) -> Mapping[DeviceId, DeviceView]:
        self._refresh()
        return self._devices

    def layout(self) -> Layout:
        """Returns the current layout. Raises Unavailable if the cluster has no layout yet."""
        self._refresh()
        if self._newest is None:
            raise Unavailable(
                "blocks.no_layout", "no device has been added to the cluster yet", hint="retry in a few seconds"
            )
        return self._newest

    def layout_of(self, epoch: LayoutEpoch) -> Layout | None:
        self._refresh()
        return self._layouts.get(epoch)

    def goal(self, bucket: str) -> Goal:
        """Returns the fault tolerance goal that applies to the bucket."""
        return GOAL.effective_value(self._view.topology(), bucket=bucket)

    def _refresh(self) -> None:
        topology = self._view.topology()
        if topology is self._seen:
            return
        cached = self._layouts
        self._layouts = {row.epoch: cached.get(row.epoch) or decode_layout(row.layout) for row in topology.layouts}
        self._newest = self._layouts[topology.layout.epoch] if topology.layout is not None else None
        spared = {
            node: absence.until_ms or 0 for node, absence in list_absences(topology, AbsenceKind.MAINTENANCE).items()
        }
        self._devices = {
            row.device: _build_device_view(topology, row, spared.get(row.node, 0)) for row in topology.devices
        }
        self._seen = topology


def _build_device_view(topology: Topology, row: DeviceRow, spared_until_ms: int) -> DeviceView:
    node = topology.node(row.node)
    down_since = 0
    if row.state in {DeviceState.LOST, DeviceState.RETIRED} or node is None:
        health = DeviceHealth.LOST
        down_since = stamp_ms(row.state_since)
    elif row.state is DeviceState.FAILED:
        health, down_since = DeviceHealth.DOWN, stamp_ms(row.state_since)
    elif node.liveness is Liveness.DOWN:
        health, down_since = DeviceHealth.DOWN, stamp_ms(node.liveness_since)
    else:
        health = DeviceHealth.UP
    return DeviceView(
        device=row.device,
        node=row.node,
        zone=row.zone or (node.domain.zone if node is not None else ""),
        rack=row.rack or (node.domain.rack if node is not None else ""),
        weight=row.weight,
        health=health,
        down_since_ms=down_since,
        changed_ms=stamp_ms(max(row.state_since, node.liveness_since if node is not None else row.state_since)),
        spared_until_ms=spared_until_ms,
        has_failed=row.state is DeviceState.FAILED,
        free_space=read_free_space(topology, row.device, row.node),
        writable=(
            not row.draining
            and row.state is not DeviceState.READ_ONLY
            and (node is None or node.standing is NodeStanding.ACTIVE)
        ),
    )
