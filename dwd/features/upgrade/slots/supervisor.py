"""Keeps a node's daemon running, and replaces it when another slot (installed release) becomes active.

A symbolic link names the active slot. A switch only changes that link, so it survives any crash. One loop then makes
the running daemon match the link. The new daemon loads its code and settings on standby, while the old one still
serves. A release that fails to load therefore causes no interruption.
Invariant: a new daemon leaves standby, and opens its data and ports, only after the old one has exited.
"""

import asyncio
import math
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.base.installation import Installation
from dwd.base.releases import Release
from dwd.features.upgrade.slots.core import activation as stints
from dwd.features.upgrade.slots.core.activation import ActivationRecord, ActivationStatus
from dwd.features.upgrade.slots.link import ActiveLink
from dwd.features.upgrade.slots.process import DaemonProcess, describe_exit
from dwd.features.upgrade.slots.release_directory import ReleaseDirectory, Slot
from dwd.runtime.tasks import Tasks

STEADY_SECONDS = 60.0
"""The restart backoff is reset for a daemon that has run this long."""
_log = structlog.get_logger("dwd.slots")


@frozen
class Timeouts:
    ready_seconds: float
    """How long a new release may take to load, and then to become ready."""
    probation_seconds: float
    """How long a new release must serve without interruption, once it is ready, to count as stable."""
    stop_seconds: float
    """How long a daemon may drain before it is killed."""
    watchdog_seconds: float = 0.0
    """How long a ready daemon may go without a heartbeat. 0 disables the watchdog."""


class Supervisor:
    def __init__(
        self,
        release_dir: ReleaseDirectory,
        link: ActiveLink,
        activation: ActivationRecord,
        *,
        arguments: Callable[[Slot], Sequence[str]],
        patience: Timeouts,
        clock: Clock,
        tell: Callable[[str], None],
    ) -> None:
        """Creates a supervisor. The caller has locked `link` and read `activation` from it.

        `arguments` returns the arguments for a slot's Python, and `tell` receives status text.
        """
        self._release_dir = release_dir
        self._link = link
        self._activation = self._written = activation
        self._arguments = arguments
        self._patience = patience
        self._clock = clock
        self._report_status = tell
        self._daemon: DaemonProcess | None = None
        self._news = asyncio.Event()
        self._pause_seconds = 0.0
        self._start_at = 0.0

    @property
    def _active_release(self) -> Release:
        return Release.parse(self._activation.release)

    def look(self) -> Installation:
        """Returns the installed releases and the state of the active release's daemon."""
        daemon = self._daemon
        running = daemon is not None and daemon.slot.release == self._active_release and daemon.is_running
        return Installation(
            active=self._active_release,
            installed=self._release_dir.releases(),
            running=running,
            ready=running and daemon is not None and daemon.ready_at is not None,
            crashes=self._activation.crashes,
            went_back=self._activation.went_back,
            switched_unix_ms=self._activation.since_unix_ms,
        )

    def switch(self, release: Release) -> None:
        """Activates the release, and returns once the link is durable. Raises NotFound, StorageFailed, NoSpace."""
        self._release_dir.require_slot(release)
        activation = stints.record_activation(self._activation, str(release), self._clock.unix_ms())
        if activation != self._written:
            self._link.write(activation)
            self._written = activation
        self._apply_activation(activation)
        self._news.set()

    async def run(self) -> None:
        """Runs until it is cancelled, and then stops the daemon gracefully."""
        async with Tasks("supervisor", _log_watch_failure) as watchers:
            try:
                while True:
                    self._news.clear()
                    if (wake_at := await self._reconcile(watchers)) is not None:
                        await self._sleep_until(wake_at)
            finally:
                await self._stop_daemon(self._patience.stop_seconds)

    async def _reconcile(self, watchers: Tasks) -> float | None:
        """Starts, replaces or checks the daemon, so that the active release keeps running.

        Returns the monotonic time of the next check, or None to continue at once.
        """
        daemon = self._daemon
        if daemon is None or daemon.slot.release != self._active_release:
            if self._clock.monotonic() < self._start_at:
                return self._start_at
            if (successor := await self._replace_daemon()) is not None:
                watchers.spawn(successor.ended(), name="end").add_done_callback(lambda _: self._news.set())
            return None
        if daemon.exit_code is not None:
            await self._handle_crash(daemon, describe_exit(daemon.exit_code))
            return None
        if daemon.ready_at is None:
            return self._enforce_ready_deadline(daemon)
        return await self._check_health(daemon, daemon.ready_at)

    async def _sleep_until(self, until: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(None if until == math.inf else until - self._clock.monotonic()):
                await self._news.wait()

    async def _replace_daemon(self) -> DaemonProcess | None:
        """Replaces the daemon and returns the new one, or None if it failed to load or another switch arrived."""
        release = self._active_release
        self._report_status(f"starting {release}")
        successor = DaemonProcess(self._release_dir.locate_slot(release), self._clock, self._news.set)
        try:
            failure = await self._load(successor)
            if not failure and release == self._active_release:
                await self._stop_daemon(self._patience.stop_seconds)
            if release != self._active_release:
                return None
            if failure:
                self._handle_failed_load(failure)
                return None
            successor.leave_standby()
            self._daemon = successor
            _log.info("daemon started", release=str(release), pid=successor.pid)
            return successor
        finally:
            if self._daemon is not successor:
                await successor.stop(0)

    async def _load(self, successor: DaemonProcess) -> str:
        """Starts the process on standby. Returns why that failed, or an empty string."""
        arguments, timeouts = self._arguments(successor.slot), self._patience
        try:
            async with asyncio.timeout(timeouts.ready_seconds):
                if await successor.start(arguments, watchdog_seconds=timeouts.watchdog_seconds):
                    return ""
        except TimeoutError:
            return f"no response within {timeouts.ready_seconds:g} s"
        except OSError as error:
            return str(error)
        return describe_exit(successor.exit_code or 0)

    def _handle_failed_load(self, how: str) -> None:
        _log.error("daemon failed to load", release=self._activation.release, how=how)
        if self._activation.standing is ActivationStatus.PROBATION:
            self._save_activation(stints.fall_back_to_previous(self._activation, f"failed to load: {how}"))
        else:
            self._schedule_restart(how)

    async def _handle_crash(self, daemon: DaemonProcess, how: str) -> None:
        _log.error("daemon exited unexpectedly", release=self._activation.release, how=how)
        if self._clock.monotonic() - daemon.began_at >= STEADY_SECONDS:
            self._pause_seconds = 0.0
        self._schedule_restart(how)
        await self._stop_daemon(0)

    def _schedule_restart(self, how: str) -> None:
        self._pause_seconds = stints.next_restart_delay(self._pause_seconds)
        self._start_at = self._clock.monotonic() + self._pause_seconds
        self._report_status(f"{self._activation.release} ended with {how}; restarting in {self._pause_seconds:g} s")
        self._save_activation(stints.record_crash(self._activation, how))

    def _enforce_ready_deadline(self, daemon: DaemonProcess) -> float | None:
        """Falls back to the previous release if a new release misses its readiness deadline.

        A release that has been ready before has no deadline, and may wait for its cluster forever. Returns the next
        wake-up time, or None to continue at once.
        """
        if self._activation.standing is not ActivationStatus.PROBATION or self._activation.was_ready:
            return math.inf
        if self._clock.monotonic() < (due := daemon.began_at + self._patience.ready_seconds):
            return due
        self._save_activation(
            stints.fall_back_to_previous(self._activation, f"was not ready within {self._patience.ready_seconds:g} s")
        )
        return None

    async def _check_health(self, daemon: DaemonProcess, ready_at: float) -> float | None:
        now, timeouts = self._clock.monotonic(), self._patience
        silent_at = daemon.heard_at + timeouts.watchdog_seconds if timeouts.watchdog_seconds else math.inf
        if now >= silent_at:
            await self._handle_crash(daemon, f"no heartbeat for {timeouts.watchdog_seconds:g} s")
            return None
        self._report_status(f"{daemon.slot.release}: {daemon.status}")
        self._save_activation(
            stints.record_uptime(self._activation, now - ready_at, probation_seconds=timeouts.probation_seconds)
        )
        if self._activation.standing is ActivationStatus.PROBATION:
            return min(silent_at, ready_at + timeouts.probation_seconds)
        return silent_at

    async def _stop_daemon(self, grace_seconds: float) -> None:
        if (daemon := self._daemon) is None:
            return
        if not await daemon.stop(grace_seconds) and grace_seconds:
            _log.warning(
                "daemon had to be killed",
                release=str(daemon.slot.release),
                after_seconds=grace_seconds,
                hint="check the disk",
            )
        self._daemon = None

    def _save_activation(self, activation: ActivationRecord) -> None:
        """Applies the activation record in memory, and writes it to disk.

        A write failure is only logged. A full disk may be the reason that the daemon crashes, and must not stop the
        supervisor too.
        """
        if activation == self._activation:
            return
        if activation.release != self._activation.release:
            _log.error("rolling back a failed release", why=activation.went_back)
            activation = replace(activation, since_unix_ms=self._clock.unix_ms())
        self._apply_activation(activation)
        try:
            self._link.write(activation)
            self._written = activation
        except DwError as error:
            _log.error("cannot record the active slot", error=error.message)

    def _apply_activation(self, activation: ActivationRecord) -> None:
        """Applies the record in memory, and resets the restart backoff if the release changed."""
        if activation.release != self._activation.release:
            _log.info("switching", release=activation.release, previous=self._activation.release)
            self._pause_seconds = self._start_at = 0.0
        self._activation = activation


def _log_watch_failure(task: str, error: BaseException) -> None:
    _log.error("cannot monitor the daemon", task=task, exc_info=error)
