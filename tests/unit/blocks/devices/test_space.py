"""When a device is full, and since when."""

import pytest

from dwd.base.errors import NoSpace
from dwd.base.ids import DeviceId
from dwd.blocks.devices.device_facts import DeviceOptions
from dwd.blocks.devices.space import Space

TOTAL = 100 << 30


def test_it_is_full_since_its_reserve_was_reached_and_until_there_is_room() -> None:
    space = Space(DeviceId(1), DeviceOptions().sizes)
    space.record_measurement(TOTAL, TOTAL, 10.0)
    assert space.full_seconds(11.0) is None
    space.require(repair=False)
    below = space.reserve - 1
    space.record_measurement(below, TOTAL, 20.0)
    space.record_measurement(below, TOTAL, 25.0)
    assert space.full_seconds(30.0) == 10.0
    with pytest.raises(NoSpace):
        space.require(repair=False)
    space.require(repair=True)
    space.record_measurement(space.reserve, TOTAL, 40.0)
    assert space.full_seconds(41.0) is None
