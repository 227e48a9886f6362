"""Checks that a daemon and its child processes run the same source code, so that their messages need no versions."""

import hashlib
import sys
from pathlib import Path

import dwd
from dwd.base.exits import Exit
from dwd.base.version import VERSION
from dwd.runtime.processes import die_with_parent


def bind_to_daemon(build: str) -> None:
    """Makes this process die with its daemon, and exits now if the daemon runs another build."""
    die_with_parent()
    if build != compute_build_id():
        sys.exit(Exit.CONFLICT)


def compute_build_id() -> str:
    """Returns the version and a digest of the sources that a process would import now."""
    digest = hashlib.sha256()
    for path in sorted(Path(dwd.__file__).parent.rglob("*.py")):
        digest.update(path.read_bytes())
    return f"{VERSION}+{digest.hexdigest()[:12]}"
