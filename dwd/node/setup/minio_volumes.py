"""Lays out and examines the directories of `dwd server`, which MinIO calls volumes.

DIR/_dwd/store/       a quickstart store; only in the directory that came first when it was created
DIR/_dwd/device/      a device
DIR/.dwd              a link to _dwd, through which every release opens both; `cp DIR/*` would skip a hidden directory
DIR/NAME/             asks for a bucket, since scripts for MinIO create buckets with mkdir
DIR/NAME/.dwd-bucket  says that a store has created that bucket
"""

import os
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import islice
from pathlib import Path

from dwd.base.errors import InvalidArgument, NotFound, SafetyRefused
from dwd.base.escaping import quote_for_shell
from dwd.net.pki.identity import IDENTITY_FILE
from dwd.node.blocks.device_inspection import VOLUME_FOLDER, VOLUME_LINK, is_disk_mounted
from dwd.node.config.added_devices import find_identity_dirs
from dwd.node.config.settings import DEVICES_MAX
from dwd.node.metadata_copy.restore import read_copied_files
from dwd.objects.core.names import NEW_BUCKET_NAME
from dwd.runtime import portable
from dwd.runtime.mounts import list_mount_points
from dwd.runtime.os_files import OsFiles
from dwd.runtime.private_files import PRIVATE_DIRECTORY
from dwd.runtime.resources import read_kernel_file

STORE, DEVICE = Path(VOLUME_LINK, "store"), Path(VOLUME_LINK, "device")
BUCKET_MARK = ".dwd-bucket"
SEARCHED_MAX = 256
"""The number of mount points, and of neighbors of a volume, that are searched for added disks."""
_RANGE = re.compile(r"\{([0-9]{1,9})\.\.\.([0-9]{1,9})\}")


def parse_volumes(arguments: Sequence[str]) -> list[Path]:
    """Expands ranges like /data{1...4}, and returns absolute paths. Raises InvalidArgument."""
    if any("://" in argument for argument in arguments):
        hint = "start one node, and join the others with `dwd server --join`; see `dwctl help grow`"
        raise InvalidArgument("server.hosts", "`dwd server` takes directories of one machine, not hosts", hint=hint)
    names = list(islice((name for argument in arguments for name in _expand(argument)), DEVICES_MAX + 1))
    volumes = [Path(os.path.realpath(name)) for name in names if name]
    if not 1 <= len(names) <= DEVICES_MAX or len(set(volumes)) < len(names):
        message = f"`dwd server` needs 1 to {DEVICES_MAX} different directories"
        raise InvalidArgument("server.directories", message, hint="for example: dwd server /data")
    return volumes


def find_store(volumes: Sequence[Path]) -> Path:
    """Returns the directory of the store, or the one for a new or restored store.

    Raises SafetyRefused if a new store would hide data, or if the volumes have several stores.
    """
    for volume in volumes:
        names = list_names(volume)
        if ".minio.sys" in names and list_names(volume / ".minio.sys") != ["buckets"]:  # old scripts make only that
            hint = "give dwd a new volume, run MinIO beside it, and follow `dwctl help migrate-minio`"
            raise SafetyRefused("server.minio_data", f"{volume} holds MinIO's data, which dwd cannot read", hint=hint)
        if list_names(volume / "identity") or list_names(volume / "quickstart" / "identity"):
            hint = "start it with the command that created it, or use another directory"
            raise SafetyRefused(
                "server.other_store", f"{volume} holds a store that is not from `dwd server`", hint=hint
            )
        if VOLUME_FOLDER in names:
            _link_folder(volume)
    stores = [volume / STORE for volume in volumes if list_names(volume / STORE)]
    if stores[1:]:
        message = f"{stores[0]} and {stores[1]} are different stores"
        raise SafetyRefused("server.other_store", message, hint="list only the directories of one store")
    has_identity = bool(stores) and IDENTITY_FILE in list_names(stores[0] / "identity")
    if not has_identity and any(list_names(volume / DEVICE) for volume in volumes):
        return _find_lost_store(volumes)
    if not stores and (
        marked := [path for path in find_bucket_directories(volumes) if BUCKET_MARK in list_names(path)]
    ):
        message = f"{marked[0]} is the folder of a bucket, but the store with its objects, {VOLUME_FOLDER}, is missing"
        hint = f"mount or copy the whole volume; to start with empty buckets, delete {BUCKET_MARK} in their folders"
        raise SafetyRefused("server.no_metadata", message, hint=hint)
    return stores[0] if stores else volumes[0] / STORE


def has_store(volumes: Sequence[Path]) -> bool:
    return any(list_names(volume / name) for volume in volumes for name in (VOLUME_LINK, VOLUME_FOLDER))


def prepare_volume(volume: Path) -> None:
    """Creates the device's directory, and reveals a hidden store. It stays hidden where links are impossible.

    Raises OSError.
    """
    link, folder = volume / VOLUME_LINK, volume / VOLUME_FOLDER
    volume.mkdir(parents=True, exist_ok=True)
    if not link.is_symlink():
        with suppress(OSError):
            draft = volume / f"{VOLUME_LINK}.new"
            draft.unlink(missing_ok=True)
            draft.symlink_to(VOLUME_FOLDER)
            if portable.exists(link):
                _ = link.rename(folder)
            _ = draft.rename(link)
    Path(os.path.realpath(volume / DEVICE)).mkdir(mode=PRIVATE_DIRECTORY, parents=True, exist_ok=True)


def _link_folder(volume: Path) -> None:
    """Adds the link that a copy has left out. Raises SafetyRefused if a directory has its name."""
    link = volume / VOLUME_LINK
    if link.is_symlink() and link.resolve() == volume / VOLUME_FOLDER:
        return
    try:
        link.symlink_to(VOLUME_FOLDER)
    except OSError as error:
        message = f"cannot make {link} a link to the store in {VOLUME_FOLDER}: {error.strerror}"
        hint = f"the store is in {VOLUME_FOLDER}; move {VOLUME_LINK} away, which a copy or release 1.5 has made"
        raise SafetyRefused("server.other_store", message, hint=hint) from None


def are_on_one_file_system(volumes: Sequence[Path]) -> bool:
    """Returns whether there are several volumes, and all are on one file system. They need not exist yet."""
    try:
        numbers = {next(filter(os.path.lexists, (volume, *volume.parents))).stat().st_dev for volume in volumes}
    except OSError:
        return False
    return len(volumes) > 1 and len(numbers) == 1


def require_no_added_disks(volumes: Sequence[Path]) -> None:
    """Raises SafetyRefused if a disk of `dwctl device add` has outlived a store in these volumes.

    Only the lost store knew that disk's path, so the mount points and the volumes' neighbors are searched.
    """
    places = list_mount_points(read_kernel_file(Path("/proc/self/mountinfo")))[-SEARCHED_MAX:]
    for parent in {volume.parent for volume in volumes}:
        places += (parent / name for name in list_names(parent)[:SEARCHED_MAX])
    lost = [volume / STORE / "identity" for volume in volumes]
    found = find_identity_dirs({place / DEVICE for place in places})
    if disks := sorted(device.parents[1] for device, identity in found.items() if identity in lost):
        message = f"the store in {volumes[0]} is missing, but {disks[0]}, which was added to it, still has its data"
        listed = " ".join(map(quote_for_shell, (*volumes, *disks)))
        hint = f"to restore it, list all its disks: `dwd server {listed}`; for a new store, empty the added disks"
        raise SafetyRefused("server.no_metadata", message, hint=hint)


def _find_lost_store(volumes: Sequence[Path]) -> Path:
    """Returns where the store was, according to its copy on the devices, if an empty disk is mounted there."""
    message = f"the directories hold data, but none has a store in {STORE}"
    try:
        places = read_copied_files([volume / DEVICE for volume in volumes], None, OsFiles()).places
    except (NotFound, InvalidArgument) as error:
        hint = (
            "mount and list all directories; if the first is lost, see `dwctl help recover-from-a-dead-metadata-disk`"
        )
        raise SafetyRefused("server.no_metadata", f"{message}, and {error.message}", hint=hint) from error
    if places is None:
        raise SafetyRefused("server.no_metadata", message, hint="start it with the command that created it")
    folder = places.identity.path.parent
    if folder not in [volume / STORE for volume in volumes] or not is_disk_mounted(places.identity):
        hint = f"mount the disk that had {folder}, or an empty one if it is dead, and list its directory as before"
        raise SafetyRefused("server.no_metadata", message, hint=hint)
    return folder


def find_bucket_directories(volumes: Sequence[Path]) -> list[Path]:
    directories = []
    for volume in volumes:
        for name in list_names(volume):
            with suppress(InvalidArgument, OSError):
                NEW_BUCKET_NAME.check(name)
                if (volume / name).is_dir():
                    directories.append(volume / name)
    return directories


def list_names(directory: Path) -> list[str]:
    """Lists a directory. An unreadable one counts as empty, so that a failed disk does not stop the store."""
    try:
        return sorted(path.name for path in directory.iterdir())
    except OSError:
        return []


def _expand(argument: str) -> Iterator[str]:
    match = _RANGE.search(argument)
    if match is not None and int(match[1]) <= int(match[2]):
        for number in range(int(match[1]), int(match[2]) + 1):
            yield from _expand(argument.replace(match[0], str(number).zfill(len(match[1])), 1))
    elif re.search(r"\{.*\.\..*\}", argument):
        hint = "write rising numbers with three dots, like /data{1...4}"
        raise InvalidArgument("server.directories", f"the range in {argument!r} is not valid", hint=hint)
    else:
        yield argument
