"""Stores batches of audit events on this node's disk until the audit log accepts them. Every method blocks.

    audit/STREAM.NUMBER    u32 CRC-32C of the header | u8 format = 1 | u32 count | u64 since_ms
                           | u32 CRC-32C of the rest | the events, encoded by `join_events`
    audit/running          an empty marker, created when the daemon starts and removed at a clean shutdown

STREAM identifies one run of the daemon, and NUMBER a batch of that run. Integers are big-endian.

The header (format, count, since_ms) has its own checksum, so that a damaged file can still say how many events it had.
"""

import re
import struct
from collections.abc import Sequence
from contextlib import closing, suppress
from pathlib import Path

from dwd.base.checksum import crc32c
from dwd.base.errors import Corrupt, StorageFailed
from dwd.features.audit.recording.core.backlog import Batch
from dwd.meta.core.audit.chunks import join_events, split_events
from dwd.runtime.files import Files
from dwd.runtime.spool import SpoolDirectory

FORMAT = 1

_RUNNING = "running"
_NAME = re.compile(r"([0-7][0-9a-f]{15})\.([0-9]{12})")
_HEAD = struct.Struct(">BIQ")
_CRC_BYTES = 4
_HEAD_END = _CRC_BYTES + _HEAD.size


class Spool:
    """The spool directory, with one file per batch. Every method raises whatever `Files` raises."""

    def __init__(self, files: Files, directory: Path) -> None:
        self._files, self._directory = files, SpoolDirectory(files, directory)

    def recover_batches(self, now_ms: int) -> list[Batch]:
        """Returns the batches on disk without their events, in the order in which they have to be sent."""
        names = self._directory.recover(_NAME, keep=_RUNNING)
        batches = [self._read_header(int(name[1], 16), int(name[2]), now_ms) for name in names]
        began: dict[int, int] = {}
        for batch in batches:
            began.setdefault(batch.stream, batch.since_ms)
        return sorted(batches, key=lambda batch: (began[batch.stream], batch.stream, batch.number))

    def has_crash_marker(self) -> bool:
        """Returns whether the last daemon ended without `mark_stopped`."""
        return self._directory.has(_RUNNING)

    def mark_running(self) -> None:
        self._files.make_directory(self._directory.path)
        self._directory.write(_RUNNING, b"")

    def mark_stopped(self) -> None:
        self._directory.remove(_RUNNING)
        self._files.sync_directory(self._directory.path)

    def write(self, batch: Batch, acts: Sequence[bytes]) -> None:
        content = _add_checksum(_HEAD.pack(FORMAT, len(acts), batch.since_ms)) + _add_checksum(join_events(acts))
        self._directory.write(_make_file_name(batch), content)

    def read(self, batch: Batch) -> list[bytes]:
        """Returns a batch's events. Raises Corrupt if its file is damaged or missing."""
        content = self._directory.read(_make_file_name(batch))[_HEAD_END:]
        if content != _add_checksum(content[_CRC_BYTES:]):
            raise Corrupt("audit.spool_damaged", f"{self._directory.path / _make_file_name(batch)} is corrupt")
        return split_events(content[_CRC_BYTES:])

    def remove(self, batch: Batch) -> None:
        self._directory.remove(_make_file_name(batch))

    def _read_header(self, stream: int, number: int, now_ms: int) -> Batch:
        batch = Batch(stream=stream, number=number, since_ms=now_ms, closed=True, saved=True)
        head, path = b"", self._directory.path / _make_file_name(batch)
        with suppress(StorageFailed), closing(self._files.open(path, writable=False)) as file:
            batch.size = file.size()
            head = file.read_at(0, _HEAD_END)
        if len(head) == _HEAD_END and head == _add_checksum(head[_CRC_BYTES:]):
            _, batch.count, batch.since_ms = _HEAD.unpack_from(head, _CRC_BYTES)
        return batch


def _make_file_name(batch: Batch) -> str:
    return f"{batch.stream:016x}.{batch.number:012}"


def _add_checksum(content: bytes) -> bytes:
    return crc32c(content).to_bytes(_CRC_BYTES) + content
