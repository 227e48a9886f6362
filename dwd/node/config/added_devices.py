"""Reads the list of the device directories that `dwctl device add` gave to this node, beside those of its settings.

    identity_dir/added-devices.json    [path]
    DEVICE/added-devices.json          the same list, on every device

Hazard: the metadata copy and the shares of its key may be on added devices. So a node that has lost identity_dir must
find them without it, and reads the list from any device that it still knows.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from concurrent.futures import wait
from functools import partial
from pathlib import Path

from dwd.base.units import MIB
from dwd.base.user_files import read_bytes
from dwd.node.metadata_copy.disk_calls import CALL_SECONDS, run_in_new_thread
from dwd.runtime.config.paths import ADDED_DEVICES, Paths


def read_added_devices(paths: Paths, configured: Iterable[Path]) -> list[Path]:
    """Returns the added directories. It asks the `configured` devices only if identity_dir cannot tell."""
    try:
        return _read_list(paths.identity)
    except FileNotFoundError:
        return [] if paths.known_devices.exists() else find_added_devices(configured)
    except (OSError, ValueError, TypeError):
        return find_added_devices(configured)


def find_added_devices(devices: Iterable[Path]) -> list[Path]:
    """Returns the added directories that these devices list. Devices that fail or hang are skipped.

    A disk may come from another machine, so only directories that have such a list themselves count.
    """
    listed = {path for added in _read_lists(devices).values() for path in added}
    return sorted(_read_lists(listed))


def encode_added_devices(added: Sequence[Path]) -> bytes:
    return json.dumps(list(map(str, added)), indent=2).encode() + b"\n"


def _read_lists(directories: Iterable[Path]) -> dict[Path, list[Path]]:
    calls = {directory: run_in_new_thread(partial(_read_list, directory)) for directory in directories}
    wait(calls.values(), timeout=CALL_SECONDS)
    return {directory: call.result() for directory, call in calls.items() if call.done() and not call.exception()}


def _read_list(directory: Path) -> list[Path]:
    return [Path(path) for path in json.loads(read_bytes(directory / ADDED_DEVICES, bytes_max=MIB))]
