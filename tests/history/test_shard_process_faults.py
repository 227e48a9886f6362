"""Checks a history while shard processes apply the entries, as they do on servers with many cores."""

from pathlib import Path

import pytest

from tests.history.nemesis import SHARD_PROCESS_FAULTS
from tests.history.run import run
from tests.support import child_processes
from tests.support.sampling import by_form

pytestmark = [pytest.mark.integration, pytest.mark.campaign]
OTHER_FAULTS = ("power loss", "pause past election", "fill disk", "isolate", "split", "merge")


def test_history_is_linearizable_when_shard_processes_fail(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(child_processes.SWITCH, "1")
    seconds = by_form(short=40, long=90)
    done = run(tmp_path, seed=3, seconds=seconds, nodes=3, power=True, only=(*SHARD_PROCESS_FAULTS, *OTHER_FAULTS))
    assert done.good, str(done)
    assert done.counts.outcomes["ok"] > 0, str(done)
    assert set(SHARD_PROCESS_FAULTS) <= set(done.counts.faults), "each must hit a process that has applied entries"
