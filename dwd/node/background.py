"""The block store of a node and all its background workers."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from functools import partial

import structlog

from dwd.addresses.finder import Finder
from dwd.admin.context import SurvivalParts
from dwd.base.ids import NodeId
from dwd.blocks.rpc.client import RemoteFragments
from dwd.blocks.rpc.server import FragmentServer
from dwd.blocks.store import ErasureBlockStore
from dwd.devices.findings import Findings
from dwd.devices.fragments import FragmentRouter
from dwd.devices.purges import PurgeRouter
from dwd.devices.scrub_worker import ScrubWorker
from dwd.devices.volume_workers import CompactionWorker, IndexWorker, SweptHere
from dwd.dr.parts import DrParts
from dwd.events.assembly import reporter
from dwd.healing.bundle_worker import BundleWorker
from dwd.healing.findings_worker import FindingWorker
from dwd.healing.gc import GcOptions, GcWorker, LeftoverWorker
from dwd.healing.healing import HealParts
from dwd.healing.ledger import LedgerWorker
from dwd.healing.orphans import OrphanOptions, OrphanWorker
from dwd.healing.repair_worker import ReportWorker
from dwd.healing.sample import SampleWorker
from dwd.jobs.runner import JobRunner
from dwd.jobs.sweep import FenceSweeper
from dwd.meta.catalogue import ClientCatalogue
from dwd.meta.core.control.rows import NodeAddresses
from dwd.meta.core.control.state import Part
from dwd.meta.rpc.audits import GrpcAudits
from dwd.meta.workers.checkpoint import CheckpointWorker
from dwd.meta.workers.deletion import DeletionWorker
from dwd.meta.workers.liveness import LivenessWorker
from dwd.meta.workers.membership import MembershipWorker
from dwd.meta.workers.scan import SCAN_PACE, ScanWorker
from dwd.meta.workers.upkeep import UpkeepWorker
from dwd.meta.workers.version import VersionWorker
from dwd.node.announce import AnnounceWorker
from dwd.node.block_owner import MetaBlockOwner
from dwd.node.block_reports import NodeBlockReports
from dwd.node.control_topology import ControlTopology
from dwd.node.depots import depots_on, open_remotes
from dwd.node.dr.assembly import dr_parts, dr_workers
from dwd.node.dr.restore import restore_workers
from dwd.node.essentials import Essentials
from dwd.node.finder import finder_of
from dwd.node.healing import follow_pace, open_healing, scrub_days, scrub_worker
from dwd.node.job_parts import job_parts
from dwd.node.jobs import NodeJobs
from dwd.node.layout_workers import FenceWorker, LayoutWorker, RetireWorker
from dwd.node.metadata import Metadata
from dwd.node.network import Network
from dwd.node.object_workers import object_workers
from dwd.node.objects import block_store, open_objects
from dwd.node.regions import NodeRegions
from dwd.node.removal import ASK_SECONDS, RemovalWorker, write_removed
from dwd.node.renewal import certificate_worker
from dwd.node.sharding import shard_parts, shard_workers
from dwd.node.storage import Storage
from dwd.node.survival import survival_parts
from dwd.node.upgrades import NodeUpgrades
from dwd.objects.service import ObjectService
from dwd.observability.history.query import MetricHistory
from dwd.raft.rpc.admin_client import create_replica, drop_replica
from dwd.raft.rpc.clocks import GrpcClocks
from dwd.runtime.allocator import TrimWorker
from dwd.runtime.pacing import PACE_DEFAULT, PACE_FULL
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import Worker
from dwd.runtime.workers import WorkerRunner
from dwd.sharding.parts import ShardParts
from dwd.transfer.depots import RemoteDepots
from dwd.transfer.places import Places

_log = structlog.get_logger("dwd.node")

WOKEN_BY_CONTROL = (
    "audit.found",
    "node.announce",
    "node.certificate",
    "node.window",
    "objects.notify",
    "objects.outbox",
    "blocks.walk",
    "blocks.layout",
    "blocks.fence",
    "meta.membership",
    "meta.version",
    "shards.load",
    "shards.reshard",
    "meta.upkeep",
    "shards.steering",
)
"""Workers that look again at once when control changed."""
PACES = {
    "jobs.runner": PACE_FULL,
    "blocks.scrub": PACE_FULL,
    "meta.membership": PACE_FULL,
    "meta.liveness": PACE_FULL,
    "meta.checkpoint": PACE_FULL,
    "meta.scan": SCAN_PACE,
    "backup.archive": PACE_FULL,
    "blocks.repair": PACE_FULL,
    "objects.notify": PACE_FULL,
    "objects.outbox": PACE_FULL,
}
"""Of workers that do not go at the default pace: most of these spend their time waiting for others, and their delay is
a group's risk. Repair is paced by the devices (dwd.devices.pacing)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Background:
    """`start` sets the workers to work, once the node knows its addresses."""

    essentials: Essentials
    network: Network
    storage: Storage
    metadata: Metadata
    topology: ControlTopology
    store: ErasureBlockStore
    router: FragmentRouter
    catalogue: ClientCatalogue
    healing: HealParts
    reports: NodeBlockReports
    findings: Findings
    scrub: ScrubWorker
    objects: ObjectService
    depots: RemoteDepots
    regions: NodeRegions
    dr: DrParts
    shards: ShardParts
    jobs: NodeJobs
    survival: SurvivalParts
    upgrades: NodeUpgrades
    tasks: Tasks
    workers: WorkerRunner
    finder: Finder

    @classmethod
    @asynccontextmanager
    async def open(
        cls, essentials: Essentials, network: Network, storage: Storage, metadata: Metadata, history: MetricHistory
    ) -> AsyncIterator[Background]:
        """Register the fragment service; nothing works yet."""
        async with AsyncExitStack() as stack:
            topology = ControlTopology(essentials.identity.node_id, metadata.client.view)
            FragmentServer(storage.fragments, essentials.clock).add_to(network.server, network.bulk)
            remote = RemoteFragments(network.channels, essentials.clock, network.dialer)
            stack.push_async_callback(remote.close)
            router = FragmentRouter(topology, storage.fragments, remote)
            remotes = await stack.enter_async_context(open_remotes(essentials, metadata.client))
            depots = depots_on(essentials, metadata.client, remotes)
            store = block_store(essentials, metadata.client, topology, router, depots)
            stack.push_async_callback(store.close)
            catalogue = ClientCatalogue(metadata.client)
            healing = await stack.enter_async_context(
                open_healing(essentials, network, storage, topology, store, router, catalogue)
            )
            context = await stack.enter_async_context(open_objects(essentials, metadata.client, store))
            objects, findings = ObjectService(context), Findings()
            tasks = await stack.enter_async_context(Tasks("workers", lambda _name, error: essentials.on_fatal(error)))
            workers = WorkerRunner(tasks, essentials.clock, essentials.rng)
            regions = await stack.enter_async_context(NodeRegions.open(essentials, network, context, tasks, workers))
            stack.push_async_callback(tasks.close)  # workers end before the links that they use
            places = Places(objects=objects, remotes=remotes, clock=essentials.clock)
            dr = dr_parts(essentials, context, remotes, lambda: jobs.book)
            shards = shard_parts(essentials, network, metadata, lambda: jobs.book)
            purges, region = PurgeRouter(topology, storage.fragments, remote), regions.parts
            parts = job_parts(
                essentials, network, metadata, topology, store, router, purges, places, region, dr, shards, history
            )
            jobs: NodeJobs = await stack.enter_async_context(NodeJobs.open(essentials, parts))
            yield cls(
                essentials=essentials,
                network=network,
                storage=storage,
                metadata=metadata,
                topology=topology,
                store=store,
                router=router,
                catalogue=catalogue,
                healing=healing,
                reports=_block_reports(essentials, storage, metadata, healing, catalogue, topology),
                findings=findings,
                scrub=scrub_worker(essentials, storage, metadata.client.view, findings),
                regions=regions,
                objects=objects,
                depots=depots,
                dr=dr,
                shards=shards,
                jobs=jobs,
                survival=survival_parts(essentials, metadata, parts.failover, jobs.book),
                upgrades=parts.upgrades,
                tasks=tasks,
                workers=workers,
                finder=finder_of(essentials, network, metadata.host),
            )

    def start(self, addresses: NodeAddresses) -> None:
        """Start every background worker of the node: those that need the cluster's metadata as soon as a copy of
        control is here. Each one that belongs to a leader rests on the other nodes.
        """
        self.network.whereabouts.listen_at(addresses.grpc)
        for worker in self._local_workers():
            self.workers.add(worker, pace=PACES.get(worker.name, PACE_DEFAULT))
        self.storage.fragments.purges.shards = MetaBlockOwner(self.metadata.client, self.catalogue)
        self.storage.fragments.purges.on_order = partial(self.workers.wake, CompactionWorker.name)
        self.network.whereabouts.on_learned = partial(self.workers.wake, self.finder.name)
        view = self.metadata.client.view

        def begin() -> None:
            if view.topology_or_none() is None:
                return
            unwatch()
            objects = object_workers(
                self.essentials, self.metadata, self.catalogue, self.store, self.depots, self.tasks
            )
            recovery = (*dr_workers(self.dr), *restore_workers(self.essentials, self.dr))
            survival = (self.survival.autopilot, self.survival.maintenance)
            for worker in (*self._cluster_workers(addresses), *self._block_workers(), *objects, *recovery, *survival):
                self.workers.add(worker, pace=PACES.get(worker.name, PACE_DEFAULT))
            self.healing.queue.on_offer = lambda: self.workers.wake(self.healing.worker.name)
            follow_pace(view, self.storage, self.essentials.identity.node_id)
            for name in WOKEN_BY_CONTROL:
                view.watch(lambda name=name: self.workers.wake(name))  # type: ignore[misc]
            for name in (JobRunner.name, self.upgrades.tending.name):
                view.watch(partial(self.workers.wake, name), frozenset({Part.JOBS}))

        unwatch = view.watch(begin)
        begin()
        self.regions.start(self.jobs.book)

    def _local_workers(self) -> tuple[Worker, ...]:
        essentials, clocks = self.essentials, GrpcClocks(self.network.channels, self.essentials.clock)

        async def removed(told_by: NodeId) -> None:
            error = await asyncio.to_thread(
                write_removed, essentials.files, essentials.paths, essentials.identity, told_by, essentials.clock
            )
            _log.critical("this node was removed from its cluster", error=error.message, hint=error.hint)
            essentials.on_fatal(error)

        removal = RemovalWorker(
            node=essentials.identity.node_id,
            topology=self.metadata.client.view.topology_or_none,
            addresses=self.network.membership.addresses,
            last_contact=self.metadata.host.last_contact,
            ask=lambda node: clocks.unix_ms(node, seconds=ASK_SECONDS),
            on_removed=removed,
        )
        local = self.storage.fragments
        return (
            removal,
            self.finder,
            self.storage.keeper,
            IndexWorker(local),
            CompactionWorker(local, self.findings.add),
            self.scrub,
            TrimWorker(),
        )

    def _cluster_workers(self, addresses: NodeAddresses) -> tuple[Worker, ...]:
        essentials, meta = self.essentials, self.metadata.client
        return (
            AnnounceWorker(
                node=essentials.identity.node_id,
                meta=meta,
                clock=essentials.clock,
                addresses=addresses,
                domain=essentials.domain,
                devices=self.storage.devices.local,
                believe=self.storage.devices.believe,
            ),
            certificate_worker(essentials, self.network, self.metadata),
            LayoutWorker(
                meta=meta,
                topology=self.topology,
                clock=essentials.clock,
                settle_seconds=essentials.settings.blocks.layout_settle_seconds,
            ),
            RetireWorker(
                meta=meta, clock=essentials.clock, after_seconds=essentials.settings.blocks.layout_retire_seconds
            ),
            FenceWorker(local=self.storage.fragments, meta=meta),
            MembershipWorker(
                node=essentials.identity.node_id,
                host=self.metadata.host,
                view=meta.view,
                create_replica=partial(
                    create_replica, self.network.channels, essentials.epochs, self.network.membership.addresses
                ),
                drop_replica=partial(drop_replica, self.network.channels, essentials.epochs),
                clock=essentials.clock,
                rng=essentials.rng,
            ),
            LivenessWorker(
                node=essentials.identity.node_id, client=meta, host=self.metadata.host, clock=essentials.clock
            ),
            *shard_workers(essentials, self.network, self.metadata, self.shards),
            VersionWorker(
                host=self.metadata.host, client=meta, clock=essentials.clock, finalizing=self.upgrades.is_finalizing
            ),
            UpkeepWorker(client=meta, clock=essentials.clock),
            DeletionWorker(client=meta, clock=essentials.clock),
            reporter(essentials.identity.node_id, meta, self.metadata.host, self.healing, essentials.clock),
            self.metadata.trail_parts.founder,
            self.metadata.trail_parts.rooting,
            self.jobs.runner,
            self.upgrades.tending,
            FenceSweeper(meta=meta, clock=essentials.clock),
            ScanWorker(host=self.metadata.host, audit=self.metadata.audit),
            CheckpointWorker(
                node=essentials.identity.node_id,
                host=self.metadata.host,
                client=meta,
                audit=self.metadata.audit,
                audits=GrpcAudits(self.network.channels),
                clock=essentials.clock,
                rescan=lambda: self.workers.wake(ScanWorker.name),
            ),
        )

    def _block_workers(self) -> tuple[Worker, ...]:
        settings, clock = self.essentials.settings, self.essentials.clock
        view = self.metadata.client.view
        return (
            self.healing.walker,
            self.healing.worker,
            LedgerWorker(self.healing.ledger, clock),
            SampleWorker(
                catalogue=self.catalogue,
                topology=self.topology,
                fragments=self.router,
                reports=self.store.reports,
                period_days=partial(scrub_days, view, self.essentials.identity.node_id),
                clock=clock,
                rng=self.essentials.rng,
                memory=self.store.background,
            ),
            FindingWorker(
                findings=self.findings,
                local=self.storage.fragments,
                reports=self.store.reports,
                topology=self.topology,
                shards=self.metadata.client,
                clock=clock,
            ),
            ReportWorker(
                reports=self.store.reports,
                catalogue=self.catalogue,
                group_of=lambda owner: view.group_of(owner.bucket, owner.key),
                clock=clock,
            ),
            GcWorker(
                catalogue=self.catalogue,
                topology=self.topology,
                fragments=self.router,
                clock=clock,
                options=GcOptions(blocks_per_second=settings.gc.deletes_per_second),
                depots=self.depots,
            ),
            BundleWorker(meta=self.metadata.client, store=self.store, clock=clock),
            LeftoverWorker(leftovers=self.store.leftovers, fragments=self.router, clock=clock),
            OrphanWorker(
                local=SweptHere(self.storage.fragments),
                owner=MetaBlockOwner(self.metadata.client, self.catalogue),
                topology=self.topology,
                clock=clock,
                options=OrphanOptions(grace_seconds=settings.gc.orphan_grace_seconds),
            ),
        )


def _block_reports(
    essentials: Essentials,
    storage: Storage,
    metadata: Metadata,
    healing: HealParts,
    catalogue: ClientCatalogue,
    topology: ControlTopology,
) -> NodeBlockReports:
    return NodeBlockReports(
        devices=storage.devices,
        local=storage.fragments,
        walker=healing.walker,
        catalogue=catalogue,
        meta=metadata.client,
        topology=topology,
        clock=essentials.clock,
    )
