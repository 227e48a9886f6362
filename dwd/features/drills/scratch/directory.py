"""Provides a temporary directory in which a drill runs daemons through dwctl.

The process that runs the drill owns the directory. A separate reaper process kills the daemons and removes the
directory when the owner finishes or dies.

Invariant: the reaper starts before any other process in the directory. The owner and the reaper both hold a lock on the
directory. If the directory is unlocked, both processes have therefore exited, and the directory is abandoned.
"""

import asyncio
import fcntl
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator, Mapping
from contextlib import ExitStack, asynccontextmanager, suppress
from pathlib import Path
from typing import Any

from dwd.base.errors import DwError, SafetyRefused
from dwd.base.key_modes import ALLOW_READABLE_KEYS
from dwd.base.units import MIB, format_bytes
from dwd.features.drills.scratch import reaper
from dwd.net.http.egress_config import get_egress_config
from dwd.runtime import portable
from dwd.runtime.processes import wait_for_exit

CLEAR_SECONDS = 30.0
DAEMON_BYTES = 256 * MIB
KEPT_FREE_SHARE = 0.07
"""The fraction of the disk that a drill must leave free.

It is larger than the free space below which a node refuses writes by default, so a drill cannot block clients.
"""
_CLIENT = "dwctl"
"""The CLI package, which is only started as a process and never imported here."""
_PREFIX = "drill-"
_OWN_VARIABLES = ("DWD_", "DWCTL_CLUSTER", "NOTIFY_SOCKET", "WATCHDOG_", "OTEL_")


class ScratchDirectory:
    """The directory of one drill. Its owner calls `send_heartbeat` every few seconds."""

    def __init__(self, root: Path, pipe: int) -> None:
        self.root, self._pipe = root, pipe

    def send_heartbeat(self) -> None:
        """Sends the reaper a heartbeat."""
        with suppress(OSError):
            os.write(self._pipe, b".")

    async def dwctl(self, *words: str, variables: Mapping[str, str] | None = None) -> Any:
        """Runs dwctl and returns its JSON output.

        Raises DwError with dwctl's error message if dwctl prints no output, or fails with an error message.
        """
        inherited = {
            name: value
            for name, value in os.environ.items()
            if name == ALLOW_READABLE_KEYS or not name.startswith(_OWN_VARIABLES)
        }
        own = {reaper.MARK: str(self.root), "XDG_CONFIG_HOME": str(self.root / "home")}
        with tempfile.TemporaryFile(dir=self.root) as out, tempfile.TemporaryFile(dir=self.root) as errors:
            env = {**inherited, **get_egress_config().variables, **own, **(variables or {})}
            streams = {"stdin": subprocess.DEVNULL, "stdout": out, "stderr": errors}
            child = _spawn_module(f"{_CLIENT}.main", *words, "--json", cwd=self.root, env=env, **streams)
            try:
                await wait_for_exit(child)
            finally:
                child.kill()
            out.seek(0)
            errors.seek(0)
            output, error_text = out.read(), errors.read().decode(errors="replace").strip().rpartition("\n")[2]
        if output and not (child.returncode and error_text):
            return json.loads(output)
        with suppress(ValueError, KeyError, TypeError):
            error_text = json.loads(error_text)["error"]["message"]
        raise DwError(
            "drill.scratch", f"`dwctl {' '.join(words[:2])}` exited with status {child.returncode}: {error_text}"
        )


@asynccontextmanager
async def scratch_dir(scratch: Path) -> AsyncIterator[ScratchDirectory]:
    """Creates and yields a new directory below `scratch`.

    Its files and processes are removed when the `with` block ends or this process dies.
    """
    root = _create_directory(scratch)
    watcher = None
    try:
        with ExitStack() as descriptors:
            lock, (read_end, write_end) = os.open(root, os.O_RDONLY), os.pipe()
            for descriptor in (lock, read_end, write_end):
                descriptors.callback(os.close, descriptor)
            fcntl.flock(lock, fcntl.LOCK_EX)
            os.set_blocking(write_end, False)
            watcher = _spawn_module(reaper.__name__, str(root), stdin=read_end, pass_fds=(lock,))
            yield ScratchDirectory(root, write_end)
    finally:
        with suppress(TimeoutError):
            async with asyncio.timeout(CLEAR_SECONDS):
                if watcher is None or await wait_for_exit(watcher):
                    await asyncio.to_thread(reaper.destroy_scratch_directory, root)


def find_abandoned_directories(scratch: Path) -> list[Path]:
    """Returns the directories whose owner and reaper are both gone, as after a power loss."""
    abandoned = []
    for root in scratch.glob(f"{_PREFIX}*"):
        with suppress(OSError), ExitStack() as descriptors:
            descriptors.callback(os.close, lock := os.open(root, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW))
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            abandoned.append(root.resolve())
    return abandoned


def require_space(scratch: Path, needed_bytes: int, *, advice: str = "") -> None:
    """Raises SafetyRefused if writing `needed_bytes` would leave less than KEPT_FREE_SHARE of the disk free.

    `advice` goes into the message, because reports and schedules show no hint.
    """
    usage = shutil.disk_usage(scratch if portable.exists(scratch) else scratch.parent)
    spare = usage.free - int(usage.total * KEPT_FREE_SHARE)
    if spare < needed_bytes:
        message = f"{scratch} needs {format_bytes(needed_bytes - spare)} more free space for the scratch cluster"
        raise SafetyRefused(
            "drill.no_room",
            f"{message}; {advice}" if advice else message,
            hint="free up space, or mount a larger disk there",
        )


def _create_directory(scratch: Path) -> Path:
    scratch.mkdir(parents=True, exist_ok=True)
    return Path(tempfile.mkdtemp(prefix=_PREFIX, dir=scratch)).resolve()


def _spawn_module(module: str, *words: str, **options: Any) -> subprocess.Popen[bytes]:
    """Starts a Python module of this installation as a subprocess.

    The event loop's subprocess API is avoided, because it would fork the daemon while gRPC's threads run.
    """
    command = [sys.executable, "-m", module, *words]
    return subprocess.Popen(command, start_new_session=True, **options)  # noqa: S603 - no shell reads the words
