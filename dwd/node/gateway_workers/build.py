"""Tells builds apart. A daemon and its workers must be the same one, so their messages need no versions."""

from __future__ import annotations

import hashlib
from pathlib import Path

import dwd
from dwd.base.version import VERSION


def build_on_disk() -> str:
    """Returns the version and a digest of the sources that a process would import now."""
    digest = hashlib.sha256()
    for path in sorted(Path(dwd.__file__).parent.rglob("*.py")):
        digest.update(path.read_bytes())
    return f"{VERSION}+{digest.hexdigest()[:12]}"
