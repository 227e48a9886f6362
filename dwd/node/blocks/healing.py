"""Builds the components that repair the blocks of the shards that this node leads."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial

from dwd.base.clock import Clock
from dwd.base.ids import DeviceId, NodeId
from dwd.blocks.devices.core.scrub_schedule import PERIOD_DAYS, YEARLY_BUDGET, ScrubLimits, resolve_limits
from dwd.blocks.devices.device_facts import DeviceOptions
from dwd.blocks.devices.fragments import FragmentRouter, Purpose
from dwd.blocks.devices.pacing import Pacing
from dwd.blocks.healing.auto_profiles import AutoProfiles
from dwd.blocks.healing.context import HealContext
from dwd.blocks.healing.converter import FREE_SHARE_MIN, Converter
from dwd.blocks.healing.core.heal_settings import PACE
from dwd.blocks.healing.heal_queue import HealQueue
from dwd.blocks.healing.inventory import Inventory
from dwd.blocks.healing.presence import Presence
from dwd.blocks.healing.rebuild import Rebuilder
from dwd.blocks.healing.rebuild_deadline import RebuildDeadline
from dwd.blocks.healing.rebuild_messages import NodeRebuilder
from dwd.blocks.healing.rebuildable import RebuildChecker
from dwd.blocks.healing.recount import Recount
from dwd.blocks.healing.reencode import Reencoder
from dwd.blocks.healing.repair import DEAD_AFTER_MS, Repairer
from dwd.blocks.healing.repair_log import RepairLog
from dwd.blocks.healing.repair_worker import RepairWorker
from dwd.blocks.healing.rpc.rebuilds import GrpcRebuilds, serve_rebuilds
from dwd.blocks.healing.salvage import Salvager
from dwd.blocks.healing.space_budget import DeviceSpace, SpaceBudget
from dwd.blocks.healing.telemetry import register_healing_gauges
from dwd.blocks.healing.walker import Walker
from dwd.blocks.placement.topology import Topology
from dwd.blocks.store import ErasureBlockStore
from dwd.cluster.decommission.rpc.fleet import GrpcFleet
from dwd.meta.catalogue import BlockCatalogue, ClientCatalogue
from dwd.meta.client import MetaClient
from dwd.meta.view import TOPOLOGY, ControlView
from dwd.net.rpc.bulk.tickets import BulkMode
from dwd.node.blocks.device_membership import DeviceMembership
from dwd.node.context import NodeContext
from dwd.node.device_processes.host import ProcessHost
from dwd.node.device_processes.rebuild_calls import RebuildOptions
from dwd.node.device_processes.rebuild_dispatcher import RebuildDispatcher
from dwd.node.network import Network
from dwd.node.storage import Storage
from dwd.runtime import changes


@asynccontextmanager
async def open_healing(
    node_context: NodeContext,
    network: Network,
    storage: Storage,
    topology: Topology,
    store: ErasureBlockStore,
    router: FragmentRouter,
    catalogue: ClientCatalogue,
) -> AsyncIterator[HealContext]:
    """Builds the repair components. Raises StorageFailed if the repair log cannot be opened."""
    settings, clock, meta = node_context.settings, node_context.clock, catalogue.client
    queue = HealQueue(clock)
    store.reports.on_report = changes.notify  # also for those from gateway workers and device processes
    profiles = AutoProfiles(view=meta.view, topology=topology, store=store)
    presence = _build_presence_checker(topology, store, router, catalogue, clock)
    walker = _build_walker(node_context, topology, catalogue, queue, presence, profiles)
    fleet = GrpcFleet(topology.local_node, network.channels, meta.view)
    converter = Converter(
        profiles=profiles,
        store=store,
        topology=topology,
        fragments=router,
        catalogue=catalogue,
        find_nearly_full=partial(_find_nearly_full, fleet),
        clock=clock,
    )
    rebuilder = _build_rebuilder(node_context, network, storage, topology, store, router)
    serve_rebuilds(network.server, rebuilder, clock)
    repairer = Repairer(
        topology=topology,
        fragments=router,
        rebuilder=rebuilder,
        others=GrpcRebuilds(network.channels, clock),
        anew=Reencoder(store),
        catalogue=catalogue,
        clock=clock,
        dead_after_ms=int(settings.blocks.dead_after_seconds * 1000),
        converter=converter,
        budget=SpaceBudget(fetch_spaces=partial(_fetch_spaces, fleet), topology=topology, clock=clock),
    )
    log = RepairLog(node_context.paths.heal_ledger, vfs=node_context.vfs)
    try:
        worker = RepairWorker(
            repairer=repairer, catalogue=catalogue, queue=queue, walker=walker, ledger=log, clock=clock
        )
        unwatch = register_healing_gauges(walker.sum_counts, queue.count_failed, clock)
        try:
            async with _open_pacing(node_context, storage, meta, topology) as pacing:
                recount = Recount(topology=topology, fragments=router, clock=clock)
                yield HealContext(walker=walker, worker=worker, queue=queue, ledger=log, pacing=pacing, recount=recount)
        finally:
            unwatch()
            await worker.close()
    finally:
        log.flush(log.take(), clock.unix_ms())
        log.close()


def _build_walker(
    node_context: NodeContext,
    topology: Topology,
    catalogue: ClientCatalogue,
    queue: HealQueue,
    presence: Presence,
    profiles: AutoProfiles,
) -> Walker:
    clock, passes = node_context.clock, node_context.passes
    return Walker(
        catalogue=catalogue,
        topology=topology,
        queue=queue,
        presence=presence,
        clock=clock,
        dead_after_ms=int(node_context.settings.blocks.dead_after_seconds * 1000),
        inventory=Inventory(meta=catalogue.client, profiles=profiles, passes=passes, clock=clock),
        passes=passes,
    )


def _build_rebuilder(
    node_context: NodeContext,
    network: Network,
    storage: Storage,
    topology: Topology,
    store: ErasureBlockStore,
    router: FragmentRouter,
) -> NodeRebuilder:
    """Builds the component that rebuilds lost fragments. It uses the devices' child processes, if there are any."""
    settings, clock = node_context.settings, node_context.clock
    rebuilder = Rebuilder(
        topology=topology,
        fragments=router,
        readers={purpose: store.create_repair_reader(purpose) for purpose in (Purpose.REPAIR, Purpose.URGENT)},
        memory=store.background,
        clock=clock,
        at_once=settings.repair.concurrent_blocks,
    )
    if not isinstance(storage.host, ProcessHost):
        return rebuilder
    storage.host.shard_server.layout_of = topology.layout_of
    options = RebuildOptions(
        node=topology.local_node,
        bulk=BulkMode.OFF if node_context.ports.detour else settings.rpc.bulk,  # a process must not dial past a detour
        read_balance=settings.blocks.read_balance,
        concurrent_blocks=settings.repair.concurrent_blocks,
    )
    return RebuildDispatcher(
        processes=storage.host.fragments.processes,
        fallback=rebuilder,
        options=options,
        topology=topology,
        channels=network.channels,
        reports=store.reports,
        clock=clock,
    )


async def _fetch_spaces(fleet: GrpcFleet) -> dict[DeviceId, DeviceSpace]:
    """Returns the space of the devices that respond. Nodes do not report their reserves, so the default is assumed."""
    return {
        device: DeviceSpace(free=max(0, space.free - DeviceOptions().sizes(space.total).clients), used=space.used)
        for device, space in (await fleet.spaces()).items()
    }


async def _find_nearly_full(fleet: GrpcFleet) -> set[DeviceId]:
    """Returns the nearly full devices, ignoring the space that other programs use on a shared file system."""
    spaces = await _fetch_spaces(fleet)
    return {device for device, space in spaces.items() if space.free < FREE_SHARE_MIN * (space.free + space.used)}


def _build_presence_checker(
    topology: Topology, store: ErasureBlockStore, router: FragmentRouter, catalogue: BlockCatalogue, clock: Clock
) -> Presence:
    recount, reader = (
        Recount(topology=topology, fragments=router, clock=clock),
        store.create_repair_reader(Purpose.URGENT),
    )
    salvager = Salvager(recount=recount, reader=reader, catalogue=catalogue, topology=topology, clock=clock)
    return Presence(recount=recount, catalogue=catalogue, topology=topology, clock=clock, salvager=salvager)


@asynccontextmanager
async def _open_pacing(
    node_context: NodeContext, storage: Storage, meta: MetaClient, topology: Topology
) -> AsyncIterator[Pacing]:
    settings, pacing = node_context.settings, storage.fragments.pacing
    dead_after_ms = int(settings.blocks.dead_after_seconds * 1000)
    deadline = RebuildDeadline(meta, topology, node_context.clock, dead_after_ms=dead_after_ms)
    pacing.ceiling, pacing.get_floors = float(settings.repair.bytes_per_second), deadline.get_floors
    try:
        yield pacing
    finally:
        await deadline.close()


def watch_repair_pace(view: ControlView, storage: Storage, node: NodeId) -> None:
    """Applies the configured repair pace to this node's devices, now and whenever the setting changes."""

    def apply_pace() -> None:
        topology = view.topology_or_none()
        if topology is not None:
            storage.fragments.pacing.fixed = PACE.effective_value(topology, node=node)

    view.watch(apply_pace, TOPOLOGY)
    apply_pace()


def scrub_days(view: ControlView, node: NodeId) -> float:
    topology = view.topology_or_none()
    return PERIOD_DAYS.default if topology is None else PERIOD_DAYS.effective_value(topology, node=node)


def get_scrub_limits(view: ControlView, node: NodeId) -> ScrubLimits:
    topology = view.topology_or_none()
    return ScrubLimits(yearly_bytes=YEARLY_BUDGET.default) if topology is None else resolve_limits(topology, node)


def build_device_membership(
    storage: Storage,
    meta: MetaClient,
    topology: Topology,
    router: FragmentRouter,
    clock: Clock,
    dead_after_ms: int = DEAD_AFTER_MS,
) -> DeviceMembership:
    recount = Recount(topology=topology, fragments=router, clock=clock)
    checker = RebuildChecker(shards=meta, topology=topology, recount=recount, clock=clock)
    return DeviceMembership(
        node=topology.local_node,
        meta=meta,
        monitor=storage.monitor,
        can_rebuild=checker.can_rebuild,
        can_do_without=partial(checker.can_do_without, dead_after_ms=dead_after_ms),
        clock=clock,
    )
