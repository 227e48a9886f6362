"""Finds who runs a command, and switches to the user who owns the node's files."""

import os
import pwd
from collections.abc import Iterator, Mapping
from pathlib import Path

from dwd.base.errors import NotFound, PermissionDenied

_STARTED_AS = os.getuid()


def get_invoking_user(env: Mapping[str, str]) -> str:
    """Returns the name of the user who started this process, or of the one who called sudo."""
    try:
        return env.get("SUDO_USER") or pwd.getpwuid(_STARTED_AS).pw_name
    except KeyError:  # a container may run under a number that has no name
        return str(_STARTED_AS)


def become_owner(directory: Path, *, code: str = "node.not_owner") -> None:
    """Switches from root to the user who owns the directory.

    The switch lets the daemon read the files that this process writes. It also keeps root from following that user's
    symbolic links.

    Raises PermissionDenied with `code` if the caller is neither root nor the owner. Also raises PermissionDenied if a
    link in the path would let one user impersonate another.
    """
    try:
        owner, linked = _stat_target(directory)
        others = set(_list_path_owners(directory.absolute())) - {0, owner.st_uid} if linked else set()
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


def _stat_target(directory: Path) -> tuple[os.stat_result, bool]:
    """Returns the directory's stat, and whether a symlink led to it. One descriptor gives both, to avoid a race."""
    descriptor = os.open(directory, os.O_PATH | os.O_CLOEXEC)
    try:
        return os.fstat(descriptor), Path(f"/proc/self/fd/{descriptor}").readlink() != directory.absolute()
    finally:
        os.close(descriptor)


def _list_path_owners(path: Path) -> Iterator[int]:
    for part in (path, *path.parents):
        yield part.lstat().st_uid
        if part.is_symlink():
            yield from _list_path_owners(part.parent / part.readlink())
