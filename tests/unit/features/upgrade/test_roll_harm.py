"""Whatever happens to the runner or to a node, at any step: the job ends once, and no two nodes are away by its doing.

The harm strikes at a proposal of the job, and each stage of each node is one.
"""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

import pytest

from dwd.base.ids import JobId
from dwd.features.upgrade.core.values import ROLLBACK, Phase
from dwd.meta.core.apply import Command
from dwd.meta.core.control.commands import CreateJob, LeaseJob
from dwd.meta.core.control.job_rows import JobState
from tests.support.fakes.job_cluster import JobNode
from tests.support.fakes.upgrade_site import NEW, Flaws, Site
from tests.support.fakes.virtual_time import run_mortally
from tests.support.jobs.harness import AFTERMATH_SECONDS, PAUSE_SECONDS
from tests.support.sampling import by_form

HARMS = [(what, when) for what in ("kill", "pause", "n1", "n2", "n3") for when in ("before", "after")]
"""The runner is killed or paused, or the node of that name is killed."""


@dataclass
class Harm:
    at: int
    what: str
    when: str
    seen: int = 0
    struck: bool = False

    def strike(self, site: Site, node: JobNode, command: Command, when: str) -> None:
        if isinstance(command, LeaseJob | CreateJob):
            return
        self.seen += when == "before"
        if self.struck or (self.seen, when) != (self.at, self.when):
            return
        self.struck = True
        if self.what == "pause":
            site.cluster.pause(node.id, PAUSE_SECONDS)
        else:
            site.crash(f"n{node.id}" if self.what == "kill" else self.what)


Story = Callable[[], Awaitable[tuple[Site, JobId]]]


async def forth() -> tuple[Site, JobId]:
    site = Site()
    return site, await site.start(soak="4")


async def forth_with_a_manual_canary() -> tuple[Site, JobId]:
    site = Site()
    await site.activate("n2", NEW)
    return site, await site.start(soak="0")


async def back_on_request() -> tuple[Site, JobId]:
    site, job = await forth_with_a_manual_canary()
    await site.cluster.over(job)
    return site, await site.start(ROLLBACK)


async def back_by_itself() -> tuple[Site, JobId]:
    site = Site()
    site.flaws = Flaws(crash_loops={"n3"})
    return site, await site.start(soak="0", on_failure="rollback")


async def once(story: Story, harm: Harm) -> None:
    site, job = await story()
    site.cluster.hook = lambda node, command, when: harm.strike(site, node, command, when)
    row = await site.cluster.over(job)
    await asyncio.sleep(AFTERMATH_SECONDS + (PAUSE_SECONDS if harm.what == "pause" else 0))
    if story in {forth, forth_with_a_manual_canary} and row.state is JobState.FAILED:
        assert "n2 failed: its daemon exited" in row.error, "only a canary that dies in its soak fails an upgrade"
    else:
        assert row.state is (JobState.FAILED if story is back_by_itself else JobState.DONE), row.error
    arrived = row.state is JobState.DONE and row.kind != ROLLBACK
    assert site.upgrade.phase is (Phase.UPGRADED if arrived else Phase.ROLLED_BACK)
    assert site.releases() == {site.target if arrived else site.source}
    assert (site.breaches, site.noticed(), len(site.cluster.finishes(job))) == ([], set(), 1)
    assert len(site.switches) == len(set(site.switches)), "no node restarts more often than it has to"
    assert [one.failures for one in (*site.cluster.nodes.values(), *site.past_lives) if one.failures] == []
    site.cluster.check_order(job)


def survive(story: Story) -> int:
    """Tries each harm at each proposal, and returns the number of runs."""
    calm = Harm(at=0, what="", when="")
    run_mortally(once(story, calm))
    harms = [Harm(at=at, what=what, when=when) for at in range(1, calm.seen + 1) for what, when in HARMS]
    harms = by_form(short=harms[::7], long=harms)  # still every proposal, and every kind of harm
    for harm in harms:
        try:
            run_mortally(once(story, harm))
        except BaseException as error:
            error.add_note(f"of {calm.seen} proposals: {harm}")
            raise
    return len(harms)


@pytest.mark.campaign
@pytest.mark.parametrize("story", [forth, forth_with_a_manual_canary, back_on_request, back_by_itself])
def test_upgrade_survives_every_harm_at_every_step(story: Story) -> None:
    assert survive(story) > by_form(short=28, long=200)
