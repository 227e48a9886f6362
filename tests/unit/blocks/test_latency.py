"""Old evidence about a device does not decide what a node reports."""

import pytest

from dwd.base.ids import hex_id
from dwd.blocks.core.breaker import FAILURES_MAX, OPEN_SECONDS
from dwd.blocks.latency import SLUGGISH_EXPIRY_SECONDS, TYPICAL_SECONDS, Latencies
from dwd.runtime.observability.metrics import get_instrument
from tests.support.fakes.manual_clock import ManualClock


@pytest.mark.parametrize("former_seconds", [0.001, 1.0])
def test_only_the_slow_device_is_avoided_when_most_devices_were_replaced(former_seconds):
    clock = ManualClock()
    latencies = Latencies(clock)

    def read(seconds_by_device):
        for device, seconds in seconds_by_device.items():
            latencies.record_response(device, latencies.record_start(device) - seconds, write=False)
        clock.advance(TYPICAL_SECONDS)

    read(dict.fromkeys(range(10, 16), former_seconds))
    clock.advance(SLUGGISH_EXPIRY_SECONDS)
    read({1: 0.02, 2: 0.02, 3: 0.5})
    assert [device for device in (1, 2, 3) if latencies.is_slow(device)] == [3]


def test_device_is_avoided_again_when_it_still_loses_to_hedged_reads():
    clock = ManualClock()
    latencies = Latencies(clock)
    for device, seconds in {1: 0.001, 2: 0.001, 3: 1.0}.items():
        latencies.record_response(device, latencies.record_start(device) - seconds, write=False)
    clock.advance(SLUGGISH_EXPIRY_SECONDS)
    assert not latencies.is_slow(3)
    latencies.record_hedge_loss(3, latencies.record_start(3) - 0.03)
    assert latencies.is_slow(3)


def test_balancer_sees_a_device_as_unmeasured_when_its_latency_has_expired():
    clock = ManualClock()
    latencies = Latencies(clock)
    latencies.record_response(1, latencies.record_start(1) - 1.0, write=False)
    assert latencies.get_load(1, weight=1.0).seconds == pytest.approx(1.0)
    clock.advance(SLUGGISH_EXPIRY_SECONDS)
    assert latencies.get_load(1, weight=1.0).seconds == 0


def test_gauge_shows_a_breaker_as_half_open_when_its_trial_is_due(request):
    clock, device = ManualClock(), 0xB4EA
    latencies = Latencies(clock)
    request.addfinalizer(latencies.register_gauges())

    def read_gauge():
        readings = get_instrument("dwd.blocks.breaker.state").readings()
        return [level for level, labels in readings if dict(labels)["device"] == hex_id(device)]

    for _ in range(FAILURES_MAX):
        latencies.record_start(device)
        latencies.record_failure(device)
    assert read_gauge() == [2]
    clock.advance(OPEN_SECONDS)
    assert read_gauge() == [1]
    latencies.record_response(device, latencies.record_start(device), write=False)
    assert read_gauge() == [0]
