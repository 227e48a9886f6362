"""Lists the files that a backup needs and checks their integrity, for prune, verify and export.

The files in `config/` and `stubs/` are always needed. Interrupted writers may leave behind files that no backup
references. Such files do not count as damage.

Related functions: `chain.read_chain` checks the manifests, `chain.replace_with_stub` prunes a manifest, and
`archive.find_archive_end` finds missing archive segments.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

from dwd.features.backup.repository.archive import read_segment
from dwd.features.backup.repository.core.damage import make_damaged_error
from dwd.features.backup.repository.core.keys import RepositoryKey, verify_signed_file
from dwd.features.backup.repository.core.packs import BLOB_CONTEXT, read_pack_table
from dwd.features.backup.repository.core.segments import ControlEntry, Segment, parse_archive_path
from dwd.features.backup.repository.core.values import Manifest
from dwd.features.backup.repository.reader import Reader
from dwd.features.backup.repository.repository import Repository


async def list_needed_files(repository: Repository, what: Manifest | Segment | ControlEntry) -> list[str]:
    """Returns the paths of the files that a backup's manifest, or a file of archived changes, depends on.

    The path of `what` itself comes last. The backup's lists of object versions (pages) are not read.
    """
    if isinstance(what, Manifest):
        tree = await Reader(repository).tree(what)
        return [*tree.packs, *(page.path for page in tree.pages), what.tree, what.control, what.path]
    if isinstance(what, Segment) and what.last > what.after:
        packs, _ = await read_segment(repository, what)
        return [*packs, what.path]
    return [what.path]


async def list_archive_entries(
    repository: Repository, folder: str = "archive/", *, after: str = ""
) -> AsyncIterator[Segment | ControlEntry]:
    """Yields the files of archived changes in a folder, sorted by path."""
    async for file in repository.target.files(folder, after=after):
        if (entry := parse_archive_path(file.path)) is not None:
            yield entry


def is_needed_after(entry: Segment | ControlEntry, manifest: Manifest) -> bool:
    """Returns whether a restore that starts from this backup and goes to a later time may need the archive file."""
    if (entry.policy, entry.hold) != (manifest.policy, manifest.hold):
        return False
    if isinstance(entry, ControlEntry):
        return entry.stamp > manifest.cut
    position = next((start.position for start in manifest.positions if start.shard == entry.shard), 0)
    return entry.last > position or entry.watermark > manifest.cut


async def check_file(repository: Repository, path: str) -> int:
    """Reads a file of any kind and authenticates every byte. Returns its size. Raises Corrupt, VersionRefused."""
    stored = await repository.target.get(path)
    await asyncio.to_thread(authenticate_file, repository.key, path, stored)
    return len(stored)


def authenticate_file(key: RepositoryKey, path: str, stored: bytes) -> None:
    """Raises Corrupt or VersionRefused unless the repository wrote these bytes under this path."""
    if path.startswith(("config/", "manifests/", "stubs/")):
        _ = verify_signed_file(key.public, path, stored)
    elif path.startswith("packs/"):
        end = 0
        for place in read_pack_table(key, path, stored):
            end = place.offset + place.length
            _ = key.decrypt(path, memoryview(stored)[place.offset : end], context=BLOB_CONTEXT + place.blob)
        if end != len(stored):
            raise make_damaged_error(path, "has unexpected trailing bytes")
    else:
        _ = key.unseal(path, stored)
