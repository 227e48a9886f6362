"""Lists the files that a backup needs and checks their integrity, for prune, verify and export.

The files in `config/` and `stubs/` are always needed. Interrupted writers may leave behind files that no backup
references. Such files do not count as damage.

Related functions: `chain.read_chain` checks the manifests, `chain.replace_with_stub` prunes a manifest, and
`archive.find_archive_end` finds missing archive segments.
"""

from collections.abc import AsyncIterator

from dwd.features.backup.repository.archive import read_segment
from dwd.features.backup.repository.core.segments import ControlEntry, Segment, parse_archive_path
from dwd.features.backup.repository.core.values import Manifest
from dwd.features.backup.repository.reader import Reader
from dwd.features.backup.repository.repository import Repository
from dwd.features.backup.repository.tree_files import TreeFiles


async def list_needed_files(repository: Repository, what: Manifest | Segment | ControlEntry) -> list[str]:
    """Returns the paths of the files that a backup's manifest, or a file of archived changes, depends on.

    The path of `what` itself comes last. For a large backup, use `add_backup_files`, which needs little memory.
    """
    if isinstance(what, Manifest):
        files = TreeFiles(repository)
        await add_backup_files(repository, files, what)
        await files.expand()
        paths = [file.path async for batch in files.iter_batches() for file in batch]
        return [*(path for path in paths if path != what.path), what.path]
    if isinstance(what, Segment) and what.last > what.after:
        packs, _ = await read_segment(repository, what)
        return [*packs, what.path]
    return what.needed_paths if isinstance(what, ControlEntry) else [what.path]


async def add_backup_files(repository: Repository, files: TreeFiles, manifest: Manifest) -> None:
    """Adds a backup to a set of files, which must then be expanded. Raises Corrupt or VersionRefused."""
    top = await Reader(repository).read_top(manifest)
    await files.add_top(top, manifest.number, [manifest.tree, manifest.control, manifest.path])


async def list_archive_entries(
    repository: Repository, folder: str = "archive/", *, after: str = ""
) -> AsyncIterator[Segment | ControlEntry]:
    """Yields the files of archived changes in a folder, sorted by path."""
    async for file in repository.target.files(folder, after=after):
        if (entry := parse_archive_path(file.path)) is not None and not repository.config.is_fenced_off(file.path):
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
    return await repository.check(path)
