"""Builds and replays a small Raft log."""

from pathlib import Path

from dwd.base.ids import GroupId, LogIndex, ReplicaId, Term
from dwd.base.units import KIB
from dwd.raft.core.types import HardState
from dwd.raft.log.bounds import parse_segment_name
from dwd.raft.log.replay import Replay
from dwd.raft.log.startup import IDENTITY_NAME
from dwd.raft.log.store import RaftLog, RaftLogOptions
from dwd.raft.ports import LogWrite, RecoveredLog
from dwd.runtime.journal.recovery import Recovery
from dwd.testing.files import MemoryFiles
from tests.support.fakes.virtual_time import SeededRng
from tests.support.raft.log_model import entry, position

DIRECTORY = Path("/data/log")
ONE, TWO, THREE = GroupId(1), GroupId(2), GroupId(3)
Logs = dict[GroupId, RecoveredLog]


def write(group: GroupId, first: int, count: int, term: int) -> LogWrite:
    return LogWrite(
        group=group,
        replica=ReplicaId(70 + group),
        hard_state=HardState(term=Term(term), vote=ReplicaId(term), commit=LogIndex(0)),
        entries=tuple(entry(first + n, term, 40) for n in range(count)),
    )


WRITES = (
    [write(ONE, 1, 4, 1), write(TWO, 1, 3, 1)],
    [write(ONE, 5, 3, 1)],
    [write(ONE, 6, 2, 2)],  # replaces 6 and 7 under another leader
    [LogWrite(group=THREE, replica=ReplicaId(73), reset=position(40, 3), entries=(entry(41, 3),))],
    [write(TWO, 4, 12, 3)],
    [write(ONE, 8, 14, 3)],
    [write(TWO, 15, 1, 4), write(ONE, 22, 1, 4)],
)


async def build(upto: int) -> MemoryFiles:
    memory = MemoryFiles()
    options = RaftLogOptions(segment_bytes=7 * KIB, batch_bytes=2 * KIB, sector_bytes=512)
    log = await RaftLog.open(
        files=memory, directory=DIRECTORY, rng=SeededRng(1), on_fatal=lambda _: None, options=options
    )
    for writes in WRITES[:upto]:
        await log.write(writes)
    await log.close()
    return memory


def paths_of(memory: MemoryFiles) -> dict[int, Path]:
    names = memory.list(DIRECTORY)
    return {number: DIRECTORY / name for name in names if (number := parse_segment_name(name)) is not None}


def replay(memory: MemoryFiles) -> tuple[Logs, Replay]:
    """As `open_log` reads, without changing anything."""
    found = Replay()
    found.run(Recovery(memory, paths_of(memory), journal=memory.read(DIRECTORY / IDENTITY_NAME)[:16]))
    return found.logs(), found


def without_doubt(log: RecoveredLog) -> tuple[object, ...]:
    return log.replica, log.hard_state, log.compacted, log.entries
