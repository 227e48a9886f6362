"""dwctl runbook, where no cluster is."""

from collections.abc import Callable
from pathlib import Path
from unittest.mock import Mock

import pytest

from dwctl.runbooks import follower
from dwd.pb.admin.v1 import runbooks_pb2 as pb
from tests.support.cli.scripted_node import Ran


def test_lint_needs_no_cluster(dwctl: Callable[..., Ran], tmp_path: Path) -> None:
    (book := tmp_path / "ours.yaml").write_text("name: a\nsteps:\n- do: Drills/StopDrill")
    ran = dwctl("runbook", "lint", str(book))
    assert (ran.code, ran.out) == (
        2,
        f"{book}:3: unknown job or method 'Drills/StopDrill'; did you mean Drills/StopDrills?\n",
    )
    assert dwctl("runbook", "lint", "disk-full").code == 0


@pytest.mark.parametrize(("state", "pause", "ends"), [("abandoned", 5, False), ("waiting", 0.05, True)])
def test_cancel_kills_the_script_but_not_one_that_undoes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, state: str, pause: float, *, ends: bool
) -> None:
    client = Mock(runbooks_pb=pb)
    client.change.return_value = pb.RunbookScript(script=f"sleep {pause}; touch {tmp_path}/end", seconds=60)
    client.ask.return_value = pb.RunbookRun(state="cancelling", steps=[pb.RunbookStep(step="a", state=state)])
    monkeypatch.setattr(follower, "LOOK_SECONDS", 0.01)
    follower.Follower("j1", None, Mock(), scripts=True)._run_script(client, pb.RunbookStep(step="a"))
    assert (tmp_path / "end").exists() is ends


def test_script_is_killed_at_its_time_out() -> None:
    assert follower.run_script("sleep 5", {}, 0.01) is None
