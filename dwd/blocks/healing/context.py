"""Groups the parts of a node's block repair (healing) that operators inspect and control."""

from dwd.base.frozen import frozen
from dwd.blocks.devices.pacing import Pacing
from dwd.blocks.healing.heal_queue import HealQueue
from dwd.blocks.healing.recount import Recount
from dwd.blocks.healing.repair_log import RepairLog
from dwd.blocks.healing.repair_worker import RepairWorker
from dwd.blocks.healing.walker import Walker


@frozen
class HealContext:
    walker: Walker
    worker: RepairWorker
    queue: HealQueue
    ledger: RepairLog
    pacing: Pacing
    recount: Recount
