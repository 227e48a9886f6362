"""An upgrade and its rollback on real daemons, whose binaries are changed by an operator's program."""

import shlex
from pathlib import Path

import pytest

from perf.upgrade.lab import DWD, SHELF
from perf.upgrade.wheels import CRASHING, THIS
from tests.support.daemons.upgrading import QUICKLY, SPARSE_RATE, require_no_failure, serving

pytestmark = pytest.mark.campaign


def test_hook_switches_every_node_there_and_back(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The patch release is sound for as long as nobody asks for its poison."""
    hook, calls = tmp_path / "hook", tmp_path / "calls"
    activate = f'{shlex.join(DWD)} slot activate "$2" -c "{tmp_path}/lab/$1/dwd.toml" --slots "{SHELF}" --force'
    hook.write_text(f'#!/bin/sh\necho "$1 $2" >> "{calls}"\n{activate} >> "{tmp_path}/hook.log" 2>&1 &\n')
    hook.chmod(0o700)
    monkeypatch.setenv("DWD_UPGRADE_HOOK", str(hook))
    with serving(tmp_path, THIS, CRASHING, rate=SPARSE_RATE) as (lab, traffic):
        lab.ask("upgrade", "start", CRASHING, "--soak", "30s", *QUICKLY)
        assert set(lab.releases().values()) == {CRASHING}
        assert "showed no problems" in str(lab.upgrade())
        lab.ask("upgrade", "rollback", "--yes")
        assert set(lab.releases().values()) == {THIS}
    assert set(calls.read_text().splitlines()) == {f"{name} {one}" for name in lab.names for one in (THIS, CRASHING)}
    require_no_failure(traffic)
