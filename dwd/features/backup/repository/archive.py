"""Reads the changes that continuous backup copied after a backup (its archive).

The changes are stored in files called segments. A stamp is the timestamp of a change.
"""

import asyncio
import hashlib
from collections.abc import AsyncIterator, Mapping
from contextlib import suppress

from dwd.base.errors import Corrupt, VersionRefused
from dwd.base.ids import Stamp
from dwd.base.json_form import from_json, to_json
from dwd.features.backup.core.control_changes import ControlChanges, apply_changes
from dwd.features.backup.core.saved_control import SavedControl
from dwd.features.backup.repository.core.damage import make_damaged_error, make_missing_error
from dwd.features.backup.repository.core.rows import Row
from dwd.features.backup.repository.core.segments import (
    ControlEntry,
    Segment,
    control_folder,
    decode_segment,
    parse_archive_path,
    read_segment_packs,
    shard_folder,
)
from dwd.features.backup.repository.core.values import ArchiveEnd, Manifest, ShardPosition, numbered_path
from dwd.features.backup.repository.repository import Repository
from dwd.runtime.concurrency import for_each_concurrent

SEGMENTS_AT_ONCE = 8
FOR_EVER = Stamp((1 << 63) - 1)


class SegmentWalk:
    """Iterates over one shard's archive segments in order, using only their file names.

    Afterwards, `covered` is the stamp up to which no change is missing. If the walk ended early although later segments
    exist, `hole` names the missing segment.
    """

    def __init__(self, repository: Repository, manifest: Manifest, start: ShardPosition) -> None:
        self.covered = manifest.cut
        self.hole: Corrupt | None = None
        self.empty: set[str] = set()
        """The listed files that have zero bytes."""
        self._repository, self._target, self._manifest = repository, repository.target, manifest
        self._folder = shard_folder(manifest.policy, manifest.hold, start.shard)
        self._position = start.position

    async def segments(self, until: Stamp = FOR_EVER) -> AsyncIterator[Segment]:
        """Yields each segment that adds changes, until `covered` reaches `until`.

        Also yields the segment that advanced `covered` last, even if it adds no changes.
        """
        furthest = None
        async for path in self._list_paths():
            segment = parse_archive_path(path)
            if self.covered >= until:
                break
            if not isinstance(segment, Segment) or await is_void(self._repository, segment, self._manifest):
                continue
            if segment.after > self._position:
                self.hole = self.hole or make_missing_error(f"{self._folder}{segment.after:016x}-*")
                continue
            if segment.watermark > self.covered:
                self.covered, furthest = segment.watermark, segment
            if segment.last > self._position:
                self._position, self.hole = segment.last, None
                furthest = None if furthest is segment else furthest
                yield segment
        if furthest is not None:
            yield furthest

    async def _list_paths(self) -> AsyncIterator[str]:
        """Yields the segment paths. If a segment seems to be missing, lists the folder again from that point.

        The second listing is needed because a listing may show only the later of two files that were written while it
        ran.
        """
        last = ""
        async for file in self._target.files(self._folder, after=f"{self._folder}{self._position:016x}"):
            if not file.size:
                self.empty.add(file.path)
            yield (last := file.path)
        if self.hole is not None:
            async for file in self._target.files(self._folder, after=f"{self._folder}{self._position:016x}"):
                if file.path > last:
                    return
                yield file.path


async def is_void(repository: Repository, segment: Segment, base: Manifest | None = None) -> bool:
    """Returns whether a former owner's segment arrived too late to count. `base` is a backup of the same archive.

    Where the name does not tell, a segment that may be late counts only if its packs exist.
    """
    config, path = repository.config, segment.path
    if config.is_fenced_off(path):
        return True
    if fences := [fence for fence in config.fences if path.startswith(fence.folder)]:
        may_be_late = any(path > fence.last and segment.after <= fence.position for fence in fences)
    else:
        may_be_late = base is not None and base.number <= dict(config.unfenced).get(base.cluster, -1)
    if may_be_late:
        with suppress(Corrupt, VersionRefused):  # whoever reads the segment reports its damage
            for pack in read_segment_packs(await repository.load(path)):
                if not await repository.target.exists(pack):
                    return True
    return False


def archive_ends(shipped: Mapping[str, int], policy: str) -> tuple[ArchiveEnd, ...]:
    """Returns where the policy's two newest archives end. `shipped` maps every archive folder to its last stamp."""
    own = sorted((folder.split("/"), stamp) for folder, stamp in shipped.items() if folder.split("/")[1] == policy)
    return tuple(ArchiveEnd(hold=int(names[2], 16), stamp=stamp) for names, stamp in own[-2:])


async def is_archive_pruned(repository: Repository, manifest: Manifest) -> bool:
    """Returns whether a prune has dropped the changes archived after this backup."""
    return await repository.target.exists(numbered_path("ended", manifest.number))


async def find_archive_end(
    repository: Repository, manifest: Manifest, until: Stamp = FOR_EVER
) -> tuple[Stamp, list[Corrupt]]:
    """Returns the latest stamp, at most `until`, that the archive covers without a gap after this backup.

    Also returns an error for each missing segment that cuts the archive short.
    """
    if await is_archive_pruned(repository, manifest):
        return manifest.cut, []
    walks = [SegmentWalk(repository, manifest, start) for start in manifest.positions]
    for walk in walks:
        async for _ in walk.segments(until):
            pass
    covered = min((walk.covered for walk in walks), default=manifest.cut)
    return min(covered, until), [walk.hole for walk in walks if walk.hole is not None]


async def read_segment(repository: Repository, segment: Segment) -> tuple[list[str], list[tuple[Stamp, Row]]]:
    """Returns the paths of the packs (data files) that a segment needs, and the segment's changes."""
    packs, changes = await asyncio.to_thread(decode_segment, await repository.load(segment.path))
    if repository.config.format > 1:
        repository.index.archived_packs.update(packs)
    return packs, changes


async def load_segments(repository: Repository, segments: AsyncIterator[Segment]) -> AsyncIterator[bytes]:
    """Yields the contents of segments in their order, and reads a few of them at a time."""
    contents: dict[str, bytes] = {}

    async def load(path: str) -> None:
        contents[path] = await repository.load(path)

    while paths := [segment.path for _ in range(SEGMENTS_AT_ONCE) if (segment := await anext(segments, None))]:
        await for_each_concurrent(paths, load, at_once=len(paths))
        for path in paths:
            yield contents.pop(path)


async def find_control_paths(repository: Repository, manifest: Manifest, stamp: Stamp, named: Stamp) -> list[str]:
    """Returns the path of the control state snapshot in effect at `stamp`, and that of the next snapshot if any.

    The control state is the cluster-wide metadata, such as buckets and users. Segments reference the snapshot that they
    need. `named` is the stamp of the newest such reference up to `stamp`.

    Raises Corrupt if the snapshot in effect is missing.
    """
    following = []
    folder, path, since = control_folder(manifest.policy, manifest.hold), manifest.control, manifest.cut
    async for file in repository.target.files(folder, after=f"{folder}{manifest.cut + 1:016x}"):
        if isinstance(entry := parse_archive_path(file.path), ControlEntry):
            if entry.stamp > stamp:
                named, following = max(named, entry.previous), [entry.path]
                break
            path, since = entry.path, entry.stamp
    if named > since:
        raise make_missing_error(f"{folder}{named:016x}-*")
    return [path, *following]


async def load_control(repository: Repository, path: str) -> bytes:
    """Returns the JSON of a backup's or an archived control state. Raises Corrupt or VersionRefused."""
    plain, entry = await repository.load(path), parse_archive_path(path)
    if not isinstance(entry, ControlEntry) or entry.base is None:
        return plain
    base_path = entry.base.path
    base = await repository.load(base_path)

    def apply() -> bytes:
        changes = from_json(ControlChanges, plain)
        if hashlib.sha256(base).digest() != changes.base_digest:
            raise make_damaged_error(base_path, f"is not the snapshot that {path} changes")
        return to_json(apply_changes(from_json(SavedControl, base), changes))

    return await asyncio.to_thread(apply)
