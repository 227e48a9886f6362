"""Mounts a new file system for one row: XFS and btrfs on a loop device, tmpfs in memory. That needs root."""

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tools.matrix.outcomes import Failed, NotRun, run

PACKAGES = {"xfs": "xfsprogs", "btrfs": "btrfs-progs", "tmpfs": ""}
"""The file systems, each with the Debian package that formats it."""
SIZE_BYTES = 8 << 30
"""Only what is written takes space."""


@contextmanager
def mounted(kind: str, point: Path) -> Iterator[None]:
    """Mounts at the new directory `point`, with the image beside it. Raises NotRun, Failed."""
    image, formatter = point.with_suffix(".image"), f"mkfs.{kind}"
    if os.geteuid():
        raise NotRun("only root can mount a file system")
    if PACKAGES[kind] and not shutil.which(formatter):
        raise NotRun(f"{formatter} is missing; install {PACKAGES[kind]}")
    point.mkdir()
    try:
        if PACKAGES[kind]:
            image.touch()
            os.truncate(image, SIZE_BYTES)
            run(formatter, "-q", image)
        source = ("-o", "loop", image) if PACKAGES[kind] else ("-o", f"size={SIZE_BYTES}", kind)
        try:
            run("mount", "-t", kind, *source, point)
        except Failed as error:
            raise NotRun(f"this machine cannot mount it: {error}") from error
        try:
            yield
        finally:
            run("umount", "--lazy", point)  # this frees the loop device too
    finally:
        image.unlink(missing_ok=True)
