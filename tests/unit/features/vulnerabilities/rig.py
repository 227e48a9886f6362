"""A node's scan of itself, on a manual clock."""

from dataclasses import replace
from pathlib import Path
from typing import Any

from dwd.base.errors import DwError
from dwd.base.formats.advisories import Severity
from dwd.base.units import DAY_SECONDS
from dwd.features.vulnerabilities.core.values import Component
from dwd.features.vulnerabilities.inputs import Offline
from dwd.features.vulnerabilities.watch import Plan, ScanWatch
from dwd.runtime.os_files import OsFiles
from tests.support.fakes.advisory_sources import PUBLIC_KEY, write_database
from tests.support.fakes.manual_clock import ManualClock


class Rig:
    """It runs `kit`, and plays control."""

    def __init__(self, folder: Path, clock: ManualClock, **plan: Any) -> None:
        self.clock, self.database, self.version = clock, folder / "advisories.db", "1"
        self.events: list[str] = []
        self.refusal: DwError | None = None
        usual = Plan(
            node="n1",
            source=Offline(path=self.database, public_key=PUBLIC_KEY, days_max=14),
            ignore=None,
            fail_on=Severity.HIGH,
            period_seconds=7 * DAY_SECONDS,
            kept_at=folder / "last-scan.json",
        )
        self.plan = replace(usual, **plan)
        self.restart()

    def restart(self) -> None:
        self.watch = ScanWatch(self.plan, components=self._components, files=OsFiles(), meta=self, clock=self.clock)

    def publish(self, *records: dict[str, Any]) -> None:
        write_database(self.database, *records, as_of_unix_ms=self.clock.unix_ms())

    async def verdict_after(self, days: float = 0) -> str:
        self.clock.advance(days * DAY_SECONDS)
        await self.watch.work()
        return self.watch.latest().verdict

    async def control(self, event: Any, **_: Any) -> Any:
        if self.refusal:
            raise self.refusal
        self.events.append(event.kind)

    async def _components(self) -> tuple[Component, ...]:
        return (Component(name="kit", version=self.version),)
