"""The planner of layouts: how evenly it fills devices, what a loss costs, and what moves when a node is added."""

from dwd.blocks.placement.core.movement import Movement
from perf.blocks.bench_placement import LOAD, cluster, planned
from perf.cluster.scale.fleet import ZONES, Fleet
from perf.cluster.scale.table import Figures, How, Row

FULLEST = Row("fullest device above the mean, %", How.COUNTED)
NODES_LOST = Row("nodes that may be lost with rs-4-2", How.COUNTED)
ZONES_LOST = Row("zones that may be lost with rs-4-2", How.COUNTED)
MOVED = Row("data moved, % of all", How.COUNTED)
BEYOND = Row("data moved, times the least possible", How.COUNTED)
PLANNING = Row("planning, s", How.TIMED)


def measure(fleet: Fleet) -> Figures:
    devices = cluster(fleet.size + 1, ZONES, 1)
    before, _ = planned(devices[:-1], None)
    after, seconds = planned(devices, before)
    held = before.count_slots_by_device(LOAD.profile.fragments).values()
    movement = Movement(before, after, [LOAD])
    survived = Movement(None, before, [LOAD]).compute_survival(LOAD.profile).after
    return {
        FULLEST: 100 * (max(held) * len(held) / sum(held) - 1),
        NODES_LOST: survived.nodes,
        ZONES_LOST: survived.zones,
        MOVED: 100 * movement.moved_bytes / movement.stored_bytes,
        BEYOND: movement.moved_bytes / movement.least_bytes,
        PLANNING: seconds,
    }
