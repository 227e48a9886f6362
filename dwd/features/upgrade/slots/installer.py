"""Installs a release from a signed artifact, or links to a virtual environment that root has already created.

The release's directory (its slot) is built under a temporary name, synced, and renamed. If the installation is killed,
the next attempt resumes after the last unpacked wheel. If it fails with an error, it removes its files, so that a full
disk gets its space back.
"""

import os
import shutil
from collections.abc import Callable
from pathlib import Path

from dwd.base.errors import AlreadyExists, DwError
from dwd.base.frozen import frozen
from dwd.base.json_form import to_json
from dwd.base.releases import Release
from dwd.features.upgrade.slots import environment
from dwd.features.upgrade.slots.artefact import Artefact
from dwd.features.upgrade.slots.release_directory import ORIGIN, Origin, ReleaseDirectory, Slot
from dwd.runtime import portable
from dwd.runtime.os_files import OsFiles

PROGRESS = ".progress"
"""The directory that tracks progress inside an unfinished slot.

It has a file for each unpacked wheel, so that a resumed installation skips that wheel.
"""
BOOT_ID = Path("/proc/sys/kernel/random/boot_id")


@frozen
class InstallResult:
    slot: Slot
    changed: bool
    """False if an identical slot was already installed."""


def install(
    release_dir: ReleaseDirectory,
    path: Path,
    *,
    libraries: Path | None = None,
    report: Callable[[str], None] = lambda _: None,
) -> InstallResult:
    """Installs the artifact at `path`.

    `libraries` is an environment that provides any dependencies that the artifact lacks.

    `report` is called with a progress message before each slow step. Raises AlreadyExists if another build of the same
    release is installed. Also raises whatever `Artefact.open` and `ReleaseDirectory.lock_for_change` raise.
    """
    lent = libraries and environment.find_site_packages(libraries)
    with release_dir.lock_for_change(), Artefact.open(path, release_dir.read_trusted_keys()) as artefact:
        origin = Origin(manifest=artefact.manifest, signer=artefact.signer, libraries=str(lent or ""))
        slot = release_dir.locate_slot(Release.parse(origin.manifest.release))
        if os.path.lexists(slot.path):
            if (existing := slot.read_origin()) is None or existing.manifest != origin.manifest:
                raise _make_exists_error(slot)
            return InstallResult(slot=slot, changed=False)
        environment.require_compatible_wheels(wheel.name for wheel in origin.manifest.wheels)
        unfinished = release_dir.root / f".new-{slot.release}"
        try:
            _prepare_build_directory(unfinished, origin)
            _unpack(artefact, unfinished, lent, report)
            report(f"compiling and checking {slot.release}; this can take several minutes")
            environment.finish_environment(unfinished, slot.path, slot.release, lent)
            shutil.rmtree(unfinished / PROGRESS)
            report("syncing to disk")
            _sync_file_system(unfinished)
        except DwError, OSError:
            shutil.rmtree(unfinished, ignore_errors=True)
            raise
        unfinished.rename(slot.path)
        OsFiles().sync_directory(release_dir.root)
    return InstallResult(slot=slot, changed=True)


def link_environment(release_dir: ReleaseDirectory, root: Path) -> InstallResult:
    """Installs an existing virtual environment as a slot, by linking to it.

    No signature is needed, because whoever can write the release directory can also add a trusted key.

    Raises InvalidArgument, SafetyRefused, AlreadyExists, and whatever `ReleaseDirectory.lock_for_change` raises.
    """
    target = root.resolve()
    environment.require_trusted_owner(target)
    slot = release_dir.locate_slot(environment.query_release(target))
    with release_dir.lock_for_change():
        if os.path.lexists(slot.path):
            if slot.path.resolve() != target:
                raise _make_exists_error(slot)
            return InstallResult(slot=slot, changed=False)
        slot.path.symlink_to(target)
        OsFiles().sync_directory(release_dir.root)
    return InstallResult(slot=slot, changed=True)


def _prepare_build_directory(root: Path, origin: Origin) -> None:
    """Prepares the build directory, and keeps the files of an interrupted installation if they can be reused.

    They are reused only if that installation had the same `origin` and the machine has not rebooted since. The files
    were never synced to disk, so a reboot may have damaged them.
    """
    begun, described = root / PROGRESS / BOOT_ID.read_text().strip(), to_json(origin)
    if portable.exists(begun) and (root / ORIGIN).read_bytes() == described:
        return
    if portable.exists(root):
        shutil.rmtree(root)
    begun.parent.mkdir(parents=True)
    (root / ORIGIN).write_bytes(described)
    begun.touch()


def _unpack(artefact: Artefact, root: Path, libraries: Path | None, report: Callable[[str], None]) -> None:
    environment.create(root, libraries)
    for number, wheel in enumerate(artefact.manifest.wheels, 1):
        copy, done = root / PROGRESS / wheel.name, root / PROGRESS / f"{wheel.name}.done"
        if not portable.exists(done):
            report(f"unpacking {wheel.name} ({number} of {len(artefact.manifest.wheels)})")
            artefact.extract_wheel(wheel, copy)
            environment.unpack(copy, root)
            copy.unlink()
            done.touch()


def _sync_file_system(path: Path) -> None:
    """Syncs the whole file system, which replaces an fsync for each of about 20,000 files."""
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        portable.sync_file_system(descriptor)
    finally:
        os.close(descriptor)


def _make_exists_error(slot: Slot) -> AlreadyExists:
    return AlreadyExists(
        "slot.exists",
        f"{slot.path} contains another build of {slot.release}",
        hint=f"remove it first with `dwd slot remove {slot.release}`",
    )
