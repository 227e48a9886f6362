"""Sets up a node's supervisor: the link to the active release, the listener, signals and systemd notifications."""

import asyncio
import os
import signal
import sys
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError, InvalidArgument
from dwd.base.installation import SUPERVISOR_PORT_OFFSET
from dwd.base.releases import SERIES, THIS, Release
from dwd.features.upgrade.slots.core.activation import ActivationRecord, record_activation
from dwd.features.upgrade.slots.link import ActiveLink
from dwd.features.upgrade.slots.release_directory import ReleaseDirectory, Slot, lock_against_removal
from dwd.features.upgrade.slots.rpc.client import supervisor_address
from dwd.features.upgrade.slots.rpc.servicer import MembersOnly, SupervisorServicer
from dwd.features.upgrade.slots.supervisor import Supervisor, Timeouts
from dwd.net.pki import identity as identities
from dwd.net.pki.identity import Identity
from dwd.net.rpc.admission import Limits
from dwd.net.rpc.server import RpcServer
from dwd.node import standby
from dwd.node.config.faults import build_config_error
from dwd.node.config.load import load_with_faults
from dwd.node.config.settings import Settings
from dwd.node.data_dir.paths import load_peers, paths_of
from dwd.node.identity.permissions import restrict_keys
from dwd.node.upgrade.examination import find_port_conflicts, make_examiner
from dwd.runtime.config.paths import Paths
from dwd.runtime.config.sections import LogFormat
from dwd.runtime.config.values import PORT_MAX
from dwd.runtime.notify import WATCHDOG_SHARE, Notifier
from dwd.runtime.observability import logs
from dwd.runtime.os_files import OsFiles

LIMITS = Limits(calls_max=64, calls_per_peer_max=16, streams_per_connection=16, connections_max=128, wide_area=True)
RELOAD_SECONDS = 2.0
"""How often the supervisor checks whether the daemon has renewed the node's certificate."""
_log = structlog.get_logger("dwd.slots")


def configure_log(settings: Settings) -> None:
    """Configures the supervisor to log in the daemon's format, because both write to the same stream."""
    style = settings.telemetry.log_format
    logs.configure(node=settings.node.name, as_json=None if style is LogFormat.AUTO else style is LogFormat.JSON)


def restore_lost_directories(settings: Settings, config: Path | None) -> None:
    """Restores a lost identity_dir or data_dir, because the supervisor needs the identity before the daemon runs.

    Does nothing if this release cannot read all settings. Raises the errors of `restore_if_lost`.
    """
    paths, files = paths_of(settings), OsFiles()
    if identities.exists(paths.identity) and files.exists(paths.data_marker):
        return
    # A supervisor stays small, so it loads this code only when it may be needed.
    from dwd.node.metadata_copy.automatic_restore import restore_if_lost  # noqa: PLC0415

    all_settings, _, faults = load_with_faults(config, os.environ)
    if not faults:
        restore_if_lost(all_settings, files, config)


async def supervise(
    settings: Settings,
    config: Path | None,
    release_dir: ReleaseDirectory,
    *,
    initial: Release | None,
    patience: Timeouts,
    notifier: Notifier,
    clock: Clock,
) -> None:
    """Supervises the daemon until SIGTERM or SIGINT. Raises DwError if it cannot start."""
    paths, address = paths_of(settings), supervisor_address(_require_grpc_address(settings))
    if faults := find_port_conflicts(config):
        raise build_config_error(config, faults)
    restrict_keys(paths)
    identity = identities.load(paths.identity, clock=clock, although_expired=True)
    link = ActiveLink(paths.slot, release_dir)
    with link.lock_for_writing(), lock_against_removal(Path(sys.prefix)):
        supervisor = Supervisor(
            release_dir,
            link,
            link.read() or _activate_first_release(release_dir, link, initial, clock),
            arguments=partial(_build_daemon_arguments, config),
            patience=replace(patience, watchdog_seconds=notifier.ping_seconds / WATCHDOG_SHARE),
            clock=clock,
            tell=notifier.report_status,
        )
        members = MembersOnly(lambda: {identity.node_id, *load_peers(OsFiles(), paths)})
        server = RpcServer(address, identity.credential, members, clock=clock, limits=LIMITS)
        SupervisorServicer(supervisor, make_examiner(config, release_dir, paths, clock), clock).register(server)
        await server.start()
        try:
            _log.info("supervising", supervisor=str(THIS), address=address, slots=str(release_dir.root))
            async with asyncio.TaskGroup() as tasks:
                upkeep = tasks.create_task(_ping_and_reload(server, paths, identity, notifier, clock))
                running = tasks.create_task(supervisor.run())
                running.add_done_callback(lambda _: upkeep.cancel())
                await _wait_for_stop_signal(notifier)
                running.cancel()
        finally:
            await server.stop(0)


async def _wait_for_stop_signal(notifier: Notifier) -> None:
    """Waits for SIGTERM or SIGINT. Further signals are ignored, so the daemon keeps its time to drain."""
    stop_requested = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, stop_requested.set)
    notifier.report_ready("the supervisor is ready")
    await stop_requested.wait()
    notifier.report_stopping()


async def _ping_and_reload(
    server: RpcServer, paths: Paths, identity: Identity, notifier: Notifier, clock: Clock
) -> None:
    """Pings systemd's watchdog, and reloads the certificate and CAs whenever the daemon renews them."""
    last_mtimes: list[int] = []
    while True:
        notifier.ping_watchdog()
        with suppress(OSError, DwError):  # the daemon tells what is wrong with them
            names = (identities.NODE_FILE, identities.AUTHORITY_FILE)
            if (mtimes := [(paths.identity / name).stat().st_mtime_ns for name in names]) != last_mtimes:
                server.renew(identities.load(paths.identity, clock=clock, cluster_id=identity.cluster_id).credential)
                last_mtimes = mtimes
        await asyncio.sleep(min(RELOAD_SECONDS, notifier.ping_seconds or RELOAD_SECONDS))


def _activate_first_release(
    release_dir: ReleaseDirectory, link: ActiveLink, initial: Release | None, clock: Clock
) -> ActivationRecord:
    """Activates `initial` or the only installed release.

    It never guesses among several releases, because the newest might be an upgrade that nobody has ordered.
    """
    installed = release_dir.releases()
    if initial is None and len(installed) != 1:
        raise InvalidArgument(
            "slot.none_active",
            f"no slot is active; installed in {release_dir.root}: {', '.join(map(str, installed)) or 'none'}",
            hint="choose one: dwd slot activate RELEASE" if installed else "install one: dwd slot install ARTEFACT",
        )
    activation = record_activation(
        None, str(release_dir.require_slot(initial or installed[0]).release), clock.unix_ms()
    )
    link.write(activation)
    return activation


def _build_daemon_arguments(config: Path | None, slot: Slot) -> list[str]:
    program = [standby.__file__] if slot.release.series == SERIES[0].name else [str(slot.program), "run"]
    return [*program, "--standby", *(["--config", str(config)] if config else [])]


def _require_grpc_address(settings: Settings) -> str:
    if not 0 < settings.listen.grpc.port <= PORT_MAX - SUPERVISOR_PORT_OFFSET:
        raise InvalidArgument(
            "slot.no_port",
            f"the supervisor listens {SUPERVISOR_PORT_OFFSET} ports above listen.grpc, which is {settings.listen.grpc}",
            hint="set a fixed port in listen.grpc, like 7400",
        )
    return str(settings.listen.grpc)
