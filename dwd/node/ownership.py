"""Who runs a command on a node's files, and as whom it has to write them."""

from __future__ import annotations

import os
import pwd
from collections.abc import Mapping
from pathlib import Path

from dwd.base.errors import NotFound, PermissionDenied


def caller(env: Mapping[str, str]) -> str:
    """Returns the name of the user who runs this process, or of the one who called sudo."""
    try:
        return env.get("SUDO_USER") or pwd.getpwuid(os.getuid()).pw_name
    except KeyError:  # a container may run under a number that has no name
        return str(os.getuid())


def become_owner(directory: Path) -> None:
    """Go on as the user whom the identity belongs to, when started as root: the daemon must be able to read what is
    written. Raises PermissionDenied for anybody else.
    """
    try:
        owner = directory.stat()
    except OSError as error:
        raise NotFound("identity.missing", f"cannot use {directory}: {error.strerror}") from error
    if os.geteuid() == owner.st_uid:
        return
    if os.geteuid() != 0:
        raise PermissionDenied(
            "node.not_owner",
            f"{directory} belongs to user {owner.st_uid}, this is user {os.geteuid()}",
            hint="run it as root, or as the daemon's user: sudo -u dwd dwd …",
        )
    os.setgroups([])
    os.setegid(owner.st_gid)
    os.seteuid(owner.st_uid)
