"""Scrubs a device: reads and verifies every fragment, to find corruption before a client needs the data.

One complete scrub is called a pass. Fragments are read in disk order. Each run of them is dropped from the page
cache before and after it is read. The scrub thus verifies the disk itself, and does not evict clients' cached data.
Every page is checked against its checksum, and every header against the device's fragment index. Corrupt fragments are
queued in `BadFragments`. An inconsistent index is rebuilt from the volumes, the files that hold the fragments.

Compaction may move a fragment to a position that the running scrub will not visit. Compaction verifies every fragment
that it moves, so no fragment goes unchecked.

Progress is saved in scrub.json on the device, as {"format": 1, "current": {...}, "last": {...}}. `current` and `last`
each hold a `dwd.blocks.devices.core.scrub_schedule.Pass`.

Source: Bairavasundaram et al. 2007, "An Analysis of Latent Sector Errors in Disk Drives". Latent errors are found only
by reading, and most show in the first scrub after they arise.
"""

import dataclasses
import json
from bisect import bisect_left
from dataclasses import replace
from functools import partial
from itertools import accumulate

from dwd.base.clock import Clock
from dwd.base.errors import Corrupt, DwError, StorageFailed
from dwd.base.frozen import frozen
from dwd.base.units import GIB, MIB
from dwd.blocks.devices.bad_fragments import BadFragments
from dwd.blocks.devices.core.scrub_schedule import Pass, ScrubState
from dwd.blocks.devices.device import Device
from dwd.blocks.devices.device_facts import DeviceState
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.devices.volumes.index import IndexDamaged, Place
from dwd.blocks.devices.volumes.runs import read_in_runs
from dwd.blocks.devices.volumes.verified_read import verify_content
from dwd.blocks.devices.volumes.volumes import Volumes

STATE = "scrub.json"
FORMAT = 1
PIECE_BYTES = 4 * MIB
PIECE_FRAGMENTS = 256
SAVE_SECONDS = 60.0
SAVE_BYTES = GIB
"""The bytes scrubbed between two saves of the progress. This limits how much is read again after a crash."""


@frozen
class _Piece:
    """The result of one step. `over` means that the pass is complete."""

    segment: int
    offset: int
    size: int
    fragments: int
    bad: tuple[tuple[FragmentKey, DwError], ...]
    over: bool


class DeviceScrub:
    """Scrubs one open device."""

    def __init__(self, device: Device, findings: BadFragments, clock: Clock) -> None:
        self.device = device
        self.state = ScrubState()
        self._bad_fragments, self._clock = findings, clock
        self._loaded = False
        self._saved_at, self._saved_bytes = float("-inf"), 0
        self._rate = 0.0

    @property
    def rate(self) -> float:
        """The recent read rate in bytes per second."""
        return self._rate

    async def load(self) -> None:
        """Loads the progress that an earlier daemon saved. If that is unreadable, the pass starts over."""
        if not self._loaded:
            saved = await self.device.run(self._read_state)
            self.state, self._loaded = self.state if self._loaded else saved, True

    async def begin(self, *, order: str = "", full_speed: bool = False) -> None:
        volumes = self.device.volumes
        if self.device.state is DeviceState.OPEN:
            await volumes.flush()
        uses = await volumes.run(volumes.index.get_usage)
        total = sum(use.bytes for use in uses.values())
        self.state = self.state.begin(self._clock.unix_ms(), total, order=order, full_speed=full_speed)
        self._rate = 0.0
        await self.save()

    def detach_job(self) -> None:
        """Turns a requested pass into an ordinary scheduled one."""
        self.state = replace(self.state, current=replace(self.state.current, order="", full_speed=False))

    async def step(self) -> int:
        """Verifies the next few megabytes, and returns their size. Raises StorageFailed or Unavailable."""
        volumes, current = self.device.volumes, self.state.current
        began = self._clock.monotonic()
        if self.device.state is DeviceState.OPEN:
            await volumes.flush()
        piece = await volumes.run(lambda: _scrub_next_piece(volumes, current))
        if self.state.current.number != current.number:  # an operator ordered a new pass meanwhile
            return piece.size
        self._record_progress(piece, self.state.current, volumes.index.live_bytes, self._clock.monotonic() - began)
        for key, error in piece.bad:
            reported = self.device.record_read_error(key, error) if isinstance(error, StorageFailed) else error
            self._bad_fragments.add(self.device.id, key, f"scrub:{reported.code}")
        if piece.over:
            self.state = self.state.end(self._clock.unix_ms())
            await self.save()
        elif (
            self._clock.monotonic() - self._saved_at >= SAVE_SECONDS
            or self.state.current.done_bytes - self._saved_bytes >= SAVE_BYTES
        ):
            await self.save()
        return piece.size

    def _record_progress(self, piece: _Piece, current: Pass, live_bytes: int, seconds: float) -> None:
        """Adds one step's results to the pass.

        The pass's `total_bytes` is raised to `live_bytes`, the data now on the device. The scrub rate is computed from
        that total, so scrubbing speeds up as the device fills.
        """
        done = current.done_bytes + piece.size
        self.state = replace(
            self.state,
            current=replace(
                current,
                segment=piece.segment,
                offset=piece.offset,
                done_bytes=done,
                total_bytes=max(current.total_bytes, done, live_bytes),
                fragments=current.fragments + piece.fragments,
                found=current.found + len(piece.bad),
            ),
        )
        if piece.size and seconds > 0:
            measured = piece.size / seconds
            self._rate = measured if not self._rate else self._rate + 0.2 * (measured - self._rate)

    async def save(self) -> None:
        """Saves the progress to scrub.json, if the device is writable."""
        self._saved_at, self._saved_bytes = self._clock.monotonic(), self.state.current.done_bytes
        if self.device.state is DeviceState.OPEN:
            passes = {"current": self.state.current, "last": self.state.last}
            content = {"format": FORMAT, **{name: dataclasses.asdict(saved) for name, saved in passes.items()}}
            path = self.device.path / STATE
            await self.device.run(lambda: self.device.files.write_durably(path, json.dumps(content).encode() + b"\n"))

    def _read_state(self) -> ScrubState:
        try:
            raw = json.loads(self.device.files.read(self.device.path / STATE))
            if raw["format"] != FORMAT:
                return ScrubState()
            return ScrubState(current=Pass(**raw["current"]), last=Pass(**raw["last"]))
        except DwError, ValueError, KeyError, TypeError:
            return ScrubState()


def _scrub_next_piece(volumes: Volumes, current: Pass) -> _Piece:
    """Reads and verifies the pass's next fragments, about PIECE_BYTES at most. Runs on a worker thread."""
    segment, offset = current.segment, current.offset
    entries = volumes.index.list_in_volume(segment, offset, PIECE_FRAGMENTS) if segment else []
    while not entries:
        if segment:
            volumes.index.verify_volume(segment)
        following = [number for number in volumes.index.get_usage() if number > segment]
        if not following:
            return _Piece(segment=segment, offset=offset, size=0, fragments=0, bad=(), over=True)
        segment = min(following)
        entries = volumes.index.list_in_volume(segment, 0, PIECE_FRAGMENTS)
    sizes = list(accumulate(place.bytes for _, place in entries))
    entries = entries[: bisect_left(sizes, PIECE_BYTES) + 1]
    bad = []
    for position, content in read_in_runs(partial(_read_from_disk, volumes), [place for _, place in entries]):
        if (error := _find_fragment_error(volumes, *entries[position], content)) is not None:
            bad.append((entries[position][0], error))
    offset, count = entries[-1][1].offset + 1, len(entries)
    return _Piece(segment=segment, offset=offset, size=sizes[count - 1], fragments=count, bad=tuple(bad), over=False)


def _read_from_disk(volumes: Volumes, segment: int, offset: int, length: int) -> bytes:
    with volumes.open_files.open_for_read(segment) as file:
        file.drop_cache(offset, length)
        content = file.read_at(offset, length)
        file.drop_cache(offset, length)
    return content


def _find_fragment_error(
    volumes: Volumes, key: FragmentKey, place: Place, content: memoryview | StorageFailed
) -> DwError | None:
    """Returns the fragment's error, or None if it is intact or has since been moved or deleted."""
    if isinstance(content, StorageFailed):
        return content if volumes.find_place(key) == place else None
    try:
        verify_content(key, place, content)
    except Corrupt as error:
        return error if volumes.find_place(key) == place else None
    index = volumes.index
    if index.find(key) != place and index.list_in_volume(place.segment, place.offset, 1) == [(key, place)]:
        raise IndexDamaged("blocks.index_damaged", "the index finds a fragment by location but not by key")
    return None
