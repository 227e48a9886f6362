"""Runs a daemon as a child process of the supervisor.

The daemon starts on standby: it loads its code, but opens no data or ports until `leave_standby` is called. The
supervisor takes the role of systemd, and receives the daemon's READY, STATUS and WATCHDOG messages (sd_notify(3)).
`dwd.node.standby` implements the child's side.
"""

import asyncio
import os
import signal
import socket
import struct
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress

from dwd.base.clock import Clock
from dwd.features.upgrade.slots.release_directory import Slot, lock_against_removal

MESSAGE_BYTES_MAX = 4_096
_CREDENTIALS = struct.Struct("3i")
"""The layout of a datagram sender's process, user and group IDs, which the kernel verifies (unix(7))."""
_WITHHELD = frozenset({"NOTIFY_SOCKET", "WATCHDOG_PID", "WATCHDOG_USEC", "PYTHONHOME", "PYTHONPATH"})


def variables_for_child() -> dict[str, str]:
    """Returns this process's environment variables for use by a child process.

    Omits systemd's variables, and those that could make Python import another installation of dwd.
    """
    return {name: value for name, value in os.environ.items() if name not in _WITHHELD}


def describe_exit(code: int) -> str:
    return f"exit code {code}" if code >= 0 else f"signal {-code} ({signal.strsignal(-code)})"


class DaemonProcess:
    """A supervised daemon. Call `start` once, and always call `stop`.

    Times are monotonic. `on_news` is called when the daemon reports READY or STATUS.
    """

    def __init__(self, slot: Slot, clock: Clock, on_news: Callable[[], None]) -> None:
        self.slot = slot
        self.status = ""
        self.began_at = clock.monotonic()
        self.ready_at: float | None = None
        self.heard_at = self.began_at
        self._clock = clock
        self._on_news = on_news
        self._asked_to_end = False
        self._held = ExitStack()
        self._process: asyncio.subprocess.Process | None = None
        self._turn, self._child_turn = map(self._held.enter_context, socket.socketpair())
        self._turn.setblocking(False)
        self._notices = self._held.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))

    @property
    def pid(self) -> int:
        return self._process.pid if self._process else 0

    @property
    def exit_code(self) -> int | None:
        return self._process.returncode if self._process else None

    @property
    def is_running(self) -> bool:
        """True if the process has not exited and was not asked to stop."""
        return self.exit_code is None and not self._asked_to_end

    async def start(self, arguments: Sequence[str], *, watchdog_seconds: float) -> bool:
        """Starts the process, and returns True once it is on standby or False if it exits.

        The caller sets the deadline. Raises OSError.
        """
        loop = asyncio.get_running_loop()
        self._held.enter_context(lock_against_removal(self.slot.path))
        variables = variables_for_child() | {"NOTIFY_SOCKET": self._listen(loop)}
        if watchdog_seconds:
            variables["WATCHDOG_USEC"] = str(round(watchdog_seconds * 1_000_000))
        self._process = await asyncio.create_subprocess_exec(
            self.slot.python, "-P", *arguments, stdin=self._child_turn.fileno(), env=variables
        )
        self._child_turn.close()
        if await loop.sock_recv(self._turn, 1):
            return True
        await self._process.wait()
        return False

    def leave_standby(self) -> None:
        self.began_at = self._clock.monotonic()
        with suppress(OSError):  # it has ended, which `ended` tells
            self._turn.send(b"\n")

    async def ended(self) -> None:
        """Waits until the process has exited."""
        if self._process is not None:
            await self._process.wait()

    async def stop(self, grace_seconds: float) -> bool:
        """Stops the process, killing it after `grace_seconds`. Returns whether it exited in time. Safe to repeat."""
        if not self._asked_to_end:
            self._asked_to_end = True
            self._signal(signal.SIGTERM)
            self._signal(signal.SIGCONT)
        in_time = True
        try:
            await asyncio.wait_for(self.ended(), grace_seconds)
        except TimeoutError:
            in_time = False
            self._signal(signal.SIGKILL)
            await self.ended()
        self._held.close()
        return in_time

    def _signal(self, number: signal.Signals) -> None:
        if self._process is not None and self._process.returncode is None:
            with suppress(ProcessLookupError):
                os.kill(self._process.pid, number)

    def _listen(self, loop: asyncio.AbstractEventLoop) -> str:
        """Opens the notification socket, and returns its kernel-chosen abstract name for NOTIFY_SOCKET."""
        self._notices.setblocking(False)
        self._notices.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        self._notices.bind("")
        loop.add_reader(self._notices, self._receive_notification)
        self._held.callback(loop.remove_reader, self._notices)
        return "@" + bytes(self._notices.getsockname())[1:].decode()

    def _receive_notification(self) -> None:
        """Handles one notification. Anyone can send to an abstract socket, so other senders are ignored."""
        try:
            message, extras, _, _ = self._notices.recvmsg(MESSAGE_BYTES_MAX, socket.CMSG_SPACE(_CREDENTIALS.size))
        except BlockingIOError:
            return
        if [_CREDENTIALS.unpack(data)[0] for _, kind, data in extras if kind == socket.SCM_CREDENTIALS] != [self.pid]:
            return
        fields = dict(line.partition("=")[::2] for line in message.decode(errors="replace").splitlines())
        self.heard_at = self._clock.monotonic()
        self.status = fields.get("STATUS", self.status)
        if "READY" in fields and self.ready_at is None:
            self.ready_at = self.heard_at
        if fields.keys() & {"READY", "STATUS"}:
            self._on_news()
