"""Records which device each device directory last held.

The record is a file in the node's identity directory, so it does not depend on the devices' disks:

devices.json: {path: {"device": hex ID, "mount": path, "inner_path": path, "displaced": [hex ID], "excluded": bool}}
"""

import json
from pathlib import Path

import structlog

from dwd.base.errors import DwError
from dwd.base.ids import DeviceId, hex_id, parse_hex_id
from dwd.node.blocks.devices import KnownDevice
from dwd.runtime.private_files import write_private

_log = structlog.get_logger("dwd.node")


class KnownDevices:
    """The contents of devices.json. An unreadable file counts as empty, and sets `is_damaged`."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self.entries: dict[Path, KnownDevice] = {}
        self.is_damaged = False
        try:
            entries = parse_known_devices(file.read_bytes())
        except OSError as error:
            self.is_damaged = not isinstance(error, FileNotFoundError)
        else:
            self.entries, self.is_damaged = entries or {}, entries is None

    def update(self, directory: Path, known: KnownDevice) -> None:
        """Saves a changed entry. Failures are only logged, so that a full metadata disk does not disable devices."""
        if self.entries.get(directory) == known:
            return
        self.entries[directory] = known
        document = {
            str(path): {
                "device": hex_id(entry.device or 0),
                "mount": str(entry.mount),
                "inner_path": entry.inner_path,
                "excluded": entry.excluded,
                "displaced": [hex_id(device) for device in entry.displaced],
            }
            for path, entry in sorted(self.entries.items())
        }
        try:
            write_private(self._file, json.dumps(document, indent=2).encode() + b"\n")
        except DwError as error:
            _log.warning(
                "cannot record this node's devices", path=str(self._file), error=error.message, hint="check the disk"
            )


def parse_known_devices(content: bytes) -> dict[Path, KnownDevice] | None:
    """Returns the entries of devices.json, or None if it is damaged."""
    try:
        return {
            Path(path): KnownDevice(
                device=DeviceId(int(entry["device"], 16)) or None,
                mount=Path(entry["mount"]),
                inner_path=str(entry.get("inner_path", "")),
                excluded=bool(entry.get("excluded")),
                displaced=tuple(DeviceId(parse_hex_id(device)) for device in entry.get("displaced", ())),
            )
            for path, entry in json.loads(content).items()
        }
    except ValueError, KeyError, TypeError, AttributeError, DwError:
        return None
