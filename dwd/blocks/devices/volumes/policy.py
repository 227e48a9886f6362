"""Configures the size, preallocation and paths of volumes, the append-only files that store a device's fragments.

The volumes are written by the general-purpose journal (`dwd.runtime.journal`), which calls them segments.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from dwd.blocks.devices.volumes.recovery import volume_name
from dwd.blocks.devices.volumes.sizes import ALLOCATE_BYTES_MIN, ALLOCATE_SHARE
from dwd.runtime.journal.appender import Tail
from dwd.runtime.journal.frames import Frame


@dataclass(slots=True)
class Note:
    """Accompanies an append to the journal, and receives the resulting write position.

    The journal's writer thread sets `tail` to the end of the batch that contains the appended data.
    """

    tail: Tail | None = None


class VolumePolicy:
    """Makes the journal write each of its segments as a volume file."""

    def __init__(self, directory: Path, *, volume_bytes: int, allocate_bytes: int) -> None:
        self._directory = directory
        self._volume_bytes = volume_bytes
        self._allocate_bytes = allocate_bytes
        self.live_bytes = 0
        """The live bytes on the device at the last index flush."""
        self.tail: Callable[[], Tail] | None = None

    @property
    def segment_bytes(self) -> int:
        """The target size of one volume."""
        return self._volume_bytes

    @property
    def allocate_bytes(self) -> int:
        """The size of the next preallocation step. It grows with the bytes stored, up to the configured limit."""
        used_bytes = max(self.live_bytes, self.tail().offset if self.tail else 0)
        return min(
            self._allocate_bytes, ALLOCATE_BYTES_MIN * max(1, int(used_bytes * ALLOCATE_SHARE) // ALLOCATE_BYTES_MIN)
        )

    def path(self, segment: int) -> Path:
        return self._directory / volume_name(segment)

    def header_content(self, segment: int) -> bytes:  # noqa: ARG002 - the header's number says it all
        """Returns the extra data to store in a volume's header. There is none."""
        return b""

    def opening(self, segment: int) -> Sequence[Frame]:  # noqa: ARG002 - volumes stand alone
        """Returns the journal records (frames) to write at the start of a new volume. There are none."""
        return ()

    def committed(self, notes: Sequence[object]) -> None:
        """Called once a batch is committed. Stores the batch's end position in each `Note`."""
        tail = self.tail() if self.tail is not None else None
        for note in notes:
            if isinstance(note, Note):
                note.tail = tail
