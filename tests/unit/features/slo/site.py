"""One node with a real control, whose SLO workers a test runs by hand."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import datetime
from itertools import count
from pathlib import Path

from dwd.base.ids import NodeId
from dwd.base.slo.objectives import Indicator, Objective, RequestClass
from dwd.features.slo.collector import BUSY_SECONDS, Collector, Sender
from dwd.features.slo.core.batch import Sample
from dwd.features.slo.core.budgets import BudgetStatus
from dwd.features.slo.core.periods import Exclusion
from dwd.features.slo.reader import SloReader
from dwd.features.slo.spool import Spool
from dwd.meta.core.control.commands import SetSetting
from dwd.runtime.os_files import OsFiles
from dwd.runtime.worker import Progress
from dwd.testing.faulty_files import FaultyFiles
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.object_node import ObjectNode, object_node


def at(text: str) -> int:
    """Returns the Unix seconds of "2023-11-30T23:59Z"."""
    return int(datetime.fromisoformat(text).timestamp())


class Site:
    """`boot` stands for a start after kill -9: nothing but the files is left."""

    spool: Spool
    collector: Collector
    sender: Sender

    def __init__(self, node: ObjectNode, directory: Path) -> None:
        self.node, self.meta, self.directory = node, node.meta, directory
        self.clock, self.files = ManualClock(), FaultyFiles(OsFiles())
        # The real metadata has to take its deadlines. Sums of whole seconds are exact, whenever the machine was booted.
        self.clock.advance(int(CLOCK.monotonic()) + 3_600)
        self.go_to("2023-11-15T12:00Z")
        self.reader = SloReader(self.meta, self.clock)
        self.led, self.exposure = True, Sample()
        self.windows: list[Exclusion] = []
        self._boots = count()
        self.quiet_at = 0.0

    def go_to(self, text: str) -> None:
        self.clock.set_unix_ms(at(text) * 1000)

    async def boot(self) -> None:
        self.spool = Spool(self.files, self.directory, f"{next(self._boots):04x}")
        await self.spool.load()
        self.collector = Collector(
            node=NodeId(1),
            meta=self.meta,
            clock=self.clock,
            spool=self.spool,
            sample=self._sample,
            maintenance=lambda: self.windows,
            quiet_at=lambda: self.quiet_at,
        )
        self.collector.load_objectives()
        self.sender = Sender(meta=self.meta, clock=self.clock, spool=self.spool, led=lambda: self.led)

    def requests(self, good: int, failed: int = 0, bucket: str = "photos") -> None:
        for _ in range(good):
            self.collector.meter.record_success(bucket, "GetObject", RequestClass.SMALL, 10, 0.001)
        for _ in range(failed):
            self.collector.meter.failed(bucket, "meta.no_leader")

    async def tick(self, seconds: float = 2) -> None:
        self.clock.advance(seconds)
        await self.collector.work()
        await self.send()

    async def send(self) -> None:
        while await self.sender.work() is Progress.BUSY:
            pass

    async def count(self, good: int, failed: int = 0, bucket: str = "photos") -> None:
        """Counts requests at this time, and lets a minute pass, so that control has them."""
        self.requests(good, failed, bucket)
        await self.tick(0)
        await self.tick(BUSY_SECONDS)

    async def standing(self, name: str = "availability") -> BudgetStatus:
        return next(one for one in await self.reader.read_current_statuses() if one.objective.name == name)

    async def counts(self, name: str = "availability") -> tuple[int, int]:
        counts = (await self.standing(name)).counts
        return counts.total, counts.bad

    async def set(self, name: str, value: str) -> None:
        await self.meta.control(SetSetting(name=name, value=value), deadline=soon())

    def _sample(self, objective: Objective) -> Sample | None:
        return self.exposure if objective.indicator is Indicator.EXPOSURE else None


@asynccontextmanager
async def site_at(root: Path) -> AsyncIterator[Site]:
    async with object_node(root) as node:
        made = Site(node, root / "slo")
        await made.boot()
        yield made
