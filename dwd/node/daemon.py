"""Builds, starts and stops all components of a node, in dependency order.

Each of these components depends on the ones before it:

    files, devices, log -> raft host -> metadata -> block store -> objects -> S3 listener

The daemon also runs the gRPC server (for Raft, metadata, fragments and the admin API), the admin HTTP listener and the
background workers.

If a component fails to start, the components already started are stopped in reverse order. A fatal error, such as a
failed fsync or a broken invariant, sets `failure` and requests a shutdown of the whole node.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from dataclasses import replace
from functools import partial
from pathlib import Path

import structlog

from dwd.api.admin.context import AdminContext
from dwd.api.admin.emergency_operators import EmergencyOperators
from dwd.base.errors import DwError
from dwd.base.ids import hex_id
from dwd.features.context import FeatureContext
from dwd.meta.view import TOPOLOGY
from dwd.node.background import Background
from dwd.node.collector import MetricsPush, export_traces
from dwd.node.config.settings import Settings
from dwd.node.context import NodeContext, Restart, load_context
from dwd.node.data_dir.paths import paths_of
from dwd.node.data_dir.version_guard import guard_version
from dwd.node.feature_host import start_workers
from dwd.node.features import FEATURES
from dwd.node.identity.permissions import restrict_keys
from dwd.node.identity.recover_identity import recover_if_expired
from dwd.node.identity.recoveries import audit_identity_recovery as audit_recovery
from dwd.node.later_changes.notice import publish_later_changes
from dwd.node.later_changes.survey import survey_marked
from dwd.node.membership.recovery_record import finish_abandoned_recoveries
from dwd.node.metadata import Metadata
from dwd.node.metadata_copy.fencing import discard_copies_if_fenced
from dwd.node.metadata_copy.late_mirror import rejoin_after_restore, report_later_changes
from dwd.node.metadata_copy.newer_mirror import drop_outdated_replicas, finish_restore
from dwd.node.metadata_copy.search import require_not_behind, require_nothing_to_restore
from dwd.node.metadata_disk import start_disk_monitor, start_disk_workers
from dwd.node.network import Network
from dwd.node.ports import Ports
from dwd.node.serving.listeners import Listeners
from dwd.node.serving.old_store import VersionBarrier
from dwd.node.serving.shutdown import GracefulShutdown
from dwd.node.setup.bootstrap import create_initial_groups, propose_cluster, upgrade_group_versions
from dwd.node.setup.initialise import load_bootstrap
from dwd.node.storage import Storage
from dwd.node.upgrade.images import remove_stale_images
from dwd.raft.quorum_loss.epochs import Epochs
from dwd.raft.rpc.epoch_check import require_current_epoch
from dwd.runtime.loop_lag import LoopLag
from dwd.runtime.notify import Notifier
from dwd.runtime.tasks import Tasks

_log = structlog.get_logger("dwd.node")

READY_SECONDS_MIN, READY_SECONDS = 0.005, 0.1
"""The first and the longest pause between a starting node's checks of whether it is ready."""
SET_UP_CHECK = "setup"
SET_UP_SECONDS_MAX = 60.0
"""How long S3 of an existing store waits for the setup. A full or damaged store must still serve what it can."""

SetUp = Callable[[AdminContext], Awaitable[None]]
"""A setup callback that runs once the node is serving.

The health probes `started` and `ready` fail until the callback returns, and S3 answers 503. If the callback raises an
error, the node stops.
"""


class Daemon:
    """A running node. Call `start` once, and always call `stop`, even after a failed start.

    `on_stop` is called when the node must shut itself down.
    """

    def __init__(
        self,
        settings: Settings,
        *,
        on_stop: Callable[[], None],
        notifier: Notifier,
        ports: Ports,
        set_up: SetUp | None = None,
        config: Path | None = None,
    ) -> None:
        self._restart = Restart(config=config, begin=self._begin_restart)
        self.wants_restart = False
        self._settings = settings
        self._ports = ports
        self._on_stop = on_stop
        self._notifier = notifier
        self._stack = AsyncExitStack()
        self._listeners: Listeners | None = None
        self._shutdown: GracefulShutdown | None = None
        self._pending_set_up = set_up
        self._readiness: asyncio.Task[None] | None = None
        self._epochs: Epochs | None = None
        self.set_up_error: DwError | None = None
        self.failure: BaseException | None = None

    @property
    def must_rejoin(self) -> bool:
        """Whether a restore has fenced this daemon since it started. A new daemon then rejoins the cluster."""
        return self._epochs is not None and self._epochs.is_fenced_by_restore

    async def start(self) -> None:
        """Starts all components and listeners. The node is ready once it reaches the cluster. Raises DwError."""
        stack = self._stack
        node_context = await self._claim_node()
        tasks = await stack.enter_async_context(Tasks("node", self._on_task_failed))
        lag = LoopLag(node_context.clock)
        _ = tasks.spawn(lag.run(), name="loop lag")
        disk = await start_disk_monitor(node_context, tasks)
        network = await stack.enter_async_context(Network.open(node_context))
        await network.require_no_twin(node_context)
        await network.require_compatible_peers(node_context)
        await rejoin_after_restore(node_context, network.channels)
        self._epochs = node_context.epochs
        await survey_marked(node_context, network.channels)
        stack.callback(report_later_changes(node_context))
        await asyncio.to_thread(remove_stale_images, node_context.paths.working_copies_dir)
        storage = await stack.enter_async_context(Storage.open(node_context))
        await _require_current_metadata(node_context, network, storage)
        mirror_is_newer = await drop_outdated_replicas(node_context, network.channels, storage.log)
        metadata = await stack.enter_async_context(Metadata.open(node_context, network, storage.log))
        lag.pulse = metadata.host.pulse
        window = await stack.enter_async_context(guard_version(node_context, metadata))
        audit_recovery(node_context.files, node_context.paths, node_context.identity.credential, metadata.trail)
        collector = await stack.enter_async_context(export_traces(self._settings, metadata.client.view))
        background = await stack.enter_async_context(Background.open(node_context, network, storage, metadata))
        await background.regions.require_current_regions()
        background = replace(background, metadata_disk=disk)
        stack.callback(start_disk_workers(disk, node_context, storage.log, metadata, background.workers))
        shutdown = GracefulShutdown(node_context, metadata, background.survival.door, tasks)
        checks = {SET_UP_CHECK: self._explain_pending_setup} if self._pending_set_up else {}
        bootstrap = load_bootstrap(node_context.paths, node_context.identity)
        serve_at = node_context.clock.monotonic() + SET_UP_SECONDS_MAX if bootstrap is None else math.inf
        background = replace(background, is_setting_up=partial(self._is_setting_up, background.barrier, serve_at))
        listeners = self._listeners = await stack.enter_async_context(Listeners.open(background, lag, shutdown, checks))
        listeners.context.components[Restart] = self._restart
        if bootstrap is not None:
            await create_initial_groups(metadata.host, node_context.identity, bootstrap, node_context.rng)
            await propose_cluster(
                metadata.client,
                node_context.identity,
                bootstrap,
                addresses=listeners.addresses,
                domain=node_context.domain,
                clock=node_context.clock,
                paths=node_context.paths,
            )
            await upgrade_group_versions(metadata.client, bootstrap, node_context.clock)
            await metadata.trail_parts.founder.work()
        background.workers.add(window)
        metadata.client.view.watch(partial(background.workers.wake, window.name), TOPOLOGY)
        background.start(listeners.addresses)
        await start_workers(listeners.context, FEATURES, before_drain=stack, after_drain=listeners.after_drain)
        if collector is not None and self._settings.telemetry.otlp_metrics_seconds:
            background.workers.add(MetricsPush(collector, self._settings, node_context.clock))
        _finish_recoveries(tasks, listeners.context, node_context, mirror_is_newer=mirror_is_newer)
        self._shutdown = shutdown
        self._readiness = tasks.spawn(self._finish_startup(node_context, listeners), name="readiness")
        if self._notifier.ping_seconds:
            _ = tasks.spawn(self._ping_watchdog(), name="watchdog")

    async def stop(self) -> None:
        """Begins a graceful shutdown, and then stops all started components in reverse order."""
        if self._readiness is not None:
            self._readiness.cancel()
        async with self._stack:
            if self._shutdown is not None:
                await self._shutdown.begin(failed=self.failure is not None)

    def describe_listeners(self) -> dict[str, str]:
        """Returns this node's id and listening addresses, for the log."""
        if self._listeners is None:
            return {}
        addresses = self._listeners.addresses
        return {
            "node_id": hex_id(self._listeners.node),
            "grpc": addresses.grpc,
            "s3": addresses.s3,
            "admin": addresses.admin,
        }

    async def _claim_node(self) -> NodeContext:
        restrict_keys(paths_of(self._settings))
        require_nothing_to_restore(self._settings, self._ports.disk.files)
        await recover_if_expired(self._settings, clock=self._ports.clock, files=self._ports.disk.files)
        context = load_context(self._settings, self._ports, self._fail, although_fenced=True)
        self._stack.callback(context.claim.release)
        if not context.epochs.is_fenced_by_restore:
            context.epochs.require_unfenced()
        self._stack.callback(discard_copies_if_fenced, context)
        return context

    def _begin_restart(self) -> None:
        self.wants_restart = True
        self._on_stop()

    def _fail(self, error: BaseException) -> None:
        if self.failure is None:
            self.failure = error
            if not self.must_rejoin:
                _log.critical("fatal error, stopping this node", error=str(error), exc_info=error)
        self._on_stop()

    def _on_task_failed(self, name: str, error: BaseException) -> None:
        _log.error("a node task failed", task=name)
        self._fail(error)

    def _is_setting_up(self, barrier: VersionBarrier, serve_at: float) -> bool:
        return barrier.is_closed or (self._pending_set_up is not None and self._ports.clock.monotonic() < serve_at)

    def _explain_pending_setup(self) -> str:
        return "the store is still being set up" if self._pending_set_up else ""

    async def _finish_startup(self, node_context: NodeContext, listeners: Listeners) -> None:
        health, pause = listeners.context.health, 0.0
        while not all(check.passed or check.name == SET_UP_CHECK for check in health.check_startup().results):
            pause = min(pause + READY_SECONDS_MIN, READY_SECONDS)
            await asyncio.sleep(pause)  # readiness turns with time too, and nothing announces it
        if self._pending_set_up is not None:
            try:
                await self._pending_set_up(listeners.context)
            except DwError as error:
                self.set_up_error = error
                self._on_stop()
                return
            self._pending_set_up = None
        self._notifier.report_ready(f"node {node_context.settings.node.name} is serving S3 on {listeners.addresses.s3}")
        _log.info("ready")

    async def _ping_watchdog(self) -> None:
        while True:
            self._notifier.ping_watchdog()
            await asyncio.sleep(self._notifier.ping_seconds)


def _finish_recoveries(tasks: Tasks, context: FeatureContext, node: NodeContext, *, mirror_is_newer: bool) -> None:
    async def finish() -> None:
        await finish_restore(context, node.epochs.last_executed_order, mirror_is_newer=mirror_is_newer)
        await finish_abandoned_recoveries(context, node.epochs)

    _ = tasks.spawn(finish(), name="recovery")
    _ = tasks.spawn(context.get(EmergencyOperators).register_all(context), name="emergency operators")
    _ = tasks.spawn(publish_later_changes(node, context), name="later changes")


async def _require_current_metadata(context: NodeContext, network: Network, storage: Storage) -> None:
    """Checks that the metadata in the data directory is not outdated by a recovery, or by its copy on the devices.

    The check waits for slow disks only if the directory is already known to be an old copy.
    """
    peers = network.membership.get_committed_addresses().keys() - {context.identity.node_id}
    await require_current_epoch(network.channels, peers, context.epochs, storage.log.recovered().values())
    lacks_disks = any(slot.device is None for slot in storage.devices.slots)
    require_not_behind(
        context.settings,
        context.files,
        context.identity.node_id,
        storage.log.recovered(),
        skips_slow_disks=lacks_disks and not context.data_is_old,
        lacks_disks_at_ms=context.clock.unix_ms() if lacks_disks else 0,
    )
