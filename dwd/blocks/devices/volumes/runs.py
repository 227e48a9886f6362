"""Reads many fragments in disk order, with one read for each run of neighbors.

A hard disk reads a megabyte in less time than it takes to seek, and every read costs a system call on any disk.
"""

from collections.abc import Callable, Iterator, Sequence
from mmap import PAGESIZE

from dwd.base.errors import StorageFailed
from dwd.base.units import KIB, MIB
from dwd.blocks.devices.volumes.index import Place
from dwd.blocks.devices.volumes.open_files import OpenFiles
from dwd.runtime.files import Buffer
from dwd.runtime.os_files import OsFile

GAP_BYTES_MAX = 64 * KIB
"""The most unwanted bytes between two fragments of a run, by default."""
RUN_BYTES_MAX = 8 * MIB
KEPT_FACTOR_MAX = 1.5
"""Fragments are copied out of a run that is this much longer than they are, because a view keeps all of it."""
DIRECT_RUN_BYTES_MIN = max(64 * KIB, 2 * PAGESIZE)

ReadVolume = Callable[[int, int, int], Buffer]
"""Reads (volume number, offset, length). The result is shorter at the end of the file. Raises StorageFailed."""


class ForwardReader:
    """Reads runs around the page cache, without ever making the head go back for a read that continues the last one.

    Direct reads cover whole pages, so two neighbors share one. The reader keeps that page. Any thread may call it.

    Hazard: the page may have been kept before its end was written. Verify the bytes, and read again in another way if
    they fail.
    """

    def __init__(self, open_files: OpenFiles) -> None:
        self._open_files = open_files
        self._last_page = (-1, -1, b"")
        """The volume, the offset and the content of the page in which the last read ended."""

    def forget(self) -> None:
        """Drops the kept page. Call it now and then, so that an old page cannot hide damage from a verification."""
        self._last_page = (-1, -1, b"")

    def read(self, segment: int, offset: int, length: int) -> Buffer:
        """Implements `ReadVolume`."""
        with self._open_files.open_for_read(segment) as file:
            if length < DIRECT_RUN_BYTES_MIN or not isinstance(file, OsFile):
                return file.read_at(offset, length)
            last_segment, last_offset, page = self._last_page
            is_known = (last_segment, last_offset) == (segment, offset - offset % PAGESIZE)
            padded = length + -(offset + length) % PAGESIZE
            content = memoryview(file.read_direct_after(offset, padded, page if is_known else b""))
        if len(content) == padded:
            self._last_page = (segment, offset + padded - PAGESIZE, bytes(content[-PAGESIZE:]))
        return content[:length]


def group_into_runs(places: Sequence[Place], *, gap_bytes_max: int = GAP_BYTES_MAX) -> list[list[int]]:
    """Returns the positions in `places`, in disk order, grouped into the runs that one read should cover."""
    runs: list[list[int]] = []
    segment = start = end = -1
    for position in sorted(range(len(places)), key=lambda at: (places[at].segment, places[at].offset)):
        place = places[position]
        is_near = place.segment == segment and place.offset - end <= gap_bytes_max
        end = place.offset + place.bytes
        if is_near and end - start <= RUN_BYTES_MAX:
            runs[-1].append(position)
        else:
            runs.append([position])
            segment, start = place.segment, place.offset
    return runs


def read_in_runs(
    read: ReadVolume, places: Sequence[Place], *, gap_bytes_max: int = GAP_BYTES_MAX
) -> Iterator[tuple[int, memoryview | StorageFailed]]:
    """Yields each position in `places` with its unverified bytes or its error, in disk order. It blocks.

    If a run cannot be read, its fragments are read one by one, so that a bad sector costs only those that it touches.
    """
    for run in group_into_runs(places, gap_bytes_max=gap_bytes_max):
        results = _read_run(read, [places[position] for position in run])
        if len(run) > 1 and isinstance(results[0], StorageFailed):
            results = [_read_run(read, [places[position]])[0] for position in run]
        yield from zip(run, results, strict=True)


def _read_run(read: ReadVolume, run: Sequence[Place]) -> list[memoryview | StorageFailed]:
    start = run[0].offset
    try:
        content = memoryview(read(run[0].segment, start, run[-1].offset + run[-1].bytes - start))
    except StorageFailed as error:
        return [error] * len(run)
    views = [content[place.offset - start : place.offset - start + place.bytes] for place in run]
    if len(content) > KEPT_FACTOR_MAX * sum(map(len, views)):
        return [memoryview(bytes(view)) for view in views]
    return [*views]
