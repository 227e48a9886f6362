"""Encodes and reads the records of the metadata copy, a backup of the node's metadata on its data devices.

A record holds database pages, or one write to the Raft log. Each record is one journal frame. It is compressed with
zstd, and encrypted so that only the node's private key (sealing.key) decrypts it. Its file, batch and Raft group are
authenticated, so a misplaced record fails to decrypt.
"""

from collections.abc import Iterator
from contextlib import closing
from itertools import islice
from pathlib import Path

import zstandard

from dwd.base.errors import Corrupt, StorageFailed
from dwd.base.ids import GroupId
from dwd.net.keys.node_encryption import NodeKeyPair, decrypt_box, encrypt_for
from dwd.node.metadata_copy.directory import RECORD_KIND, Record
from dwd.node.metadata_copy.manifest import DIRECTORY, Segment
from dwd.runtime.files import Files
from dwd.runtime.journal.scan import Gap, SegmentScan


def encrypt_record(key: NodeKeyPair, segment: Segment, group: GroupId, content: bytes) -> Record:
    """Returns a record for the segment's next batch."""
    compressed = zstandard.ZstdCompressor(level=1).compress(content)
    return group, encrypt_for(key.public, compressed, context=_build_context(segment, segment.batches + 1, group))


def read_records(
    files: Files, device: Path, segment: Segment, key: NodeKeyPair, *, is_growing: bool = False
) -> Iterator[Record]:
    """Yields the verified records of a segment. Raises Corrupt if the file is damaged or unreadable.

    A segment that `is_growing` is read past its recorded batches. A crash may have torn its last one.
    """
    path, decompressor, sequence = device / DIRECTORY / str(segment.number), zstandard.ZstdDecompressor(), 0
    is_torn_inside = False
    try:
        with closing(files.open(path, writable=False)) as file:
            scan = SegmentScan(file, journal=segment.journal, segment=segment.number, sequence=1)
            for batch in islice(scan, None if is_growing else segment.batches):
                if isinstance(batch, Gap):
                    is_torn_inside = batch.later is not None
                    break
                sequence += 1
                for frame, box in zip(batch.head.frames, batch.payloads, strict=True):
                    if frame.kind != RECORD_KIND:
                        continue
                    compressed = decrypt_box(key, bytes(box), context=_build_context(segment, sequence, frame.group))
                    yield GroupId(frame.group), decompressor.decompress(compressed)
    except StorageFailed as error:
        raise Corrupt("metadata_copy.damaged", error.message) from error
    if sequence < segment.batches or is_torn_inside:
        raise Corrupt("metadata_copy.damaged", f"{path} is corrupt")


def _build_context(segment: Segment, sequence: int, group: int) -> bytes:
    return b"metadata copy" + segment.journal + sequence.to_bytes(8) + group.to_bytes(8)
