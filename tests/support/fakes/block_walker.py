"""A walk that only counts: no device is asked for anything."""

from typing import Any

from dwd.base.clock import Clock
from dwd.blocks.healing.heal_queue import HealQueue
from dwd.blocks.healing.repair import DEAD_AFTER_MS
from dwd.blocks.healing.walker import Walker
from dwd.blocks.placement.topology import Topology


class NobodyAsked:
    """Stands for `dwd.blocks.healing.presence.Presence`."""

    def keep(self, groups: Any) -> None: ...

    def due(self, group: Any) -> dict[Any, Any]:
        return {}

    list_unchecked = due

    def asked(self, group: Any, devices: Any, *, age_seconds: float = 0.0) -> None: ...

    async def check(self, group: Any, page: Any, devices: Any) -> list[Any]:
        return []


def counting_walker(catalogue: Any, topology: Topology, clock: Clock) -> Walker:
    nobody: Any = NobodyAsked()
    return Walker(
        catalogue=catalogue,
        topology=topology,
        queue=HealQueue(clock),
        presence=nobody,
        clock=clock,
        dead_after_ms=DEAD_AFTER_MS,
    )
