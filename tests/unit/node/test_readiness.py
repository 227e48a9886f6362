"""Which nodes tell load balancers to pass them over."""

from unittest.mock import Mock

import pytest

from dwd.base.ids import DeviceId, LayoutEpoch, NodeId
from dwd.blocks.placement.core.placement import plan_layout
from dwd.blocks.placement.topology import DeviceHealth, DeviceView
from dwd.meta.core.control.rows import DeviceState, NodeStanding
from dwd.node.serving.readiness import why_draining, why_no_devices, why_no_space, why_not_in_layout
from tests.support.node.rows import device_row, node_row, topology

OWN, OTHER = NodeId(1), NodeId(2)


@pytest.mark.parametrize("standing", [NodeStanding.DRAINING, NodeStanding.DRAINED])
def test_node_is_not_ready_when_it_is_the_one_that_drains(standing: NodeStanding) -> None:
    known = topology(node_row(OWN, standing=standing), node_row(OTHER))
    assert "dwctl node undrain n1" in why_draining(known, OWN)
    assert not why_draining(known, OTHER)


@pytest.mark.parametrize("state", DeviceState)
def test_node_is_not_ready_when_its_last_device_is_gone(state: DeviceState) -> None:
    devices = (device_row(OWN, state=DeviceState.FAILED), device_row(OTHER), device_row(3, node=OWN, state=state))
    gone = state in {DeviceState.FAILED, DeviceState.LOST, DeviceState.RETIRED}
    assert bool(why_no_devices(topology(devices=devices), OWN)) == gone


def test_node_waits_for_a_layout_only_when_one_will_take_it_in() -> None:
    def device(node: NodeId, *, writable: bool = True) -> DeviceView:
        return DeviceView(
            device=DeviceId(node), node=node, zone="", rack="", weight=1, health=DeviceHealth.UP, writable=writable
        )

    layout = plan_layout([device(OTHER).to_layout_device()], epoch=LayoutEpoch(1))
    assert why_not_in_layout(layout, [device(OWN), device(OTHER)], OWN)
    assert not why_not_in_layout(layout, [device(OWN), device(OTHER)], OTHER)
    assert not why_not_in_layout(layout, [device(OWN, writable=False), device(OTHER)], OWN)


@pytest.mark.parametrize(
    ("out_of_space", "nodes_with_space", "is_ready"),
    [(("log", 5.0), {OTHER}, False), (("log", 4.0), {OTHER}, True), (("log", 5.0), {OWN}, True), (None, {OTHER}, True)],
)
def test_node_is_not_ready_when_it_stays_out_of_space_and_another_has_space(
    out_of_space: tuple[str, float] | None, nodes_with_space: set[NodeId], *, is_ready: bool
) -> None:
    host = Mock(get_space_blockage=lambda: out_of_space)
    shortages = Mock(find_nodes_with_space=lambda: nodes_with_space)
    assert (not why_no_space(host, shortages, OWN)) == is_ready
