"""Reads the list of the device directories that `dwctl device add` gave to this node, beside those of its settings.

    identity_dir/added-devices.json    {"identity_dir": path, "added": [path]}
    DEVICE/added-devices.json          the same list, on every device

Hazard: the metadata copy and the shares of its key may be on added devices. So a node that has lost identity_dir must
find them without it, and reads the list from any device that it still knows.
"""

import json
import os
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import wait
from functools import partial
from pathlib import Path

from dwd.base.units import MIB
from dwd.base.user_files import read_bytes
from dwd.node.metadata_copy.disk_calls import CALL_SECONDS, run_in_new_thread
from dwd.runtime import portable
from dwd.runtime.config.paths import ADDED_DEVICES, Paths


def read_added_devices(paths: Paths, configured: Iterable[Path]) -> list[Path]:
    """Returns the added directories. It asks the `configured` devices only if identity_dir cannot tell."""
    try:
        return _read_list(paths.identity)
    except FileNotFoundError:
        return [] if portable.exists(paths.known_devices) else find_added_devices(configured)
    except OSError, ValueError, TypeError, KeyError:
        return find_added_devices(configured)


def find_added_devices(devices: Iterable[Path]) -> list[Path]:
    """Returns the added directories that these devices list. Devices that fail or hang are skipped.

    A disk may come from another machine, so only directories that have such a list themselves count.
    """
    listed = {path for added in _read_each(devices, _read_list).values() for path in added}
    return sorted(_read_each(listed, _read_list))


def find_identity_dirs(directories: Iterable[Path]) -> dict[Path, Path]:
    """Returns the identity_dir of each directory's node, for those that have a list and belong to this user."""
    return {directory: path for directory, path in _read_each(directories, _read_identity_dir).items() if path}


def encode_added_devices(paths: Paths, added: Sequence[Path]) -> bytes:
    return json.dumps({"identity_dir": str(paths.identity), "added": list(map(str, added))}, indent=2).encode() + b"\n"


def _read_each[T](directories: Iterable[Path], read: Callable[[Path], T]) -> dict[Path, T]:
    calls = {directory: run_in_new_thread(partial(read, directory)) for directory in directories}
    wait(calls.values(), timeout=CALL_SECONDS)
    return {directory: call.result() for directory, call in calls.items() if call.done() and not call.exception()}


def _read_list(directory: Path) -> list[Path]:
    return [Path(path) for path in json.loads(read_bytes(directory / ADDED_DEVICES, bytes_max=MIB))["added"]]


def _read_identity_dir(directory: Path) -> Path | None:
    if directory.stat().st_uid != os.geteuid():
        return None
    return Path(json.loads(read_bytes(directory / ADDED_DEVICES, bytes_max=MIB))["identity_dir"])
