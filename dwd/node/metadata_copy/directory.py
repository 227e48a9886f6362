"""Writes the files of the metadata copy on one device. The copy is a backup of metadata that no other node has.

If the device is served by a child process of its own, this code runs there. Records arrive already encrypted.
"""

from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import closing, suppress
from enum import Enum
from functools import partial
from pathlib import Path
from typing import assert_never

from dwd.base.errors import Busy, Corrupt, NoSpace, StorageFailed
from dwd.base.frozen import frozen
from dwd.base.ids import ClusterId, DeviceId, GroupId
from dwd.base.units import KIB
from dwd.blocks.devices.marker import read_marker
from dwd.node.metadata_copy.disk_calls import DiskCalls
from dwd.node.metadata_copy.key_shares import KeyShares, read_shares, write_shares
from dwd.node.metadata_copy.manifest import DIRECTORY, MANIFEST, Manifest, Segment, read_manifest, write_manifest
from dwd.runtime.files import Files
from dwd.runtime.journal.appender import Appender, Tail
from dwd.runtime.journal.frames import Frame
from dwd.runtime.journal.segments import HEADER_BYTES

RECORD_KIND = 1
ZEROS_BYTES = 512 * KIB
"""How far a journal is extended with zeros at a time."""
SMALL_BATCH_BYTES = 64 * KIB
Record = tuple[GroupId, bytes]


class Action(Enum):
    LOAD = "load"
    CLEAR = "clear"


@frozen(kw_only=False)
class Append:
    segment: Segment
    records: tuple[Record, ...]
    is_journal: bool = False


@frozen(kw_only=False)
class Sweep:
    keep: frozenset[int]


Request = Action | Append | Sweep | Manifest | KeyShares
"""A request to a `CopyDirectory`. Sending a `Manifest` commits that manifest, and `KeyShares` stores them."""


@frozen
class Reply:
    """The manifest and key shares that were loaded, or the size of the segment after an append."""

    manifest: Manifest | None = None
    shares: KeyShares | None = None
    size: int = 0


Send = Callable[[Request], Awaitable[Reply]]


class CopyDirectory:
    """The metadata copy on one device.

    A share of the device (`reserve_share`) is kept free of client data. The copy may use half of that space, so that
    copying continues after clients have filled the disk.
    """

    def __init__(
        self, files: Files, device: Path, cluster: ClusterId, device_id: DeviceId, reserve_share: float
    ) -> None:
        self._files, self._device, self._cluster, self._device_id = files, device, cluster, device_id
        self._reserve_share = reserve_share / 2
        self._path = device / DIRECTORY
        self._calls = DiskCalls()

    async def handle(self, request: Request) -> Reply:
        """Executes the request on its own thread. Raises DwError, including when the disk hangs."""
        if isinstance(request, Action) and not self._calls.is_idle():
            raise Busy("metadata_copy.timeout", "an earlier write has not finished")
        return await self._calls.run(partial(self._execute, request))

    def _execute(self, request: Request) -> Reply:
        match request:
            case Action.LOAD:
                return Reply(manifest=self._load(), shares=read_shares(self._files, self._device))
            case Append():
                return Reply(size=self._append(request))
            case Manifest():
                self._commit(request)
            case KeyShares():
                self._require_same_device()
                write_shares(self._files, self._device, request)
            case Sweep():
                self._remove_unused_segments(request.keep)
            case Action.CLEAR:
                self._clear()
            case _:
                assert_never(request)
        return Reply()

    def _load(self) -> Manifest | None:
        """Returns the manifest, or None if it is absent, is corrupt or lists a missing file.

        Removes the segment files that the manifest does not list, which a crash may have left behind. Without a valid
        manifest, removes the whole copy.
        """
        try:
            if (manifest := read_manifest(self._files, self._device)) is not None:
                self._require_segments(manifest)
        except Corrupt:
            manifest = None
        if manifest is None:
            self._clear()
        else:
            self._remove_unused_segments(manifest.numbers)
        return manifest

    def _append(self, request: Append) -> int:
        """Appends one batch durably, and returns the segment's size. Never append to the segment after a failure."""
        frames = [Frame(kind=RECORD_KIND, group=group, replica=0, pieces=(box,)) for group, box in request.records]
        segment, size = request.segment, sum(len(box) for _, box in request.records)
        self._ensure_directory()
        self._require_space(size)
        if request.is_journal and segment.batches and size <= SMALL_BATCH_BYTES:
            self._write_zeros_ahead(segment)
        tail = Tail(segment=segment.number, offset=segment.size, sequence=segment.batches + 1)
        policy = _Policy(self._path)
        with closing(Appender(files=self._files, policy=policy, journal=segment.journal, tail=tail)) as appender:
            appender.append(frames)
            return appender.tail.offset

    def _write_zeros_ahead(self, segment: Segment) -> None:
        """Extends the file if little of it is left. The append that follows syncs it.

        A sync after overwriting needs no commit of the file system's own log, which saves a hard disk one of two seeks.
        Space that is only allocated would need that commit.
        """
        with closing(self._files.open(self._path / str(segment.number), writable=True)) as file, suppress(NoSpace):
            if (size := file.size()) < segment.size + SMALL_BATCH_BYTES:
                file.write_at(size, [bytes(ZEROS_BYTES)])

    def _commit(self, manifest: Manifest) -> None:
        self._ensure_directory()
        self._require_segments(manifest)
        write_manifest(self._files, self._device, manifest)

    def _remove_unused_segments(self, keep: Collection[int]) -> None:
        """Removes the segments that are not in `keep`, once the manifest that omits them is durable."""
        names = self._files.list(self._path) if self._files.exists(self._path) else []
        if unused := [name for name in names if name.isdecimal() and int(name) not in keep]:
            self._ensure_directory()
            self._files.sync_directory(self._path)
        for name in unused:
            self._files.remove(self._path / name)

    def _clear(self) -> None:
        if self._files.exists(self._path / MANIFEST):
            self._ensure_directory()
            self._files.remove(self._path / MANIFEST)
        self._remove_unused_segments(())

    def _require_space(self, size: int) -> None:
        available, total = self._files.free_bytes(self._device)
        if available - size < total * self._reserve_share:
            raise NoSpace("metadata_copy.no_space", "the device is full")

    def _ensure_directory(self) -> None:
        self._require_same_device()
        self._files.make_directory(self._path)

    def _require_same_device(self) -> None:
        """Checks that the disk was not unmounted or swapped."""
        if read_marker(self._files, self._device, self._cluster).device != self._device_id:
            raise StorageFailed("metadata_copy.other_device", f"{self._device} now contains another device")

    def _require_segments(self, manifest: Manifest) -> None:
        if missing := {str(segment.number) for segment in manifest.segments} - set(self._files.list(self._path)):
            raise Corrupt("metadata_copy.damaged", f"{self._path / min(missing)} is missing")


@frozen(kw_only=False)
class _Policy:
    """A `SegmentPolicy` under which a segment is never full and reserves no space ahead."""

    directory: Path
    segment_bytes: int = 1 << 62
    allocate_bytes: int = HEADER_BYTES

    def path(self, segment: int) -> Path:
        return self.directory / str(segment)

    def header_content(self, _segment: int, /) -> bytes:
        return b""

    def opening(self, _segment: int, /) -> Sequence[Frame]:
        """Returns no frames, because a new segment starts empty."""
        return ()

    def committed(self, notes: Sequence[object]) -> None:
        """Does nothing, since the manifest records what is durable."""
