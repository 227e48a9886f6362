"""Background work stops giving way to clients when that would miss its deadline."""

from types import SimpleNamespace

import pytest

from dwd.runtime.pacing import AdaptivePacer


@pytest.mark.parametrize(("achieved", "gives_way"), [(200, True), (20, False)])
def test_work_gives_way_only_while_it_achieves_its_floor(achieved, gives_way):
    now = SimpleNamespace(seconds=0.0)
    clock = SimpleNamespace(monotonic=lambda: now.seconds, unix_ms=lambda: 10_000)
    pacer = AdaptivePacer(clock, minimum=2, ceiling=2_000, burst=100)
    pacer.floor, signal = 90, pacer.add_signal(acceptable_seconds=0.01)
    for step in range(400):
        now.seconds += 0.25
        pacer.take(achieved / 4)
        for _ in range(2):
            signal.record(0.2 if step == 20 else 0.005)
    assert pacer.is_giving_way is gives_way
