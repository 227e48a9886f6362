"""Runs the daemon: creates the event loop, handles signals, starts the node, stops it, and returns the exit code.

Importing this module imports all the code that a start needs. `dwd run --standby` relies on that to load its code while
the previous daemon still runs.
"""

import asyncio
import gc
import os
import signal
import sys
import threading
from collections.abc import Sequence
from pathlib import Path
from typing import NoReturn

import structlog
import uvloop

from dwd.base.errors import DwError
from dwd.base.exits import Exit
from dwd.node.config.descriptors import compute_fd_budget
from dwd.node.config.former_names import FormerName
from dwd.node.config.settings import Settings
from dwd.node.daemon import Daemon, SetUp
from dwd.node.data_dir.paths import count_peers, paths_of
from dwd.node.feature_host import preload_features
from dwd.node.features import FEATURES
from dwd.node.interpreter import GC_THRESHOLDS, build_process_options, prepare_process
from dwd.node.metadata_copy.automatic_restore import restore_if_lost
from dwd.node.metadata_copy.node_files import record_settings
from dwd.node.ports import Ports
from dwd.runtime.allocator import trim_eagerly
from dwd.runtime.descriptors import DescriptorLimit
from dwd.runtime.notify import Notifier, create_notifier
from dwd.runtime.os_files import OsFiles
from dwd.runtime.pinned_package import pin_package
from dwd.runtime.process_metrics import STARTS
from dwd.runtime.threads import deprioritize_other_threads, start_thread_pool

_log = structlog.get_logger("dwd.node")

DEFAULT_THREADS = 8
"""The number of threads for work that has no pool of its own."""
DEVICE_THREAD_SECONDS = 1.0

preload_features(FEATURES)


def run_daemon(
    settings: Settings,
    ports: Ports | None = None,
    *,
    config: Path | None = None,
    notifier: Notifier | None = None,
    former: Sequence[FormerName] = (),
    set_up: SetUp | None = None,
) -> int:
    """Runs a node until it is told to stop. If `ports` is given, it replaces the real disks, clock and network.

    `config` is the file that the settings came from.
    Returns 0 after an orderly stop, or 1 after a fatal error. Raises DwError if the node cannot start.
    """
    pin_package()
    settings.egress.apply()
    _log_descriptors(settings, prepare_process(build_process_options(settings)))
    for name in former:
        _log.warning("a setting uses a deprecated name", setting=name.found, now=name.now, hint=name.fault.hint)
    restore_if_lost(settings, OsFiles(), config)
    record_settings(OsFiles(), paths_of(settings), config)
    STARTS.add(1)
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        code = runner.run(_serve(settings, ports or Ports(), notifier or create_notifier(os.environ), set_up, config))
    if code is None:
        _run_command_again()
    _exit_if_a_disk_hangs(code)
    return code


def _run_command_again() -> NoReturn:
    """Replaces this process with a new run of its command, which reads all settings anew.

    The process ID stays, so a container, systemd or the supervisor sees no exit. The supervisor releases a daemon from
    standby only once.
    """
    sys.stdout.flush()
    sys.stderr.flush()
    os.execv(sys.executable, [sys.executable, *(word for word in sys.orig_argv[1:] if word != "--standby")])  # noqa: S606


def _exit_if_a_disk_hangs(code: int) -> None:
    """Exits at once if a device's thread is stuck, because Python would wait for that thread forever."""
    for thread in threading.enumerate():
        if thread.name.startswith("dwd-device"):
            thread.join(DEVICE_THREAD_SECONDS)
            if thread.is_alive():
                _log.warning("exiting while a disk does not respond", hint="check the disks before you start the node")
                sys.stderr.flush()
                os._exit(code)


def _log_descriptors(settings: Settings, limit: DescriptorLimit) -> None:
    budget = compute_fd_budget(settings, limit.soft, count_peers(OsFiles(), paths_of(settings)))
    facts = {"limit": limit.soft, "raised_from": limit.before, "needed": budget.needed, "store": budget.store}
    facts |= {"s3": budget.s3, "grpc": budget.grpc, "admin": budget.admin}
    if budget.is_too_low:
        hint = "raise LimitNOFILE (systemd) or the hard limit of ulimit -n"
        _log.warning("too few file descriptors for the configured connection limits", hint=hint, **facts)
    else:
        _log.info("file descriptors", **facts)


async def _serve(
    settings: Settings, ports: Ports, notifier: Notifier, set_up: SetUp | None, config: Path | None
) -> int | None:
    """Runs the node, and returns the exit code, or None if it is to start again."""
    gc.set_threshold(*GC_THRESHOLDS)
    stopping, signaled = asyncio.Event(), asyncio.Event()
    loop = asyncio.get_running_loop()
    loop.set_default_executor(start_thread_pool(DEFAULT_THREADS, "dwd-work"))

    def handle_signal() -> None:
        signaled.set()
        stopping.set()

    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, handle_signal)
    daemon = Daemon(settings, on_stop=stopping.set, notifier=notifier, ports=ports, set_up=set_up, config=config)
    await _run_until_stopped(daemon, stopping, notifier)
    if signaled.is_set() or not (daemon.must_rejoin or daemon.wants_restart):
        _log.info("stopped")
        return Exit.DONE if daemon.failure is None else Exit.FAILED
    _log.info("starting again, " + ("to rejoin the node that was restored" if daemon.must_rejoin else "as ordered"))
    return None


async def _run_until_stopped(daemon: Daemon, stopping: asyncio.Event, notifier: Notifier) -> None:
    try:
        with trim_eagerly():
            await daemon.start()
            gc.collect()
        gc.freeze()
        deprioritize_other_threads()
        _log.info("serving", **daemon.describe_listeners())
        await stopping.wait()
        if not (daemon.must_rejoin or daemon.wants_restart):
            notifier.report_stopping()
        if daemon.set_up_error is not None:
            raise daemon.set_up_error
        _log.info("stopping")
    except DwError as error:
        if not daemon.must_rejoin:
            _log.error("cannot start", code=error.code, error=error.message, hint=error.hint)
            raise
    finally:
        await daemon.stop()
