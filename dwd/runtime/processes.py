"""Inspects other Linux processes: their locks, listening ports, resource use and exit.

Lock holders are read from /proc, because testing a lock by acquiring it could block a starting daemon.

Source: proc(5), "/proc/locks" and "/proc/net/tcp".
"""

import asyncio
import ctypes
import mmap
import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

from dwd.base.units import MIB

NO_MEMORY = os.EX_OSERR
SPARE_BYTES = 32 * MIB
POLL_SECONDS = 0.05
_LISTENING = "0A"
_SET_PARENT_DEATH_SIGNAL = 1
_SOCKET = "socket:["


def find_lock_holder(path: Path) -> int | None:
    """Returns the ID of the process that holds a flock on the file, or None if no holder is visible."""
    try:
        inode = path.stat().st_ino
        lines = Path("/proc/locks").read_text().splitlines()
    except OSError:
        return None
    for line in lines:
        fields = line.split()
        if "->" in fields or len(fields) < 6 or fields[1] != "FLOCK":
            continue
        if fields[5].rpartition(":")[2] == str(inode) and int(fields[4]) > 0:
            return int(fields[4])
    return None


def listening_ports(process: int) -> frozenset[int] | None:
    """Returns the TCP ports that a process listens on, or None if this user cannot inspect it."""
    home = Path(f"/proc/{process}")
    try:
        sockets = {target for target in _read_links(home / "fd") if target.startswith(_SOCKET)}
        rows = [row.split() for table in ("tcp", "tcp6") for row in _read_rows(home / "net" / table)]
    except OSError:
        return None
    return frozenset(
        int(row[1].rpartition(":")[2], 16) for row in rows if row[3] == _LISTENING and f"{_SOCKET}{row[9]}]" in sockets
    )


def resident_bytes(process: int) -> int:
    """Returns how much memory a process holds, or 0 once it is gone."""
    try:
        return int(Path(f"/proc/{process}/statm").read_text().split()[1]) * mmap.PAGESIZE
    except OSError:
        return 0


def anonymous_bytes(process: int) -> int:
    """Returns the size of a process's resident memory that is not file-backed, or 0 if the process has exited."""
    try:
        _, resident, shared, *_ = Path(f"/proc/{process}/statm").read_text().split()
    except OSError:
        return 0
    return (int(resident) - int(shared)) * mmap.PAGESIZE


def cpu_seconds(process: int) -> float:
    """Returns the user and system time of a process, or 0 once it is gone."""
    try:
        ticks = Path(f"/proc/{process}/stat").read_bytes().rpartition(b")")[2].split()[11:13]
    except OSError:
        return 0.0
    return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")


def is_zombie(process: int) -> bool:
    """Returns whether a process's main thread has exited. The process cannot be reaped until all its threads exit."""
    try:
        return Path(f"/proc/{process}/stat").read_bytes().rpartition(b")")[2].split()[0] == b"Z"
    except OSError:
        return False


def exit_if_out_of_memory() -> None:
    """Exits this process if a test allocation fails. Without memory, its threads would fail in unpredictable places."""
    try:
        mmap.mmap(-1, SPARE_BYTES, mmap.MAP_PRIVATE).close()
    except OSError, MemoryError:
        os._exit(NO_MEMORY)


def die_with_parent() -> None:
    """Has the kernel kill this process, even if stopped or hung, when its parent exits. Source: prctl(2)."""
    ctypes.CDLL(None).prctl(_SET_PARENT_DEATH_SIGNAL, ctypes.c_ulong(signal.SIGKILL))


async def wait_for_exit(child: subprocess.Popen[bytes]) -> int:
    """Waits for a child and returns its exit code. The caller sets the deadline."""
    while (code := child.poll()) is None:  # noqa: ASYNC110 - the loop does not know this child
        await asyncio.sleep(POLL_SECONDS)
    return code


def _read_links(directory: Path) -> Iterator[str]:
    for entry in directory.iterdir():
        try:
            yield str(entry.readlink())
        except FileNotFoundError:  # it was closed meanwhile
            continue


def _read_rows(table: Path) -> list[str]:
    return table.read_text().splitlines()[1:] if table.exists() else []
