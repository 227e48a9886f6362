"""Writes and reads the journal of a metadata copy: the log entries that are newer than the copy's manifest.

A manifest is replaced once a second. The only node of a cluster acknowledges a change sooner, once it is in the
journal. Entries are appended as soon as they are submitted to the node's own log, so both disks sync at the same time.

    record: u8 whether it ends a round | u64 replica | one write to the Raft log       big-endian

Invariants:
* A round holds the entries that all groups had at one instant. A restore uses only whole rounds.
* A journal continues the manifest that names it without a gap. It belongs to one run of the daemon, in which the only
  voter never replaces an entry. A crash may leave entries here that the node's log lacks, so the next run starts anew.
"""

import struct
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from dwd.base.errors import Corrupt, NotFound
from dwd.base.ids import CONTROL_GROUP, GroupId, LogIndex, ReplicaId, stamp_ms
from dwd.base.units import MIB
from dwd.net.keys.node_encryption import NodeKeyPair
from dwd.node.metadata_copy.directory import Record
from dwd.node.metadata_copy.manifest import DIRECTORY, Manifest, Segment
from dwd.node.metadata_copy.records import read_records
from dwd.node.metadata_copy.source import CopySource, Positions
from dwd.raft.core.types import Entry
from dwd.raft.log.records import decode_write, encode_write
from dwd.raft.ports import LogWrite
from dwd.runtime.files import Files

BATCH_BYTES = MIB // 2
_HEADER = struct.Struct(">?Q")


class Journal:
    """One journal file. Calls of `append_round` must not overlap, and none may follow one that raised."""

    def __init__(
        self, source: CopySource, segment: Segment, append: Callable[[Segment, Sequence[Record]], Awaitable[Segment]]
    ) -> None:
        self._source, self.segment, self._append = source, segment, append
        self.positions: Positions = {}
        """How far a restore gets with the manifest and this file."""

    def follow(self, manifest: Manifest) -> None:
        """Continues from a manifest that names this file."""
        copied = {(copy.group, copy.replica): copy.index for copy in manifest.groups}
        self.positions = {key: max(index, self.positions.get(key, 0)) for key, index in copied.items()}

    async def append_round(self) -> bool:
        """Appends the entries that the node's log has by now. Raises DwError.

        Returns False if it takes a newer manifest, because a group is new or the log no longer has its entries.
        """
        starts, ends = self.positions, self._source.list_log_ends()
        if not ends.keys() <= starts.keys():
            return False
        due = {key: end for key, end in ends.items() if end > starts[key]}
        records: list[Record] = []
        for number, ((group, replica), end) in enumerate(due.items(), start=1):
            index = starts[group, replica]
            while index < end:
                try:
                    entries = await self._source.log.read(group, LogIndex(index + 1), LogIndex(end), BATCH_BYTES)
                except NotFound, Corrupt:
                    return False
                index = entries[-1].index
                is_last = (number, index) == (len(due), end)
                frame, _ = encode_write(LogWrite(group=group, replica=replica, entries=entries))
                records.append((group, b"".join((_HEADER.pack(is_last, replica), *frame.pieces))))
                if is_last or sum(len(content) for _, content in records) >= BATCH_BYTES:
                    self.segment = await self._append(self.segment, records)
                    records = []
        self.positions = {key: max(index, due.get(key, 0)) for key, index in self.positions.items()}
        return True


def read_journal(files: Files, device: Path, manifest: Manifest, key: NodeKeyPair) -> Iterator[tuple[LogWrite, bool]]:
    """Yields each write, and whether it ends a round. Raises Corrupt if the file is damaged before its end."""
    journal = manifest.journal
    if journal is None or not (journal.batches or files.exists(device / DIRECTORY / str(journal.number))):
        return
    replicas = {copy.group: copy.replica for copy in manifest.groups}
    for group, record in read_records(files, device, journal, key, is_growing=True):
        is_last, replica = _HEADER.unpack_from(record)
        write, _ = decode_write(group, ReplicaId(replica), memoryview(record)[_HEADER.size :])
        yield write if replicas.get(group) == replica else replace(write, entries=()), is_last


def include_journal(files: Files, device: Path, manifest: Manifest, key: NodeKeyPair) -> Manifest:
    """Returns the manifest with the positions and the time of the journal's last whole round. Raises Corrupt."""
    begun: dict[GroupId, Entry] = {}
    whole: dict[GroupId, Entry] = {}
    for write, is_last in read_journal(files, device, manifest, key):
        if write.entries:
            begun[write.group] = write.entries[-1]
        if is_last:
            whole, begun = whole | begun, {}
    indexes = {copy.group: copy.index for copy in manifest.groups}
    later = {group: last for group, last in whole.items() if last.index > indexes[group]}
    control = later.get(CONTROL_GROUP)
    return replace(
        manifest,
        unix_ms=max([manifest.unix_ms, *(stamp_ms(last.stamp) for last in later.values())]),
        control_position=(manifest.control_position[0], control.index) if control else manifest.control_position,
        groups=tuple(
            replace(copy, index=last.index, stamp=last.stamp) if (last := later.get(copy.group)) else copy
            for copy in manifest.groups
        ),
    )
