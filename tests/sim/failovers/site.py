"""A simulated region that also runs the real failover jobs, and resumes them after a crash."""

from dwd.meta.jobs.runner import JobRunner
from dwd.meta.jobs.store import JobStore
from dwd.regions.failover.kinds import failover_kinds
from dwd.runtime.pacing import PACE_FULL
from tests.sim.regions.site import NODE, Site


class JobSite(Site):
    def keys(self) -> set[str]:
        """Returns the keys on its disks, even while it is down."""
        return {key.decode() for (key,) in self.rows("SELECT key FROM objects")} if self.up else self._keys_at_crash

    def crash(self) -> None:
        self._keys_at_crash: set[str] = self.keys()
        super().crash()

    def _build(self) -> None:
        super()._build()
        kinds, clock = failover_kinds(self.parts.failover), self.clock
        self.jobs = JobStore(meta=self.meta, kinds=kinds, clock=clock)
        runner = JobRunner(node=NODE, meta=self.meta, kinds=kinds, tasks=self._tasks, clock=clock, rng=self.wan.rng)
        self.workers.add(runner, pace=PACE_FULL)
