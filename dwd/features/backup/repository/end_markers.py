"""End markers say how far each policy's archive was written, so that a lost end shows without the cluster.

    reached/POLICY/HOLD-STAMP   sealed and empty; the highest of a policy counts

Invariant: a marker is written after its segments. Read it before them, so that a writer causes no false finding.
"""

from __future__ import annotations

import re
from contextlib import suppress

from dwd.base.errors import Corrupt, NoSpace, PermissionDenied, StorageFailed, VersionRefused
from dwd.features.backup.repository.core.values import ArchiveEnd
from dwd.features.backup.repository.repository import Repository

REACHED = "reached/"
_MARKER = re.compile(REACHED + r"([^/]+)/([0-9a-f]{16})-([0-9a-f]{16})")


async def mark_end(repository: Repository, policy: str, end: ArchiveEnd, former: ArchiveEnd | None) -> None:
    """Replaces the writer's former marker. A target that is full, or refuses to delete, keeps that."""
    with suppress(NoSpace, PermissionDenied, StorageFailed):  # a directory refuses with the last
        _ = await repository.store(_path(policy, end), b"")
        if former and former.stamp < end.stamp:
            await repository.target.delete(_path(policy, former))


async def marked_ends(repository: Repository) -> dict[str, ArchiveEnd]:
    """Returns the highest marker of each policy, if it is authentic and has not just been replaced."""
    files, ends = repository.target.files(REACHED), dict[str, ArchiveEnd]()
    highest = {found[1]: found async for file in files if (found := _MARKER.fullmatch(file.path))}
    for policy, marker in highest.items():
        with suppress(Corrupt, VersionRefused):
            _ = await repository.load(marker[0])
            ends[policy] = ArchiveEnd(hold=int(marker[2], 16), stamp=int(marker[3], 16))
    return ends


async def sweep_markers(repository: Repository) -> None:
    """Deletes the markers that earlier writers have left."""
    with suppress(PermissionDenied, StorageFailed):
        for policy, end in (await marked_ends(repository)).items():
            async for file in repository.target.files(f"{REACHED}{policy}/"):
                if file.path < _path(policy, end) and _MARKER.fullmatch(file.path):
                    await repository.target.delete(file.path)


def _path(policy: str, end: ArchiveEnd) -> str:
    return f"{REACHED}{policy}/{end.hold:016x}-{end.stamp:016x}"
