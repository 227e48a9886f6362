"""Opens the Raft log: replays it, records which groups may have lost entries, and truncates a torn last batch.

The order matters, because the torn (partly written) batch is the only evidence that entries may be lost. The affected
groups are first recorded durably at the start of a new segment file, which reuses the torn batch's sequence number.
Only then is the batch truncated. A crash between the two steps therefore loses no evidence: the next start finds both
the record and the batch.
"""

from collections.abc import Sequence
from contextlib import closing
from dataclasses import field
from pathlib import Path

from dwd.base.checksum import crc32c
from dwd.base.clock import Rng
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId
from dwd.raft.log.bounds import LogSegments, parse_segment_name
from dwd.raft.log.index import GroupIndex
from dwd.raft.log.replay import Replay
from dwd.raft.log.space import SEGMENT_BYTES_MIN, fit_segment_bytes
from dwd.raft.ports import RecoveredLog
from dwd.runtime.files import Files
from dwd.runtime.journal.appender import Appender, Tail
from dwd.runtime.journal.frames import SECTOR_BYTES, align_up
from dwd.runtime.journal.recovery import Damage, Recovery, reload_last_segment, remove_durably, truncate_torn_batch
from dwd.runtime.journal.segments import HEADER_BYTES, JOURNAL_ID_BYTES

IDENTITY_NAME = "journal-id"
"""The name of the file that stores the journal's ID and that ID's CRC32C.

Segment headers store the ID too. This copy keeps the log readable if all of those headers are lost.
"""


@frozen
class Opened:
    """A log that is ready for writes.

    `segments` lists the segment numbers, oldest first. A segment is listed only if its opening record, which holds the
    state of every group, is durable.
    """

    policy: LogSegments
    appender: Appender
    logs: dict[GroupId, RecoveredLog]
    indexes: dict[GroupId, GroupIndex]
    segments: list[int]
    sizes: dict[int, int] = field(default_factory=dict)
    damages: Sequence[Damage]


def open_log(
    files: Files,
    directory: Path,
    rng: Rng,
    segment_bytes: int,
    *,
    distrusted: bool = False,
    sector_bytes: int = SECTOR_BYTES,
) -> Opened:
    """Opens the log with blocking I/O. Raises Corrupt, VersionRefused or StorageFailed.

    Pass `distrusted` if the log may be an outdated copy. Every group is then durably marked as possibly lacking its
    newest entries.
    """
    files.make_directory(directory)
    paths = {n: directory / name for name in files.list(directory) if (n := parse_segment_name(name)) is not None}
    if paths:
        reload_last_segment(files, paths[max(paths)])
    identity = _read_journal_id(files, directory)
    recovery = Recovery(files, paths, journal=identity)
    replay = Replay()
    replay.run(recovery)
    if distrusted:
        replay.mark_tails_unverified()
    journal = recovery.journal or rng.token_bytes(JOURNAL_ID_BYTES)
    if identity is None:
        _write_journal_id(files, directory, journal)
    for path in recovery.unfinished:
        remove_durably(files, path)
    policy = LogSegments(directory, replay.bounds(), segment_bytes=segment_bytes)
    free, total = files.free_bytes(directory)
    policy.allocate_bytes = fit_segment_bytes(free, segment_bytes) if total else segment_bytes
    tail = recovery.tail
    fresh_segment = bool(paths) and (distrusted or bool(replay.damages))
    if fresh_segment:
        tail = Tail(segment=max(paths) + 1, offset=0, sequence=tail.sequence)
    elif tail.offset and policy.allocate_bytes < segment_bytes:
        _free_unwritten_space(files, paths[tail.segment], align_up(tail.offset, sector_bytes))
    appender = Appender(files=files, policy=policy, journal=journal, tail=tail, sector_bytes=sector_bytes)
    segments = replay.segments
    if fresh_segment:
        appender.begin_segment()
        if recovery.torn is not None:
            truncate_torn_batch(files, paths[recovery.torn.segment], recovery.torn)
        segments = [*segments, tail.segment]
    elif tail.offset == HEADER_BYTES:
        segments = segments[:-1]
    return Opened(
        policy=policy,
        appender=appender,
        logs=replay.logs(),
        indexes=replay.indexes(),
        segments=segments,
        sizes={segment: _read_size(files, policy.path(segment)) for segment in segments},
        damages=replay.damages,
    )


def _free_unwritten_space(files: Files, path: Path, length: int) -> None:
    """Returns the unwritten end of a segment to the file system, so that a node can start on a full disk."""
    with closing(files.open(path)) as file:
        if file.size() > length + SEGMENT_BYTES_MIN:
            file.truncate(length)
            file.sync()


def _read_size(files: Files, path: Path) -> int:
    with closing(files.open(path)) as file:
        return file.size()


def _read_journal_id(files: Files, directory: Path) -> bytes | None:
    path = directory / IDENTITY_NAME
    content = files.read(path) if files.exists(path) else b""
    journal, crc = content[:JOURNAL_ID_BYTES], content[JOURNAL_ID_BYTES:]
    if len(journal) == JOURNAL_ID_BYTES and crc == crc32c(journal).to_bytes(4, "big"):
        return journal
    return None


def _write_journal_id(files: Files, directory: Path, journal: bytes) -> None:
    files.write_durably(directory / IDENTITY_NAME, journal + crc32c(journal).to_bytes(4, "big"))
