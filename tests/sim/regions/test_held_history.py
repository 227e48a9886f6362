"""The history under a hold also misses nothing that merges, conflicts and votes do to the rows of a shard."""

from collections import Counter
from dataclasses import replace
from typing import Any

import pytest

from dwd.base.ids import Stamp
from dwd.meta.core.apply import ShardCommands
from dwd.meta.core.shard.changelog import holds, read, schema
from dwd.meta.core.shard.changelog.commands import HistoryPage, ScanVersions, SetHold, TrimHistory
from dwd.meta.core.tx import At, Reader
from tests.sim.regions import reshaping
from tests.sim.regions.world import run
from tests.sim.strong import run as strong

LONG = [pytest.param(seed, 20.0, marks=pytest.mark.campaign) for seed in range(4, 10)]


def images(reader: Reader, query: ScanVersions | HistoryPage) -> dict[tuple[str, int], Any]:
    page: Any = read.answer(reader, query)
    assert not page.more
    return {(one.key, one.version): replace(one, stamp=0) for one in page.images}


@pytest.fixture
def changing(monkeypatch: pytest.MonkeyPatch) -> Counter[str]:
    """Checks the history of every command, and counts the changes by the kind of command."""
    real, changing = ShardCommands.apply, Counter[str]()

    def apply(commands: ShardCommands, command: Any, at: At) -> Any:
        shard, before = commands.shard, Stamp(at.stamp - 1)
        scan = ScanVersions(bucket=getattr(command, "bucket", ""))
        state, receipt = images(shard.tx, scan), real(commands, command, at)
        if shard.tx.row("SELECT 1 FROM holds"):
            changes = images(shard.tx, HistoryPage(hold="h", after=before, through=at.stamp))
            assert {name: one for name, one in (state | changes).items() if one.content} == images(shard.tx, scan)
            changing[type(command).__name__] += len(changes)
        holds.apply(shard, SetHold(hold="h", bytes_max=1 << 40), at)
        holds.apply(shard, TrimHistory(hold="h", through=at.stamp), at)
        return receipt

    def watched(commands: ShardCommands, command: Any, at: At) -> Any:
        return (apply if schema.is_supported(commands.shard.tx) else real)(commands, command, at)

    monkeypatch.setattr(ShardCommands, "apply", watched)
    monkeypatch.setattr(reshaping, "is_reshaped", lambda _seed: False)  # a split ends every hold
    return changing


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "seconds"), [(3, 4.0), *LONG])
def test_history_of_each_command_leads_from_the_rows_before_it_to_those_after(
    seed: int, seconds: float, changing: Counter[str]
) -> None:
    assert not run(seed, seconds=seconds).message
    assert changing["MergeRemote"]


@pytest.mark.campaign
def test_history_has_what_votes_do_to_a_strong_bucket(changing: Counter[str]) -> None:
    assert not strong.run(3)[0].message
    assert changing["EnactDecree"]
