"""Whatever happens to the node that runs a job: it ends once, and no late runner changes anything."""

import pytest

from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.jobs.kinds import RunningJob
from tests.support.fakes.job_cluster import JobCluster
from tests.support.jobs.counting import Counting, all_pieces, pieces
from tests.support.jobs.harness import Scenario, survive


def check(cluster: JobCluster, row: JobRow) -> None:
    assert pieces(cluster) == all_pieces(1)
    assert row.result == "counted"
    assert row.done == row.total


async def slowly(job: RunningJob) -> None:
    """So slowly that a runner which wakes finds its successor at work."""
    await job.wait(25.0)


@pytest.mark.slow
@pytest.mark.sampled
def test_job_ends_once_when_its_runner_dies_or_sleeps_past_its_lease_at_any_moment() -> None:
    scenario = Scenario(kinds=lambda _node: (Counting(each=1, meets=slowly),), kind="test.count", check=check)
    assert survive(scenario) > 40
