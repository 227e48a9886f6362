"""Decides whether nodes may restart while a device is lost, or may have come back without its fragments.

It needs no count of blocks, which takes hours in a large shard. The layouts in use place every block that is not marked
for repair, and such a device is taken as empty. The caller waits for the blocks that are marked.
"""

from collections.abc import Collection
from dataclasses import replace

from dwd.base.ids import NodeId, hex_id
from dwd.base.units import join_first_few
from dwd.blocks.placement.topology import DeviceHealth
from dwd.cluster.survival.core.loss_analysis import LossAnalysis
from dwd.cluster.survival.core.snapshot import SurvivalSnapshot

WAIT = "follow it with `dwctl heal status`, or wait with `dwctl wait heal=done`"


def explain_missing_fragments(picture: SurvivalSnapshot, going: Collection[NodeId]) -> str:
    """Returns what must end before the nodes can stop beside lost or unchecked devices, or an empty string."""
    placed = {device.device for layout in picture.in_use for device in layout.devices}
    lost = placed.intersection(view.device for view in picture.devices if view.health is DeviceHealth.LOST)
    if lost and (schemes := _list_unreadable(picture, going)):
        names = join_first_few(sorted(map(hex_id, lost)))
        return f"blocks of {schemes} would be unreadable until the rebuild of lost device {names} ends; {WAIT}"
    others = {view.device for view in picture.devices if view.node not in going}
    suspects = picture.suspect_devices & placed & others
    checked = replace(picture, spaces={d: space for d, space in picture.spaces.items() if d not in suspects})
    if suspects and (schemes := _list_unreadable(checked, going)):
        names = join_first_few(sorted(map(hex_id, suspects)))
        return f"blocks of {schemes} may be unreadable until the check of returned device {names} ends; {WAIT}"
    return ""


def _list_unreadable(picture: SurvivalSnapshot, going: Collection[NodeId]) -> str:
    return ", ".join(LossAnalysis(picture, without=going).compute_current_margin().unreadable)
