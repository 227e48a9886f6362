"""Passes keep their period, position and findings across restarts."""

from pathlib import Path

import pytest

from dwd.base.blocks import Owner
from dwd.base.units import DAY_MS, DAY_SECONDS
from dwd.runtime.passes import KEPT_MS, SAVE_SECONDS, PassDirectory, Passes
from dwd.testing.faulty_files import FaultyFiles
from dwd.testing.files import MemoryFiles
from tests.support.fakes.manual_clock import ManualClock

PATH = Path("/data/passes")
FINDING = Owner(bucket="b", key="k")


class Node:
    def __init__(self) -> None:
        self.clock, self.files = ManualClock(), FaultyFiles(MemoryFiles())
        self.files.make_directory(PATH.parent)

    def restart(self) -> Passes:
        return Passes(self.clock, PassDirectory(files=self.files, path=PATH))


async def test_pass_resumes_and_then_rests_when_the_node_restarts() -> None:
    node = Node()
    passes = node.restart()
    await passes.resume("scan")
    for cursor in (b"a", b"b"):
        await passes.advance("scan", cursor)
        node.clock.advance(SAVE_SECONDS)
    passes = node.restart()
    assert (await passes.resume("scan")).cursor == b"b"
    await passes.finish("scan")
    assert await node.restart().resume("scan") is None
    node.clock.advance(DAY_SECONDS)
    assert (await node.restart().resume("scan")).cursor == b""


async def test_pass_waits_for_the_next_day_when_its_daily_share_is_done() -> None:
    node = Node()
    passes = node.restart()
    await passes.resume("scan", per_day=5)
    await passes.advance("scan", b"a", 5)
    assert await passes.resume("scan", per_day=5) is None
    assert await node.restart().resume("scan", per_day=5) is None
    node.clock.advance(DAY_SECONDS)
    assert (await node.restart().resume("scan", per_day=5)).cursor == b"a"


@pytest.mark.parametrize("accident", ["clock set back", "file damaged", "disk dead"])
async def test_pass_runs_when_its_saved_state_is_useless(accident: str) -> None:
    node = Node()
    passes = node.restart()
    await passes.resume("scan")
    await passes.finish("scan")
    if accident == "clock set back":
        node.clock.set_unix_ms(node.clock.unix_ms() - 365 * DAY_MS)
    else:
        node.files.write_durably(PATH / "scan.json", b"{")
        node.files.dead = accident == "disk dead"
    passes = node.restart()
    assert await passes.resume("scan")
    await passes.finish("scan")
    assert await passes.resume("scan") is None


async def test_findings_survive_restarts_and_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dwd.runtime.passes.FINDINGS_MAX", 1)
    node = Node()
    await node.restart().add_finding("scan", FINDING)
    passes = node.restart()
    assert (await passes.read_due_finding("scan", Owner, 60), await passes.resume("scan")) == (None, None)
    node.clock.advance(60)
    finding_id, finding = await passes.read_due_finding("scan", Owner, 60)
    assert finding == FINDING
    await passes.remove_finding("scan", finding_id)
    assert await node.restart().resume("scan")
    await passes.add_finding("scan", FINDING)
    node.clock.advance(KEPT_MS / 1000 + 1)
    await node.restart().read("another")
    assert node.files.list(PATH) == []
