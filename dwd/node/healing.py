"""What heals the blocks of the shards this node leads: walk, queue, repairs, ledger and pace."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial

from dwd.base.ids import NodeId
from dwd.blocks.store import ErasureBlockStore
from dwd.devices.core.scrubbing import PERIOD_DAYS
from dwd.devices.findings import Findings
from dwd.devices.fragments import FragmentRouter, Purpose
from dwd.devices.scrub_worker import ScrubWorker
from dwd.healing.core.heal_settings import PACE
from dwd.healing.heal_queue import HealQueue
from dwd.healing.healing import HealParts
from dwd.healing.ledger import Ledger
from dwd.healing.presence import Presence
from dwd.healing.rebuild import Rebuilder
from dwd.healing.recount import Recount
from dwd.healing.reencode import Reencoder
from dwd.healing.repair import Repairer
from dwd.healing.repair_worker import RepairWorker
from dwd.healing.rpc.rebuilds import GrpcRebuilds, serve_rebuilds
from dwd.healing.telemetry import watch_healing
from dwd.healing.walker import Walker
from dwd.meta.catalogue import BlockCatalogue
from dwd.meta.view import ControlView
from dwd.node.essentials import Essentials
from dwd.node.network import Network
from dwd.node.storage import Storage
from dwd.placement.topology import Topology


@asynccontextmanager
async def open_healing(
    essentials: Essentials,
    network: Network,
    storage: Storage,
    topology: Topology,
    store: ErasureBlockStore,
    router: FragmentRouter,
    catalogue: BlockCatalogue,
) -> AsyncIterator[HealParts]:
    """Put together what heals blocks. Raises StorageFailed: the ledger cannot be opened."""
    settings, clock = essentials.settings, essentials.clock
    dead_after_ms = int(settings.blocks.dead_after_seconds * 1000)
    rebuilder = Rebuilder(
        topology=topology,
        fragments=router,
        readers={purpose: store.repair_reader(purpose) for purpose in (Purpose.REPAIR, Purpose.URGENT)},
        memory=store.background,
        clock=clock,
        at_once=settings.repair.concurrent_blocks,
    )
    serve_rebuilds(network.server, rebuilder, clock)
    ledger = Ledger(essentials.paths.heal_ledger, vfs=essentials.vfs)
    try:
        queue = HealQueue(clock)
        recount = Recount(topology=topology, fragments=router, clock=clock)
        walker = Walker(
            catalogue=catalogue,
            topology=topology,
            queue=queue,
            presence=Presence(recount=recount, catalogue=catalogue, topology=topology, clock=clock),
            clock=clock,
            dead_after_ms=dead_after_ms,
        )
        repairer = Repairer(
            topology=topology,
            fragments=router,
            rebuilder=rebuilder,
            others=GrpcRebuilds(network.channels, clock),
            anew=Reencoder(store),
            catalogue=catalogue,
            clock=clock,
            dead_after_ms=dead_after_ms,
        )
        worker = RepairWorker(
            repairer=repairer, catalogue=catalogue, queue=queue, walker=walker, ledger=ledger, clock=clock
        )
        unwatch = watch_healing(walker.counting, lambda: len(queue.parked), clock)
        storage.fragments.pacing.ceiling = float(settings.repair.bytes_per_second)
        try:
            yield HealParts(walker=walker, worker=worker, queue=queue, ledger=ledger, pacing=storage.fragments.pacing)
        finally:
            unwatch()
            await worker.close()
    finally:
        ledger.flush(ledger.take(), clock.unix_ms())
        ledger.close()


def follow_pace(view: ControlView, storage: Storage, node: NodeId) -> None:
    """Apply the pace that operators set to this node's devices, now and whenever it changes."""

    def follow() -> None:
        topology = view.topology_or_none()
        if topology is not None:
            storage.fragments.pacing.fixed = PACE.of(topology, node=node)

    view.watch(follow)
    follow()


def scrub_worker(essentials: Essentials, storage: Storage, view: ControlView, findings: Findings) -> ScrubWorker:
    period_days = partial(scrub_days, view, essentials.identity.node_id)
    return ScrubWorker(local=storage.fragments, findings=findings, period_days=period_days, clock=essentials.clock)


def scrub_days(view: ControlView, node: NodeId) -> float:
    topology = view.topology_or_none()
    return PERIOD_DAYS.default if topology is None else PERIOD_DAYS.of(topology, node=node)
