"""Stores and reads segments: objects in the audit archive that each hold a range of audit records.

A segment has the format of a signed export, so the offline verifier can read it. Its key is:

    segments/LAST-FIRST-EARLIEST-LATEST.TAG.jsonl

LAST and FIRST are sequence numbers. EARLIEST and LATEST are event times in Unix ms. TAG authenticates the key. The
bucket listing serves as the index: a record is in the first segment whose key sorts after the record's sequence number.

A recovery from quorum loss may lose records, whose sequence numbers are then reused. New segments therefore go to a new
folder, `segments-NAME`. Each folder is valid only up to the record where a later folder begins.
"""

from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from dataclasses import replace
from itertools import starmap

from dwd.base.errors import Corrupt
from dwd.base.formats.audit.events import split_event
from dwd.base.formats.audit.records import Record, decode_record
from dwd.base.formats.audit.verifier import Broken, Fault, Verifier
from dwd.base.frozen import frozen
from dwd.base.units import HOUR_MS, KIB, MIB
from dwd.base.work import Work, collect
from dwd.features.audit.recording.core.queries import Query
from dwd.features.audit.recording.ports import AuditReader
from dwd.features.audit.retention.archive import Archive, ArchiveState
from dwd.meta.core.tx import INTEGER_MAX
from dwd.meta.records import zero_padded_name
from dwd.objects.values import ObjectInfo
from dwd.runtime.turns import run_in_steps

SEGMENT_RECORDS_MAX = 4_096
SEGMENT_BYTES_MAX = MIB
"""The target size of a segment's events. The record that reaches this size is the segment's last."""
KEY_OVERLAP_MS = HOUR_MS
"""The grace period after a signing key rotation. A segment stored within it may still be signed with the old key."""
PIECE_BYTES = 128 * KIB
PIECE_RECORDS = 250
"""How many bytes or records are processed in one turn of the event loop."""


@frozen
class Segment:
    first: int
    last: int
    earliest_ms: int
    latest_ms: int
    entry: ObjectInfo

    def overlaps_period(self, query: Query) -> bool:
        return self.latest_ms >= query.since_ms and not 0 < query.until_ms <= self.earliest_ms


@frozen
class Folder:
    """A key prefix in the archive, whose segments hold the records from `first` to `last`.

    Its segments may also contain later records. Those are ignored, because the log lost them in a recovery.
    """

    prefix: str
    first: int
    last: int


def folders(state: ArchiveState) -> list[Folder]:
    """Returns the archive's folders, oldest first."""
    starts = [("segments/", 1), *((f"segments-{branch.name}/", branch.first) for branch in state.branches)]
    return [
        Folder(
            prefix=prefix, first=first, last=min((later - 1 for _, later in starts[index + 1 :]), default=INTEGER_MAX)
        )
        for index, (prefix, first) in enumerate(starts)
    ]


async def store(archive: Archive, state: ArchiveState, records: Sequence[Record], content: bytes) -> Segment:
    """Stores `content`, the signed export of `records`, as a new segment."""
    times = await run_in_steps(collect((split_event(record.body)[0] for record in records), PIECE_RECORDS))
    prefix = folders(state)[-1].prefix
    stem = f"{prefix}{zero_padded_name(records[-1].sequence)}-{records[0].sequence}-{min(times)}-{max(times)}"
    return _parse_segment(await archive.put(state, stem, "jsonl", content))


async def list_segments(archive: Archive, sequence: int) -> AsyncGenerator[Segment]:
    """Yields the segments that end at or after record `sequence`. They may overlap if two nodes archived at once."""
    state = await archive.fetch_state()
    sequence = max(sequence, state.expired + 1)
    for folder in folders(state):
        if max(sequence, folder.first) > folder.last:
            continue
        async with aclosing(
            archive.iter_objects(folder.prefix, after=folder.prefix + zero_padded_name(sequence))
        ) as entries:
            async for entry in entries:
                if (segment := _parse_segment(entry)).first <= folder.last:
                    yield replace(segment, last=min(segment.last, folder.last))
                if segment.last >= folder.last:
                    break


async def find_oldest_segment(archive: Archive, folder: Folder) -> Segment | None:
    async with aclosing(archive.iter_objects(folder.prefix)) as entries:
        entry = await anext(entries, None)
    return _parse_segment(entry) if entry else None


async def read_segment_records(archive: Archive, segment: Segment, reader: AuditReader) -> list[Record]:
    """Reads and verifies a segment. Raises Corrupt audit.segment_broken.

    A retired signing key is accepted only if the segment was stored at most KEY_OVERLAP_MS after the key's retirement.
    """
    content, stored_ms = await archive.read(segment.entry), segment.entry.modified_unix_ms
    former = (retired.public for retired in reader.former_keys() if stored_ms <= retired.retired_ms + KEY_OVERLAP_MS)
    faults: list[Broken] = []
    for key in (*former, await reader.public_key()):
        try:
            return await run_in_steps(_verify_content(content, key))
        except Broken as broken:
            faults.append(broken)
            if broken.fault is not Fault.SIGNATURE_INVALID:
                break
    raise Corrupt(
        "audit.segment_broken",
        f"archived records {segment.first} to {segment.last} are corrupt: {faults[-1]}",
        hint=f"restore {segment.entry.bucket}/{segment.entry.key} from a backup, and verify that copy offline",
    )


def _verify_content(content: bytes, key: bytes) -> Work[list[Record]]:
    raw_records: list[tuple[bytes, bytes]] = []
    verifier, records = Verifier(key, kept=raw_records), list[Record]()
    for offset in range(0, len(content), PIECE_BYTES):
        verifier.feed(content[offset : offset + PIECE_BYTES])
        records += starmap(decode_record, raw_records)
        raw_records.clear()
        yield
    verifier.finish()
    return records


def _parse_segment(entry: ObjectInfo) -> Segment:
    last, first, earliest, latest = map(int, entry.key.partition("/")[2].partition(".")[0].split("-"))
    return Segment(first=first, last=last, earliest_ms=earliest, latest_ms=latest, entry=entry)
