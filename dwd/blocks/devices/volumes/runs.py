"""Reads many fragments in disk order, with one read for each run of neighbors.

A hard disk reads a megabyte in less time than it takes to seek, and every read costs a system call on any disk.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from dwd.base.errors import StorageFailed
from dwd.base.units import KIB, MIB
from dwd.blocks.devices.volumes.index import Place
from dwd.runtime.files import Buffer

GAP_BYTES_MAX = 64 * KIB
"""The most unwanted bytes between two fragments of a run, by default."""
RUN_BYTES_MAX = 8 * MIB

ReadVolume = Callable[[int, int, int], Buffer]
"""Reads (volume number, offset, length). The result is shorter at the end of the file. Raises StorageFailed."""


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
    return [content[place.offset - start : place.offset - start + place.bytes] for place in run]
