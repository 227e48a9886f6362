"""Lets prunes run during a long backup.

A prune waits for every job that uses its repository. A long backup therefore releases its claim at a checkpoint, and
names the files that the prune must keep. It then continues with a new writer.
"""

from typing import NoReturn

from dwd.base.errors import Busy
from dwd.features.backup.capture.policy_cursors import RUN_KIND
from dwd.features.backup.catalogue import repo_lock
from dwd.features.backup.catalogue.entries import PRUNE_KIND
from dwd.features.backup.context import DrContext
from dwd.meta.core.control.job_rows import JobArgument, JobState
from dwd.meta.jobs.kinds import RunningJob

CLAIM_SECONDS = 600.0
"""How long a backup keeps a prune waiting. Most backups end sooner."""
HANDOVER_SECONDS = 60.0
LOOK_SECONDS = 0.5


class PruneTurns:
    """Serves one attempt of a backup job, which holds a shared claim on the repository."""

    def __init__(self, dr: DrContext, job: RunningJob, repo: str) -> None:
        self._dr, self._job, self._repo = dr, job, repo
        self._due = dr.deadline(CLAIM_SECONDS)

    async def is_due(self) -> bool:
        """Returns whether a prune is waiting, and could run if the backups released their claims."""
        dr = self._dr
        if not self._is_prune_waiting():
            return False
        claims = await repo_lock.read_claims(dr, self._repo)
        backups = {row.job for row in dr.jobs.live() if row.kind == RUN_KIND and row.state is JobState.RUNNING}
        is_late = dr.clock.monotonic() >= self._due or bool(claims.waiting)  # another backup has given way already
        return is_late and backups.issuperset(claims.jobs)

    async def give_way(self, files: tuple[str, ...]) -> NoReturn:
        """Waits until the prune holds the lock, and raises Busy. The job's step is then retried."""
        dr, job, repo = self._dr, self._job, self._repo
        generation, deadline = (await repo_lock.read_claims(dr, repo)).generation, dr.deadline(HANDOVER_SECONDS)
        await repo_lock.release_shared(dr, repo, job, files)
        while self._is_prune_waiting() and dr.clock.monotonic() < deadline:
            if (await repo_lock.read_claims(dr, repo)).generation != generation:
                break
            await job.wait(LOOK_SECONDS)
        raise Busy("backup.pruning", f"repository {repo} is being pruned", hint="wait for it to finish")

    def _is_prune_waiting(self) -> bool:
        argument = JobArgument(name="repo", value=self._repo)
        prunes = (row for row in self._dr.jobs.live() if row.kind == PRUNE_KIND and argument in row.arguments)
        return any(
            row.state is JobState.RUNNING and repo_lock.USED_BY_JOB in row.blocker and not row.step for row in prunes
        )
