"""The one switch for the gateway, shard and device processes of the daemons in fault tests.

A server with many cores starts these processes by itself. A small test machine does not, so fault tests ask for them.
`CHILD_PROCESSES=0` turns them off there, and `CHILD_PROCESSES=1` also turns them on in every other test of daemons.
"""

import os
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from tests.support.daemons.harness import until

SWITCH = "CHILD_PROCESSES"
DEVICES_VARIABLE = "DWD_BLOCKS_DEVICE_PROCESSES"
KINDS = frozenset({"gateway", "shard", "device"})
_KIND_BY_ARGUMENT = {
    b"dwd.node.gateway_workers": "gateway",
    b"dwd.node.shard_processes": "shard",
    b"dwd.node.device_processes": "device",
    b"shard_processes": "shard",  # this and the next are commands of `dwd.testing.daemon`
    b"device": "device",
}


def are_enabled() -> bool:
    """Returns whether fault tests run child processes. Raises ValueError if the switch is neither 0 nor 1."""
    value = os.environ.get(SWITCH) or "1"
    if value not in {"0", "1"}:
        raise ValueError(f"{SWITCH} must be 0 or 1, not {value!r}")
    return value == "1"


def daemon_environment() -> dict[str, str]:
    """Returns the variables that make a daemon obey the switch. A gateway worker brings a shard process with it."""
    workers, devices = ("1", "true") if are_enabled() else ("0", "false")
    return {"DWD_GATEWAY_WORKERS": workers, DEVICES_VARIABLE: devices}


def wrap_command(command: Sequence[str]) -> list[str]:
    """Returns a command that runs a daemon's command with `daemon_environment`, under the same process ID."""
    return ["env", *(f"{name}={value}" for name, value in daemon_environment().items()), *command]


def require_running(pid: int | None) -> None:
    """Waits until the daemon, or the one under this supervisor, runs the kinds of processes that the switch names."""
    assert pid is not None, "the daemon has exited"
    wanted = KINDS if are_enabled() else frozenset()

    def check_kinds() -> bool:
        running = set(_iter_kinds(pid))
        assert running == wanted, f"process {pid} runs {sorted(running)}"
        return True

    until(f"the daemon's child processes are {sorted(wanted)}", check_kinds)


def _iter_kinds(pid: int) -> Iterator[str]:
    for listing in Path(f"/proc/{pid}/task").glob("*/children"):
        with suppress(OSError):  # a thread or a child has just ended
            for child in map(int, listing.read_text().split()):
                arguments = Path(f"/proc/{child}/cmdline").read_bytes().split(b"\0")
                yield from (_KIND_BY_ARGUMENT[word] for word in arguments if word in _KIND_BY_ARGUMENT)
                yield from _iter_kinds(child)
