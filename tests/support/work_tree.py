"""Identifies the source that a run tests."""

import hashlib
import os
import subprocess
from pathlib import Path


def describe(root: Path) -> str | None:
    """Returns the commit, and a hash of the uncommitted changes if there are any. Returns None outside a clone."""
    try:
        commit = _git(root, "rev-parse", "--short=12", "HEAD").decode().strip()
        changes = _git(root, "diff", "--binary", "--no-ext-diff", "HEAD")
        untracked = _git(root, "ls-files", "-z", "--others", "--exclude-standard").split(b"\0")[:-1]
    except OSError, subprocess.CalledProcessError:
        return None
    for name in untracked:
        status = (root / os.fsdecode(name)).lstat()
        changes += b"%s %d %d" % (name, status.st_size, status.st_mtime_ns)
    return f"{commit} with uncommitted changes {hashlib.sha256(changes).hexdigest()[:12]}" if changes else commit


def _git(root: Path, *arguments: str) -> bytes:
    return subprocess.run(["git", *arguments], cwd=root, capture_output=True, check=True).stdout
