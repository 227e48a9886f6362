"""Builds a node's block store, and builds and starts all its background workers."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial

import structlog

from dwd.api.admin.context import SurvivalContext
from dwd.base.frozen import frozen
from dwd.base.ids import NodeId
from dwd.blocks.devices.fragments import FragmentRouter
from dwd.blocks.devices.purges import PurgeRouter
from dwd.blocks.devices.volume_workers import CompactionWorker
from dwd.blocks.healing.bad_fragment_worker import BadFragmentWorker
from dwd.blocks.healing.context import HealContext
from dwd.blocks.healing.repair_log import RepairLogWorker
from dwd.blocks.healing.repair_worker import ReportWorker
from dwd.blocks.healing.sample import SampleWorker
from dwd.blocks.pins.guard import PinGuard
from dwd.blocks.rpc.client import RemoteFragments
from dwd.blocks.rpc.server import FragmentServer
from dwd.blocks.store import ErasureBlockStore
from dwd.cluster.events.reporter import build_event_reporter
from dwd.cluster.failover.context import LocalContext
from dwd.cluster.sharding.balancer_worker import BalancerWorker
from dwd.cluster.sharding.claims import ClaimsWorker
from dwd.cluster.sharding.context import ShardContext
from dwd.cluster.sharding.gauges import Gauges
from dwd.cluster.sharding.resharder import Resharder
from dwd.cluster.sharding.rpc.reports import GrpcReporters
from dwd.cluster.sharding.store import BalancerStore
from dwd.cluster.sharding.survey import ShardSurvey
from dwd.meta.catalogue import ClientCatalogue
from dwd.meta.client import MetaClient
from dwd.meta.core.control.job_rows import JobState
from dwd.meta.core.control.rows import NodeAddresses
from dwd.meta.core.control.state import Part
from dwd.meta.disk.monitor import DiskMonitor
from dwd.meta.jobs.runner import JobRunner
from dwd.meta.jobs.store import JobStore
from dwd.meta.jobs.sweep import FenceSweeper
from dwd.meta.rpc.leaderships import GrpcLeaderships
from dwd.meta.rpc.state_check import GrpcStateCheck
from dwd.meta.view import TOPOLOGY
from dwd.meta.workers.checkpoint import CheckpointWorker
from dwd.meta.workers.deletion import DeletionWorker
from dwd.meta.workers.leaderships import LeadershipWorker
from dwd.meta.workers.liveness import LivenessWorker
from dwd.meta.workers.membership import MembershipWorker
from dwd.meta.workers.old_store import OldStoreUpgrader
from dwd.meta.workers.scan import SCAN_PACE, ScanWorker
from dwd.meta.workers.upkeep import UpkeepWorker
from dwd.meta.workers.version import VersionWorker
from dwd.net.discovery.finder import Finder
from dwd.node.blocks.control_topology import ControlTopology
from dwd.node.blocks.device_membership import DeviceMembership
from dwd.node.blocks.healing import (
    build_device_membership,
    get_scrub_limits,
    open_healing,
    scrub_days,
    watch_repair_pace,
)
from dwd.node.blocks.layout_workers import FenceWorker, LayoutWorker, RetireWorker
from dwd.node.blocks.owner import MetaBlockOwner
from dwd.node.blocks.pins import connect_pins
from dwd.node.blocks.remote_tiers import build_remote_tiers, open_remotes
from dwd.node.blocks.reports import NodeBlockReports
from dwd.node.blocks.space_workers import build_space_workers
from dwd.node.context import NodeContext
from dwd.node.device_processes.host import ProcessHost
from dwd.node.identity.renewal import build_certificate_worker
from dwd.node.membership.announce import AnnounceWorker
from dwd.node.membership.removal import ASK_SECONDS, RemovalWorker, record_removal
from dwd.node.metadata import Metadata
from dwd.node.metadata_copy.worker import MetadataCopy, open_copy
from dwd.node.network import Network
from dwd.node.object_workers import make_lifecycle_workers, make_notification_workers
from dwd.node.objects import make_block_store, open_objects
from dwd.node.regions import NodeRegions
from dwd.node.serving.old_store import VersionBarrier
from dwd.node.steady_state import SteadyState, has_leader_contact
from dwd.node.storage import Storage
from dwd.node.survival import build_failover_context, build_survival_context
from dwd.objects.context import Context
from dwd.objects.service import ObjectService
from dwd.objects.tiering.remote_tiers import RemoteTiers
from dwd.objects.transfer.remotes import Remotes
from dwd.objects.vault.worker import VaultWorker
from dwd.raft.host.host import Host
from dwd.raft.rpc.admin_client import create_replica, drop_replica
from dwd.raft.rpc.clocks import GrpcClocks
from dwd.runtime.allocator import TrimWorker
from dwd.runtime.pacing import PACE_DEFAULT, PACE_FULL
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import Worker
from dwd.runtime.workers import WorkerRunner

_log = structlog.get_logger("dwd.node")


@frozen
class Background:
    """Holds a node's workers. Call `start` once its addresses are known."""

    node_context: NodeContext
    network: Network
    storage: Storage
    metadata: Metadata
    topology: ControlTopology
    store: ErasureBlockStore
    router: FragmentRouter
    catalogue: ClientCatalogue
    healing: HealContext
    disks: DeviceMembership
    barrier: VersionBarrier
    is_setting_up: Callable[[], bool] = bool
    """Returns whether S3 must still answer 503, because the store is old, or its first key and buckets are missing."""
    reports: NodeBlockReports
    objects: ObjectService
    object_context: Context
    tiers: RemoteTiers
    regions: NodeRegions
    remotes: Remotes
    purges: PurgeRouter
    shards: ShardContext
    jobs: JobStore
    runner: JobRunner
    survival: SurvivalContext
    failover: LocalContext
    tasks: Tasks
    workers: WorkerRunner
    finder: Finder
    copy: MetadataCopy
    metadata_disk: DiskMonitor | None = None

    @classmethod
    @asynccontextmanager
    async def open(
        cls, node_context: NodeContext, network: Network, storage: Storage, metadata: Metadata
    ) -> AsyncIterator[Background]:
        """Builds the components and registers the fragment service, without starting any worker."""
        clock, dead_after_ms = node_context.clock, int(node_context.settings.blocks.dead_after_seconds * 1000)
        async with AsyncExitStack() as stack:
            topology = ControlTopology(node_context.identity.node_id, metadata.client.view)
            pass_on = storage.host.pass_bulk_socket if isinstance(storage.host, ProcessHost) else None
            FragmentServer(storage.fragments, clock).add_to(network.server, network.bulk, pass_on)
            _apply_scrub_settings(storage, metadata, node_context.identity.node_id)
            remote = RemoteFragments(network.channels, clock, network.dialer)
            stack.push_async_callback(remote.close)
            router = FragmentRouter(topology, storage.fragments, remote)
            copy = await stack.enter_async_context(open_copy(node_context, storage, metadata, router))
            remotes = await stack.enter_async_context(open_remotes(node_context, metadata.client))
            tiers = build_remote_tiers(node_context, metadata.client, remotes)
            store = make_block_store(node_context, metadata.client, topology, router, tiers)
            stack.push_async_callback(store.close)
            catalogue = ClientCatalogue(metadata.client)
            healing = await stack.enter_async_context(
                open_healing(node_context, network, storage, topology, store, router, catalogue)
            )
            context = await stack.enter_async_context(open_objects(node_context, metadata.client, store))
            connect_pins(node_context.identity.node_id, network, context, storage.fragments)
            tasks = await stack.enter_async_context(Tasks("workers", lambda _name, error: node_context.on_fatal(error)))
            workers = WorkerRunner(tasks, clock, node_context.rng)
            regions = await stack.enter_async_context(NodeRegions.open(node_context, network, context, tasks, workers))
            stack.push_async_callback(tasks.close)  # workers end before the links that they use
            jobs = JobStore(meta=metadata.client, kinds=(), clock=clock)
            failover = build_failover_context(node_context, network, metadata, topology)
            failover.assessor.survey.ask_pins = context.pins.ask_cluster
            yield cls(
                node_context=node_context,
                network=network,
                storage=storage,
                metadata=metadata,
                topology=topology,
                store=store,
                router=router,
                catalogue=catalogue,
                healing=healing,
                disks=build_device_membership(storage, metadata.client, topology, router, clock, dead_after_ms),
                barrier=VersionBarrier(metadata.client, workers, node_context.middleware),
                reports=_build_block_reports(node_context, storage, metadata, healing, catalogue, topology),
                regions=regions,
                objects=ObjectService(context),
                object_context=context,
                tiers=tiers,
                remotes=remotes,
                purges=PurgeRouter(topology, storage.fragments, remote),
                shards=_build_shard_context(node_context, network, metadata, jobs),
                jobs=jobs,
                runner=await stack.enter_async_context(_open_job_runner(node_context, metadata.client)),
                survival=build_survival_context(node_context, metadata, failover, jobs),
                failover=failover,
                tasks=tasks,
                workers=workers,
                finder=build_discovery_worker(node_context, network, metadata.host),
                copy=copy,
            )

    def start(self, addresses: NodeAddresses) -> None:
        """Starts all workers. Most first wait for the cluster topology. Leader-only workers idle on followers."""
        self.network.whereabouts.set_own_address(addresses.grpc)
        self._start_local_workers()
        self.storage.host.purges.shards = MetaBlockOwner(self.metadata.client, self.catalogue)
        self.storage.host.purges.on_order = partial(self.workers.wake, CompactionWorker.name)
        self.network.whereabouts.on_learned = partial(self.workers.wake, self.finder.name)
        view = self.metadata.client.view

        def begin() -> None:
            if view.topology_or_none() is None:
                return
            unwatch()
            self._start_cluster_workers(addresses)
            self._start_metadata_workers()
            self._start_block_workers()
            self._start_object_workers()

        unwatch = view.watch(begin, TOPOLOGY)
        begin()
        self.regions.start(self.jobs)
        self.workers.quiet.add_condition(SteadyState(self.metadata.host, view, self.storage.devices.slots).is_steady)
        self.workers.quiet.add_condition(self.healing.queue.is_idle)
        _ = self.tasks.spawn(self.workers.quiet.run(), name="quiet")

    def _start(self, *workers: Worker | None, pace: float = PACE_DEFAULT, wakes_on: Iterable[Part] = ()) -> None:
        """Starts workers, and wakes them whenever a part of the cluster-wide state listed in `wakes_on` changes.

        `PACE_FULL` is for workers that mostly wait for other nodes, and whose delay puts a Raft group at risk.
        """
        view = self.metadata.client.view
        for worker in filter(None, workers):
            self.workers.add(worker, pace=pace)
            view.watch_throttled(partial(self.workers.wake, worker.name), frozenset(wakes_on))

    def _start_local_workers(self) -> None:
        context, clocks = self.node_context, GrpcClocks(self.network.channels, self.node_context.clock)

        async def on_removed(told_by: NodeId) -> None:
            error = await asyncio.to_thread(
                record_removal, context.files, context.paths, context.identity, told_by, context.clock
            )
            _log.critical("this node was removed from its cluster", error=error.message, hint=error.hint)
            context.on_fatal(error)

        removal = RemovalWorker(
            node=context.identity.node_id,
            topology=self.metadata.client.view.topology_or_none,
            addresses=self.network.membership.addresses,
            last_contact=self.metadata.host.last_contact,
            ask=lambda node: clocks.unix_ms(node, seconds=ASK_SECONDS),
            on_removed=on_removed,
        )
        host = self.storage.host
        self._start(removal, self.finder, self.storage.monitor, TrimWorker())
        self._start(*host.upkeep)
        self._start(host.scrub, self.copy, pace=PACE_FULL)
        if isinstance(host, ProcessHost):
            host.on_restart = partial(self.workers.wake, self.storage.monitor.name)

    def _start_cluster_workers(self, addresses: NodeAddresses) -> None:
        context, meta = self.node_context, self.metadata.client
        node, clock, blocks = context.identity.node_id, context.clock, context.settings.blocks
        self._start(
            AnnounceWorker(
                node=node,
                meta=meta,
                clock=clock,
                addresses=addresses,
                domain=context.domain,
                devices=self.storage.devices.describe_devices,
                believe=self.storage.devices.clear_suspicion,
                require_address_free=self.network.require_address_free,
            ),
            self.disks,
            build_certificate_worker(context, self.network, self.metadata),
            LayoutWorker(
                meta=meta,
                topology=self.topology,
                clock=clock,
                settle_seconds=blocks.layout_settle_seconds,
                own_devices=len(context.settings.devices),
            ),
            FenceWorker(local=self.storage.fragments, meta=meta),
            wakes_on=TOPOLOGY,
        )
        self._start(
            RetireWorker(meta=meta, clock=clock, after_seconds=blocks.layout_retire_seconds),
            build_event_reporter(node, meta, self.metadata.host, self.healing, clock),
            FenceSweeper(meta=meta, clock=clock),
            self.survival.autopilot,
            self.survival.maintenance,
        )
        self._start(self.runner, pace=PACE_FULL, wakes_on=frozenset({Part.JOBS}))

    def _start_metadata_workers(self) -> None:
        context, meta, host = self.node_context, self.metadata.client, self.metadata.host
        node, clock, channels = context.identity.node_id, context.clock, self.network.channels
        membership = MembershipWorker(
            node=node,
            host=host,
            view=meta.view,
            create_replica=partial(create_replica, channels, context.epochs, self.network.membership.addresses),
            drop_replica=partial(drop_replica, channels, context.epochs),
            clock=clock,
            rng=context.rng,
        )
        self._start(membership, pace=PACE_FULL, wakes_on=TOPOLOGY)
        self._start(LivenessWorker(node=node, client=meta, host=host, clock=clock), pace=PACE_FULL)
        self._start(
            self.shards.gauges,
            self.shards.balancer,
            Resharder(
                node=node,
                host=host,
                databases=self.metadata.databases,
                meta=meta,
                clock=clock,
                before_end=self.copy.flush,
                get_last_recovery=lambda: context.epochs.last_executed_order,
            ),
            VersionWorker(host=host, client=meta, clock=clock, finalizing=partial(_is_finalizing, meta)),
            OldStoreUpgrader(host=host, client=meta, clock=clock),
            UpkeepWorker(client=meta, clock=clock, may_drain=self._build_pin_guard().may_remove_block_lists),
            wakes_on=TOPOLOGY,
        )
        leaderships, loads = GrpcLeaderships(node, host, channels, clock), self.shards.balancer.get_busy_shard_loads
        self._start(LeadershipWorker(client=meta, leaderships=leaderships, loads=loads, clock=clock))
        self._start(ClaimsWorker(meta=meta, clock=clock), DeletionWorker(client=meta, clock=clock))
        self._start(
            ScanWorker(host=host, audit=self.metadata.audit, clock=clock, passes=context.passes), pace=SCAN_PACE
        )
        checkpoints = CheckpointWorker(
            node=node,
            host=host,
            client=meta,
            audit=self.metadata.audit,
            audits=GrpcStateCheck(channels),
            clock=clock,
            rescan=partial(self.workers.wake, ScanWorker.name),
        )
        self._start(checkpoints, pace=PACE_FULL)

    def _build_pin_guard(self) -> PinGuard:
        return PinGuard(self.object_context.pins.ask_cluster, self.node_context.clock)

    def _start_object_workers(self) -> None:
        context, meta = self.node_context, self.metadata.client
        self._start(
            *make_lifecycle_workers(meta, self.catalogue, self.store, self.tiers, context.clock, context.passes)
        )
        notifiers = make_notification_workers(context, meta, self.tasks)
        self._start(*notifiers, pace=PACE_FULL, wakes_on={Part.TOPOLOGY, Part.BUCKETS, Part.REMOTES})
        self._start(
            VaultWorker(meta, context.keyring, context.clock), pace=PACE_FULL, wakes_on=frozenset({Part.BUCKETS})
        )

    def _start_block_workers(self) -> None:
        clock, view = self.node_context.clock, self.metadata.client.view
        self._start(self.healing.walker, wakes_on=TOPOLOGY)
        self._start(self.healing.worker, pace=PACE_FULL)  # the devices pace it: dwd.blocks.devices.pacing
        self.healing.queue.on_offer = partial(self.workers.wake, self.healing.worker.name)
        watch_repair_pace(view, self.storage, self.node_context.identity.node_id)
        self._start(
            RepairLogWorker(self.healing.ledger, clock),
            SampleWorker(
                catalogue=self.catalogue,
                topology=self.topology,
                fragments=self.router,
                reports=self.store.reports,
                period_days=partial(scrub_days, view, self.node_context.identity.node_id),
                clock=clock,
                rng=self.node_context.rng,
                memory=self.store.background,
                scrubs=self.storage.host.scrub.states,
            ),
            BadFragmentWorker(
                findings=self.storage.host.findings,
                local=self.storage.fragments,
                reports=self.store.reports,
                topology=self.topology,
                shards=self.metadata.client,
                tasks=self.tasks,
                clock=clock,
            ),
            ReportWorker(
                reports=self.store.reports,
                catalogue=self.catalogue,
                group_of=lambda owner: view.group_of(owner.bucket, owner.key),
                clock=clock,
            ),
            *build_space_workers(
                self.node_context,
                meta=self.metadata.client,
                topology=self.topology,
                store=self.store,
                fragments=self.router,
                local=self.storage.fragments,
                tiers=self.tiers,
                pins=self._build_pin_guard(),
                tasks=self.tasks,
            ),
        )


def _build_shard_context(
    node_context: NodeContext, network: Network, metadata: Metadata, jobs: JobStore
) -> ShardContext:
    node, meta, clock = node_context.identity.node_id, metadata.client, node_context.clock
    gauges = Gauges(
        node=node,
        host=metadata.host,
        meta=meta,
        meter=metadata.databases.meter,
        clock=clock,
        databases=metadata.databases,
    )
    survey, store = ShardSurvey(meta.view, GrpcReporters(node, gauges, network.channels)), BalancerStore(meta, clock)
    balancer = BalancerWorker(meta=meta, survey=survey, store=store, jobs=jobs, clock=clock)
    return ShardContext(gauges=gauges, survey=survey, store=store, balancer=balancer)


@asynccontextmanager
async def _open_job_runner(context: NodeContext, meta: MetaClient) -> AsyncIterator[JobRunner]:
    """Yields the job runner, and releases the leases of its running jobs on exit."""
    async with Tasks("jobs", _log_job_failure) as tasks:
        node = context.identity.node_id
        runner = JobRunner(node=node, meta=meta, kinds=(), tasks=tasks, clock=context.clock, rng=context.rng)
        with runner.register_gauges():
            yield runner


def _is_finalizing(meta: MetaClient) -> bool:
    """Returns whether any node is running the job that finalizes an upgrade."""
    return any(row.kind == "upgrade.finalize" and row.state is JobState.RUNNING for row in meta.view.live_jobs())


def _log_job_failure(name: str, error: BaseException) -> None:
    """Logs an unexpected error. The job's lease expires, and another node takes over."""
    _log.error("running a job failed", task=name, exc_info=error)


def _apply_scrub_settings(storage: Storage, metadata: Metadata, node: NodeId) -> None:
    storage.host.scrub_days = partial(scrub_days, metadata.client.view, node)
    storage.host.scrub_limits = partial(get_scrub_limits, metadata.client.view, node)


def build_discovery_worker(node_context: NodeContext, network: Network, host: Host) -> Finder:
    """Builds the worker that discovers other nodes while this one cannot reach the control Raft group's leader."""
    seeds = map(str, node_context.settings.cluster.seeds)
    return Finder(
        network.whereabouts,
        network.telling,
        seeds=seeds,
        has_leader=partial(has_leader_contact, host),
        on_excluded=partial(network.stop_as_twin, node_context),
    )


def _build_block_reports(
    node_context: NodeContext,
    storage: Storage,
    metadata: Metadata,
    healing: HealContext,
    catalogue: ClientCatalogue,
    topology: ControlTopology,
) -> NodeBlockReports:
    return NodeBlockReports(
        file_system_ids=storage.monitor.opener.file_system_ids,
        devices=storage.devices,
        local=storage.fragments,
        walker=healing.walker,
        catalogue=catalogue,
        meta=metadata.client,
        topology=topology,
        clock=node_context.clock,
    )
