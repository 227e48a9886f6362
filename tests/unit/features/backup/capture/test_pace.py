"""A backup gives way only where that helps clients. Time is simulated."""

from types import SimpleNamespace

import pytest

from dwd.base.estimates import Work
from dwd.base.units import MIB
from dwd.blocks.devices.fragments import Purpose
from dwd.blocks.store import ErasureBlockStore
from dwd.features.backup import pace
from dwd.features.backup.capture import batch_reads
from dwd.runtime.observability.metrics import SECONDS_BOUNDS, Histogram

STEP_SECONDS, HEADS_PER_SECOND, SECONDS = 0.02, 25, 300
FAST, SLOW = 0.002, 0.4


class Node:
    """Answers HEADs in `beside_backup` seconds if the backup has just worked, and otherwise in `alone` seconds."""

    def __init__(self, monkeypatch, *, alone, beside_backup):
        self.now, self._answered, self._worked_at = 0.0, 0, -1.0
        self._alone, self._beside_backup = alone, beside_backup
        declared = SimpleNamespace(name=pace._LATENCY_METRIC, description="", unit="s", labels=("operation",))
        self._histogram = Histogram(declared, SECONDS_BOUNDS)
        monkeypatch.setattr(pace, "instruments", lambda: (self._histogram,))
        monkeypatch.setattr(pace, "asyncio", SimpleNamespace(sleep=self._sleep))
        self.clock = SimpleNamespace(monotonic=lambda: self.now, unix_ms=lambda: int(1000 * self.now))
        self.meta = SimpleNamespace(shards=lambda: (1,), position=lambda _: self._answered)

    async def _sleep(self, seconds):
        self.now += seconds
        while self._answered < self.now * HEADS_PER_SECOND:
            is_disturbed = self._answered / HEADS_PER_SECOND - self._worked_at < 2 * STEP_SECONDS
            self._histogram.record(self._beside_backup if is_disturbed else self._alone, operation="HeadObject")
            self._answered += 1

    async def measure_share(self, **options):
        """Returns the share of the time in which the backup works."""
        throttle, steps = pace.Pace(self, **options), 0
        while self.now < SECONDS:
            self._worked_at, steps = self.now, steps + 1
            await self._sleep(STEP_SECONDS)
            await throttle.admit(Work(objects=100, bytes=MIB))
        return steps * STEP_SECONDS / self.now


@pytest.mark.parametrize(
    ("alone", "beside_backup", "gives_way", "least", "most"),
    [
        pytest.param(FAST, 0.02, True, 0.99, 1, id="clients that hardly notice"),
        pytest.param(SLOW, SLOW, True, 0.8, 1, id="clients that are slow anyway"),
        pytest.param(FAST, SLOW, True, 0.02, 0.25, id="clients that suffer"),
        pytest.param(FAST, SLOW, False, 0.99, 1, id="urgent"),
    ],
)
async def test_backup_slows_down_only_for_clients_that_it_delays(
    monkeypatch, alone, beside_backup, gives_way, least, most
):
    node = Node(monkeypatch, alone=alone, beside_backup=beside_backup)
    assert least <= round(await node.measure_share(bytes_per_second=0, gives_way=gives_way), 3) <= most


@pytest.mark.parametrize("gives_way", [True, False])
async def test_bandwidth_limit_holds(monkeypatch, gives_way):
    node = Node(monkeypatch, alone=FAST, beside_backup=FAST)
    share = await node.measure_share(bytes_per_second=5 * MIB, gives_way=gives_way)
    assert share / STEP_SECONDS == pytest.approx(5, rel=0.01)


@pytest.mark.parametrize(("gives_way", "purpose"), [(True, Purpose.REPAIR), (False, Purpose.CLIENT)])
async def test_block_reads_are_background_work_unless_urgent(monkeypatch, gives_way, purpose):
    async def read_many(_store, _blocks, *, deadline, purpose):
        return [purpose]

    monkeypatch.setattr(ErasureBlockStore, "read_many", read_many)
    throttle = pace.Pace(Node(monkeypatch, alone=FAST, beside_backup=FAST), bytes_per_second=0, gives_way=gives_way)
    assert await batch_reads._read_blocks(object.__new__(ErasureBlockStore), [], throttle.purpose, 0) == [purpose]
