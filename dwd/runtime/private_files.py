"""Writes files with restricted permissions, such as keys and certificates.

It bypasses `Files`, which cannot set modes, because a key must not be readable by others even briefly.
"""

import os
import stat
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from dwd.base.errors import DwError
from dwd.runtime.system_errors import translate_os_error

PRIVATE = 0o600
PRIVATE_DIRECTORY = 0o700


def write_private(path: Path, content: bytes, *, mode: int = PRIVATE, owner: tuple[int, int] | None = None) -> None:
    """Replaces `path` atomically and durably. A missing parent directory is created with owner-only access.

    `owner` is a (UID, GID) pair. Raises StorageFailed or NoSpace.
    """
    try:
        path.parent.mkdir(mode=PRIVATE_DIRECTORY, parents=True, exist_ok=True)
        scratch = path.parent / f".{path.name}.new"
        scratch.unlink(missing_ok=True)
        descriptor = os.open(scratch, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, mode)
        with os.fdopen(descriptor, "wb") as stream:
            if owner is not None:
                os.fchown(stream.fileno(), *owner)
            with suppress(PermissionError):  # the mount has fixed modes
                os.fchmod(stream.fileno(), mode)
            stream.write(content)
            stream.flush()
            os.fsync(stream.fileno())
        scratch.replace(path)
        parent = os.open(path.parent, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            os.fsync(parent)
        finally:
            os.close(parent)
    except OSError as error:
        raise translate_os_error(error, f"writing {path}") from error


def make_private(paths: Iterable[Path]) -> list[Path]:
    """Restricts regular files to this user where it can, and returns those that it changed.

    With `fsGroup`, Kubernetes opens all files to the pod's group at every start. A file of a pod's former user ID
    cannot be changed, so it is replaced by a copy.
    """
    changed = []
    for path in paths:
        with suppress(OSError, DwError):  # whoever reads a key checks its mode
            status = path.lstat()
            if not stat.S_ISREG(status.st_mode) or not status.st_mode & 0o077:
                continue
            if os.geteuid() in {0, status.st_uid}:
                path.chmod(PRIVATE)
            else:
                write_private(path, path.read_bytes())
            if path.stat().st_mode != status.st_mode:
                changed.append(path)
    return changed


def rewrite(path: Path, content: bytes) -> None:
    """Replaces a file as `write_private` does, preserving its owner, its mode and any symlink to it."""
    try:
        status = path.stat()
    except OSError as error:
        raise translate_os_error(error, f"writing {path}") from error
    write_private(path.resolve(), content, mode=stat.S_IMODE(status.st_mode), owner=(status.st_uid, status.st_gid))
