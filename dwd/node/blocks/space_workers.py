"""Builds the workers that report free space, and free that of unneeded fragments and bundles (shared blocks)."""

from functools import partial

from dwd.api.admin.recoveries import list_recovery_records
from dwd.base.clock import Clock
from dwd.blocks.devices.fragments import Fragments
from dwd.blocks.devices.ports import DeviceService
from dwd.blocks.devices.volume_workers import SweptHere
from dwd.blocks.healing.bundle_worker import BundleWorker
from dwd.blocks.healing.gc import GcOptions, GcWorker, LeftoverWorker
from dwd.blocks.healing.orphans import OrphanOptions, OrphanWorker
from dwd.blocks.pins.guard import PinGuard
from dwd.blocks.placement.topology import Topology
from dwd.blocks.remote_tiers import TierStore
from dwd.blocks.store import ErasureBlockStore
from dwd.meta.catalogue import ClientCatalogue
from dwd.meta.client import MetaClient
from dwd.meta.set_aside_notices import count_later_changes
from dwd.node.blocks.free_space import FreeSpaceWorker
from dwd.node.blocks.owner import MetaBlockOwner
from dwd.node.context import NodeContext
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import Worker


def build_space_workers(
    context: NodeContext,
    *,
    meta: MetaClient,
    topology: Topology,
    store: ErasureBlockStore,
    fragments: Fragments,
    local: DeviceService,
    tiers: TierStore,
    tasks: Tasks,
    pins: PinGuard | None = None,
) -> tuple[Worker, ...]:
    clock, settings, catalogue = context.clock, context.settings.gc, ClientCatalogue(meta)
    return (
        GcWorker(
            catalogue=catalogue,
            topology=topology,
            fragments=fragments,
            clock=clock,
            options=GcOptions(blocks_per_second=settings.deletes_per_second),
            depots=tiers,
            pins=pins,
            tasks=tasks,
        ),
        BundleWorker(meta=meta, store=store, clock=clock, passes=context.passes),
        FreeSpaceWorker(node=topology.local_node, local=local, meta=meta, clock=clock),
        LeftoverWorker(leftovers=store.leftovers, fragments=fragments, clock=clock, tasks=tasks),
        OrphanWorker(
            local=SweptHere(local),
            owner=MetaBlockOwner(meta, catalogue),
            topology=topology,
            fragments=fragments,
            clock=clock,
            options=OrphanOptions(grace_seconds=settings.orphan_grace_seconds),
            passes=context.passes,
            tasks=tasks,
            get_recovered_ms=partial(_find_last_recovery_ms, meta, clock),
        ),
    )


def _find_last_recovery_ms(meta: MetaClient, clock: Clock) -> int | None:
    """A recovery counts as still going on while any node has set aside later changes, which keeps their fragments."""
    if count_later_changes(meta.view.topology()):
        return clock.unix_ms()
    return max((record.ordered_unix_ms for record in list_recovery_records(meta.view.topology())), default=None)
