"""Tells which directories the systemd unit of this process may write to. Source: systemd.exec(5).

Hazard: a disk that is mounted after the unit has started is writable, but `ProtectSystem=strict` makes it read-only at
the next start. Only the unit's settings show that, so trying to write is not enough.
"""

import os
import subprocess
from pathlib import Path

from dwd.base.errors import InvalidArgument

ASK_SECONDS = 5.0
_STATE = Path("/var/lib")
_CGROUP = Path("/proc/self/cgroup")


def require_writable_in_unit(path: Path, *, is_share: bool = False) -> None:
    """Raises InvalidArgument if the unit's sandbox hides the path or makes it read-only. It blocks."""
    unit = _read_unit() if "INVOCATION_ID" in os.environ else {}
    if unit.get("ProtectSystem") != "strict":
        return
    writable = [Path(entry.strip("\"'").lstrip("-+")) for entry in unit.get("ReadWritePaths", "").split()]
    state = [_STATE / name for name in unit.get("StateDirectory", "").split()]
    if not any(path.is_relative_to(os.path.realpath(directory)) for directory in (*writable, *state)):
        name, instead = unit.get("Id"), f"mount the disk under {state[0]}; or " if state else ""
        message = f"the sandbox of {name} does not let dwd write to {path}"
        if is_share:  # the path itself may not exist yet, and a unit can open only what exists
            hint = f"on every node, run `systemctl edit {name}`, add ReadWritePaths=-MOUNT_POINT, and restart the unit"
            raise InvalidArgument("backup.sandboxed", message, hint=hint)
        raise InvalidArgument(
            "device.sandboxed",
            message,
            hint=f"{instead}run `systemctl edit {name}`, add ReadWritePaths={path}, and restart the unit",
        )


def _read_unit() -> dict[str, str]:
    """Returns the properties of the unit that this process runs in. It is empty if systemd does not tell."""
    try:
        groups = _CGROUP.read_text().replace("\n", "/").split("/")
        name = next(group for group in reversed(groups) if group.endswith(".service"))
        command = ["systemctl", "show", "--property=Id,ProtectSystem,ReadWritePaths,StateDirectory", "--", name]
        shown = subprocess.run(command, capture_output=True, text=True, timeout=ASK_SECONDS, check=True)  # noqa: S603
    except OSError, StopIteration, subprocess.SubprocessError:
        return {}
    return dict(line.partition("=")[::2] for line in shown.stdout.splitlines())
