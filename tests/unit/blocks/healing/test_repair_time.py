"""Plans and progress estimate the time of repair from fragments and bytes."""

import pytest

from dwd.base.estimates import Work
from dwd.base.ids import DeviceId, LayoutEpoch, NodeId
from dwd.blocks.healing.core.repair_time import (
    FRAGMENTS_PER_SECOND,
    REPAIR_SPEED,
    ROTATING_BYTES_PER_SECOND,
    Hardware,
    estimate_move_seconds,
)
from dwd.blocks.healing.repair_worker import RATE_SECONDS, Healed
from dwd.blocks.placement.core.layout import LayoutDevice
from dwd.blocks.placement.core.movement import Load, Movement
from dwd.blocks.placement.core.placement import plan_layout
from dwd.blocks.placement.core.profiles import parse_profile
from dwd.meta.jobs.time_left import WINDOW_SECONDS, TimeLeft, read_seconds_left

DEVICES = [LayoutDevice(device=DeviceId(number), node=NodeId(number), weight=10) for number in range(1, 12)]
NODES = {member.device: member.node for member in DEVICES}
HARD_DISKS = Hardware(nodes=NODES, rotating=frozenset(NODES))
DEVICE_BYTES = 16e12


def estimate_departure(hardware, *, blocks, is_dead):
    """Returns the seconds in which the last of eleven full devices leaves."""
    before = plan_layout(DEVICES, epoch=LayoutEpoch(1), previous=None, partitions=256)
    after = plan_layout(DEVICES[:-1], epoch=LayoutEpoch(2), previous=before, partitions=256)
    size = int(len(DEVICES) * DEVICE_BYTES / 1.5)
    loads = [Load(profile=parse_profile("rs-4-2"), data_bytes=size, blocks=blocks, fragments=6 * blocks)]
    dead = [DEVICES[-1].device] if is_dead else []
    return estimate_move_seconds(Movement(before, after, loads), loads, hardware, dead=dead)


def test_drain_is_limited_by_its_one_source_and_a_rebuild_is_not():
    one_pass = DEVICE_BYTES / ROTATING_BYTES_PER_SECOND
    assert estimate_departure(HARD_DISKS, blocks=1, is_dead=False) == pytest.approx(one_pass, rel=0.1)
    assert estimate_departure(HARD_DISKS, blocks=1, is_dead=True) == pytest.approx(0.6 * one_pass, rel=0.25)


def test_small_objects_add_time_which_shard_leaders_share():
    def estimate_added(hardware):
        few, many = (estimate_departure(hardware, blocks=blocks, is_dead=True) for blocks in (1, 10**9))
        return many - few

    assert estimate_added(HARD_DISKS) > 0.5 * 10**9 / FRAGMENTS_PER_SECOND
    assert estimate_added(Hardware(nodes=NODES, leaders=4)) == pytest.approx(estimate_added(HARD_DISKS) / 4)


def test_fixed_pace_limits_the_estimate():
    paced = Hardware(nodes=NODES, paces=dict.fromkeys(NODES, 1e6))
    assert estimate_departure(paced, blocks=1, is_dead=False) == pytest.approx(DEVICE_BYTES / 1e6, rel=0.1)


def test_job_does_not_take_many_small_objects_for_little_work():
    time_left = TimeLeft(REPAIR_SPEED)
    assert time_left.build_cursor(Work(objects=1e6, bytes=2e9), 0) == b""
    assert time_left.build_cursor(Work(objects=1e6, bytes=2e9), 100) == b""
    left, seconds = Work(objects=1e6 - 10, bytes=1e9), REPAIR_SPEED.estimate_seconds(Work(objects=10, bytes=1e9))
    estimate = read_seconds_left(time_left.build_cursor(left, 100 + 2 * seconds))
    assert estimate == pytest.approx(2 * REPAIR_SPEED.estimate_seconds(left), abs=1)


def test_job_gives_no_estimate_when_nothing_moves_any_more():
    time_left = TimeLeft(REPAIR_SPEED)
    time_left.build_cursor(Work(objects=9, bytes=9e9), 0)
    cursors = [time_left.build_cursor(Work(objects=5, bytes=5e9), now) for now in range(1, int(WINDOW_SECONDS) + 9)]
    assert read_seconds_left(cursors[0]) is not None
    assert read_seconds_left(cursors[-1]) is None


@pytest.mark.parametrize("seconds", [2, 100])
def test_repair_rate_is_right_from_the_start_and_across_a_pause(seconds):
    healed = Healed()
    healed.record(-1_000, 10**9)
    for tick in range(seconds * 100):
        if not 9_500 <= tick < 9_800:
            healed.record(tick / 100, 1_000)
    assert healed.rate(seconds) == pytest.approx((100_000, 100), rel=0.06)
    assert healed.rate(seconds + RATE_SECONDS + 1) == (0, 0)
