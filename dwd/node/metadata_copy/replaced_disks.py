"""Tells a disk that was replaced by an empty one from a disk that is merely not mounted.

Both leave an empty directory. But a disk that is not mounted may return with changes that the metadata copy lacks.
"""

from functools import partial
from pathlib import Path

from dwd.base.errors import SafetyRefused
from dwd.base.ids import DeviceId
from dwd.base.system_entries import SYSTEM_ENTRIES
from dwd.node.blocks.device_inspection import Place, is_disk_mounted
from dwd.node.blocks.devices import KnownDevice
from dwd.node.blocks.known_devices import parse_known_devices
from dwd.node.metadata_copy.disk_calls import CALL_SECONDS
from dwd.node.metadata_copy.node_files import NodeFiles, Places
from dwd.node.metadata_copy.search import ask_devices
from dwd.runtime.config.paths import Paths
from dwd.runtime.files import Files


def require_replaced(paths: Paths, former: Places | None, *, identity: bool, data: bool) -> None:
    """Raises SafetyRefused unless the chosen directories are where they were, and a disk is mounted there as before."""
    if identity:
        _require_same_place(paths.identity, former.identity if former else None)
    if data:
        _require_same_place(paths.data, former.data if former else None)


def _require_same_place(directory: Path, former: Place | None) -> None:
    if former is None:
        reason, remedy = "the copy does not record where it was mounted", "mount its disk"
    elif former.path != directory.absolute():
        reason, remedy = f"it used to be at {former.path}", "correct the path"
    elif not is_disk_mounted(former):
        reason, remedy = (
            f"no disk seems to be mounted at {former.mount}",
            "mount the disk, or an empty one if it is dead",
        )
    else:
        return
    hint = f"{remedy}; to restore into the directory as it is, run `dwd restore-metadata`"
    raise SafetyRefused("metadata_copy.not_replaced", f"{directory} is empty, but {reason}", hint=hint)


def find_replaced_devices(files: Files, paths: Paths, node_files: NodeFiles) -> set[DeviceId]:
    """Returns the devices in whose place an empty disk is mounted."""
    known = _list_known_devices(paths, node_files)
    results, _ = ask_devices(known, partial(_is_replaced, files, paths, known), CALL_SECONDS)
    return {device for path, is_replaced in results.items() if is_replaced and (device := known[path].device)}


def list_devices_on_data_disk(paths: Paths, node_files: NodeFiles) -> list[Path]:
    """Returns the device directories that were on the file system of data_dir, if a disk is mounted there again."""
    places = node_files.places
    if places is None or not is_disk_mounted(places.data):
        return []
    return [path for path, known in _list_known_devices(paths, node_files).items() if known.mount == places.data.mount]


def _list_known_devices(paths: Paths, node_files: NodeFiles) -> dict[Path, KnownDevice]:
    return parse_known_devices(node_files.identity.get(paths.known_devices.name, b"")) or {}


def _is_replaced(files: Files, paths: Paths, known: dict[Path, KnownDevice], path: Path) -> bool:
    place = Place(path=path, mount=known[path].mount, inner_path=known[path].inner_path)
    may_be_absent = place.mount != Path("/") or path.is_relative_to(paths.data)
    is_empty = SYSTEM_ENTRIES.issuperset(files.list(path)) if files.exists(path) else may_be_absent
    return is_empty and is_disk_mounted(place)
