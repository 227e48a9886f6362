"""Notifies systemd that the daemon is ready, stopping or alive. Does nothing unless systemd started the daemon.

Source: sd_notify(3): datagrams of NAME=VALUE lines to the unix socket in NOTIFY_SOCKET ("@" marks an abstract name).
"""

import os
import socket
from collections.abc import Callable, Mapping

import structlog

WATCHDOG_SHARE = 0.5
"""The ping interval as a fraction of the watchdog's timeout. systemd recommends one half."""

_log = structlog.get_logger("dwd.runtime")


class Notifier:
    """Sends notifications to systemd. It never raises or blocks, so an unresponsive systemd cannot stop the daemon.

    `greet` is called once the daemon is ready, to inform a user who started it interactively.
    """

    def __init__(
        self, address: str = "", *, watchdog_seconds: float = 0.0, greet: Callable[[], None] | None = None
    ) -> None:
        self._greet = greet
        self._address = "\0" + address[1:] if address.startswith("@") else address
        self.ping_seconds = watchdog_seconds * WATCHDOG_SHARE
        """The interval at which to call `ping_watchdog`, or 0.0 if systemd's watchdog is disabled."""

    def report_ready(self, status: str) -> None:
        """Reports that the daemon is serving. `systemctl status` shows `status`."""
        self._send(f"READY=1\nSTATUS={_to_single_line(status)}")
        if self._greet is not None:
            self._greet()

    def report_status(self, status: str) -> None:
        self._send(f"STATUS={_to_single_line(status)}")

    def extend_start(self, seconds: int, status: str) -> None:
        """Asks systemd to wait this much longer for the daemon to become ready."""
        self._send(f"EXTEND_TIMEOUT_USEC={seconds * 1_000_000}\nSTATUS={_to_single_line(status)}")

    def report_stopping(self) -> None:
        self._send("STOPPING=1")

    def ping_watchdog(self) -> None:
        """Reports that the event loop is alive. Call it from the loop itself, or it proves nothing."""
        self._send("WATCHDOG=1")

    def _send(self, message: str) -> None:
        if not self._address:
            return
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC) as channel:
                channel.setblocking(False)
                channel.sendto(message.encode(), self._address)
        except OSError as error:
            _log.warning(
                "cannot notify the supervisor", error=str(error), hint="check NOTIFY_SOCKET and the service's unit"
            )


def create_notifier(environment: Mapping[str, str], *, greet: Callable[[], None] | None = None) -> Notifier:
    """Creates a notifier from NOTIFY_SOCKET, WATCHDOG_USEC and WATCHDOG_PID."""
    watched_pid = environment.get("WATCHDOG_PID", "")
    microseconds = environment.get("WATCHDOG_USEC", "")
    watched = microseconds.isdigit() and watched_pid in {"", str(os.getpid())}
    return Notifier(
        environment.get("NOTIFY_SOCKET", ""),
        watchdog_seconds=int(microseconds) / 1_000_000 if watched else 0.0,
        greet=greet,
    )


def _to_single_line(text: str) -> str:
    return text.replace("\n", " ")
