"""Who runs a command on a node's files, and as whom it has to write them."""

from __future__ import annotations

import os
import pwd
from collections.abc import Iterator, Mapping
from pathlib import Path

from dwd.base.errors import NotFound, PermissionDenied

_STARTED_AS = os.getuid()


def caller(env: Mapping[str, str]) -> str:
    """Returns the name of the user who started this process, or of the one who called sudo."""
    try:
        return env.get("SUDO_USER") or pwd.getpwuid(_STARTED_AS).pw_name
    except KeyError:  # a container may run under a number that has no name
        return str(_STARTED_AS)


def become_owner(directory: Path, *, code: str = "node.not_owner") -> None:
    """Goes on as the user whom the identity belongs to, when started as root. The daemon must be able to read what is
    written, and root must not follow the links that the daemon's user may have laid.

    Raises PermissionDenied with `code` for anybody else, and also where a link would let one user choose to be another.
    """
    try:
        owner, linked = _reached(directory)
        others = set(_owners_on_the_way(directory.absolute())) - {0, owner.st_uid} if linked else set()
    except OSError as error:
        raise NotFound("identity.missing", f"cannot use {directory}: {error.strerror}") from error
    if os.geteuid() == 0 and others:
        raise PermissionDenied(
            "node.foreign_link",
            (
                f"{directory} belongs to user {owner.st_uid}, but user {min(others)} controls the symbolic links "
                "in its path"
            ),
            hint="if you created these links, set node.identity_dir to the directory's real path",
        )
    if os.geteuid() == owner.st_uid:
        return
    if os.geteuid() != 0:
        raise PermissionDenied(
            code,
            f"{directory} belongs to user {owner.st_uid}, but this command runs as user {os.geteuid()}",
            hint="run it as root, or as the daemon's user: sudo -u dwd dwd …",
        )
    os.setgroups([])
    os.setgid(owner.st_gid)
    os.setuid(owner.st_uid)


def _reached(directory: Path) -> tuple[os.stat_result, bool]:
    """Returns what the path leads to, and whether by a link. One descriptor tells both, so no swap comes between."""
    descriptor = os.open(directory, os.O_PATH | os.O_CLOEXEC)
    try:
        return os.fstat(descriptor), Path(f"/proc/self/fd/{descriptor}").readlink() != directory.absolute()
    finally:
        os.close(descriptor)


def _owners_on_the_way(path: Path) -> Iterator[int]:
    for part in (path, *path.parents):
        yield part.lstat().st_uid
        if part.is_symlink():
            yield from _owners_on_the_way(part.parent / part.readlink())
