"""Nodes and runners die or freeze in the midst of upgrades of real daemons. Nothing that was acknowledged is lost.

A stage can pass between two looks. The harm then comes in the next one, which has to be survived as well.
"""

from pathlib import Path
from typing import Any

import pytest

from dwd.features.upgrade.core.values import Stage
from perf.upgrade.lab import Lab
from perf.upgrade.wheels import NEXT, TAGGED, THIS
from tests.support.daemons.upgrading import (
    AT_ONCE,
    NEXT_VERSION,
    RATE,
    SPARSE_RATE,
    await_release,
    await_rest,
    await_upgrade,
    eventually,
    phase,
    serving,
    versions,
)
from tests.support.sampling import by_form

pytestmark = pytest.mark.campaign
STAGES = tuple(Stage)


def await_stage(lab: Lab, stage: Stage, *, back: bool = False) -> str:
    """Returns the name of a node that has reached the stage. On the way there, it is not the canary."""

    def reached(found: dict[str, Any]) -> str:
        passages = [one for one in found["passages"] if one["back"] == back][0 if back else 1 :]
        return next((one["node_name"] for one in passages if STAGES.index(one["stage"]) >= STAGES.index(stage)), "")

    return await_upgrade(lab, f"a node is {stage}", reached)


def await_runner(lab: Lab, other_than: str = "") -> str:
    def runner(found: dict[str, Any]) -> str:
        name = str(found["job"]["runner_name"]) if found.get("job") else "nobody"
        return name if name != other_than else ""

    return await_upgrade(lab, "the job has a runner, or is over", runner)


@pytest.mark.parametrize("stage", [Stage.LEAVING, Stage.SWITCHING, Stage.CATCHING_UP, Stage.HEALING])
def test_upgrade_and_rollback_go_on_when_the_changing_node_is_killed(tmp_path: Path, stage: Stage) -> None:
    with serving(tmp_path, TAGGED, THIS) as (lab, _):
        lab.ask("upgrade", "start", THIS, *AT_ONCE, "--no-wait")
        lab.kill_and_start(await_stage(lab, stage))
        assert phase(await_rest(lab)) == "upgraded"
        await_release(lab, THIS)
        lab.ask("upgrade", "rollback", "--yes", "--no-wait")
        lab.kill_and_start(await_stage(lab, stage, back=True))
        await_release(lab, TAGGED)
        assert phase(await_rest(lab)) == "rolled back"


@pytest.mark.parametrize(("harm", "cure"), [("kill", "start"), ("pause", "resume")])
def test_another_node_goes_on_when_the_runner_is_lost(tmp_path: Path, harm: str, cure: str) -> None:
    """It takes five nodes to keep a quorum without both the runner and the node that changes."""
    with serving(tmp_path, THIS, NEXT, nodes=5) as (lab, _):
        lab.ask("upgrade", "start", NEXT, *AT_ONCE, "--at-once", "1", "--no-wait")
        await_stage(lab, Stage.LEAVING)
        lab.act(harm, runner := await_runner(lab))
        assert await_runner(lab, other_than=runner) != "nobody"
        lab.act(cure, runner)
        assert phase(await_rest(lab)) == "upgraded"
        await_release(lab, NEXT)


def test_finalizing_goes_on_when_its_runner_is_killed(tmp_path: Path) -> None:
    with serving(tmp_path, THIS, NEXT, rate=by_form(short=SPARSE_RATE, long=RATE)) as (lab, _):
        lab.ask("upgrade", "start", NEXT, *AT_ONCE)
        lab.ask("upgrade", "finalize", "--yes", "--no-wait")
        runner = await_runner(lab)
        lab.kill_and_start("n1" if runner == "nobody" else runner)
        await_upgrade(lab, "it is finalised", lambda found: phase(found) == "finalized")
        eventually("every group has risen", lambda: versions(lab) == {NEXT_VERSION})
        await_release(lab, NEXT)  # the others may finish before the killed node is back
