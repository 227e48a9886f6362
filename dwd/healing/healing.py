"""Groups the healing components of a node that operators inspect and control."""

from __future__ import annotations

from dataclasses import dataclass

from dwd.devices.pacing import Pacing
from dwd.healing.heal_queue import HealQueue
from dwd.healing.ledger import Ledger
from dwd.healing.repair_worker import RepairWorker
from dwd.healing.walker import Walker


@dataclass(frozen=True, slots=True, kw_only=True)
class HealParts:
    walker: Walker
    worker: RepairWorker
    queue: HealQueue
    ledger: Ledger
    pacing: Pacing
