"""A block store with repair and garbage collection."""

import os

from dwd.base.blocks import Owner
from dwd.base.ids import GroupId, NodeId
from dwd.base.policy import Policy
from dwd.blocks.devices.fragments import Purpose
from dwd.blocks.healing.gc import GcOptions, GcWorker, LeftoverWorker
from dwd.blocks.healing.heal_queue import HealQueue
from dwd.blocks.healing.presence import Presence
from dwd.blocks.healing.recount import Recount
from dwd.blocks.healing.reencode import Reencoder
from dwd.blocks.healing.repair import DEAD_AFTER_MS, Repairer
from dwd.blocks.healing.repair_log import RepairLog
from dwd.blocks.healing.repair_worker import RepairWorker, ReportWorker
from dwd.blocks.healing.walker import Walker
from dwd.runtime.clock import SystemClock
from dwd.runtime.worker import Progress
from tests.support.fakes.memory_blocks import MemoryCluster, NodeTopology
from tests.support.fakes.memory_catalogue import MemoryCatalogue
from tests.support.fakes.memory_rebuilds import MemoryRebuilds

OWNER = Owner(bucket="b", key="k")
BIG = os.urandom(300_001)
NODE = NodeId(1)


class LaterClock(SystemClock):
    """`hours` ahead."""

    hours = 0

    def monotonic(self) -> float:
        return super().monotonic() + 3_600 * self.hours

    def unix_ms(self) -> int:
        return super().unix_ms() + 3_600_000 * self.hours


class Heal:
    """Repair, collection and recount of node 1 over one catalogue."""

    def __init__(self, cluster: MemoryCluster, budget=None) -> None:
        self.cluster, self.catalogue = cluster, MemoryCatalogue()
        self.store = cluster.stores[NODE]
        common = {
            "topology": NodeTopology(cluster.topology, NODE),
            "fragments": cluster.router(NODE),
            "clock": cluster.clock,
        }
        self.recounting = Recount(**common)
        self.rebuilds = MemoryRebuilds(cluster)
        self.reader = self.rebuilds.of(NODE)._readers[Purpose.REPAIR]
        self.repairer = Repairer(
            **common,
            rebuilder=self.rebuilds.of(NODE),
            others=self.rebuilds,
            anew=Reencoder(self.store),
            catalogue=self.catalogue,
            budget=budget,
        )
        self.queue, self.ledger = HealQueue(cluster.clock), RepairLog(":memory:")
        self.presence = Presence(
            recount=self.recounting, catalogue=self.catalogue, topology=common["topology"], clock=cluster.clock
        )
        self.walker = Walker(
            catalogue=self.catalogue,
            topology=common["topology"],
            queue=self.queue,
            presence=self.presence,
            clock=cluster.clock,
            dead_after_ms=DEAD_AFTER_MS,
        )
        self.repairs = RepairWorker(
            repairer=self.repairer,
            catalogue=self.catalogue,
            queue=self.queue,
            walker=self.walker,
            ledger=self.ledger,
            clock=cluster.clock,
        )
        self.gc = GcWorker(**common, catalogue=self.catalogue, options=GcOptions(delay_seconds=0))
        self.leftovers = LeftoverWorker(
            leftovers=self.store.leftovers, fragments=cluster.router(NODE), clock=cluster.clock
        )
        self.reports = ReportWorker(
            reports=self.store.reports, catalogue=self.catalogue, group_of=lambda _: GroupId(1), clock=cluster.clock
        )

    async def put(self, data: bytes = BIG, profile: str = "rs-4-2"):
        block = await self.store.write(data, policy=Policy(profile=profile), owner=OWNER, deadline=self.cluster.soon)
        self.catalogue.add(block)
        return block

    async def get(self, block) -> bytes:
        row = self.catalogue.rows[block.block]
        views = await self.store.read(row, owner=OWNER, offset=0, length=1 << 23, deadline=self.cluster.soon)
        return b"".join(views)

    async def run(self, worker) -> None:
        for _ in range(50):
            if await worker.work() is Progress.IDLE:
                return
        raise AssertionError("never idle")

    async def heal(self) -> None:
        """Walk and repair until neither finds anything to do."""
        for _ in range(50):
            walked, repaired = await self.walker.work(), await self.repairs.work()
            if walked is repaired is Progress.IDLE and not len(self.queue):
                return
        raise AssertionError("never idle")

    async def whole(self) -> bool:
        rows = list(self.catalogue.rows.values())
        states = await self.recounting.fetch_block_states(rows, verify=True, deadline=self.cluster.soon)
        return all(state.is_fully_redundant for state in states)

    async def fragments(self) -> int:
        """On all devices."""
        count = 0
        for service in self.cluster.wire.services.values():
            count += sum([s.fragments for s in await service.stats()])
        return count
