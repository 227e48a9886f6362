"""Checks whether the target still holds one backup and its archive, at a far lower cost than a verification.

It writes nothing. It reads the manifest, the top of the tree and the control state, and lists the archive. Of a small
tree, it compares the sizes of all files. Of a large one, it looks only for the first and the last run and some of their
packs, which shows a folder that was emptied or replaced.
"""

from collections import deque
from dataclasses import replace
from itertools import islice

from dwd.base.ids import Stamp
from dwd.features.backup.repository.archive import SegmentWalk, find_control_paths, is_archive_pruned
from dwd.features.backup.repository.chain import read_manifest_or_stub
from dwd.features.backup.repository.core.damage import make_damaged_error, make_missing_error
from dwd.features.backup.repository.core.nodes import SMALL_RUNS_MAX, Root
from dwd.features.backup.repository.core.placed_rows import pack_path
from dwd.features.backup.repository.core.segments import (
    ControlEntry,
    Segment,
    parse_archive_path,
    read_control_stamp,
    read_segment_packs,
    shard_folder,
)
from dwd.features.backup.repository.core.values import Manifest, Tree, numbered_path
from dwd.features.backup.repository.protection import find_lost_files
from dwd.features.backup.repository.reader import Reader
from dwd.features.backup.repository.repository import CONDEMNED, Repository
from dwd.features.backup.repository.tree_files import TreeFiles
from dwd.features.backup.repository.tree_reader import TreeReader

SEGMENTS_READ_MAX = 32
"""How many of the newest segments are read, to look for their packs."""
PACKS_OF_A_RUN_MAX = 16
MARKED_FILES_READ_MAX = 4


class PresenceCheck:
    """One check. Afterwards, even after an error, `reached` is the latest timestamp that was found restorable, or 0."""

    def __init__(self, repository: Repository) -> None:
        self.reached = Stamp(0)
        self._repository = repository

    async def check_backup(self, number: int, digest: str) -> Manifest:
        """Checks the backup whose manifest the cluster wrote with this digest. Raises Corrupt or VersionRefused."""
        repository, path = self._repository, numbered_path("manifests", number)
        manifest, actual = await read_manifest_or_stub(repository, path)
        if not isinstance(manifest, Manifest) or actual != digest:
            raise make_damaged_error(path, "is not the manifest that this cluster wrote")
        top, files = await Reader(repository).read_top(manifest), TreeFiles(repository)
        await repository.load(manifest.control)
        if is_small := top.is_small if isinstance(top, Root) else len(top.pages) <= SMALL_RUNS_MAX:
            await files.add_top(top, 1)
            await files.expand()
        else:
            await files.add_paths(await self._list_outer_files(top), 1)
        await self._check_files(files, lists=is_small)
        self.reached = manifest.cut
        return manifest

    async def check_archive(self, manifest: Manifest, promised: int, *, after: int = 0, suspect: str = "") -> None:
        """Checks that the archive reaches the timestamp `promised`. Raises Corrupt or VersionRefused.

        Segments up to the timestamp `after` are not listed. `suspect` is a file that an earlier check found damaged.
        """
        repository = self._repository
        if not manifest.positions or await is_archive_pruned(repository, manifest):
            return
        newest, ends, holes = deque[Segment](maxlen=SEGMENTS_READ_MAX), [], []
        for start in manifest.positions:
            walk = SegmentWalk(repository, manifest, replace(start, position=max(start.position, after - 1)))
            async for segment in walk.segments():
                if segment.path in walk.empty:
                    raise make_damaged_error(segment.path, "has 0 bytes")
                if segment.path == suspect:
                    await repository.load(suspect)
                newest.append(segment)
            ends.append(walk.covered)
            if walk.hole or walk.covered < promised:
                folder = shard_folder(manifest.policy, manifest.hold, start.shard)
                holes.append(walk.hole or make_missing_error(f"{folder}{promised:016x}-*"))
        files, named = TreeFiles(repository), Stamp(0)
        for segment in newest:
            plain = await repository.load(segment.path)
            if named < read_control_stamp(plain) <= min(ends):
                named = read_control_stamp(plain)
            await files.add_paths(read_segment_packs(plain), 1)
        await files.add_paths([suspect] if suspect.startswith("packs/") else [], 1)
        await self._check_files(files, lists=True)
        await self._check_control((await find_control_paths(repository, manifest, min(ends), named))[0])
        self.reached = min(ends)
        if holes:
            raise holes[0]

    async def _check_control(self, path: str) -> None:
        entry = parse_archive_path(path)
        for needed in entry.needed_paths if isinstance(entry, ControlEntry) else [path]:
            await self._repository.load(needed)

    async def _list_outer_files(self, top: Root | Tree) -> list[str]:
        if isinstance(top, Tree):
            pages = (top.pages[0], top.pages[-1])
            return [path for page in pages for path in (page.path, *page.packs[:PACKS_OF_A_RUN_MAX])]
        reader, paths = TreeReader(self._repository), []
        for end in (0, -1):
            for run in (await reader.read_branch(top.branches[end]))[end].runs[end:][:1]:
                paths += [run.path, *map(pack_path, islice(await reader.list_packs(run), PACKS_OF_A_RUN_MAX))]
        return paths

    async def _check_files(self, files: TreeFiles, *, lists: bool) -> None:
        repository = self._repository
        if not await files.count():
            return
        for folder in ("pages/", "packs/") if lists else ():
            await files.list_sizes(folder)
        async for error in find_lost_files(repository, files):
            raise error
        left = MARKED_FILES_READ_MAX
        async for mark in repository.target.files(CONDEMNED):  # a marked file may have been recovered since
            for path in await files.intersect([mark.path.removeprefix(CONDEMNED)]):
                await repository.check(path)
                left -= 1
            if not left:
                return
