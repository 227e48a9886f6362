"""Replays an archive past its missing and damaged segments."""

import asyncio
from collections import deque
from collections.abc import AsyncIterator
from dataclasses import dataclass, field, replace

from dwd.base.errors import Corrupt, DwError
from dwd.base.ids import Stamp
from dwd.features.backup.repository.archive import SEGMENTS_AT_ONCE, SegmentWalk, is_archive_pruned, is_void
from dwd.features.backup.repository.core.damage import DAMAGE, make_damaged_error
from dwd.features.backup.repository.core.segments import (
    Segment,
    decode_segment,
    parse_archive_path,
    read_control_stamp,
    shard_folder,
)
from dwd.features.backup.repository.core.values import Manifest, ShardPosition
from dwd.features.backup.repository.reader import END_HINT, format_stamp, make_not_covered_error
from dwd.features.backup.repository.salvage.files import SalvageRepository
from dwd.features.backup.repository.spool import Spool
from dwd.runtime.concurrency import map_concurrent

LAST_SEGMENTS_TRIED_MAX = 1_000
_BEGINNING = Stamp(0)


@dataclass(slots=True)
class Replay:
    """The changes after a backup. If `error` is set, some between `lost_after` and `lost_until` are unknown."""

    changes: Spool
    packs: set[str] = field(default_factory=set)
    control: Stamp = _BEGINNING
    """The stamp of the newest control state that a segment references."""
    error: DwError | None = None
    lost_after: Stamp = _BEGINNING
    lost_until: Stamp = _BEGINNING

    def note_gap(self, error: DwError, after: Stamp, until: Stamp) -> None:
        self.lost_after = min(self.lost_after, after) if self.error else after
        self.error, self.lost_until = self.error or error, max(self.lost_until, until)


async def replay_archive(repository: SalvageRepository, manifest: Manifest, stamp: Stamp) -> Replay:
    """Collects the readable changes up to `stamp`. Raises NotFound if the archive ends earlier."""
    replay = Replay(Spool(repository.scratch))
    for start in manifest.positions if stamp > manifest.cut else ():
        covered = manifest.cut
        gap: DwError | None = None
        async for loaded in iter_contents(repository, manifest, start, stamp):
            if isinstance(loaded, DwError):
                gap = gap or loaded
                continue
            segment, plain = loaded
            needed, rows = await asyncio.to_thread(decode_segment, plain)
            if gap:
                replay.note_gap(gap, covered, min(stamp, Stamp(rows[0][0] - 1) if rows else segment.watermark))
            if replay.control < read_control_stamp(plain) <= stamp:
                replay.control = read_control_stamp(plain)
            replay.packs.update(needed)
            await replay.changes.put(row for row in rows if manifest.cut < row[0] <= stamp)
            covered, gap = max(covered, segment.watermark), None
        if covered < stamp and gap:
            replay.note_gap(gap, covered, stamp)
        elif covered < stamp:
            whose = f" of shard {start.shard}" if start.shard else ""
            raise make_not_covered_error(f"the archive{whose} ends at {format_stamp(covered)}", END_HINT)
    return replay


async def find_readable_end(
    repository: SalvageRepository, manifest: Manifest, until: Stamp
) -> tuple[Stamp, list[Corrupt]]:
    """Returns the stamp that the last readable segments reach, at most `until`, and the errors of any after them."""
    if await is_archive_pruned(repository, manifest):
        return manifest.cut, []
    ends, errors = [], list[Corrupt]()
    for start in manifest.positions:
        last, end = deque[Segment](maxlen=LAST_SEGMENTS_TRIED_MAX), manifest.cut
        async for segment in _iter_segments(repository, manifest, start, until):
            if isinstance(segment, Segment):
                last.append(segment)
        for segment in sorted(last, key=lambda segment: -segment.watermark):
            if not isinstance(await _load(repository, segment), DwError):
                end = max(end, segment.watermark)
                break
            errors.append(make_damaged_error(segment.path))
        ends.append(end)
    return min(*ends, until) if ends else manifest.cut, errors


async def iter_contents(
    repository: SalvageRepository, manifest: Manifest, start: ShardPosition, until: Stamp
) -> AsyncIterator[tuple[Segment, bytes] | DwError]:
    """Yields a shard's segments in order, each with its content. An error stands for those that cannot be read."""
    segments = _iter_segments(repository, manifest, start, until)

    async def load(segment: Segment | Corrupt) -> tuple[Segment, bytes] | DwError:
        return await _load(repository, segment) if isinstance(segment, Segment) else segment

    while batch := [segment for _ in range(SEGMENTS_AT_ONCE) if (segment := await anext(segments, None))]:
        for loaded in await map_concurrent(batch, load, at_once=len(batch)):
            yield loaded


async def _load(repository: SalvageRepository, segment: Segment) -> tuple[Segment, bytes] | DwError:
    try:
        return segment, await repository.load(segment.path)
    except DAMAGE as error:
        return error


async def _iter_segments(
    repository: SalvageRepository, manifest: Manifest, start: ShardPosition, until: Stamp
) -> AsyncIterator[Segment | Corrupt]:
    """Works like `SegmentWalk`, but continues after a hole. It yields the segments of a copy there, or the error."""
    while True:
        walk = SegmentWalk(repository, manifest, start)
        async for segment in walk.segments(until):
            start = replace(start, position=max(start.position, segment.last))
            yield segment
        if walk.covered >= until or walk.hole is None:
            return
        resumed = await _find_position_after_hole(repository, manifest, start)
        for copy in await repository.list_copies():
            with repository.trying(copy):
                async for segment in SegmentWalk(copy, manifest, start).segments(until):
                    if start.position >= resumed:
                        break
                    start = replace(start, position=max(start.position, segment.last))
                    yield segment
                    if segment.watermark >= until:
                        return
        if start.position < resumed:
            yield walk.hole
            start = replace(start, position=resumed)


async def _find_position_after_hole(repository: SalvageRepository, manifest: Manifest, start: ShardPosition) -> int:
    folder = shard_folder(manifest.policy, manifest.hold, start.shard)
    async for file in repository.target.files(folder, after=f"{folder}{start.position:016x}"):
        segment = parse_archive_path(file.path)
        if not isinstance(segment, Segment) or segment.after <= start.position:
            continue
        if not await is_void(repository, segment, manifest):
            return segment.after
    return start.position
