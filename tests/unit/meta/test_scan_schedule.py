"""The scan of the metadata reads each large replica once a day, however often the node restarts."""

from pathlib import Path
from unittest.mock import Mock

from dwd.base.units import DAY_SECONDS
from dwd.meta.workers.scan import SMALL_ROWS, ScanWorker
from dwd.raft.ports import Scan
from dwd.runtime.passes import PassDirectory, Passes
from dwd.testing.files import MemoryFiles
from tests.support.fakes.manual_clock import ManualClock


async def test_scan_goes_on_with_the_next_replica_when_the_node_restarts() -> None:
    clock, files, steps = ManualClock(), MemoryFiles(), list[int]()
    files.make_directory(Path("/data"))

    async def examine(group: int, _: object) -> Scan:
        steps.append(group)
        return Scan(finished=len(steps) % 2 == 0, rows=SMALL_ROWS)

    host = Mock(groups=lambda: [11, 12, 13], status=lambda _: Mock(failed=None, quarantined=None), examine=examine)
    for pause, calls in ((0, 2), (DAY_SECONDS, 2), (1, 2), (1, 2), (1, 1)):
        clock.advance(pause)
        passes = Passes(clock, PassDirectory(files=files, path=Path("/data/passes")))
        worker = ScanWorker(host=host, audit=Mock(scan_first=set()), clock=clock, passes=passes)
        for _ in range(calls):
            await worker.work()
    assert steps[::2] == [11, 12, 13, 11]
